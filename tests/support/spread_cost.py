"""Measure what `--placement spread` costs, and print the table for docs/speed.md.

Run this as root on an idle machine, because it builds the hosts of `host_lab.py`:

    PYTHONPATH=tests python -m support.spread_cost
"""

import statistics
import time
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import psutil

from support.host_lab import HostLab, Program

REPETITIONS = 3
ROWS = {
    "In a task": ("tasks", "pack"),
    "On actors on one host": ("actors", "pack"),
    "On actors spread over two hosts": ("actors", "spread"),
}
# The driver runs the trial once for each line of its input, and keeps its actors in between.
DRIVER = """
import sys
from capray import simulate
from capray.ray_actors.engines.engine import Engine, EngineConfig
from capray.scenario.scenario import from_dict

engine, placement = sys.argv[1:]
scenario = from_dict({
    "policy": "zookeeper", "nodes": 3, "zones": 3, "duration": "45s", "final_reads": False,
    "workload": {"total_rate": 24, "keys": 250, "deadline": "200ms"},
    "faults": [{"shape": "leader-zone", "at": "5s", "for": "20s"}],
})
expected = simulate(scenario, seed=0).digest()
with Engine(EngineConfig(engine=engine, address="auto", placement=placement)) as opened:
    while sys.stdin.readline().strip():
        [result] = opened.run([(0, scenario, 0)])
        assert result.outcome.digest() == expected
        print("The trial has ended.")
"""


def read_counters(lab: HostLab) -> tuple[float, float, float]:
    """Return the wall clock and the workers' CPU time in seconds, and the MB that they have sent."""
    cpu_s = 0.0
    for process in (process for worker in lab.workers for process in worker.processes()):
        with suppress(psutil.Error):
            cpu_s += sum(process.cpu_times()[:4])  # This includes the children that have ended.
    return time.monotonic(), cpu_s, lab.bytes_sent_by_workers() / 1e6


def measure_trial(lab: HostLab, driver: Program) -> list[float]:
    """Let `driver` run its trial once, and return by how much each counter has grown."""
    ended = driver.output.count("has ended")
    before = read_counters(lab)
    driver.process.stdin.write(b"run\n")
    driver.wait_until(lambda: driver.output.count("has ended") > ended)
    return [late - early for early, late in zip(before, read_counters(lab))]


def main() -> None:
    print("| Where the trial runs | Wall time | Workers' CPU time | Sent by the workers |")
    print("|---|---|---|---|")
    with TemporaryDirectory() as folder, HostLab(Path(folder)) as lab:
        for name, options in ROWS.items():
            driver = lab.head.start("-c", DRIVER, *options)
            measure_trial(lab, driver)  # The first trial starts the processes.
            samples = [measure_trial(lab, driver) for _ in range(REPETITIONS)]
            driver.process.stdin.write(b"\n")
            driver.finish()
            wall_s, cpu_s, sent_mb = map(statistics.median, zip(*samples))
            print(f"| {name} | {wall_s:.1f} s | {cpu_s:.1f} s | {sent_mb:.2f} MB |", flush=True)


if __name__ == "__main__":
    main()
