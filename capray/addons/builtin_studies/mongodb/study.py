"""Is MongoDB CP or AP? The answer depends on the write concern and the read concern.

The primary and one secondary of a five-member replica set are partitioned from the majority for 60
s, under four combinations of write concern and read concern. `--durations` and `--nodes` change
this comparison, and leave out the real measurements unless `--only` names them.

The study also repeats failover measurements of real replica sets, both our own and published ones.
In the JSON output, `within` says whether the real value agrees with the simulated trials under the
rule in docs/validation.md. If it does not, `why` gives the cause if it is known.

    python experiments/mongodb.py --scale ci --engine local
    python experiments/mongodb.py --only ours --json
"""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from collections.abc import Collection, Mapping, Sequence
from html import escape
from itertools import pairwise, product
from typing import NamedTuple

from msgspec.structs import replace

from capray.addons.builtin_studies.mongodb.real_data import (
    FAULTS,
    MEASUREMENTS,
    MEASURES,
    REAL,
    SOURCES,
    RealMeasurement,
)
from capray.addons.builtin_studies.real_comparison import (
    compare_measurement,
    describe_real_agreement,
    explain_difference,
    plot_real_comparison,
    tabulate_verdicts,
)
from capray.common.plain_data import Row
from capray.common.theme import format_count, percent
from capray.errors import invalid_value
from capray.measures.consistency.list_anomalous_operations import wrong_answers
from capray.plotting.study_reports.trial_ranges import (
    RangePlot,
    format_range,
    summarize_range,
)
from capray.record.record import Record
from capray.replica import SECOND
from capray.scenario.scenario import Scenario
from capray.sweep.grid import Grid, Sweep, Variant
from capray.sweep.run import build_default_row
from capray.sweep.stats import summarize_metric
from capray.sweep.study_framework.measured_vs_published import (
    Answer,
    answer_from,
    group_by,
    render_html_table,
)
from capray.sweep.study_framework.page_content import Page, Part
from capray.sweep.study_framework.partition_options import (
    describe_partitions,
    partition_seconds,
    require_two_sides,
)
from capray.sweep.study_framework.study import Study, all_answers_section
from capray.sweep.study_framework.text_table import TextTable

AT_S, CUT_S, AFTER_S = 10, 60, 25
NODES = 5
QUESTION = "question"
# An election begins after 10 s, so a shorter partition sees hardly any request after the failover.
SHORTEST_CONCLUSIVE_S = 20


class ConcernConfig(NamedTuple):
    """A combination of write concern, read concern and read preference, with its CAP
    classification.
    """

    w: int | str
    read_concern: str
    read_preference: str
    verdict: str

    @property
    def name(self) -> str:
        where = "" if self.read_preference == "primary" else ", from any member"
        return f"w: {self.w}, read {self.read_concern}{where}"


CHOICES = (
    ConcernConfig(1, "local", "primary", "AP until the old primary steps down"),
    ConcernConfig(
        "majority", "local", "primary", "CP for writes, but reads may be rolled back (the default)"
    ),
    ConcernConfig("majority", "majority", "nearest", "CP for writes, AP for reads"),
    ConcernConfig("majority", "linearizable", "primary", "CP"),
)
SHARES = (
    *("stale_share_during", "availability_during_minority_write"),
    "availability_during_minority_read",
)
COMPARED_METRICS = ("lost_writes", *SHARES, "gap_write_us")
TITLES = {
    "lost_writes": "lost acknowledged writes",
    "stale_share_during": "stale reads (fraction)",
    "availability_during_minority_write": "minority write availability (fraction)",
    "availability_during_minority_read": "minority read availability (fraction)",
    "gap_write_us": "write outage (microseconds)",
}


def options(parser: ArgumentParser) -> None:
    """Add the option that selects the parts of the study."""
    parser.add_argument(
        "--only",
        nargs="+",
        help=(
            f"Run only these parts. `{QUESTION}` is the comparison of write and read "
            f"concerns, and {', '.join(SOURCES)} are sources of real measurements. The "
            "default is all parts, or question and real-rock at scale ci."
        ),
    )


def _asking(choice: ConcernConfig) -> Variant:
    settings = dict(zip(("w", "read_concern", "read_preference"), choice))
    load = {"workload": {"rate": 5, "keys": 5}}  # The workload of the nine-database sweep.
    return Variant(
        label=choice.name, policy="mongodb", settings=settings, shape="leader-minority", base=load
    )


def _repeating(real: RealMeasurement) -> Variant:
    source, fault = SOURCES[real.source], FAULTS[real.fault][1]
    when = {"at": f"{AT_S}s", "for": f"{real.lasts_s}s"}
    planned = {} if fault else {"step_down_at": when["at"]}
    writer = {"name": "writer", "settings": {**source.client, **real.settings(of_client=True)}}
    load = {"keys": 1, "read_share": 0.0, "deadline": "90s", "arrivals": "blocking"}
    return Variant(
        label=real.name,
        policy="mongodb",
        settings={**real.settings(of_client=False), **planned},
        shape="none",
        base={
            "faults": [{**fault, **when}] if fault else [],
            "clients": [writer],
            "workload": {**load, "rate": source.rate},
        },
    )


def sweep_of(
    given: Namespace, *, durations: Sequence[str] = (), nodes: Sequence[int] = ()
) -> Sweep:
    """Build a sweep of the selected parts of the MongoDB study: the four combinations of write
    concern and read concern, and the measurements of real replica sets.
    """
    parts = (QUESTION, *SOURCES)
    stock = (QUESTION, "real-rock") if given.scale == "ci" else parts
    only = given.only or ((QUESTION,) if durations or nodes else stock)
    for name in only:
        if name not in parts:
            raise invalid_value("only", name, f"one of {', '.join(parts)}")
    if (durations or nodes) and QUESTION not in only:
        accepted = f"{QUESTION}, because --durations and --nodes cannot change a real measurement"
        raise invalid_value("only", " ".join(only), accepted)
    require_two_sides(nodes)
    choices = CHOICES if QUESTION in only else ()
    reals = [real for real in REAL if real.source in only]
    lengths = list(map(partition_seconds, durations)) or [float(CUT_S)]
    sizes = {
        size: [choice.name for choice in choices]
        for size in product(nodes or [NODES], lengths)
        if choices
    }
    for real in reals:
        size = 5 if real.fault == "two" else 3, real.lasts_s + 1
        sizes.setdefault(size, []).append(real.name)
    return Sweep(
        name="mongodb",
        variants=(*map(_asking, choices), *map(_repeating, reals)),
        grids=tuple(
            Grid(nodes=(count,), durations=(f"{lasts}s",), labels=tuple(labels))
            for (count, lasts), labels in sizes.items()
        ),
        at_us=AT_S * SECOND,
        after_us=AFTER_S * SECOND,
    )


# ---- Metrics -------------------------------------------------------------------------------------
def row_of(scenario: Scenario, record: Record) -> Row:
    """Compute the result row of a trial of the MongoDB study.

    A trial that compares write and read concerns gets a selection of the standard metrics. A trial
    that repeats a real measurement gets the metrics in `MEASURES`, in which times are in seconds
    and None means that the event never happened.
    """
    if not scenario.clients:
        row = build_default_row(scenario, record)
        return {
            name: row[name] for name in ("record", "messages", "linearizable", *COMPARED_METRICS)
        }
    began = AT_S * SECOND
    ended = max((fault.until or 0 for fault in record.faults), default=began)

    def first(role: str, old: bool, since: int = began) -> float | None:
        roles = record.roles or []
        times = [
            at
            for at, node, new_role in roles
            if (new_role, node == 0) == (role, old) and at >= since
        ]
        return (times[0] - since) / SECOND if times else None

    writes = [op for op in record.history if op.f == "write"]
    # A failed write may have no completion time in the history, but the client's next write begins
    # when it ends.
    ends = [op.complete or after.invoke for op, after in pairwise(writes)]
    return {
        "record": record.digest(),
        "messages": record.counters["messages"],
        "elected": first("elected", old=False),
        "writable": first("leader", old=False),
        "steps_down": first("follower", old=True),
        "leads_again": first("leader", old=True, since=ended),
        "election": int(first("elected", old=False) is not None),
        "longest": max(end - op.invoke for op, end in zip(writes, ends)) / SECOND,
        "lost": sum(record.history[at].f == "write" for at in wrong_answers(record)),
    }


def _scenario_of(row: Row) -> tuple[int, float]:
    """Return a trial's cluster size and the seconds of its partition."""
    return row["nodes"], partition_seconds(row["duration"])


def _group_concern_trials(rows: Sequence[Row]) -> dict[str, list[Row]]:
    """Group the trials of the concerns by a name that includes any size or duration that varies."""
    trials = [row for choice in CHOICES for row in rows if row["label"] == choice.name]
    trials.sort(key=_scenario_of)
    varies = {axis: len({row[axis] for row in trials}) > 1 for axis in ("nodes", "duration")}

    def name_point(row: Row) -> str:
        size = f", {row['nodes']} nodes" if varies["nodes"] else ""
        length = f", {partition_seconds(row['duration']):g} s" if varies["duration"] else ""
        return f"{row['label']}{size}{length}"

    return group_by(trials, name_point)


def answers(sweep: Sweep | None, rows: Sequence[Row]) -> list[Answer]:
    """Return the metrics of each combination of concerns, followed by the real comparisons."""
    groups = group_by(rows, lambda row: str(row["label"]))
    measured = [
        answer_from(measure, [row[measure] for row in trials], name, metric_title=TITLES[measure])
        for name, trials in _group_concern_trials(rows).items()
        for measure in COMPARED_METRICS
    ]
    return measured + [
        _beside(real, measure, groups[real.name])
        for real in REAL
        if real.name in groups
        for measure in real.measured
    ]


def _beside(real: RealMeasurement, measure: str, rows: list[Row]) -> Answer:
    measurement, simulated = MEASUREMENTS.named(real.name), [row[measure] for row in rows]
    return compare_measurement(MEASUREMENTS, measurement, measure, simulated, source=real.source)


# ---- The report ----------------------------------------------------------------------------------
def _format_mean_share(trials: Sequence[Row], column: str) -> str:
    summary = summarize_metric(trials, column)
    if summary.mean is None:
        return "not observed"
    note = summary.note(column)
    return f"{percent(summary.mean)} ({note})" if note else percent(summary.mean)


def _count_linearizable(trials: Sequence[Row]) -> str:
    verdicts = [row["linearizable"] for row in trials]
    unknown = len(trials) - verdicts.count("valid") - verdicts.count("invalid")
    counted = f"{verdicts.count('valid')} of {format_count(len(trials), 'trial')}"
    return f"{counted} ({unknown} unknown)" if unknown else counted


def _format_losses(trials: Sequence[Row]) -> str:
    return format_range(summarize_range("lost", [row["lost_writes"] for row in trials]))


def tabulate_concerns(rows: Sequence[Row]) -> tuple[Sequence[str], list[Sequence[str]]]:
    """Return the headings and rows of the table that compares the write and read concerns."""
    heads = ["configuration", "class by design", "linearizable", "lost writes", "stale reads"]
    heads += ["minority writes served", "minority reads served"]
    classes = {choice.name: choice.verdict for choice in CHOICES}
    return heads, [
        (
            name,
            classes[trials[0]["label"]],
            _count_linearizable(trials),
            _format_losses(trials),
            *(_format_mean_share(trials, share) for share in SHARES),
        )
        for name, trials in _group_concern_trials(rows).items()
    ]


def tabulate_real_vs_simulated(
    found: Sequence[Answer], source: str
) -> tuple[Sequence[str], list[Sequence[str]]]:
    """Return the headings and rows that compare one source's measurements with the simulation."""
    lines: list[Sequence[str]] = []
    for answer in found:
        if answer.about.get("source") == source:
            fault = answer.place.partition(": ")[2]
            lines.append(
                (
                    fault,
                    MEASURES[answer.measure],
                    f"{answer.published:g}",
                    format_range(answer),
                    explain_difference(answer),
                )
            )
    return ("fault", "metric", "real", "simulated range", "cause of a difference"), lines


def describe_concerns(groups: Collection[Sequence[Row]]) -> str:
    """Say what the weakest and the strictest concerns did, at the largest size and duration."""
    nodes, seconds = scenario = max(_scenario_of(trials[0]) for trials in groups)
    shown = [trials for trials in groups if _scenario_of(trials[0]) == scenario]
    verdicts = [{row["linearizable"] for row in trials} for trials in shown]
    violated = sum("invalid" in found for found in verdicts)
    finding = (
        f"{violated} of {format_count(len(shown), 'configuration')} "
        "violated linearizability when the primary "
        f"was on the minority side of {nodes} nodes for {seconds:g} s."
    )
    if seconds < SHORTEST_CONCLUSIVE_S:
        return (
            "The partition is too short to tell, because a failover and enough requests after it "
            f"take about {SHORTEST_CONCLUSIVE_S} s. In these trials, {finding}"
        )
    depends = violated and {"valid"} in verdicts
    opening = (
        "<b>It depends on the write concern and the read concern:</b>"
        if depends
        else "In these trials,"
    )
    sentences = [f"{opening} {finding}"]
    for trials in (shown[0], *shown[1:][-1:]):
        available = _format_mean_share(trials, "availability_during_minority_write")
        sentences.append(
            escape(
                f'With "{trials[0]["label"]}", the minority side '
                f"acknowledged {available} of its writes, "
                f"{_format_losses(trials)} acknowledged writes were lost, "
                "and the history was linearizable in "
                f"{_count_linearizable(trials)}.",
                quote=False,
            )
        )
    gaps = [
        row["gap_write_us"] and row["gap_write_us"] / SECOND for trials in shown for row in trials
    ]
    outage = format_range(summarize_range("outage", gaps), "s")
    sentences.append(f"The longest write outage until {AFTER_S} s after the heal was {outage}.")
    return " ".join(sentences)


def plot_concerns(groups: Mapping[str, Sequence[Row]]) -> RangePlot:
    """Return the plot of each combination's lost writes, stale reads and minority availability."""
    marks = []
    for point, trials in groups.items():
        name = f"{point} (linearizable in {_count_linearizable(trials)})"
        marks.append(summarize_range("lost_writes", [row["lost_writes"] for row in trials], name))
        for share in SHARES:
            mark = summarize_range(share, [row[share] and 100 * row[share] for row in trials], name)
            marks.append(replace(mark, high=mark.high and min(mark.high, 100)))
    headings = {mark.measure: TITLES[mark.measure].replace("fraction", "%") for mark in marks}
    scenarios = describe_partitions(_scenario_of(trials[0]) for trials in groups.values())
    caption = f"The primary is on the minority side of a network partition ({scenarios})."
    return RangePlot(
        marks, headings, "MongoDB's consistency and availability by write and read concern", caption
    )


def page(sweep: Sweep, rows: Sequence[Row], found: list[Answer]) -> Page:
    """Build the report: the concerns, followed by the comparisons with real servers."""
    parts = []
    for name, source in SOURCES.items():
        (heads, lines), (whose, _, how) = (
            tabulate_real_vs_simulated(found, name),
            source.description.partition(": "),
        )
        if lines:
            parts.append(Part(whose, f"<p>{escape(how)}.</p>{render_html_table(heads, lines)}"))
    table: TextTable
    if groups := _group_concern_trials(rows):
        finding = describe_concerns(groups.values())
        heads, lines = tabulate_concerns(rows)
        parts.insert(0, Part("Write and read concerns", render_html_table(heads, lines)))
        table = [(name, *measured) for name, _, *measured in (heads, *lines)]
        plot = plot_concerns(groups)
    else:
        finding = ""
        table = tabulate_verdicts(found)
        plot = plot_real_comparison(found, "MongoDB")
    return Page(
        answer="<br>".join(filter(None, (finding, describe_real_agreement(found)))),
        table=table,
        figures={"mongodb": plot.draw()},
        narrow={"mongodb": plot.draw(narrow=True)},
        parts=[*parts, all_answers_section(found)],
    )


STUDY = Study(
    question="Is MongoDB CP or AP?",
    sweep=sweep_of,
    options=options,
    row_of=row_of,
    answers=answers,
    page=page,
    seeds={"ci": 2, "default": 16, "full": 16},
)

if __name__ == "__main__":
    from capray import run_sweep_script

    run_sweep_script(STUDY, __doc__)
