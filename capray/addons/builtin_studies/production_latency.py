"""How do databases behave with the latencies and partition durations that were measured in
production?

The study runs the nine-database sweep with latency distributions that Bailis et
al. (PBS, VLDB 2012) fitted to databases at LinkedIn and Yammer and to a wide-area network. The
partitions last 43 s and 90 s, as in GitHub's incidents of 2018 and 2012. Further durations are
sampled from a lognormal fit of the repair times of software-related partitions in the CENIC network
(Turner et al. 2010, median 2.7 min). `--durations` also accepts the distributions `cenic-software`
and `incidents`.

    python experiments/production_latency.py --links ymmr wan --scale ci
"""

from __future__ import annotations

import sys
from argparse import ArgumentParser, Namespace
from collections.abc import Callable, Sequence
from statistics import fmean
from typing import Any

from capray.addons.builtin_studies.policy_presets import ONE, QUORUM
from capray.common.plain_data import Row
from capray.common.theme import bracket_qualifier, format_duration, percent
from capray.plotting.data.curve_sides import lacks_majority
from capray.policies.display_names import spell_out_policy
from capray.scenario.links import LINKS
from capray.sweep.grid import Grid, Sweep, Variant
from capray.sweep.results import Results
from capray.sweep.study_framework.measured_vs_published import group_by
from capray.sweep.study_framework.study import Study

STORES: tuple[tuple[str, str, dict[str, Any], str], ...] = (
    ("cassandra ONE", "cassandra", {**ONE, "replication_factor": "nodes"}, "majority"),
    ("cassandra QUORUM", "cassandra", {**QUORUM, "replication_factor": "nodes"}, "majority"),
    ("zookeeper", "zookeeper", {}, "leader-minority"),
    ("rdbms", "rdbms", {}, "leader-minority"),
)
NOTES = {
    "cassandra ONE": (
        "Theory predicts AP. Both sides stay available, reads become stale, and writes conflict. "
        "The replicas converge after the partition heals. Reads that are sent across the "
        "partition time out until the failure detector marks the other side down, after about 20 "
        "s."
    ),
    "cassandra QUORUM": (
        "Theory predicts CP. The minority has no quorum and is unavailable. The majority keeps "
        "accepting writes, but its reads all succeed only once they are no longer sent across "
        "the partition. No read is stale."
    ),
    "zookeeper": (
        "Theory predicts CP. The leader is in the minority. No server detects the partition for "
        "syncLimit x tickTime = 10 s, so writes stop on both sides. The majority then elects a "
        "leader and recovers, and the minority rejects requests. After a longer partition the "
        "minority recovers later, because TCP's retransmission timeouts have doubled more often."
    ),
    "rdbms": (
        "Theory predicts CA. The server is in the minority, and only the clients on its side are "
        "served, however many clients are on the other side."
    ),
    "all": (
        "The metrics latency_p50 and latency_p99 of the trials without a partition show how the "
        "link affects a healthy cluster."
    ),
}
LINKS_OF = {
    "ci": ("lnkd-disk", "ymmr"),
    "default": ("lnkd-ssd", "lnkd-disk", "ymmr", "wan"),
    "full": ("lnkd-ssd", "lnkd-disk", "ymmr", "wan", "wan-3dc"),
}
DURATIONS = {
    "ci": ("0s", "43s"),
    "default": ("0s", "43s", "90s", "cenic-software"),
    "full": ("0s", "43s", "90s", "cenic-software", "incidents"),
}
RATE = {"ci": 1.0, "default": 1.0, "full": 2.0}
LEAST_REQUESTS = 30  # The answer gives no availability for fewer requests.
SIDES = ("minority", "majority")
ALL_CLIENTS = "overall"  # This stands in for the sides if a split is even.


def options(parser: ArgumentParser) -> None:
    """Add the option for the links."""
    help_text = "The link presets to use. The default depends on --scale."
    parser.add_argument("--links", nargs="+", choices=sorted(LINKS), default=None, help=help_text)


def sweep_of(
    given: Namespace, *, durations: Sequence[str] = (), nodes: Sequence[int] = (5,)
) -> Sweep:
    """Build a sweep that runs the four configurations in `STORES` on each selected link preset."""
    grid = Grid(
        nodes=tuple(nodes),
        durations=tuple(durations or DURATIONS[given.scale]),
        base={"workload": {"rate": RATE[given.scale], "keys": 5}},
    )
    return Sweep(
        name="production-latency",
        variants=tuple(
            Variant(
                label=f"{label}, {link}",
                policy=policy,
                settings=settings,
                shape=shape,
                base={"link": link},
                note=f"{NOTES[label]} {NOTES['all']}",
            )
            for link in given.links or LINKS_OF[given.scale]
            for label, policy, settings, shape in STORES
        ),
        grids=(grid,),
    )


def _trials_by_configuration(results: Results) -> dict[str, list[Row]]:
    """Group the trials by their label, and also by their size if there are several sizes."""
    rows = list(results.ordered())
    if len({row["nodes"] for row in rows}) == 1:
        return group_by(rows, lambda row: row["label"])
    return group_by(rows, lambda row: f"{row['label']}, {row['nodes']} nodes")


def _healthy_latency_us(trials: Sequence[Row], kind: str) -> float | None:
    """Return the mean of the median latencies without a partition, if every such trial has one."""
    medians = [row[f"latency_p50_{kind}_us"] for row in trials if not row["duration_us"]]
    return fmean(medians) if medians and None not in medians else None


def _availability(trials: Sequence[Row], side: str) -> float | None:
    """Return the fraction of a side's requests that succeeded during all partitions together."""
    suffix = "" if side == ALL_CLIENTS else f"_{side}"
    counts = [row.get(f"operations_during{suffix}") or 0 for row in trials]
    shares = [row.get(f"availability_during{suffix}") or 0 for row in trials]
    if sum(counts) < LEAST_REQUESTS:
        return None
    return float(sum(count * share for count, share in zip(counts, shares)) / sum(counts))


def _trials_by_side(trials: dict[str, list[Row]]) -> dict[str, dict[str, list[Row]]]:
    """Return the configurations that have each side, leaving out a side that none has."""
    even = {name: rows for name, rows in trials.items() if any(map(lacks_majority, rows))}
    uneven = {name: rows for name, rows in trials.items() if name not in even}
    by_side = dict.fromkeys(SIDES, uneven) | {ALL_CLIENTS: even}
    return {side: own for side, own in by_side.items() if own}


def _describe_extremes(values: dict[str, float | None], show: Callable[[float], str]) -> str:
    """Name the lowest and the highest value with their configurations, or "" if one is unknown."""
    known = sorted((value, name) for name, value in values.items() if value is not None)
    if len(known) < len(values):
        return ""
    if show(known[0][0]) == show(known[-1][0]):
        return f"was {show(known[0][0])}"
    low, high = (
        f"{show(value)} with {bracket_qualifier(spell_out_policy(name))}"
        for value, name in (known[0], known[-1])
    )
    return f"ranged from {low} to {high}"


def answer(results: Results) -> str:
    """Describe the latency without a partition, and each side's availability during partitions."""
    trials = _trials_by_configuration(results)
    sentences = []
    latencies = {name: _healthy_latency_us(rows, "write") for name, rows in trials.items()}
    if extremes := _describe_extremes(latencies, format_duration):
        sentences.append(f"Without a partition, the median write latency {extremes}.")
    if lengths := sorted({row["duration_us"] for rows in trials.values() for row in rows} - {0}):
        span = " to ".join(dict.fromkeys(map(format_duration, (lengths[0], lengths[-1]))))
        opening = f"In partitions of {span}, the"
        for side, own in _trials_by_side(trials).items():
            shares = {name: _availability(rows, side) for name, rows in own.items()}
            subject = "even split" if side == ALL_CLIENTS else side
            extremes = _describe_extremes(shares, percent)
            outcome = extremes or "is unknown, because its clients sent too few requests"
            sentences.append(f"{opening} {subject}'s availability {outcome}.")
            opening = "The"
    return " ".join(sentences)


def table(results: Results) -> list[list[str]]:
    """Tabulate each configuration's healthy latencies and its availability during partitions."""
    heads = ["configuration, link", "median read (ms)", "median write (ms)"]
    trials = _trials_by_configuration(results)
    sides = list(_trials_by_side(trials))
    lines = [[*heads, *(f"{side} availability" for side in sides)]]
    for name, rows in trials.items():
        latencies = (_healthy_latency_us(rows, kind) for kind in ("read", "write"))
        shares = (_availability(rows, side) for side in sides)
        cells = ["n/a" if us is None else f"{us / 1000:.1f}" for us in latencies]
        cells += ["n/a" if share is None else percent(share) for share in shares]
        lines.append([name, *cells])
    return lines


STUDY = Study(
    question="How do databases behave with production latencies and partition durations?",
    sweep=sweep_of,
    options=options,
    answer=answer,
    table=table,
    seeds={"ci": 3, "default": 8, "full": 40},
)


if __name__ == "__main__":
    from capray import plot_curves, run_sweep_script

    finished = run_sweep_script(STUDY, __doc__)
    print("Plot:", plot_curves(finished, finished.path / "plot.html"), file=sys.stderr)
