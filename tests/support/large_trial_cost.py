"""Measure one trial of each database on large clusters, and print the table of docs/speed.md.

    PYTHONPATH=tests python -m support.large_trial_cost [NODES ...]

Each trial runs in a new process, so that it has its own peak memory.
"""

import argparse
import gc
import resource
import runpy
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

import capray
from capray.errors import TrialFailure, TrialsFailed
from capray.ray_actors.jobs.trial_jobs import run_local
from capray.sweep.grid import build_trial_scenario, points
from capray.sweep.running.trial_rows import make_row_builder

EXPERIMENT = Path(__file__).parents[2] / "experiments" / "cap_tradeoff.py"
# The start of each configuration's label in the experiment.
DATABASES = ("MySQL without failover", "ZooKeeper", "Cassandra ONE")


def measure_trial(database: str, nodes: int) -> str:
    """Run one trial with its metrics, and return its CPU time and peak memory as a table cell."""
    sweep = runpy.run_path(str(EXPERIMENT))["build_sweep"](argparse.Namespace(scale="default"))
    [variant] = (it for it in sweep.variants if it.label.startswith(database))
    sweep = capray.Sweep(
        name="cost",
        variants=[variant],
        grids=[capray.Grid(nodes=[nodes], durations=["60s"])],
        base=sweep.base,
        at="5s",
        after="25s",
        until_settled=False,
    )
    scenario = build_trial_scenario(sweep, points(sweep)[0], 0)
    began = time.process_time()
    [result] = run_local([(0, scenario, 0)], make_row_builder(sweep))
    gc.collect()  # The next trial of a sweep would pay for this.
    seconds = time.process_time() - began
    if isinstance(result.outcome, TrialFailure):
        raise TrialsFailed(result.outcome)
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    mebibytes = peak >> (20 if sys.platform == "darwin" else 10)
    return f"{seconds:.0f} s, {round(mebibytes, -1):,} MiB"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("nodes", type=int, nargs="*", default=[99, 300, 999])
    sizes = parser.parse_args().nodes
    print("| Database |", *(f"{nodes} nodes |" for nodes in sizes))
    print("|---|" + "---:|" * len(sizes))
    with ProcessPoolExecutor(1, max_tasks_per_child=1) as pool:
        for database in DATABASES:
            cells = [pool.submit(measure_trial, database, nodes).result() for nodes in sizes]
            print("|", " | ".join([database, *cells]), "|", flush=True)


if __name__ == "__main__":
    main()
