"""What does each of MySQL's replication modes lose in a network partition, and how long is it down?

The primary of three servers is partitioned from the other two for 30 s, under each mode. A client
beside each server uses only that server. The study also repeats measurements of real MySQL 8.4.2
servers. It judges them by the rule in docs/validation.md, and the report gives the cause of each
difference if the cause is known.

    python experiments/mysql.py --scale ci --engine local
    python experiments/mysql.py --only group --json
"""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from collections.abc import Sequence
from typing import Any

from capray.errors import invalid_value
from capray.plain_data import Row
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.studies.framework.measured_vs_published import (
    UNKNOWN_CAUSE,
    Answer,
    group_by,
    render_html_table,
)
from capray.studies.framework.page import Page, Part
from capray.studies.framework.real_comparison import (
    compare_measurement,
    describe_real_agreement,
    summarize_trials,
)
from capray.studies.framework.study import Study, all_answers_section
from capray.studies.mysql.real_data import MEASUREMENTS, METRICS, REAL, RealRun
from capray.studies.mysql.trial_metrics import measure_replication, measure_transactions
from capray.sweep.grid import Grid, Sweep, Variant

Table = tuple[Sequence[str], list[Sequence[str]]]  # the column headings and the rows
MODES = "modes"
PARTS = {
    "innodb": "InnoDB on one server",
    "replicas": "A source with two replicas",
    "group": "Group Replication",
}
_FAILOVER: dict[str, Any] = {"replication": "semisync", "promote_after": "15s"}
_NO_TIMEOUT = {**_FAILOVER, "rpl_semi_sync_source_timeout": "1h"}
COMPARED_MODES = {
    "Asynchronous": {**_FAILOVER, "replication": "async"},
    "Semisynchronous": _FAILOVER,
    "Semisynchronous, no timeout": _NO_TIMEOUT,
    "Semisynchronous, no timeout, AFTER_COMMIT": {
        **_NO_TIMEOUT,
        "rpl_semi_sync_source_wait_point": "AFTER_COMMIT",
    },
    "Group Replication": {"replication": "group"},
    "Group Replication, expel timeout 0": {
        "replication": "group",
        "group_replication_member_expel_timeout": "0s",
    },
}
MODE_COLUMNS = {
    "lost": "Acknowledged writes lost",
    "read_then_lost": "Values read and then lost",
    "write_gap_s": "Longest write outage (s)",
    "stalest_s": "Stalest read (s)",
}
_MODE_RUNS = tuple(
    RealRun(
        fault="primary_cut",
        fault_s=30,
        watched_s=30,
        settings=settings,
        medians={},
        configuration=name,
    )
    for name, settings in COMPARED_MODES.items()
)


def add_options(parser: ArgumentParser) -> None:
    """Add the option that selects parts of the study."""
    parser.add_argument(
        "--only",
        nargs="+",
        help=f"The parts to run: {MODES}, or the real measurements of {', '.join(PARTS)}. The "
        f"default is all parts, or only {MODES} at the scale ci.",
    )


def part_of(run: RealRun) -> str:
    """Return the name of the part of the study to which a real run belongs."""
    return {"none": "innodb", "group": "group"}.get(run.settings["replication"], "replicas")


def _variant(run: RealRun, label: str) -> Variant:
    clients = {} if run.is_single_server else {"routing": "local", "max_connections": 1000}
    settings = {**clients, **run.settings}
    return Variant(
        label=label, policy="mysql", settings=settings, shape="none", base=run.scenario()
    )


def build_sweep(options: Namespace) -> Sweep:
    """Return the sweep with the compared modes and the real runs that `options` select."""
    parts = (MODES, *PARTS)
    only = options.only or ((MODES,) if options.scale == "ci" else parts)
    for name in only:
        if name not in parts:
            raise invalid_value("only", name, f"one of {', '.join(parts)}")
    runs = {run.configuration: run for run in _MODE_RUNS if MODES in only}
    runs |= {run.name: run for run in REAL if part_of(run) in only}
    return Sweep(
        name="mysql",
        variants=tuple(_variant(run, label) for label, run in runs.items()),
        grids=tuple(
            Grid(
                nodes=(1 if run.is_single_server else run.nodes,),
                durations=(f"{run.duration_s:g}s",),
                labels=(label,),
            )
            for label, run in runs.items()
        ),
        at_us=0,
        after_us=0,
    )


def measure_trial(scenario: Scenario, record: Record) -> Row:
    """Return a trial's row, with the metrics that were measured on the real servers."""
    if scenario.clients:
        metrics = measure_transactions(scenario, record)
    else:
        replicas = scenario.settings.get("rpl_semi_sync_source_wait_for_replica_count", 1)
        metrics = measure_replication(record, replicas)
    return {"record": record.digest(), "messages": record.counters["messages"], **metrics}


def collect_answers(sweep: Sweep | None, rows: Sequence[Row]) -> list[Answer]:
    """Return the metrics of each mode, and then each real median with its simulated range."""
    trials = group_by(rows, lambda row: str(row["label"]))

    def values(label: str, metric: str) -> list[float | None]:
        return [row[metric] for row in trials[label]]

    modes = [
        summarize_trials(MEASUREMENTS, metric, values(mode, metric), mode)
        for mode in COMPARED_MODES
        if mode in trials
        for metric in MODE_COLUMNS
    ]
    return modes + [
        compare_measurement(MEASUREMENTS, real, metric, values(real.name, metric))
        for real in MEASUREMENTS.measurements
        if real.name in trials
        for metric in real.values
    ]


def format_range(answer: Answer) -> str:
    """Return a metric's range over the trials as text, such as `3 to 7`.

    The text is one number if both ends round to it, and `did not happen` if no trial has a value.
    """
    if answer["least"] is None:
        return "did not happen"
    digits = 1 if answer.measure.endswith("_s") else 0
    ends = dict.fromkeys(f"{answer[end]:.{digits}f}" for end in ("least", "most"))
    return answer.with_left_out(" to ".join(ends))


def tabulate_modes(answers: Sequence[Answer]) -> Table:
    """Return the table of what each mode loses and how long it is down."""
    by_mode = group_by(
        (answer for answer in answers if answer.published is None), lambda answer: answer.place
    )
    rows: list[Sequence[str]] = [(mode, *map(format_range, own)) for mode, own in by_mode.items()]
    return ("Mode", *MODE_COLUMNS.values()), rows


def tabulate_comparison(answers: Sequence[Answer]) -> Table:
    """Return the table of real medians and simulated ranges, with the reason for each difference."""
    headings = ("Fault and configuration", "Metric", "Real median", "Simulated range", "Difference")
    return headings, [
        (
            answer.place,
            METRICS[answer.measure],
            f"{answer.published:g}",
            format_range(answer),
            (answer["why"] or UNKNOWN_CAUSE) if answer.within is False else "",
        )
        for answer in answers
        if answer.published is not None
    ]


def build_page(sweep: Sweep, rows: Sequence[Row], answers: list[Answer]) -> Page:
    """Return the study's page: the table of modes, followed by the comparison with real servers."""
    headings, modes = tabulate_modes(answers)
    sentences = []
    if modes:
        sentences.append(
            "<b>Semisynchronous replication stalls for 10 s and then loses writes as asynchronous "
            "replication does.</b> The primary of three servers was partitioned for 30 s. Without "
            "Group Replication, an operator promoted a replica after 15 s."
        )
    if agreement := describe_real_agreement(answers):
        sentences.append(agreement)
    parts = []
    for part, title in PARTS.items():
        names = {run.name for run in REAL if part_of(run) == part}
        if own := [answer for answer in answers if answer.place in names]:
            parts.append(Part(title, render_html_table(*tabulate_comparison(own))))
    drawn = render_html_table(headings, modes) if modes else ""
    return Page(
        answer=" ".join(sentences), drawn=drawn, parts=[*parts, all_answers_section(answers)]
    )


STUDY = Study(
    question="What does MySQL lose in a network partition?",
    sweep=build_sweep,
    options=add_options,
    row_of=measure_trial,
    answers=collect_answers,
    page=build_page,
    seeds={"ci": 2, "default": 16, "full": 16},
)
