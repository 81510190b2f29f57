"""Measure the throughput that a sweep keeps if its driver is 200 ms away from a `ray://` cluster.

Each trial pauses for 0.5 s on one of four logical CPUs. Run this as root on an idle machine, with
the engines as arguments:

    PYTHONPATH=tests python -m support.distance_cost tasks actors
"""

import signal
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from support.remote_lab import Notebook, RemoteLab

ROUND_TRIP_MS = 200
SEEDS = 400
WARM_UP_TRIALS = 24
MEASURED_S = 20


def measure_trials_per_second(lab: RemoteLab, engine: str, round_trip_ms: int) -> float:
    out = f"{engine}-{round_trip_ms}"
    address = lab.distant_address(round_trip_ms)
    # A fleet reports the trials of one turn together, so many at once would arrive in bursts.
    options = "fleets=4, in_flight=32" if engine == "actors" else ""
    with Notebook(lab.laptop) as notebook:
        notebook.start(
            f"sweep('{out}', {SEEDS}, engine='{engine}', address='{address}', {options})"
        )
        notebook.wait_for(f" {WARM_UP_TRIALS}/{SEEDS} trials")
        before = lab.laptop.count_rows(out)
        time.sleep(MEASURED_S)
        finished = lab.laptop.count_rows(out) - before
        notebook.program.send_signal(signal.SIGINT)
        notebook.wait_for()
    return finished / MEASURED_S


def main() -> None:
    print(f"| Engine | Trials/s nearby | Trials/s at {ROUND_TRIP_MS} ms | Throughput kept |")
    print("|---|---|---|---|")
    with TemporaryDirectory() as folder, RemoteLab(Path(folder), cpus=4) as lab:
        for engine in sys.argv[1:] or ["tasks"]:
            near, far = (measure_trials_per_second(lab, engine, it) for it in (0, ROUND_TRIP_MS))
            print(f"| `{engine}` | {near:.1f} | {far:.1f} | {far / near:.0%} |", flush=True)


if __name__ == "__main__":
    main()
