"""How long does a partitioned ZooKeeper minority serve stale reads, and how long is the write
outage?

The study measures both times for several values of tickTime and syncLimit. A follower's connection
to its leader times out after syncLimit x tickTime without a message. A leader steps down at the
first tick at which it has had no quorum of synced followers for that long (Learner and Leader.lead
in ZooKeeper 3.8). A minority therefore serves local reads for that time, and a partitioned leader
for up to two more ticks. A majority that lost its leader accepts no writes for the same time plus
an election.

The workload is that of the real runs in real_servers.toml. There are 5 servers with one
client each, and a client sends 20 operations per second (Poisson, half reads, 5 keys). Two nodes
are partitioned from the other three. With `follower_cut` the leader is in the majority, and with
`leader_cut` it is in the minority. A partition begins at a random point of the leader's tick.
Without `--durations`, it lasts 3 ticks and 10 s longer than the limit, and the defaults, tickTime
2 s and syncLimit 5, are also run with the measured partition of 10 s and its point in the tick.

All metrics are in seconds:

- serves is the time from the start of the partition to the minority's last successful read in it.
- stale is the maximum staleness of a read.
- leaderless is the time from the start of the partition to the majority's first successful write.
  It is reported only for `leader_cut`.
- returns is the time from the heal until every node has served a read.

In the JSON output, `published` is the median of 3 real runs with a partition of 10 s. For longer
partitions it comes from longer_partitions.toml, and it is null for other settings. `within`
follows the rule of docs/validation.md, which needs `--seeds 16` to show a difference.
`limit` is syncLimit x tickTime.

    python experiments/zookeeper_minority.py --tick-time 1s 2s --sync-limit 5 --json
"""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from collections.abc import Iterator, Sequence
from itertools import product
from typing import Any, NamedTuple

import plotly.graph_objects as go
from msgspec.structs import replace

from capray.addons.builtin_studies.real_comparison import (
    compare_measurement,
    describe_real_agreement,
    recovery_with_idle_time,
    value_as_measured,
)
from capray.addons.builtin_studies.real_servers_data import LONGER_PARTITIONS, MEASUREMENTS
from capray.common.plain_data import Row
from capray.errors import duration_us, invalid_value, show_us
from capray.measures.inputs.phases import is_ok, kind_of
from capray.plotting.figures.interactive.style import FAINT, INK, LineStyle, apply_common_layout
from capray.plotting.study_reports.drawing import describe_trial_count, plot_against_setting
from capray.plotting.study_reports.trial_ranges import (
    describe_trials,
    format_range,
    format_rounded,
    summarize_range,
)
from capray.record.record import Record
from capray.replica import SECOND
from capray.scenario.scenario import Scenario
from capray.sweep.grid import Grid, Sweep, Variant
from capray.sweep.run import build_default_row
from capray.sweep.study_framework.measured_vs_published import (
    Answer,
    group_by,
    tabulate_answers,
)
from capray.sweep.study_framework.page_content import Page
from capray.sweep.study_framework.partition_options import partition_seconds, require_two_sides
from capray.sweep.study_framework.study import Study, all_answers_section, only_value

SHAPES = {"follower_cut": "majority", "leader_cut": "leader-minority"}
LEADER_SIDES = {"follower_cut": "majority", "leader_cut": "minority"}
NODES = 5
TICK, LIMIT = "2s", 5  # The defaults in zoo_sample.cfg of ZooKeeper 3.8.
TICKS = {
    "ci": ("1s", "2s"),
    "default": ("500ms", "1s", "2s", "4s"),
    "full": ("250ms", "500ms", "1s", "2s", "3s", "4s", "6s"),
}
LIMITS = {"ci": (2, 5), "default": (2, 3, 5, 10), "full": (1, 2, 3, 5, 7, 10, 15)}
SERVES = "beside_serves_s"
# The result column of each metric, and the divisor that converts the column to seconds.
MEASURES = {
    "serves": (SERVES, 1),
    "stale": ("staleness_max_us", SECOND),
    "leaderless": ("failover_write_us", SECOND),
    "returns": ("recovery_first_read_us", SECOND),
}
TITLES = {
    "serves": "minority serves reads for (s)",
    "stale": "stalest read (s)",
    "leaderless": "majority's first write after (s)",
    "returns": "all nodes serve reads after the heal (s)",
}
# A client reads ten times per second, so a server that served none for this long has stopped.
SILENCE_S = 1
MEASURED_CUT = "10s"
# The real partitions began 1.5 to 2 s after a tick (see real_server_validation.py).
MEASURED_PHASE = {"tick_phase": "1.8s", "tick_phase_width": "0.5s"}
BASE: dict[str, Any] = {
    "link": {"floor_us": 60, "latency": {"shape": "exponential", "mean_us": 40}, "rto_us": 200_200},
    "disk": "fsync-2ms",
    "quiet_us": SECOND,
}
# The name of each metric in the files of real measurements.
REAL_METRICS = {
    "serves": "min_last_ok_r",
    "stale": "stale_max_s",
    "leaderless": "failover_w",
    "returns": "rec_first_ok_r",
}


def options(parser: ArgumentParser) -> None:
    """Add the options for tickTime, syncLimit and the leader's side."""
    add = parser.add_argument
    help_text = (
        "The values of tickTime, with units. Each is combined with each --sync-limit. The "
        "default depends on --scale."
    )
    add("--tick-time", nargs="+", help=help_text)
    add(
        "--sync-limit",
        nargs="+",
        type=int,
        help="The values of syncLimit, in ticks. The default depends on --scale.",
    )
    sides = list(SHAPES)
    add(
        "--variant",
        nargs="+",
        choices=sides,
        default=sides,
        help="Whether the leader is in the majority (follower_cut) or the minority (leader_cut).",
    )


def tick_and_limit_pairs(given: Namespace) -> list[tuple[str, int]]:
    """Return the pairs of tickTime and syncLimit to simulate.

    If either option is given, return all combinations. Otherwise vary each setting by itself while
    the other setting keeps its default.
    """
    if given.tick_time or given.sync_limit:
        return list(dict.fromkeys(product(given.tick_time or [TICK], given.sync_limit or [LIMIT])))
    pairs = [(tick, LIMIT) for tick in TICKS[given.scale]]
    return list(dict.fromkeys([*pairs, *((TICK, limit) for limit in LIMITS[given.scale])]))


def partition_durations(given: Sequence[str], tick: str, limit: int) -> tuple[str, ...]:
    """Return the `given` partition durations, or else one that outlasts syncLimit x tickTime."""
    if given:
        return tuple(given)
    return (show_us((limit + 3) * duration_us(tick, "tick-time") + 10 * SECOND),)


def sweep_of(
    given: Namespace, *, durations: Sequence[str] = (), nodes: Sequence[int] = (NODES,)
) -> Sweep:
    """Build a sweep of every pair of settings in each variant. Raise InputError for invalid
    options.
    """
    size = only_value("nodes", nodes, "the figure compares timeouts at one cluster size")
    require_two_sides(nodes)
    for duration in durations:
        partition_seconds(duration)
    variants: list[Variant] = []
    grids: list[Grid] = []

    def add(settings: dict[str, Any], cuts: tuple[str, ...], rest: str) -> None:
        added = [variant(where, rest, settings) for where in dict.fromkeys(given.variant)]
        variants.extend(added)
        labels = tuple(added_variant.label for added_variant in added)
        grids.append(Grid(nodes=(size,), durations=cuts, labels=labels))

    for tick, limit in tick_and_limit_pairs(given):
        if limit < 1:
            raise invalid_value("sync-limit", limit, "at least 1 tick")
        if not duration_us(tick, "tick-time"):
            raise invalid_value("tick-time", tick, "a duration above 0")
        settings = {"tick_time": tick, "sync_limit": limit}
        add(
            settings,
            partition_durations(durations, tick, limit),
            f"tickTime {tick}, syncLimit {limit}",
        )
        if (duration_us(tick), limit) == (duration_us(TICK), LIMIT) and not durations:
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
    """Build a ZooKeeper variant with the leader in the majority (`where` is `follower_cut`) or in
    the minority (`leader_cut`). `rest` describes the settings in the variant's label.
    """
    return Variant(
        label=f"{where}, {rest}",
        policy="zookeeper",
        shape=SHAPES[where],
        settings=settings,
        name=f"ZooKeeper, leader in the {LEADER_SIDES[where]}, {rest}",
    )


# ---- Metrics -------------------------------------------------------------------------------------
def row_of(scenario: Scenario, record: Record) -> Row:
    """Compute a trial's standard metrics and the time for which its minority served reads."""
    extra = {SERVES: minority_serving_time_s(record), **recovery_with_idle_time(record)}
    return {**build_default_row(scenario, record), **extra}


def minority_serving_time_s(record: Record) -> float | None:
    """Return the seconds from the start of the partition to the minority's last read during it.

    Return None if no read succeeded on the minority side during the partition.
    """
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
    """Return an answer for each metric of each variant and partition duration."""
    groups = group_by(rows, lambda row: (str(row["label"]), str(row["duration"])))
    return [
        answer
        for (label, cut), group in groups.items()
        for answer in answers_for_point(sweep, label, cut, group)
    ]


def answers_for_point(sweep: Sweep, label: str, cut: str, rows: list[Row]) -> Iterator[Answer]:
    """Yield the answers of one variant and partition duration, with the real values that apply."""
    variant = next(candidate for candidate in sweep.variants if candidate.label == label)
    where = next(where for where, shape in SHAPES.items() if shape == variant.shape)
    tick, limit = variant.settings["tick_time"], variant.settings["sync_limit"]
    tick_us, cut_us = duration_us(tick), duration_us(cut)
    short = (
        cut_us == duration_us(MEASURED_CUT) and MEASURED_PHASE.items() <= variant.settings.items()
    )
    outlasts = cut_us > tick_us * (limit + 2)
    as_measured = (tick_us, limit, sweep.grids[0].nodes) == (duration_us(TICK), LIMIT, (NODES,))
    stored = MEASUREMENTS if short else LONGER_PARTITIONS
    real = stored.named(f"zookeeper {where}")
    medians = real.medians if as_measured and (short or outlasts) else {}
    place = f"{where.replace('_', ' ')}, tickTime {tick}, syncLimit {limit}, cut {cut}"
    about: dict[str, Any] = {
        "variant": where,
        "tick_time": tick,
        "sync_limit": limit,
        "limit": tick_us * limit / SECOND,
        "cut": cut,
    }
    for measure, metric in REAL_METRICS.items():
        if measure == "leaderless" and where != "leader_cut":
            continue
        values = [value_of(row, measure) for row in rows]
        if metric in medians:
            answer = compare_measurement(stored, real, metric, values, place, **about)
        else:
            answer = summarize_range(metric, values, place, **about)
        yield replace(answer, measure=measure, title=TITLES[measure])


def value_of(row: Row, measure: str) -> float | None:
    """Return a trial's metric in seconds. The staleness is 0 if no read was stale."""
    column, second = MEASURES[measure]
    value = value_as_measured(row, column)
    if value is None:
        return 0.0 if measure == "stale" else None
    return float(value / second)


# ---- The report ----------------------------------------------------------------------------------
LINES = (
    ("follower_cut", "serves", "minority serves reads (leader in the majority)"),
    ("follower_cut", "stale", "maximum staleness of those reads"),
    ("leader_cut", "serves", "minority serves reads (leader in the minority)"),
    ("leader_cut", "leaderless", "write outage of the majority (leader in the minority)"),
)
READING = """
<p>ZooKeeper detects a network partition with timeouts. A follower disconnects from its leader
after syncLimit ticks without a message, and a leader without a majority steps down at its next
tick. Until then, both sides behave as if there were no partition. The dotted line marks that
limit, syncLimit x tickTime. Each group of points shows the metrics of one configuration. Black
bars mark our measurements of real servers.</p>"""


class TimeoutPoint(NamedTuple):
    """A timeout and a partition duration, which share a position on the figure's x axis."""

    limit_s: float
    sync_limit: int
    tick_time: str
    cut_s: float


def _point_of(answer: Answer) -> TimeoutPoint:
    return TimeoutPoint(
        answer["limit"], answer["sync_limit"], answer["tick_time"], partition_seconds(answer["cut"])
    )


def describe_detection(answers: Sequence[Answer], nodes: int) -> str:
    """Give the measured times of the longest partition, with the default settings if they ran."""
    by_point = group_by(answers, _point_of)
    point = max(
        by_point,
        key=lambda point: ((point.tick_time, point.sync_limit) == (TICK, LIMIT), point.cut_s),
    )
    found = group_by(by_point[point], lambda answer: answer.measure)
    times = [
        f"<b>{format_range(answer, 's')}</b> with the leader "
        f"in the {LEADER_SIDES[answer['variant']]}"
        for answer in found["serves"]
        if answer["trials"]
    ]
    sentences = []
    if max(answer["most"] or 0 for answer in found["serves"]) > point.cut_s - SILENCE_S:
        sentences.append(
            f"A partition of {point.cut_s:g} s is too short to "
            "tell how long ZooKeeper takes to detect it."
        )
    served = f"kept serving reads for {', and for '.join(times)}" if times else "served no read"
    sentences.append(f"ZooKeeper's minority side {served}.")
    stalest = max(answer["most"] for answer in found["stale"])
    sentences.append(
        f"Reads were up to <b>{format_rounded(stalest)} s</b> stale."
        if stalest
        else "No read was stale."
    )
    sentences += [
        "With the leader in the minority, the time until the majority's "
        f"first write was <b>{format_range(answer, 's')}</b>."
        for answer in found.get("leaderless", ())
    ]
    sentences.append(
        f"These trials had {nodes} nodes, tickTime {point.tick_time}, "
        f"syncLimit {point.sync_limit} and a partition of {point.cut_s:g} s."
    )
    return " ".join(sentences)


def _name_row(answer: Answer) -> str:
    side = LEADER_SIDES[answer["variant"]]
    return f"{answer['sync_limit']} x {answer['tick_time']}, {answer['cut']}, {side}"


def page(sweep: Sweep, rows: Sequence[Row], answers: list[Answer]) -> Page:
    """Build the report, which plots the metrics against syncLimit x tickTime."""
    finding = describe_detection(answers, sweep.grids[0].nodes[0])
    headings = {measure: TITLES[measure] for _, measure, _ in LINES}
    corner = "syncLimit x tickTime, partition, leader's side"
    return Page(
        answer=f"{finding}<br>{describe_trials(answers)} {describe_real_agreement(answers)}".strip(),
        table=tabulate_answers(
            sorted(answers, key=_point_of), headings, _name_row, corner, format_range
        ),
        figures={"zookeeper_minority": figure(answers)},
        parts=[all_answers_section(answers)],
        reading=READING,
    )


def figure(answers: Sequence[Answer]) -> go.Figure:
    """Plot the metrics of each configuration, ordered by syncLimit x tickTime."""
    places = {point: i for i, point in enumerate(sorted(set(map(_point_of, answers))))}
    lines = {
        name: [
            entry
            for entry in answers
            if (entry["variant"], entry.measure) == (variant, measure)
            and entry.simulated is not None
        ]
        for variant, measure, name in LINES
    }
    drawn = plot_against_setting(
        lines,
        lambda entry: places[_point_of(entry)],
        {"published": ("real servers", LineStyle(INK, "line-ew-open", ""))},
        aside=0.12,
    )
    drawn.add_scatter(
        x=[x for i in places.values() for x in (i - 0.4, i + 0.4, None)],
        y=[y for limit, *_ in places for y in (limit, limit, None)],
        mode="lines",
        name="syncLimit x tickTime",
        line={"color": FAINT, "dash": "dot"},
    )
    drawn.update_yaxes(title_text="time (s)", rangemode="tozero")
    space = " " if len(places) < 10 else "<br>"
    drawn.update_xaxes(
        title_text="syncLimit x tickTime (partition duration)",
        tickvals=list(places.values()),
        ticktext=[f"{ticks} x{space}{tick}<br>({cut_s:g} s)" for _, ticks, tick, cut_s in places],
    )
    caption = describe_trial_count(answer["trials"] for answer in answers)
    return apply_common_layout(
        drawn,
        "Stale reads and write outage of ZooKeeper in a network partition",
        f"{caption}; the minority's reads count only until the heal",
        520,
    )


STUDY = Study(
    question="How long does ZooKeeper take to detect a network partition?",
    sweep=sweep_of,
    options=options,
    row_of=row_of,
    beside=(SERVES,),
    answers=answers,
    page=page,
    spellings={"--for": "durations"},
    seeds={"ci": 3, "default": 6, "full": 40},
)

if __name__ == "__main__":
    from capray import run_sweep_script

    run_sweep_script(STUDY, __doc__)
