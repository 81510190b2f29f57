"""What does each of MySQL's replication modes lose in a network partition, and how long is it down?

The primary of three servers is partitioned from the other two for 30 s, under each mode. A client
beside each server uses only that server. The study also repeats measurements of real MySQL 8.4.2
servers. It judges them by the rule in docs/validation.md, and the report gives the cause of each
difference if the cause is known. `--durations` and `--nodes` change the comparison of the modes, and
leave out the real measurements unless `--only` names them.

    python experiments/mysql.py --scale ci --engine local
    python experiments/mysql.py --only group --json
"""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from collections.abc import Sequence
from itertools import product
from typing import Any

from capray.addons.builtin_studies.mysql.real_data import MEASUREMENTS, METRICS, REAL, RealRun
from capray.addons.builtin_studies.mysql.trial_metrics import (
    measure_replication,
    measure_transactions,
)
from capray.addons.builtin_studies.real_comparison import (
    compare_measurement,
    describe_real_agreement,
    explain_difference,
    plot_real_comparison,
    summarize_trials,
    tabulate_verdicts,
)
from capray.common.plain_data import Row
from capray.common.theme import format_count, join_names
from capray.errors import invalid_value
from capray.plotting.study_reports.trial_ranges import (
    RangePlot,
    describe_trials,
    format_range,
    summarize_range,
)
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.sweep.grid import Grid, Sweep, Variant, points
from capray.sweep.study_framework.measured_vs_published import (
    Answer,
    group_by,
    render_html_table,
    tabulate_answers,
)
from capray.sweep.study_framework.page_content import Page, Part
from capray.sweep.study_framework.partition_options import (
    describe_partitions,
    partition_seconds,
    require_two_sides,
)
from capray.sweep.study_framework.study import Study, all_answers_section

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
NODES = 3
PARTITION_S = 30
WATCHED_S = 30  # Clients run at least this long after a partition begins, to see an outage end.
CONDITIONS = (
    "Without Group Replication, an operator promotes a "
    "replica once the primary has been unreachable "
    "for {promote_after}. A write outage is a time in which no server acknowledged a write."
).format(**_FAILOVER)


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
    # A mode keeps its name if its label also gives a size or a duration, so `--policy` finds it.
    name = "" if label in (run.name, run.configuration) else run.configuration
    return Variant(
        label=label, name=name, policy="mysql", settings=settings, shape="none", base=run.scenario()
    )


def _list_mode_runs(durations: Sequence[str], nodes: Sequence[int]) -> dict[str, RealRun]:
    """Return a run of each mode for each cluster size and partition duration, by its label."""
    require_two_sides(nodes)
    lengths = sorted(set(map(partition_seconds, durations))) or [PARTITION_S]
    runs = {}
    for size, seconds in product(sorted(nodes) or [NODES], lengths):
        suffix = f", {size} nodes" * (len(nodes) > 1) + f", {seconds:.15g} s" * (len(lengths) > 1)
        for mode, settings in COMPARED_MODES.items():
            runs[mode + suffix] = RealRun(
                fault="primary_cut",
                fault_s=seconds,
                watched_s=WATCHED_S,
                settings=settings,
                medians={},
                configuration=mode,
                nodes=size,
            )
    return runs


def build_sweep(
    options: Namespace, *, durations: Sequence[str] = (), nodes: Sequence[int] = ()
) -> Sweep:
    """Return the sweep with the compared modes and the real runs that `options` select."""
    parts = (MODES, *PARTS)
    only = options.only or ((MODES,) if options.scale == "ci" or durations or nodes else parts)
    for name in only:
        if name not in parts:
            raise invalid_value("only", name, f"one of {', '.join(parts)}")
    if (durations or nodes) and MODES not in only:
        accepted = f"{MODES}, because --durations and --nodes cannot change a real measurement"
        raise invalid_value("only", " ".join(only), accepted)
    runs = _list_mode_runs(durations, nodes) if MODES in only else {}
    runs |= {run.name: run for run in REAL if part_of(run) in only}
    return Sweep(
        name="mysql",
        variants=tuple(_variant(run, label) for label, run in runs.items()),
        grids=tuple(
            Grid(
                nodes=(1 if run.is_single_server else run.nodes,),
                durations=(f"{round(run.duration_s, 6):.15g}s",),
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

    measured = {run.name for run in REAL}
    labels = [variant.label for variant in sweep.variants] if sweep else COMPARED_MODES
    modes = [
        summarize_trials(MEASUREMENTS, metric, values(mode, metric), mode)
        for mode in labels
        if mode in trials and mode not in measured
        for metric in MODE_COLUMNS
    ]
    return modes + [
        compare_measurement(MEASUREMENTS, real, metric, values(real.name, metric))
        for real in MEASUREMENTS.measurements
        if real.name in trials
        for metric in real.values
    ]


def tabulate_comparison(answers: Sequence[Answer]) -> Table:
    """Return the table of real medians and simulated ranges, with the reason for each difference."""
    headings = ("Fault and configuration", "Metric", "Real median", "Simulated range", "Difference")
    return headings, [
        (
            answer.place,
            METRICS[answer.measure],
            f"{answer.published:g}",
            format_range(answer),
            explain_difference(answer),
        )
        for answer in answers
        if answer.published is not None
    ]


def _group_by_scenario(
    sweep: Sweep, modes: Sequence[Answer]
) -> dict[tuple[int, float], list[Variant]]:
    """Group the modes that have answers by their cluster size and the seconds of their partition."""
    sizes = {point.variant.label: point.nodes for point in points(sweep)}
    labels = {answer.place for answer in modes}
    return group_by(
        (variant for variant in sweep.variants if variant.label in labels),
        lambda variant: (sizes[variant.label], partition_seconds(variant.base["faults"][0]["for"])),
    )


def describe_modes(sweep: Sweep, modes: Sequence[Answer]) -> str:
    """Say what the modes lost and how long they were down, at the largest size and duration."""
    found = {(answer.place, answer.measure): answer for answer in modes}
    by_scenario = _group_by_scenario(sweep, modes)
    nodes, seconds = max(by_scenario)
    names = {
        variant.label: variant.name or variant.label for variant in by_scenario[nodes, seconds]
    }
    losses = [
        f"<b>{format_range(found[label, 'lost'])}</b> ({name})"
        for label, name in names.items()
        if found[label, "lost"]["most"]
    ]
    outages = [found[label, "write_gap_s"][end] for label in names for end in ("least", "most")]
    sentences = [
        f"When the primary of {nodes} servers was partitioned for {seconds:g} s, MySQL lost "
        f"acknowledged writes in {len(losses)} of {format_count(len(names), 'replication mode')}"
        + (f": {join_names(losses)}." if losses else "."),
        f"The write outages lasted {format_range(summarize_range('outage', outages), 's')}.",
    ]
    if rolled_back := sum(found[label, "read_then_lost"]["most"] > 0 for label in names):
        sentences.append(
            f"In {format_count(rolled_back, 'mode')}, clients read values that were later lost."
        )
    sentences.append(
        f"Clients ran for {max(seconds, WATCHED_S):g} s from the start of the partition."
    )
    return " ".join(sentences)


def build_page(sweep: Sweep, rows: Sequence[Row], answers: list[Answer]) -> Page:
    """Return the study's page: the modes, followed by the comparison with real servers."""
    titles = {run.name: PARTS[part_of(run)] for run in REAL}
    modes = [answer for answer in answers if answer.place not in titles]
    compared = [answer for answer in answers if answer.place in titles]
    parts = [
        Part(title, render_html_table(*tabulate_comparison(own)))
        for title, own in group_by(compared, lambda answer: titles[answer.place]).items()
    ]
    if modes:
        finding = f"{describe_modes(sweep, modes)}<br>{CONDITIONS} {describe_trials(modes)} "
        table = tabulate_answers(modes, MODE_COLUMNS, corner="Mode", format_cell=format_range)
        parts.insert(0, Part("The replication modes", render_html_table(table[0], table[1:])))
        scenarios = describe_partitions(_group_by_scenario(sweep, modes))
        caption = f"The primary is partitioned from the other servers ({scenarios}). {CONDITIONS}"
        plot = RangePlot(
            modes, MODE_COLUMNS, "What MySQL loses when its primary is partitioned", caption
        )
    else:
        finding = ""
        table = tabulate_verdicts(compared)
        plot = plot_real_comparison(compared, "MySQL")
    return Page(
        answer=(finding + describe_real_agreement(answers)).strip(),
        table=table,
        figures={"mysql": plot.draw()},
        narrow={"mysql": plot.draw(narrow=True)},
        parts=[*parts, all_answers_section(answers)],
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

if __name__ == "__main__":
    from capray import run_sweep_script

    run_sweep_script(STUDY, __doc__)
