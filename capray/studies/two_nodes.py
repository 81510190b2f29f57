"""What happens when two nodes are partitioned from each other?

This is the thought experiment behind the CAP theorem. A database that chooses consistency (C)
cannot accept writes on both nodes during the network partition. A database that chooses
availability (A) accepts writes on both nodes, and the nodes diverge.

The study first prints what each client sees, request by request. It uses write-all (two-phase
commit) for C, and Cassandra at ONE with a replica on each node for A. It then measures both
databases under load with several seeds, and writes the results to results/two-nodes.

    python experiments/two_nodes.py --cut 10s
"""

from __future__ import annotations

import json
import sys
from argparse import ArgumentParser, Namespace
from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING, Any

from capray.engines.interactive_cluster import Cluster
from capray.errors import duration_us, show_us
from capray.record.record import Operation
from capray.report.figures.static.canvas import Drawing
from capray.report.figures.static.request_strips import StripsDrawing
from capray.report.prose.trial import summarize_trial
from capray.studies.framework.study import Study
from capray.sweep.grid import Grid, Sweep, Variant
from capray.sweep.results import Results
from capray.sweep.stats import summarize
from capray.sweep.trial_replay import replay
from capray.theme import LIGHT, percent

if TYPE_CHECKING:
    import polars

CHOICES: tuple[tuple[str, str, str, dict[str, Any]], ...] = (
    ("C", "write-all", "consistency, so a write fails unless both nodes prepare it", {}),
    (
        "A",
        "cassandra",
        "availability, so each node serves requests on its own, at consistency level ONE",
        {
            "read_consistency": "ONE",
            "write_consistency": "ONE",
            "replication_factor": 2,
            # Make a coordinator always read from itself first. With the dynamic snitch, a read
            # could be sent across the partition and time out.
            "endpoint_snitch": "gossiping_property_file",
            "dynamic_snitch": False,
        },
    ),
)
NAMES_OF = {"C": "Read-one/write-all (2PC)", "A": "Cassandra ONE, RF=2"}
CHOSEN = {"C": "consistency", "A": "availability"}
NAMES = "AB"
Seen = dict[str, Any]  # One request, its result and the nodes' values, as `--json` prints them.
PAUSE = "100ms"  # The time from one response to the next request.


def record_client_view(cluster: Cluster, choice: str, step: str, operation: Operation) -> Seen:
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
        "data": {NAMES[node]: value for node, value in cluster.data("x").items()},
    }
    cluster.advance(PAUSE)
    return seen


def story(
    choice: str, policy: str, settings: dict[str, Any], cut_us: int, engine: str, seed: int
) -> Iterator[Seen]:
    """Yield what the clients of nodes A and B see before, during and after a network partition."""
    with Cluster(policy, nodes=2, engine=engine, seed=seed, **settings) as cluster:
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


def format_client_view(seen: Seen) -> str:
    """Format one request and its result as a line for the terminal."""
    took = show_us(seen["took_us"])
    phase = "partition" if seen["step"] == "cut" else seen["step"]
    result = seen["answer"].replace("refused", "rejected").replace("no answer in time", "timed out")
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
        return f"{summary}. A and B never held different values."
    conflict, ends = values_held(cut[-1], "held", ", "), values_held(story[-1], between=", ")
    wins = "The newest write wins, and the other write is overwritten although it was acknowledged"
    return f"{summary}. The nodes diverged: {conflict}. After the partition healed, {ends}. {wins}."


def options(parser: ArgumentParser) -> None:
    """Add the options for the partition's duration and for the seed of the printed example."""
    parser.add_argument("--cut", default="10s", help="The duration of the network partition.")
    parser.add_argument("--seed", type=int, default=0, help="The seed of the printed example.")


def print_stories(given: Namespace) -> None:
    """Print what the clients see with the consistent database and with the available database."""
    cut_us, engine = duration_us(given.cut, "cut"), given.engine
    engine = engine if engine == "actors" else "local"
    for choice, policy, meaning, settings in CHOICES:
        if not given.json:
            print(f"\nChoose {choice} ({policy}): {meaning}")
        seen = list(story(choice, policy, settings, cut_us, engine, given.seed))
        for line in seen:
            print(json.dumps(line) if given.json else format_client_view(line))
        if not given.json:
            print(f"  => {summarize_story(seen)}")
    if not given.json:
        print()
    sys.stdout.flush()


def sweep_of(given: Namespace) -> Sweep:
    """Build a sweep that measures both databases under load."""
    load = {"workload": {"rate": 10, "keys": 3}}
    return Sweep(
        name="two-nodes",
        variants=tuple(
            Variant(
                label=f"{choice}: {policy}",
                policy=policy,
                settings=settings,
                shape="halves",
                name=NAMES_OF[choice],
            )
            for choice, policy, _, settings in CHOICES
        ),
        grids=(Grid(nodes=(2,), durations=("0s", given.cut), base=load),),
    )


def answer(trials: polars.DataFrame) -> str:
    """Say what fraction of writes each database accepted during the partition, and what fraction of
    its reads was stale.
    """
    cut = trials.filter(trials["duration_us"] > 0)
    phrases = []
    for choice, policy, _, _ in CHOICES:
        own = cut.filter(label=f"{choice}: {policy}")
        writes, stale = (
            summarize(own[column].to_list()).mean
            for column in ("availability_during_write", "stale_share_ordered_during")
        )
        if writes is not None and stale is not None:
            phrases.append(
                f"{NAMES_OF[choice]} accepts {percent(writes)} of the writes, and {percent(stale)} "
                "of its reads are stale"
            )
    return f"While A and B cannot reach each other, {', whereas '.join(phrases)}."


def draw_plot(results: Results) -> str:
    """Return an SVG with a timeline of the requests at A and B for each of the two databases."""
    manifest, rows = results.manifest(), results.rows()
    parts, top = [], 10.0
    for choice, policy, _, _ in CHOICES:
        own = [row for row in rows if row["label"] == f"{choice}: {policy}"]
        row = min(own, key=lambda row: (-row["duration_us"], row["seed"]))
        strips = StripsDrawing(summarize_trial(replay(manifest, row)), True, LIGHT)
        strips.heading(f"Choosing {CHOSEN[choice]}: {NAMES_OF[choice]}", [])
        strips.y += 10
        strips.sides()
        strips.seconds()
        strips.legend()
        parts.append(f'<g transform="translate(20 {top:g})">{"".join(strips.parts)}</g>')
        top += strips.y + 20
    figure = Drawing(strips.width + 40, LIGHT)
    figure.parts, figure.y = (
        [f'<rect width="100%" height="100%" fill="{LIGHT["paper"]}"/>', *parts],
        top,
    )
    return figure.svg("The requests at nodes A and B before, during and after a network partition")


STUDY = Study(
    question="What happens when two nodes are partitioned from each other?",
    sweep=sweep_of,
    options=options,
    before=print_stories,
    seeds={"ci": 3, "default": 8, "full": 100},
    engine="local",
)
