"""Which requests can two nodes still serve while they are partitioned from each other?

    python experiments/two_nodes.py --durations 10s

This is the thought experiment behind the CAP theorem. A database that chooses consistency (C)
cannot accept writes on both nodes during the network partition. A database that chooses
availability (A) accepts writes on both nodes, and the nodes diverge. The script measures the
databases under load with several seeds. An example with both databases and the first duration then
shows what each client sees, request by request.

By default the trials run in this process, without Ray. `--engine actors` runs every node as a Ray
actor, and gives identical results.
"""

import json
import sys
from argparse import ArgumentParser, Namespace
from collections.abc import Iterator
from functools import partial
from typing import Any

import capray

# ---- The configurations and the grid -------------------------------------------------------------
CASSANDRA_ONE = {
    "read_consistency": "ONE",
    "write_consistency": "ONE",
    "replication_factor": 2,
    # Make a coordinator always read from itself first. With the dynamic snitch, a read could be
    # sent across the partition and time out.
    "endpoint_snitch": "gossiping_property_file",
    "dynamic_snitch": False,
}
# Each choice has a letter, a policy, an explanation and the policy's settings.
CHOICES = (
    ("C", "write-all", "consistency, so a write fails unless both nodes prepare it", {}),
    ("A", "cassandra", "availability, so each node serves requests on its own, at consistency level ONE", CASSANDRA_ONE),
)  # fmt: skip
NAMES_OF = {"C": "Read-one/write-all (2PC)", "A": "Cassandra ONE, RF=2"}
DURATIONS = ("10s",)
TIMEOUT_US = 1_000_000  # The clients wait this long for a response by default.
TITLE = "Two nodes, with and without a partition"
METRICS = ["availability_during_write", "availability_during_read", "stale_read_fraction_during"]


def sweep_of(given: Namespace, *, durations=DURATIONS) -> capray.Sweep:
    """Return the trials to run: both databases, with and without the partition."""
    variants = tuple(
        capray.Variant(
            label=f"{choice}: {policy}",
            name=NAMES_OF[choice],
            policy=policy,
            settings=settings,
            shape="halves",
            about={"cap": f"{choice}P"},
        )
        for choice, policy, _, settings in CHOICES
    )
    load = {"workload": {"rate": 10, "keys": 3}}  # The rate is in requests per second and node.
    partitions = [length for length in durations if capray.duration_us(length, "durations")]
    grid = capray.Grid(nodes=(2,), durations=("0s", *partitions), base=load)
    return capray.Sweep(name="two-nodes", variants=variants, grids=(grid,))


def answer(results: capray.Results) -> str:
    """Give each database's accepted writes and stale reads in the longest partition."""
    trials = results.frame()
    longest_us = trials["duration_us"].max()
    if not longest_us:
        return ""  # Without a partition, the general summary is printed.
    longest = trials.filter(duration_us=longest_us)
    partition = f"partition of {longest_us / 1e6:g} s"
    if longest_us <= TIMEOUT_US:
        return f"A {partition} is too short to tell, because a request can wait until it heals."
    clauses = []
    for [name], own in longest.group_by("display_name", maintain_order=True):
        writes, reads, stale = (capray.format_mean(own, metric) for metric in METRICS)
        clauses.append(
            f"{name.partition(',')[0]} served {writes} of the writes and {reads} of the reads ({stale} stale)"
        )
    return f"In a {partition}, {', and '.join(clauses)}."


# ---- One partition, request by request -----------------------------------------------------------
NAMES = "AB"
Seen = dict[str, Any]  # One request, its result and the nodes' values, as `--json` prints them.
PAUSE = "100ms"  # The time from one response to the next request.


def story(
    choice: str, policy: str, settings: dict[str, Any], cut_us: int, engine: str, seed: int
) -> Iterator[Seen]:
    """Yield what the clients of nodes A and B see before, during and after a network partition."""
    with capray.Cluster(policy, nodes=2, engine=engine, seed=seed, **settings) as cluster:
        tell = partial(record_client_view, cluster, choice)
        cluster.advance("1s")
        yield tell("before", cluster.write(0, "x", 1))
        yield tell("before", cluster.read(1, "x"))
        cluster.partition("0|1")
        began = cluster.now
        for node, value in ((0, 2), (1, 3)):
            yield tell("cut", cluster.write(node, "x", value))
        for node in (0, 1):
            yield tell("cut", cluster.read(node, "x"))
        cluster.advance(max(0, cut_us - (cluster.now - began)))
        cluster.heal().advance("30s")
        for node in (0, 1):
            yield tell("healed", cluster.read(node, "x"))


def record_client_view(
    cluster: capray.Cluster, choice: str, step: str, operation: capray.Operation
) -> Seen:
    """Return an operation's result and each node's value, and then advance the cluster by PAUSE."""
    refused = (
        "no answer in time" if operation.error == "timeout" else f"refused ({operation.error})"
    )
    read = operation.f == "read"
    answers = {
        "ok": f"ok: x = {operation.result}" if read else "ok",
        "fail": refused,
        "info": f"unknown ({operation.error})",
    }
    seen = {
        "choice": choice,
        "step": step,
        "client": NAMES[operation.node or 0],
        "at_us": operation.invoke,
        "took_us": (operation.complete or cluster.now) - operation.invoke,
        "asked": "read x" if read else f"write x = {operation.value}",
        "type": operation.type,
        "answer": answers[operation.type],
        "error": operation.error,
        "data": {NAMES[node]: value for node, value in cluster.data("x").items()},
    }
    cluster.advance(PAUSE)
    return seen


def format_client_view(seen: Seen) -> str:
    """Format one request and its result as a line for the terminal."""
    took = f"{seen['took_us'] / 1000:g} ms"
    phase = "partition" if seen["step"] == "cut" else seen["step"]
    result = seen["answer"]
    if seen["type"] == "fail":
        result = "timed out" if seen["error"] == "timeout" else f"rejected ({seen['error']})"
    request = f"{phase:9s} client of {seen['client']}: {seen['asked']:12s}"
    return f"  {request} -> {result:32s} in {took:10s} {values_held(seen)}"


def values_held(seen: Seen, verb: str = "holds", between: str = "  ") -> str:
    """Describe the value that each node held when a request had finished."""
    return between.join(f"{name} {verb} {value}" for name, value in seen["data"].items())


def summarize_story(story: list[Seen]) -> str:
    """Summarize whether the writes in the partition succeeded and whether the nodes diverged."""
    cut = [seen for seen in story if seen["step"] == "cut"]
    writes = [seen["type"] for seen in cut if seen["asked"].startswith("write")]
    unsuccessful = len(writes) - writes.count("ok")
    summary = "Every write during the partition was acknowledged"
    if unsuccessful:
        summary = f"{unsuccessful} of {len(writes)} writes during the partition did not succeed"
    if all(len(set(seen["data"].values())) == 1 for seen in cut):
        return f"{summary}. A and B held the same value after each request."
    conflict, ends = values_held(cut[-1], "held", ", "), values_held(story[-1], between=", ")
    summary += f". The nodes diverged: {conflict}. After the partition healed, {ends}."
    if not unsuccessful and len(set(story[-1]["data"].values())) == 1:
        summary += " The other write was overwritten, although it was acknowledged."
    return summary


def describe_longer_partition(story: list[Seen], cut_us: int) -> str:
    """Say if the example's four requests, one after another, outlasted the requested partition."""
    first, *_, last = (seen for seen in story if seen["step"] == "cut")
    length_us = last["at_us"] + last["took_us"] + capray.duration_us(PAUSE) - first["at_us"]
    if length_us <= cut_us:
        return ""
    return (
        f"This example needs a partition of {length_us / 1e6:.3g} s for its four requests, so it does "
        f"not show the measured partition of {cut_us / 1e6:g} s. "
    )


def print_stories(given: Namespace, *, durations=DURATIONS) -> None:
    """Print what the clients see with the consistent database and with the available database."""
    cut_us = capray.duration_us(durations[0], "durations")
    engine = "actors" if given.engine == "actors" else "local"
    for choice, policy, meaning, settings in CHOICES:
        if not given.json:
            print(f"Choose {choice} ({policy}): {meaning}")
        seen = list(story(choice, policy, settings, cut_us, engine, given.seed))
        for line in seen:
            print(json.dumps(line) if given.json else format_client_view(line))
        if not given.json:
            print(f"  => {describe_longer_partition(seen, cut_us)}{summarize_story(seen)}\n")
    sys.stdout.flush()


# ---- The run and the plot ------------------------------------------------------------------------
def options(parser: ArgumentParser) -> None:
    """Add the option for the seed of the printed example."""
    parser.add_argument("--seed", type=int, default=0, help="The seed of the printed example.")


STUDY = capray.Study(
    question="What happens when two nodes are partitioned from each other?",
    sweep=sweep_of,
    options=options,
    fixed={
        "nodes": "the question is about exactly two nodes",
        **dict.fromkeys(
            ("set", "total_rate", "keys", "zones"), "the printed example would not show that change"
        ),
    },
    answer=answer,
    after=print_stories,
    seeds={"ci": 3, "default": 8, "full": 100},
    engine="local",
)

if __name__ == "__main__":
    results = capray.run_sweep_script(STUDY, __doc__)  # This also writes report.html.
    plot = capray.plot_curves(results, results.path / "plot.html", metrics=METRICS, title=TITLE)
    print("Plot:", plot, file=sys.stderr)  # With --json, standard output has only JSON.
