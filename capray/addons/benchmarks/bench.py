"""Run the benchmarks of `capray bench` and print each result beside its baseline.

capray and its SimPy baselines run alternately on the same machine, so that their ratio is
meaningful even if the machine is busy. Most benchmarks use one of two workloads. The first is the
in-memory quorum register of capray.policies.abd, without faults and at a high request rate. The
second is the workload of the nine-database sweep (sweep_cpu_time.py).
"""

import json
import sys
import time
import tracemalloc
from collections.abc import Iterable, Iterator
from functools import partial
from importlib import import_module
from itertools import chain
from pathlib import Path

from capray.addons.benchmarks.simpy_ray_baselines import (
    RATE,
    Figure,
    SimpyCallbacks,
    SimpyCallbacksLeanest,
    SimpyCluster,
    SimpyStore,
    make_bench_result,
    naive_rate,
    quorum_scenario,
)
from capray.addons.benchmarks.timing import local_rate, measure_interleaved
from capray.common.this_machine import has_precise_cpu_clock
from capray.errors import InputError, invalid_value
from capray.record.record import Record
from capray.scenario.scenario import from_dict
from capray.simulation.trial import Trial, simulate


def speed_figures() -> Iterator[Figure]:
    """Yield the message rate of the engine `local` against three SimPy baselines, on one core."""
    scenario = quorum_scenario(load="1s")
    simulate(scenario, 99)
    for name, baseline, simpy, load_us, turns in (
        ("store", "Store and process", SimpyStore, 5e5, 8),
        ("callbacks", "bare callbacks", SimpyCallbacks, 1e6, 16),
        ("callbacks_leanest", "bare callbacks, no closures", SimpyCallbacksLeanest, 1e6, 16),
    ):
        ours, theirs = partial(local_rate, scenario), partial(simpy_rate, simpy, load_us)
        rate = measure_interleaved({"ours": ours, "theirs": theirs}, turns)
        baseline = f"SimPy, {baseline}"
        yield make_bench_result(
            f"local_vs_simpy_{name}", rate["ours"], "messages/s", baseline, rate["theirs"]
        )


def simpy_rate(simpy: type[SimpyCluster], load_us: float, seed: int) -> float:
    """Run a SimPy baseline on 5 nodes, and return its messages per second of CPU time."""
    return simpy(5, RATE, load_us, seed).run()


def memory_figures() -> Iterator[Figure]:
    """Yield the memory per trial and node, measured on 8 Cassandra trials that have run to the end."""
    settings, load = {"replication_factor": 5}, {"rate": 2, "keys": 5}
    faults = [{"shape": "majority", "at": "5s", "for": "20s"}]
    raw = {"policy": "cassandra", "settings": settings, "nodes": 5, "workload": load}
    scenario = from_dict({**raw, "faults": faults})
    simulate(scenario, 0)
    tracemalloc.start()
    flying = [Trial(scenario, seed) for seed in range(8)]
    for trial in flying:
        trial.advance(scenario.end_us)
    held, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    each = held / 8 / scenario.nodes / 1e6
    yield make_bench_result("memory_per_trial_and_node", each, "MB", "the limit", 1.0)


def count_outcome_messages(ended: Iterable[tuple[int, Record | str, int]]) -> int:
    """Count the messages of the successful trials among an engine's outcomes."""
    return sum(
        outcome.counters["messages"] for _, outcome, _ in ended if isinstance(outcome, Record)
    )


def ray_figures() -> Iterator[Figure]:
    """Yield the message rates of the Ray engines against the naive Ray design and `local`."""
    from capray.ray_actors.cluster.ray_cluster import start_ray
    from capray.ray_actors.fleet.fleets import Fleet
    from capray.ray_actors.jobs.tasks import run_tasks

    start_ray("local")
    fleet = Fleet()
    scenario = quorum_scenario(load="500ms")
    list(fleet.run([(0, quorum_scenario(load="20ms"), 0)]))
    simulate(scenario, 0)
    naive = actor = local = 0.0
    for turn in range(2):
        naive = max(naive, naive_rate())
        began = time.perf_counter()
        messages = count_outcome_messages(fleet.run([(i, scenario, i) for i in range(128)], 128))
        actor = max(actor, messages / (time.perf_counter() - began))
        local = max(local, local_rate(scenario, turn))
    began = time.perf_counter()
    messages = count_outcome_messages(run_tasks([(i, scenario, i) for i in range(64)]))
    tasks = messages / (time.perf_counter() - began)
    fleet.close()
    yield make_bench_result(
        "actors_128_in_flight_vs_naive", actor, "messages/s", "one Ray call per hop", naive
    )
    yield make_bench_result(
        "actors_128_in_flight_vs_local", actor, "messages/s", "local, one core", local
    )
    yield make_bench_result("tasks_vs_local", tasks, "messages/s", "local, one core", local)


# For each group of `--only`, the module and function that produce its results.
GROUPS = {
    "main": "sweep_cpu_time:main_job_figures",
    "actors": "sweep_cpu_time:actor_figures",
    "local": "bench:speed_figures",
    "scaling": "time_memory_growth:scaling_figures",
    "large": "large_clusters:large_cluster_figures",
    "memory": "bench:memory_figures",
    "ray": "bench:ray_figures",
    "driver": "driver_scaling:cost_figures",
    "utilization": "driver_scaling:utilization_figures",
    "check": "checkers:bench",
}


def run_bench(
    only: str | None,
    as_json: bool,
    drawn: str | None = None,
    nodes: str | None = None,
    trials: str | None = None,
) -> None:
    """Run the benchmarks, or only the group `only`, and print their results.

    With `drawn`, measure only the scaling curves and plot them into that file. With `nodes` or
    `trials`, which are lists such as `3,5,9`, measure only how the partition sweep scales. For the
    group `driver`, `trials` gives the sizes of its sweeps. Raise InputError for an invalid argument.
    """
    if not has_precise_cpu_clock():
        raise InputError(
            "bench: Windows measures CPU time too coarsely for the benchmarks; run them in WSL"
        )
    if only is not None and only not in GROUPS:
        raise invalid_value("only", only, "one of " + ", ".join(GROUPS))
    if only in ("driver", "utilization"):
        unused = {"figure": drawn, "nodes": nodes, "trials": None if only == "driver" else trials}
        for option, value in unused.items():
            if value is not None:
                raise invalid_value(option, value, f"no value together with --only {only}")
    if drawn is not None:
        draw_curves(drawn, as_json)
        return
    if only == "driver" and trials is not None:
        from capray.addons.benchmarks.driver_scaling import cost_figures

        for result in cost_figures(parse_sizes("trials", trials, 10_000_000)):
            print_bench_result(result, as_json)
        return
    if nodes is not None or trials is not None:
        from capray.addons.benchmarks.sweep_cpu_time import node_figures, trial_figures

        wanted = parse_sizes("nodes", nodes, 100), parse_sizes("trials", trials, 10_000_000)
        for result in chain(node_figures(wanted[0]), trial_figures(wanted[1])):
            print_bench_result(result, as_json)
        return
    for name, place in GROUPS.items():
        if only is None or name == only:
            print(f"Running the benchmark group {name} ...", file=sys.stderr, flush=True)
            file, _, figures = place.partition(":")
            for result in getattr(import_module(f"capray.addons.benchmarks.{file}"), figures)():
                print_bench_result(result, as_json)


def parse_sizes(name: str, text: str | None, most: int) -> tuple[int, ...]:
    """Parse a list such as `3,5,9` into numbers from 1 to `most`. Raise InputError otherwise."""
    parts = [part.strip() for part in text.split(",")] if text is not None else []
    if not all(part.isdecimal() and 1 <= int(part) <= most for part in parts):
        raise invalid_value(name, text, f"a comma-separated list of whole numbers from 1 to {most}")
    return tuple(map(int, parts))


def draw_curves(drawn: str, as_json: bool) -> None:
    """Measure the scaling curves, print their points and plot them into the file `drawn`.

    Raise InputError before measuring if the file cannot be written.
    """
    from capray.addons.benchmarks.time_memory_growth import (
        curves_to_bench_results,
        draw,
        measure_scaling_curves,
    )

    try:
        Path(drawn).touch()
    except OSError as error:
        raise invalid_value(
            "figure", drawn, f"a file that can be written ({error.strerror})"
        ) from None
    growth = measure_scaling_curves()
    for result in curves_to_bench_results(growth):
        print_bench_result(result, as_json)
    draw(growth, drawn)


def print_bench_result(one: Figure, as_json: bool) -> None:
    """Print one benchmark result on a line, as JSON or as text."""
    if as_json:
        print(json.dumps(one), flush=True)
        return
    against = (
        f"   {one['ratio']} x {one['baseline']} ({one['baseline_value']:,})"
        if one["ratio"] is not None
        else ""
    )
    print(f"{one['name']:44s} {one['value']:>14,} {one['unit']:12s}{against}", flush=True)
