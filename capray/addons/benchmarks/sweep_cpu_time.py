"""Benchmark the workload of the nine-database sweep for `capray bench`.

The benchmarks measure the cost of a trial on each engine, and how that cost grows with the number
of nodes and trials. Clients send few requests in this workload, so timers, recording and metrics
make up much of a trial. On Linux, the CPU time of the engines includes all child processes.
"""

import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from capray.addons.benchmarks.simpy_ray_baselines import (
    Figure,
    SimpyWriteAll,
    make_bench_result,
    make_growth_results,
)
from capray.addons.benchmarks.timing import local_rate, measure_interleaved
from capray.addons.partition_sweep import GRIDS, VARIANTS, build_partition_sweep
from capray.errors import TrialFailure, TrialsFailed
from capray.ray_actors.engines.engine import Engine, EngineConfig
from capray.ray_actors.jobs.trial_jobs import Job, Outcome
from capray.scenario.scenario import from_dict
from capray.simulation.trial import simulate
from capray.sweep.grid import Grid, Sweep, Variant, points
from capray.sweep.run import run_sweep
from capray.sweep.running.stages import Stage
from capray.sweep.running.trial_rows import build_default_row

ENGINES: Final = ("local", "tasks", "actors")
NODES: Final = (3, 5, 9, 25, 100)
TRIALS: Final = (100, 1_000)
MOST_COMPARED_NODES: Final = 9
READ_CPU_EVERY_S: Final = 0.5
RATE: Final = 25.0  # Operations per second for the whole cluster, as in the sweep on 5 nodes.


def _read_cpu_seconds() -> dict[int, tuple[float, float]]:
    """Map this process and its descendants to their own CPU seconds and those of exited children.

    The result is empty on systems without `/proc`.
    """
    if sys.platform != "linux":
        return {}
    spent: dict[int, tuple[float, float]] = {}
    children: dict[int, list[int]] = {}
    for entry in Path("/proc").glob("[0-9]*/stat"):
        try:
            fields = entry.read_text().rpartition(")")[2].split()
        except OSError:
            continue  # The process has exited.
        process = int(entry.parent.name)
        children.setdefault(int(fields[1]), []).append(process)
        ticks = [int(field) / os.sysconf("SC_CLK_TCK") for field in fields[11:15]]
        spent[process] = sum(ticks[:2]), sum(ticks[2:])
    family = [os.getpid()]
    for process in family:  # The list grows while the loop runs.
        family += children.get(process, [])
    return {process: spent[process] for process in family if process in spent}


def jobs_of(sweep: Sweep) -> list[Job]:
    """Return the jobs of all trials of a sweep."""
    return Stage(sweep, points(sweep), sweep.first_seed, sweep.seeds).jobs


def engine_figures(share: int = 1) -> Iterator[Figure]:
    """Yield each engine's message rate and CPU time per trial for the partition sweep at scale ci.

    Only every `share`-th trial is run. The times include computing the metrics and starting the
    actors, but not starting Ray.
    """
    jobs = jobs_of(build_partition_sweep("ci"))[::share]
    rates, costs = {}, {}
    for engine in ENGINES:
        run = _time_engine(engine, jobs)
        rows: list[Any] = list(run.rows.values())
        rates[engine] = sum(row["messages"] for row in rows) / run.wall_s
        costs[engine] = run.cpu_s / len(jobs)
    yield from make_growth_results(
        "main_job_{}_messages_a_second", "messages/s", "{}", rates.items()
    )
    yield from make_growth_results(
        "main_job_{}_processor_seconds_a_trial", "s", "{}", costs.items()
    )


def actor_figures() -> Iterator[Figure]:
    """Yield the times of `actors` against `tasks` on the default grid up to 9 nodes.

    The first seed is measured alone and then with all seeds.
    """
    sweep = build_partition_sweep("default")
    jobs = [job for job in jobs_of(sweep) if job.scenario.nodes <= MOST_COMPARED_NODES]
    first_seed = [job for job in jobs if job.seed == sweep.first_seed]
    yield from compare_actors_with_tasks("first_seed", first_seed)
    yield from compare_actors_with_tasks("all_seeds", jobs)


def compare_actors_with_tasks(name: str, jobs: list[Job]) -> Iterator[Figure]:
    """Run `jobs` on both engines, and yield the times and the number of identical digests.

    The times include computing the metrics and starting the actors, but not starting Ray. Raises
    TrialsFailed if a trial fails or has different results on the two engines.
    """
    from capray.ray_actors.cluster.ray_cluster import start_ray

    start_ray("local")
    tasks = _time_engine("tasks", jobs)
    actors = _time_engine("actors", jobs)
    for key, scenario, seed in jobs:
        trial = f"{scenario.policy} with seed {seed}"
        for outcome in (tasks.rows[key], actors.rows[key]):
            if isinstance(outcome, TrialFailure):
                raise TrialsFailed(f"{trial}: {outcome.reason}")
        if actors.rows[key] != tasks.rows[key]:
            raise TrialsFailed(f"{trial} gave different results on actors and in a task")
    prefix = f"actors_vs_tasks_{name}"
    yield make_bench_result(f"{prefix}_time", actors.wall_s, "s", "tasks", tasks.wall_s)
    if tasks.cpu_s:  # Only Linux reports the CPU time of Ray's processes.
        yield make_bench_result(f"{prefix}_cpu_time", actors.cpu_s, "s", "tasks", tasks.cpu_s)
    yield make_bench_result(f"{prefix}_same_digest", len(jobs), "trials", "all trials", len(jobs))


class TimedRun(NamedTuple):
    """The outcomes of a list of jobs by their keys, and the time that an engine needed for them."""

    rows: dict[int, Outcome]
    wall_s: float
    cpu_s: float


def _time_engine(engine: str, jobs: list[Job]) -> TimedRun:
    """Run `jobs` on an engine as a sweep does, and measure the time."""
    rows = {}
    with Engine(EngineConfig(engine=engine)) as opened:
        before, began = _read_cpu_seconds(), time.perf_counter()
        after, next_reading = dict(before), began
        for result in opened.run(jobs, build_default_row):
            rows[result.key] = result.outcome
            # Processes end during the run, because Ray stops idle workers.
            if time.perf_counter() >= next_reading:
                after |= _read_cpu_seconds()
                next_reading = time.perf_counter() + READ_CPU_EVERY_S
        wall_s, after = time.perf_counter() - began, after | _read_cpu_seconds()
    # Exited children do not count, because the previous run's actors may exit during this run.
    cpu_s = sum(own - before.get(process, (0.0,))[0] for process, (own, _) in after.items())
    return TimedRun(rows, wall_s, cpu_s)


def simpy_figures(turns: int = 8) -> Iterator[Figure]:
    """Yield the message rate of `write-all` on 5 healthy nodes against its SimPy baseline."""
    load = {"rate": RATE / 5, "keys": 5}
    raw = {"policy": "write-all", "nodes": 5, "duration": "25s", "workload": load}
    ours, theirs = "main_job_write_all_vs_simpy", "SimPy, by hand"
    contenders: dict[str, Callable[[int], float]] = {
        ours: partial(local_rate, from_dict(raw)),
        theirs: lambda seed: SimpyWriteAll(5, RATE / 5, 25e6, seed).run(),
    }
    rate = measure_interleaved(contenders, turns)
    yield make_bench_result(ours, rate[ours], "messages/s", theirs, rate[theirs])


def node_figures(nodes: tuple[int, ...] = NODES) -> Iterator[Figure]:
    """Yield the CPU time per trial and per message on the engine `local` for each cluster size.

    Each configuration that the partition sweep runs at all sizes is run once, with a partition of 5
    s. The total request rate is the same at every size.
    """
    trial_s, message_us = {}, {}
    for count in nodes:
        base = {"quiet_us": 2_000_000, "workload": {"rate": RATE / count, "keys": 5}}
        grid = Grid(nodes=(count,), durations=("5s",), labels=GRIDS["full"][-1].labels, base=base)
        variants = [replace(variant, base={}) for variant in VARIANTS]  # All get this workload.
        jobs = jobs_of(Sweep(name="nodes", variants=variants, grids=(grid,), seeds=1))
        began, messages = time.process_time(), 0
        for _, scenario, seed in jobs:
            messages += build_default_row(scenario, simulate(scenario, seed))["messages"]
        spent = time.process_time() - began
        trial_s[count], message_us[count] = spent / len(jobs), 1e6 * spent / messages
    yield from make_growth_results("main_job_{}_nodes_a_trial", "s", "{} nodes", trial_s.items())
    yield from make_growth_results(
        "main_job_{}_nodes_a_message", "us", "{} nodes", message_us.items()
    )


def trial_figures(trials: tuple[int, ...] = TRIALS) -> Iterator[Figure]:
    """Yield the CPU time per trial for sweeps with the given numbers of trials, on `local`.

    The trials are very short, so the result shows the overhead of the sweep, including its final
    table.
    """
    sweep = Sweep(
        name="trials",
        variants=(Variant(label="server", policy="rdbms"),),
        grids=(Grid(nodes=(3,), durations=("0s",)),),
        at_us=500_000,
        after_us=500_000,
        base={"quiet_us": 0, "workload": {"rate": 5.0, "keys": 2}},
    )

    def cost_ms(count: int) -> float:
        with tempfile.TemporaryDirectory() as folder:
            began = time.process_time()
            run_sweep(replace(sweep, seeds=count), Path(folder) / "trials", "local")
            return 1e3 * (time.process_time() - began) / count

    points = ((count, cost_ms(count)) for count in trials)
    yield from make_growth_results("main_job_{}_trials", "ms a trial", "{} trials", points)


def main_job_figures() -> Iterator[Figure]:
    """Yield the results of all benchmarks of the partition sweep's workload."""
    for part in (simpy_figures, node_figures, trial_figures, engine_figures):
        yield from part()
