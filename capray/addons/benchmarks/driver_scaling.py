"""Benchmark what limits a sweep on a large cluster: the driver's cost and the use of the CPUs.

The cost of a further trial is the difference between two sweeps, divided by the difference in their
trials. It covers scheduling, storing, the tables, the digest, the report and the summary, but not
the updates of the live report. Each sweep runs in a process of its own, which is the script
`commands/support/driver_probe.py`.

To measure another installation of capray, set `CAPRAY_BENCH_PYTHON` to its Python interpreter.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final

from capray.addons.benchmarks.simpy_ray_baselines import (
    Figure,
    make_bench_result,
    make_growth_results,
)
from capray.errors import TrialsFailed, invalid_value

PYTHON_VARIABLE: Final = "CAPRAY_BENCH_PYTHON"
BASE_TRIALS: Final = 300  # The sweep whose cost is subtracted from that of the larger sweeps.
TRIALS: Final = (3_000,)
CPUS: Final = 32
TRIALS_PER_CPU: Final = 30
SLEEP_S: Final = 1.0
BUSY_GOAL: Final = 0.85


def _run_probe(*arguments: object) -> Any:
    """Run driver_probe.py and return its result. Raises TrialsFailed."""
    python = os.environ.get(PYTHON_VARIABLE, sys.executable)
    if not shutil.which(python):
        raise invalid_value(PYTHON_VARIABLE, python, "a Python interpreter that has capray")
    probe = Path(__file__).parents[2] / "commands" / "support" / "driver_probe.py"
    with tempfile.TemporaryDirectory() as folder:
        command = [python, "-P", str(probe), folder, *map(str, arguments)]
        ended = subprocess.run(command, capture_output=True, text=True, check=False)
    if ended.returncode:
        reason = ended.stderr.strip().rpartition("\n")[2]
        raise TrialsFailed(f"the benchmark's sweep exited with code {ended.returncode}: {reason}")
    # Ray prints its warnings to standard output too.
    [result] = (line for line in ended.stdout.splitlines() if line.startswith(('{"', "[[")))
    return json.loads(result)


def cost_figures(trials: Sequence[int] = TRIALS) -> Iterator[Figure]:
    """Yield the driver's CPU time and peak memory for each further trial, for sweeps of each size.

    Raises InputError if a sweep is too small for the difference to be meaningful.
    """
    if min(trials) < 2 * BASE_TRIALS:
        raise invalid_value(
            "trials", min(trials), f"at least {2 * BASE_TRIALS} for the group driver"
        )
    base, *sweeps = (_run_probe("cost", count) for count in (BASE_TRIALS, *trials))
    for name, unit, field, factor in (
        ("cpu_time", "ms/trial", "cpu_s", 1e3),
        ("memory", "kB/trial", "peak_bytes", 1e-3),
    ):
        costs = [
            (
                sweep["trials"],
                factor * (sweep[field] - base[field]) / (sweep["trials"] - base["trials"]),
            )
            for sweep in sweeps
        ]
        yield from make_growth_results(f"driver_{name}_{{}}_trials", unit, "{} trials", costs)


def busy_fraction(sleeps: Sequence[tuple[int, float, float]], cpus: int) -> float:
    """Return the fraction of `cpus` that trials kept busy, given each one's worker, start and end.

    The period begins when `cpus` workers have started a trial, or all workers if there are fewer.
    It ends with the last trial, so CPUs that are idle near the end count against the engine.

    >>> busy_fraction([(7, 0.0, 3.0), (8, 1.0, 2.0)], cpus=2)
    0.75
    """
    first_starts: dict[int, float] = {}
    for worker, start, _ in sleeps:
        first_starts[worker] = min(start, first_starts.get(worker, start))
    began = sorted(first_starts.values())[:cpus][-1]
    ended = max(end for _, _, end in sleeps)
    busy_s = sum(end - max(start, began) for _, start, end in sleeps if end > began)
    return busy_s / (cpus * (ended - began))


def utilization_figures() -> Iterator[Figure]:
    """Yield the fraction of `CPUS` declared CPUs that `tasks` keeps busy with sleeping trials."""
    sleeps = _run_probe("utilization", CPUS, TRIALS_PER_CPU, SLEEP_S)
    busy = busy_fraction(sleeps, CPUS)
    yield make_bench_result(f"tasks_busy_of_{CPUS}_cpus", busy, "fraction", "the goal", BUSY_GOAL)
