"""How long is Kafka's write outage in a network partition, and how many acknowledged writes are
lost?

The study simulates the relevant producer and topic settings under 25 faults, and compares the
results with measurements of a real Kafka 4.1.1 cluster. In the JSON output, `within` says whether
the real median agrees with the simulated trials under the rule in docs/validation.md. If it does
not, `why` gives the cause if it is known.

    python experiments/kafka_cuts.py --seeds 16
    python experiments/kafka_cuts.py --only leader_30 links_60 --json
"""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import Any

from msgspec.structs import replace

from capray.addons.builtin_studies.kafka_cuts.real_data import (
    AT_S,
    EVENTS,
    MEASUREMENTS,
    MEASURES,
    REAL,
    SETTINGS,
    ClientTopicConfig,
    FaultCase,
    RealMeasurement,
)
from capray.addons.builtin_studies.real_comparison import (
    compare_measurement,
    describe_real_agreement,
)
from capray.common.plain_data import Row
from capray.common.theme import format_count, join_names
from capray.errors import invalid_value
from capray.plotting.study_reports.trial_ranges import (
    RangePlot,
    describe_trials,
    format_range,
    format_rounded,
    summarize_range,
)
from capray.record.record import Operation, Record
from capray.replica import SECOND
from capray.scenario.scenario import Scenario
from capray.sweep.grid import Grid, Sweep, Variant
from capray.sweep.study_framework.measured_vs_published import (
    Answer,
    group_by,
    tabulate_answers,
)
from capray.sweep.study_framework.page_content import Page, Part
from capray.sweep.study_framework.study import (
    Study,
    all_answers_section,
    build_mismatch_section,
)

NO_GAP_S = 0.5  # A shorter gap is no outage, because producers write only every 200 ms.
PLACES = ("out", "min", "maj")
QUICK = ("leader_10", "leader_30")
FEATURED = "leader_30"  # The fault that the answer describes, if it was simulated.
PLOTTED_FAULTS = 5  # With more faults, the first rows would be several screens above the axes.


def options(parser: ArgumentParser) -> None:
    """Add the option that selects the faults."""
    parser.add_argument(
        "--only",
        nargs="+",
        help=(
            f"Run only these faults. The default is all faults, or {' and '.join(QUICK)} at "
            "scale ci."
        ),
    )


def _clients(
    event: FaultCase, setting: ClientTopicConfig, measures: Iterable[str]
) -> list[dict[str, Any]]:
    """Return the producers and consumers that the real run used to measure these metrics."""
    sides = dict(zip(PLACES, (-1, *event.sides)))
    clients: list[dict[str, Any]] = []
    for measure in measures:
        metric_kind, _, place = measure.partition("_")
        if metric_kind in ("gap", "news"):
            writes = {"read_share": 0.0, "rate": 200.0 if setting.flow else 5.0}
            load = writes if metric_kind == "gap" else {"read_share": 1.0, "rate": 50.0}
            beside = None if sides[place] < 0 else sides[place]
            clients.append(
                {"name": measure, "beside": beside, "settings": dict(setting.client), **load}
            )
    return clients


def _variant(real: RealMeasurement) -> Variant:
    event, setting = EVENTS[real.event], SETTINGS[real.setting]
    faults = [
        {"at_us": int((AT_S + at) * SECOND), "for_us": int(lasts * SECOND), **what}
        for at, lasts, what in event.faults
    ]
    patience = event.run_s - 50 if event.run_s > 200 else 65
    load = {
        "keys": 1,
        "deadline": f"{patience}s",
        "arrivals": "even" if setting.flow else "blocking",
    }
    return Variant(
        label=real.name,
        policy="kafka",
        settings={**event.settings, **setting.topic},
        shape="none",
        base={"faults": faults, "clients": _clients(event, setting, real.ranges), "workload": load},
        about={"event": real.event, "setting": real.setting},
    )


def sweep_of(given: Namespace) -> Sweep:
    """Build a sweep of the measured Kafka configurations under the faults that the options
    select.
    """
    only = given.only or (QUICK if given.scale == "ci" else EVENTS)
    for name in only:
        if name not in EVENTS:
            raise invalid_value("only", name, f"one of {', '.join(EVENTS)}")
    wanted = [real for real in REAL if real.event in only]
    sizes = group_by(wanted, lambda real: (EVENTS[real.event].nodes, EVENTS[real.event].run_s))
    grids = [
        Grid(
            nodes=(nodes,),
            durations=(f"{run - AT_S}s",),
            labels=tuple(measurement.name for measurement in group),
        )
        for (nodes, run), group in sizes.items()
    ]
    return Sweep(
        name="kafka-cuts",
        variants=tuple(map(_variant, wanted)),
        grids=tuple(grids),
        at_us=AT_S * SECOND,
        after_us=0,
    )


# ---- Metrics -------------------------------------------------------------------------------------
def row_of(scenario: Scenario, record: Record) -> Row:
    """Compute a trial's metrics. Times are in seconds, and None means that the event never
    happened.
    """
    began = AT_S * SECOND
    ended = max(fault.until or 0 for fault in record.faults)
    last = max((op.result or [] for op in record.history if op.final), key=len, default=[])
    kept = {value for _, value in last}
    appends = [op for op in record.history if op.f == "append" and op.type == "ok"]
    polls = [op for op in record.history if op.f == "poll" and op.result and not op.final]
    election_times = [at for at, _, role in record.roles or [] if role == "leader" and at > began]
    row: Row = {
        "record": record.digest(),
        "new_leader": (election_times[0] - began) / SECOND if election_times else None,
        "acked": len(appends),
        "lost": sum(op.value not in kept for op in appends),
        "in_sync": _in_sync(record.roles or [], ended),
        "messages": record.counters["messages"],
        "operations": len(record.history),
    }
    for client, place in enumerate(record.visitors):
        ops = (
            polls if place.group.startswith("news") else [op for op in appends if op.value in kept]
        )
        client_ops = [op for op in ops if op.session == client]
        row[place.group] = _gap(client_ops, began, scenario.load_us)
    return row


def _gap(ops: list[Operation], began: int, end: int) -> float:
    """Return the longest gap between these operations that ends after `began`, in seconds.

    Return 0 if no gap is longer than NO_GAP_S.
    """
    times = sorted(op.complete or 0 for op in ops)
    longest = max(b - a for a, b in pairwise([0, *times, max(end, *times, 0)]) if b > began)
    return longest / SECOND if longest > NO_GAP_S * SECOND else 0.0


def _in_sync(roles: list[tuple[int, int, str]], ended: int) -> float | None:
    """Return the seconds from the end of the fault until no replica lags, or None if one still
    lags.
    """
    now: dict[int, str] = {}
    last = ended
    for at, node, role in roles:
        if now.get(node) == "lagging":
            last = max(last, at)
        now[node] = role
    return None if "lagging" in now.values() else (last - ended) / SECOND


def answers(sweep: Sweep | None, rows: Sequence[Row]) -> list[Answer]:
    """Compare each metric of each configuration with the real median, in the order of REAL."""
    reals = {real.name: real for real in REAL}
    groups = group_by(rows, lambda row: str(row["label"]))
    return [
        _answer(measure, real, groups[label])
        for label, real in reals.items()
        if label in groups
        for measure in real.ranges
    ]


def _answer(measure: str, real: RealMeasurement, rows: list[Row]) -> Answer:
    """Compare one real median with the simulated trials.

    A real gap between acknowledged writes counts as no outage if it is below `NO_GAP_S`, as a
    simulated gap does.
    """
    measurement = MEASUREMENTS.named(real.name)
    value = measurement.values[measure]
    if measure.startswith("gap") and value.median < NO_GAP_S:
        measurement = replace(measurement, values={measure: replace(value, median=0.0)})
    simulated = [row.get(measure) for row in rows]
    about: dict[str, Any] = {"event": real.event, "setting": real.setting, "trials": len(rows)}
    return compare_measurement(MEASUREMENTS, measurement, measure, simulated, **about)


# ---- The report ----------------------------------------------------------------------------------
HEADINGS = {
    "new_leader": "new leader after (s)",
    "gap_out": "write outage (s)",
    "lost": "lost writes",
}
OUTAGE = (
    "The write outage is the longest time without a durable write, as seen by a producer that is "
    "not partitioned together with a broker."
)


def _name_fault(event: str) -> str:
    return EVENTS[event].description.replace("cut off", "partitioned")


def _name_setting(setting: str) -> str:
    """Name a configuration by the settings that an operator types."""
    config = SETTINGS[setting]
    others = {**config.topic, **config.client}
    acks = others.pop("acks", "all")
    typed = [f"{key.replace('_', '.')}={value}".lower() for key, value in others.items()]
    return " ".join([f"acks={acks}", *typed])


def _summarize_main_metrics(rows: Sequence[Row], found: Sequence[Answer]) -> list[Answer]:
    """Return the metrics in `HEADINGS`, also if the real run lacks them. `FEATURED` comes first."""
    medians = {(answer.place, answer.measure): answer.published for answer in found}
    groups = group_by(rows, lambda row: str(row["label"]))
    return [
        summarize_range(
            metric,
            [row.get(metric) for row in groups[real.name]],
            f"{_name_fault(real.event)}; {_name_setting(real.setting)}",
            published=medians.get((real.name, metric)),
            event=real.event,
            setting=real.setting,
        )
        for real in sorted(REAL, key=lambda real: real.event != FEATURED)
        if real.name in groups
        for metric in HEADINGS
    ]


def describe_outage_and_loss(marks: Sequence[Answer]) -> str:
    """Give the outage and the losses under the first fault, and the largest loss under any other."""
    event = marks[0]["event"]
    first = group_by((mark for mark in marks if mark["event"] == event), lambda mark: mark.measure)
    ends = [mark[end] for mark in first["gap_out"] if mark["trials"] for end in ("least", "most")]
    losses = [
        f"<b>{format_range(mark)}</b> writes with {_name_setting(mark['setting'])}"
        for mark in first["lost"]
    ]
    text = (
        f'Under the fault "{_name_fault(event)}", Kafka\'s write outage was '
        f"<b>{format_range(summarize_range('outage', ends), 's')}</b>. In the "
        f"{EVENTS[event].run_s - AT_S} s from the start of that fault, "
        f"Kafka lost {join_names(losses)}."
    )
    others = [mark for mark in marks if mark.measure == "lost" and mark["event"] != event]
    if losing := [mark for mark in others if mark["most"]]:
        worst = max(losing, key=lambda mark: mark["most"])
        text += (
            f" It lost writes in {len(losing)} of "
            f"{format_count(len(others), 'other scenario')}, up to "
            f"{format_rounded(worst['most'])} in one trial ({worst.place})."
        )
    return text


def page(sweep: Sweep, rows: Sequence[Row], found: list[Answer]) -> Page:
    """Build the report, which shows the outages and losses beside those of the real cluster."""
    marks = _summarize_main_metrics(rows, found)
    events = list(dict.fromkeys(mark["event"] for mark in marks))
    caption = OUTAGE
    if len(events) > PLOTTED_FAULTS:
        caption += f" The figure shows {PLOTTED_FAULTS} of the {len(events)} faults in the report."
    plotted = [mark for mark in marks if mark["event"] in events[:PLOTTED_FAULTS]]
    plot = RangePlot(plotted, HEADINGS, "Kafka's write outage and lost writes", caption)
    return Page(
        answer=(
            f"{describe_outage_and_loss(marks)}<br>{OUTAGE} "
            f"{describe_trials(marks)} {describe_real_agreement(found)}"
        ),
        table=tabulate_answers(
            marks, HEADINGS, corner="fault and configuration", format_cell=format_range
        ),
        figures={"kafka_cuts": plot.draw()},
        narrow={"kafka_cuts": plot.draw(narrow=True)},
        parts=[mismatch_section(found), all_answers_section(found)],
    )


def mismatch_section(found: list[Answer]) -> Part:
    """Build the report section on the real medians that differ from the simulation."""
    return build_mismatch_section(
        "a real Kafka cluster", found, MEASURES, lambda answer: answer.place
    )


STUDY = Study(
    question="How long is Kafka unavailable in a network partition, and how many writes does it lose?",
    sweep=sweep_of,
    options=options,
    row_of=row_of,
    answers=answers,
    page=page,
    seeds={"ci": 2, "default": 16, "full": 16},
    columns=(
        *("event", "setting", "measure", "published", "simulated", "low", "high", "least", "most"),
        *("within", "why", "trials"),
    ),
    on_actors="sample",
    fixed=dict.fromkeys(
        ("durations", "nodes"),
        "each trial repeats a measurement of a real cluster (select faults with --only, "
        "or use `capray sweep --policy kafka`)",
    ),
)

if __name__ == "__main__":
    from capray import run_sweep_script

    run_sweep_script(STUDY, __doc__)
