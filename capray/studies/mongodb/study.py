"""Is MongoDB CP or AP? The answer depends on the write concern and the read concern.

The primary and one secondary of a five-member replica set are partitioned from the majority for 60
s, under four combinations of write concern and read concern.

The study also repeats failover measurements of real replica sets. In the JSON output, `within` says
whether the real value agrees with the simulated trials under the rule in docs/validation.md. If it
does not, `why` gives the cause if it is known.

    python experiments/mongodb.py --scale ci --engine local
    python experiments/mongodb.py --only ours --json
"""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from collections.abc import Sequence
from html import escape
from itertools import pairwise
from typing import Any, NamedTuple

from capray.errors import invalid_value
from capray.measures.consistency.list_anomalous_operations import wrong_answers
from capray.plain_data import Row
from capray.record.record import Record
from capray.replica import SECOND
from capray.scenario.scenario import Scenario
from capray.studies.framework.measured_vs_published import (
    UNKNOWN_CAUSE,
    Answer,
    answer_from,
    group_by,
    render_html_table,
)
from capray.studies.framework.page import Page, Part
from capray.studies.framework.real_comparison import (
    compare_measurement,
    describe_real_agreement,
)
from capray.studies.framework.study import Study, all_answers_section
from capray.studies.mongodb.real_data import (
    FAULTS,
    MEASUREMENTS,
    MEASURES,
    REAL,
    SOURCES,
    RealMeasurement,
)
from capray.sweep.grid import Grid, Sweep, Variant
from capray.sweep.run import build_default_row
from capray.sweep.stats import summarize_metric
from capray.theme import format_duration, percent

AT_S, CUT_S, AFTER_S = 10, 60, 25
QUESTION = "question"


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
    load = {"workload": {"rate": 5, "keys": 5}}  # The workload of the built-in partition sweep.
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


def sweep_of(given: Namespace) -> Sweep:
    """Build a sweep of the selected parts of the MongoDB study: the four combinations of write
    concern and read concern, and the measurements of real replica sets.
    """
    parts = (QUESTION, *SOURCES)
    only = given.only or ((QUESTION, "real-rock") if given.scale == "ci" else parts)
    for name in only:
        if name not in parts:
            raise invalid_value("only", name, f"one of {', '.join(parts)}")
    choices = CHOICES if QUESTION in only else ()
    reals = [real for real in REAL if real.source in only]
    sizes = {(5, float(CUT_S)): [choice.name for choice in choices]} if choices else {}
    for real in reals:
        size = 5 if real.fault == "two" else 3, real.lasts_s + 1
        sizes.setdefault(size, []).append(real.name)
    return Sweep(
        name="mongodb",
        variants=(*map(_asking, choices), *map(_repeating, reals)),
        grids=tuple(
            Grid(nodes=(nodes,), durations=(f"{lasts}s",), labels=tuple(labels))
            for (nodes, lasts), labels in sizes.items()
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


def answers(sweep: Sweep | None, rows: Sequence[Row]) -> list[Answer]:
    """Return the metrics of each combination of concerns, followed by the real comparisons."""
    groups = group_by(rows, lambda row: str(row["label"]))
    measured = [
        answer_from(measure, [row[measure] for row in groups[choice.name]], choice.name)
        for choice in CHOICES
        if choice.name in groups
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
def format_min_max(values: Sequence[float], shown: Any = "{:.3g}".format) -> str:
    """Format the range of `values` as `MIN to MAX`, or as one value if both look the same."""
    return " to ".join(dict.fromkeys((shown(min(values)), shown(max(values)))))


def format_simulated_range(answer: Answer) -> str:
    """Format the range of an answer's simulated trials, or `not observed` if none has a value."""
    ends = [round(answer[end], 1) for end in ("least", "most") if answer[end] is not None]
    return answer.with_left_out(format_min_max(ends)) if ends else "not observed"


def _format_mean_share(trials: Sequence[Row], column: str) -> str:
    summary = summarize_metric(trials, column)
    if summary.mean is None:
        return "not observed"
    note = summary.note(column)
    return f"{percent(summary.mean)} ({note})" if note else percent(summary.mean)


def tabulate_concerns(rows: Sequence[Row]) -> tuple[Sequence[str], list[Sequence[str]]]:
    """Return the headings and rows of the table that compares the write and read concerns."""
    heads = ["configuration", "classification", "linearizable", "lost writes", "stale reads"]
    heads += ["minority write availability", "minority read availability"]
    groups = group_by(rows, lambda row: str(row["label"]))
    lines: list[Sequence[str]] = []
    for choice in CHOICES:
        if trials := groups.get(choice.name):
            shares = (_format_mean_share(trials, name) for name in SHARES)
            lost = format_min_max([row["lost_writes"] for row in trials], "{:,}".format)
            linearizable = sum(row["linearizable"] == "valid" for row in trials)
            linearizable_text = f"{linearizable} of {len(trials)} trials"
            lines.append((choice.name, choice.verdict, linearizable_text, lost, *shares))
    return heads, lines


def tabulate_real_vs_simulated(
    found: Sequence[Answer], source: str
) -> tuple[Sequence[str], list[Sequence[str]]]:
    """Return the headings and rows that compare one source's measurements with the simulation."""
    lines: list[Sequence[str]] = []
    for answer in found:
        if answer.about.get("source") == source:
            why = (answer["why"] or UNKNOWN_CAUSE) if answer.within is False else ""
            fault = answer.place.partition(": ")[2]
            lines.append(
                (
                    fault,
                    MEASURES[answer.measure],
                    f"{answer.published:g}",
                    format_simulated_range(answer),
                    why,
                )
            )
    return ("fault", "metric", "real", "simulated range", "cause of a difference"), lines


def page(sweep: Sweep, rows: Sequence[Row], found: list[Answer]) -> Page:
    """Build the report: the table of concerns, followed by the comparisons with real servers."""
    gaps = [row["gap_write_us"] for row in rows if row.get("gap_write_us")]
    sentences = []
    if gaps:
        sentences.append(
            "<b>It depends on two settings</b>: the write concern and the read concern. "
            "The primary and one secondary were partitioned from the other 3 nodes for "
            "60 s. The majority side acknowledged no write for "
            f"{format_min_max(gaps, format_duration)}, depending on the write concern and "
            "on the timing of the heartbeats."
        )
    if agreement := describe_real_agreement(found):
        sentences.append(agreement)
    parts = []
    for name, source in SOURCES.items():
        (heads, lines), (whose, _, how) = (
            tabulate_real_vs_simulated(found, name),
            source.description.partition(": "),
        )
        if lines:
            parts.append(Part(whose, f"<p>{escape(how)}.</p>{render_html_table(heads, lines)}"))
    drawn = render_html_table(*tabulate_concerns(rows)) if gaps else ""
    return Page(answer=" ".join(sentences), drawn=drawn, parts=[*parts, all_answers_section(found)])


STUDY = Study(
    question="Is MongoDB CP or AP?",
    sweep=sweep_of,
    options=options,
    row_of=row_of,
    answers=answers,
    page=page,
    seeds={"ci": 2, "default": 16, "full": 16},
)
