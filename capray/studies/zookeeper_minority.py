"""How long does a cut-off minority of ZooKeeper go on serving stale reads, and how long is a
majority without its leader? Against tickTime and syncLimit.

A follower's socket to its leader times out after syncLimit x tickTime of silence. A leader quits at
the first tick at which its synced set has had no quorum for as long (ZooKeeper 3.8: Learner,
Leader.lead). So a minority answers local reads that much longer, up to two ticks more on a cut
leader, and a majority that lost its leader has no writes for as long, and an election.

The set-up is that of the measured runs (docs/measured-servers.md): 5 servers, a client beside each,
20 operations a second, Poisson, half reads, 5 keys; {2 nodes | 3 nodes} cut. Cuts outlast the limit
by 3 ticks and 10 s, but for those of 10 s that were measured at the defaults, tickTime 2 s and
syncLimit 5. `follower_cut`: the leader is on the majority's side; `leader_cut`: on the minority's.
Where in its tick the leader is cut is drawn for each trial, but as the measured leaders' was in
those of 10 s.

Measures, in seconds:

- serves: from the cut to the minority's last read answered in it;
- stale: age of the oldest stale read;
- leaderless: from the cut to the first write on the majority, `leader_cut` only;
- returns: from heal until every node has answered a read.

`published` is the median of 3 measured runs of a 10 s cut, and what docs/measured-servers.md tells of
longer ones (10.0 s, and 10.5 s on a cut leader); null for all else. `within`: 20 % or 0.5 s. `limit`
is syncLimit x tickTime.

    python experiments/zookeeper_minority.py --tick-time 1s 2s --sync-limit 5 --json
"""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from collections.abc import Iterator, Sequence
from itertools import product
from typing import Any

import plotly.graph_objects as go

from capray.errors import duration_us, invalid_value, show_us
from capray.measures.inputs.phases import is_ok, kind_of
from capray.record.record import Record
from capray.report.figures.interactive.style import FAINT, INK, LineStyle, apply_common_layout
from capray.scenario.scenario import Scenario
from capray.studies.framework.drawing import describe_trial_count, plot_against_setting
from capray.studies.framework.measured_vs_published import Answer, answer_from, group_by
from capray.studies.framework.page import Page
from capray.studies.framework.study import Study, all_answers_section
from capray.sweep.grid import Grid, Sweep, Variant
from capray.sweep.results import Row
from capray.sweep.run import build_default_row

SECOND = 1_000_000
SHAPES = {"follower_cut": "majority", "leader_cut": "leader-minority"}
TICK, LIMIT = "2s", 5  # zoo_sample.cfg 3.8
TICKS = {
    "ci": ("1s", "2s"),
    "default": ("500ms", "1s", "2s", "4s"),
    "full": ("250ms", "500ms", "1s", "2s", "3s", "4s", "6s"),
}
LIMITS = {"ci": (2, 5), "default": (2, 3, 5, 10), "full": (1, 2, 3, 5, 7, 10, 15)}
SERVES = "beside_serves_s"
# measure -> column of the results, and how much of it is a second
MEASURES = {
    "serves": (SERVES, 1),
    "stale": ("staleness_max_us", SECOND),
    "leaderless": ("failover_write_us", SECOND),
    "returns": ("recovery_first_read_us", SECOND),
}
MEASURED_CUT = "10s"
# those cuts came 1.5 to 2 s after a tick (experiments/real_servers.py)
MEASURED_PHASE = {"tick_phase": "1.8s", "tick_phase_width": "0.5s"}
BASE: dict[str, Any] = {
    "link": {"floor_us": 60, "latency": {"shape": "exponential", "mean_us": 40}, "rto_us": 200_200},
    "disk": "fsync-2ms",
    "quiet_us": SECOND,
}
# (variant, whether the cut is of 10 s) -> measure -> seconds; docs/measured-servers.md (medians of
# 3 runs), tickTime 2 s, syncLimit 5.
PUBLISHED: dict[tuple[str, bool], dict[str, float]] = {
    ("follower_cut", True): {"serves": 9.972, "stale": 9.901, "returns": 0.504},
    ("leader_cut", True): {"serves": 9.976, "stale": 0.0, "leaderless": 10.698, "returns": 0.716},
    ("follower_cut", False): {"serves": 10.0},
    ("leader_cut", False): {"serves": 10.5},
}


def options(parser: ArgumentParser) -> None:
    """ZooKeeper's two settings, the leader's side, the cut."""
    add = parser.add_argument
    said = "tickTime, with units; with --sync-limit: each with each (default: the scale's)"
    add("--tick-time", nargs="+", help=said)
    add("--sync-limit", nargs="+", type=int, help="syncLimit, in ticks (default: the scale's)")
    sides = list(SHAPES)
    add("--variant", nargs="+", choices=sides, default=sides, help="where the leader is")
    said = "how long the cut lasts (default: 3 ticks and 10 s beyond the limit; at the defaults 10 s too)"
    add("--for", dest="cut", nargs="+", help=said)


def tick_and_limit_pairs(given: Namespace) -> list[tuple[str, int]]:
    """The pairs of tickTime and syncLimit: each default tickTime with syncLimit 5, and 2 s with
    each default syncLimit; or those asked for, each with each."""
    if given.tick_time or given.sync_limit:
        return list(dict.fromkeys(product(given.tick_time or [TICK], given.sync_limit or [LIMIT])))
    pairs = [(tick, LIMIT) for tick in TICKS[given.scale]]
    return list(dict.fromkeys([*pairs, *((TICK, limit) for limit in LIMITS[given.scale])]))


def partition_durations(given: Namespace, tick: str, limit: int) -> tuple[str, ...]:
    """The lengths of the cut for one pair."""
    if given.cut:
        return tuple(dict.fromkeys(given.cut))
    return (show_us((limit + 3) * duration_us(tick, "tick-time") + 10 * SECOND),)


def sweep_of(given: Namespace) -> Sweep:
    """Every pair in every variant, with its cuts.  Raises InputError."""
    variants: list[Variant] = []
    grids: list[Grid] = []

    def add(settings: dict[str, Any], durations: tuple[str, ...], rest: str) -> None:
        added = [variant(where, rest, settings) for where in dict.fromkeys(given.variant)]
        variants.extend(added)
        labels = tuple(one.label for one in added)
        grids.append(Grid(nodes=(5,), durations=durations, labels=labels))

    for tick, limit in tick_and_limit_pairs(given):
        if limit < 1:
            raise invalid_value("sync-limit", limit, "at least 1 tick")
        if not duration_us(tick, "tick-time"):
            raise invalid_value("tick-time", tick, "a tick longer than 0")
        settings = {"tick_time": tick, "sync_limit": limit}
        add(
            settings, partition_durations(given, tick, limit), f"tickTime {tick}, syncLimit {limit}"
        )
        if (duration_us(tick), limit) == (duration_us(TICK), LIMIT) and not given.cut:
            add({**settings, **MEASURED_PHASE}, (MEASURED_CUT,), "as measured")
    return Sweep(
        name="zookeeper-minority",
        variants=tuple(variants),
        grids=tuple(grids),
        base=BASE,
        at_us=10 * SECOND,
        after_us=20 * SECOND,
    )


def variant(where: str, rest: str, settings: dict[str, Any]) -> Variant:
    """ZooKeeper under one of SHAPES; `rest`: its settings in words."""
    who = "its leader" if where == "leader_cut" else "followers alone"
    return Variant(
        label=f"{where}, {rest}",
        policy="zookeeper",
        shape=SHAPES[where],
        settings=settings,
        name=f"ZooKeeper, {who} cut off, {rest}",
    )


# ---- the measures --------------------------------------------------------------------------------
def row_of(scenario: Scenario, record: Record) -> Row:
    """A trial's measures, and how long its minority served."""
    return {**build_default_row(scenario, record), SERVES: minority_serving_time_s(record)}


def minority_serving_time_s(record: Record) -> float | None:
    """Seconds from the cut to the minority's last answered read within it; null where it answered
    none."""
    cut, heal = record.faults[0].at, record.faults[0].until or record.end
    minority = min(record.faults[0].groups, key=len)
    answered = [
        op.complete
        for op in record.history
        if op.node in minority and is_ok(op) and kind_of(op) == "read" and op.complete is not None
    ]
    last = max((complete for complete in answered if cut <= complete < heal), default=None)
    return None if last is None else (last - cut) / SECOND


def answers(sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
    """An answer for each measure of each point, in the order of keys."""
    groups = group_by(rows, lambda row: (str(row["label"]), str(row["duration"])))
    return [
        answer
        for (label, cut), group in groups.items()
        for answer in answers_for_point(sweep, label, cut, group)
    ]


def answers_for_point(sweep: Sweep, label: str, cut: str, rows: list[Row]) -> Iterator[Answer]:
    """The measures of one variant under cuts of one length."""
    variant = next(one for one in sweep.variants if one.label == label)
    where = next(where for where, shape in SHAPES.items() if shape == variant.shape)
    tick, limit = variant.settings["tick_time"], variant.settings["sync_limit"]
    tick_us, cut_us = duration_us(tick), duration_us(cut)
    short = cut_us == duration_us(MEASURED_CUT)
    outlasts = cut_us > tick_us * (limit + 2)
    as_measured = (tick_us, limit) == (duration_us(TICK), LIMIT)
    known = PUBLISHED[where, short] if as_measured and (short or outlasts) else {}
    for measure in MEASURES:
        if measure == "leaderless" and where != "leader_cut":
            continue
        published = known.get(measure)
        off = max(0.5, 0.2 * (published or 0))
        yield answer_from(
            measure,
            [value_of(row, measure) for row in rows],
            f"{where.replace('_', ' ')}, tickTime {tick}, syncLimit {limit}, cut {cut}",
            published,
            None if published is None else (published - off, published + off),
            variant=where,
            tick_time=tick,
            sync_limit=limit,
            limit=tick_us * limit / SECOND,
            cut=cut,
        )


def value_of(row: Row, measure: str) -> float | None:
    """A trial's value, in seconds; no stale read: 0."""
    column, second = MEASURES[measure]
    if row[column] is None:
        return 0.0 if measure == "stale" else None
    return float(row[column] / second)


# ---- the page ------------------------------------------------------------------------------------
LINES = (
    ("follower_cut", "serves", "cut-off machines answer reads"),
    ("follower_cut", "stale", "the oldest of these answers was out of date"),
    ("leader_cut", "serves", "cut-off machines answer reads, with the leader among them"),
    ("leader_cut", "leaderless", "then nobody can write on the larger side"),
)
ANSWER = """
<b>{limit:g} seconds</b>, by {whose} settings. For so long the machines that are cut off answer reads, in
the end from data that is <b>{stale}</b> old. If the leader is one of them, nobody on the larger side can
write for <b>{leaderless}</b>."""
SAID = {"stale": "follower_cut", "leaderless": "leader_cut"}
READING = """
<p>ZooKeeper's servers notice a cut by silence. A follower leaves its leader after syncLimit ticks without
a word; a leader without a majority steps down at its next tick. Until then both sides go on as if nothing
had happened. The dotted line is that limit, syncLimit x tickTime. Each point is a setting; the marks
beside each other are what was measured of it. Black bars are real servers.</p>"""


def page(sweep: Sweep, rows: Sequence[Row], answers: list[Answer]) -> Page:
    """What the limit rules, against both of its settings."""
    usual = [one for one in answers if (one["tick_time"], one["sync_limit"]) == (TICK, LIMIT)]
    limit = (usual or answers)[0]["limit"]
    seconds = {
        (one.measure, one["variant"]): f"{one.simulated:.1f} s"
        for one in answers
        if one["limit"] == limit and one.simulated is not None
    }
    said = {measure: seconds.get((measure, where), "?") for measure, where in SAID.items()}
    return Page(
        answer=ANSWER.format(limit=limit, whose="the usual" if usual else "these", **said),
        figures={"zookeeper_minority": figure(answers)},
        parts=[all_answers_section(answers)],
        reading=READING,
    )


def figure(answers: Sequence[Answer]) -> go.Figure:
    """Seconds after the cut for each setting, the shortest silence first."""
    own = [one for one in answers if duration_us(one["cut"]) > SECOND * one["limit"]]
    settings = sorted({(one["limit"], one["sync_limit"], one["tick_time"]) for one in own})
    places = {setting: i for i, setting in enumerate(settings)}
    lines = {
        name: [
            one
            for one in own
            if (one["variant"], one.measure) == (variant, measure) and one.simulated is not None
        ]
        for variant, measure, name in LINES
    }
    drawn = plot_against_setting(
        lines,
        lambda one: places[one["limit"], one["sync_limit"], one["tick_time"]],
        {"published": ("real servers", LineStyle(INK, "line-ew-open", ""))},
        aside=0.12,
    )
    drawn.add_scatter(
        x=[x for i in places.values() for x in (i - 0.4, i + 0.4, None)],
        y=[y for limit, *_ in places for y in (limit, limit, None)],
        mode="lines",
        name="the silence that a server bears",
        line={"color": FAINT, "dash": "dot"},
    )
    drawn.update_yaxes(title_text="seconds after the cut", rangemode="tozero")
    drawn.update_xaxes(
        title_text="silence borne: syncLimit x tickTime",
        tickvals=list(places.values()),
        ticktext=[f"{limit:g} s<br>{ticks} x {tick}" for limit, ticks, tick in places],
    )
    said = describe_trial_count(answer["trials"] for answer in answers)
    return apply_common_layout(
        drawn,
        "ZooKeeper under a cut: who still answers, and when the larger side takes writes again",
        f"{said}; cuts that outlast the limit by 3 ticks and 10 s",
        520,
    )


STUDY = Study(
    question="How long does ZooKeeper not notice that the network is cut?",
    sweep=sweep_of,
    options=options,
    row_of=row_of,
    beside=(SERVES,),
    answers=answers,
    page=page,
    seeds={"ci": 3, "default": 6, "full": 40},
)
