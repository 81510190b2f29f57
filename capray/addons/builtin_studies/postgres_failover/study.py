"""How long is the write outage, and how many writes are lost, when a PostgreSQL primary is
partitioned?

The study compares repmgr and Patroni under the same network partitions, each with the settings that
trade failover time (RTO) against data loss (RPO). There are three hosts, and the libpq clients know
all of them. The clients write 8 times per second on the majority side and 4 times per second beside
the old primary. One more client, which has no timeouts, writes once per second.

The study also repeats 14 measurements of real Patroni 3.0.2 hosts under faults of 60 s. Use `--real
alone` to run only those. In the JSON output, `within` says whether the real median agrees with the
simulated trials under the rule in docs/validation.md. If it does not, `why` gives the cause if it
is known.

    python experiments/postgres_failover.py --scale ci --engine local
    python experiments/postgres_failover.py --durations 60s,5min --json
    python experiments/postgres_failover.py --real alone --seeds 16
"""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Any

import plotly.graph_objects as go
from msgspec.structs import replace

from capray.addons.builtin_studies.postgres_failover.real_data import (
    APART,
    AT_S,
    CUT,
    LASTS_S,
    MEASUREMENTS,
    MEASURES,
    REAL,
    REWIND,
    TOGETHER,
    RealMeasurement,
)
from capray.addons.builtin_studies.real_comparison import (
    compare_measurement,
    describe_real_agreement,
    plot_real_comparison,
    summarize_trials,
    tabulate_verdicts,
)
from capray.common.plain_data import Row
from capray.errors import duration_us, warn_input
from capray.measures.consistency.lost_writes import lost_operations
from capray.measures.inputs.phases import FaultTimeline
from capray.measures.inputs.trial_data import TrialData
from capray.plotting.figures.interactive.style import (
    apply_common_layout,
    assign_line_styles,
    hollow_marker,
)
from capray.plotting.study_reports.drawing import describe_trial_count, make_scatter
from capray.plotting.study_reports.trial_ranges import (
    describe_trials,
    format_range,
)
from capray.record.record import Record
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

REPMGR = {"standby": 1, "promotion": "automatic", "rejoin": "never"}


def _system(label: str, policy: str, **settings: Any) -> Variant:
    """Build the variant for one failover configuration, which is one point of the figure."""
    return Variant(label=label, policy=policy, settings=settings, shape=CUT)


ALONE = {"synchronous": True, "after_promotion": "alone"}
QUICK = {"ttl": "20s", "loop_wait": "5s", "retry_timeout": "5s"}
SYSTEMS = (
    _system("repmgr", "postgres", **REPMGR),
    _system("repmgr, synchronous standby", "postgres", **REPMGR, synchronous=True),
    _system("repmgr, synchronous standby, then alone", "postgres", **REPMGR, **ALONE),
    _system("Patroni", "patroni", **REWIND),
    _system("Patroni, ttl 20 s", "patroni", **REWIND, **QUICK),
    _system("Patroni, failsafe_mode", "patroni", **REWIND, failsafe_mode=True),
    _system("Patroni, synchronous_mode", "patroni", **REWIND, synchronous_mode=True),
    _system("Patroni 3.0.2", "patroni", **REWIND, version="3.0.2"),
)
AFTER_S = 60  # How long the clients keep writing after the heal.
MINUTE = f"{LASTS_S}s"
MEASURED = "measured: "  # The prefix of the labels of the configurations in REAL.
CUTS = {"ci": ("120s",), "default": ("60s", "120s"), "full": ("30s", "60s", "120s", "5min")}
CLIENTS: list[dict[str, Any]] = [
    {"name": "majority", "beside": "majority", "count": 8},
    {"name": "old side", "beside": "minority", "count": 4},
    {"name": "patient", "beside": "majority", "settings": {"patient": True}},
]
OUTSIDE: list[dict[str, Any]] = [{**client, "beside": None} for client in CLIENTS]
BASE = {
    "workload": {"rate": 1, "read_share": 0.0, "deadline": "2s"},
    "disk": "fsync-2ms",
    "clients": CLIENTS,
}


def options(parser: ArgumentParser) -> None:
    """Add the option for the comparison with real hosts."""
    parser.add_argument(
        "--real",
        choices=("beside", "alone", "not"),
        help=(
            "Whether to run the 14 configurations that were measured on real hosts beside "
            "the others, alone or not at all. The default is beside, or not at scale ci."
        ),
    )


def sweep_of(given: Namespace, *, durations: Sequence[str] = ()) -> Sweep:
    """Build a sweep of each configuration under each partition, and of the real measurements."""
    cuts = tuple(durations or CUTS[given.scale])
    for cut in cuts:
        duration_us(cut, "durations")
    if given.real == "alone" and any(duration_us(cut) != LASTS_S * SECOND for cut in durations):
        warn_input(f"--durations has no effect with --real alone, whose faults last {LASTS_S} s")
    real = given.real or ("not" if given.scale == "ci" else "beside")
    compared = SYSTEMS if real != "alone" else ()
    hosts = REAL if real != "not" else ()
    measured = [
        Variant(
            label=MEASURED + entry.name,
            about={"real": entry.name},
            policy="patroni",
            settings={**entry.settings, **entry.starts, "version": "3.0.2"},
            shape=entry.shape,
            base={"faults": entry.faults, **({"clients": OUTSIDE} if entry.outside else {})},
        )
        for entry in hosts
    ]
    grids = (
        (TOGETHER, cuts, [entry.label for entry in compared]),
        (
            TOGETHER,
            (MINUTE,),
            [MEASURED + entry.name for entry in hosts if entry.nodes == TOGETHER],
        ),
        (APART, (MINUTE,), [MEASURED + entry.name for entry in hosts if entry.nodes == APART]),
    )
    return Sweep(
        name="postgres-failover",
        variants=(*compared, *measured),
        grids=tuple(
            Grid(nodes=(nodes,), durations=durations, labels=tuple(labels))
            for nodes, durations, labels in grids
            if labels
        ),
        at_us=AT_S * SECOND,
        after_us=AFTER_S * SECOND,
        base=BASE,
    )


# ---- Metrics -------------------------------------------------------------------------------------
def row_of(scenario: Scenario, record: Record) -> Row:
    """Compute a trial's metrics. Times are in seconds, and None means that the event never
    happened.
    """
    began = AT_S * SECOND
    ended = scenario.load_us - AFTER_S * SECOND
    answered = sorted(
        (op.complete, record.visitors[op.session or 0].group, op.node)
        for op in record.history
        if op.f == "write" and op.type == "ok" and not op.final and op.complete is not None
    )

    def gap(group: str) -> float:
        """Return the longest write outage of a group of clients since the fault, in seconds."""
        times = [at for at, client, _ in answered if client == group]
        return max(b - a for a, b in pairwise([*times, scenario.load_us]) if b > began) / SECOND

    timeline = FaultTimeline(record.faults, record.nodes)
    roles = record.roles or []
    now = {node: role for _, node, role in roles}
    led = [(at, node) for at, node, role in roles if role == "leader"]
    leads = [node for _, node in led if now[node] == "leader"] or [led[-1][1]]
    new = [(at, node) for at, node in led if at > began]
    old = [at for at, _, node in answered if node == 0 and began < at < ended]
    return {
        "record": record.digest(),
        "old_last": (old[-1] - began) / SECOND if old else None,
        "promoted": (new[0][0] - began) / SECOND if new else None,
        "gap_majority": gap("majority"),
        "gap_old_side": gap("old side"),
        "gap_patient": gap("patient"),
        "lost": len(lost_operations(TrialData(record.history, timeline, record=record))),
        "back": rejoin_time_s(record, ended),
        "returned": len({node for _, node in new}) > 1 and leads[-1] == 0,
        "messages": record.counters["messages"],
        "operations": len(record.history),
    }


def rejoin_time_s(record: Record, ended: int) -> float | None:
    """Return the seconds from the end of the fault until the affected server has caught up.

    The server has caught up when it stores a write that was invoked after the time `ended`. Return
    None if that never happens.
    """
    struck = [min(fault.groups, key=len, default=fault.nodes) for fault in record.faults]
    server = next((node for nodes in struck for node in nodes if node < TOGETHER), 0)
    newer = {op.value for op in record.history if op.f == "write" and op.invoke > ended}
    shown = (v.at for v in record.versions or () if v.node == server and v.value in newer)
    first = min(shown, default=None)
    return None if first is None else (first - ended) / SECOND


def answers(sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
    """Return an answer for each metric of each configuration and partition duration.

    The real runs were grouped by whether the old primary took the leader key back, so each real
    measurement is compared with the trials of the same kind. Without any, it is undecided.
    """
    answers, hosts = [], {entry.name: entry for entry in REAL}
    real_of = {entry.label: hosts.get(entry.about.get("real", "")) for entry in sweep.variants}
    for (label, _), group in group_by(rows, lambda row: (row["label"], row["duration"])).items():
        real = real_of[label]
        if real is not None:
            group = [row for row in group if row["returned"] == real.returns] or group
        answers += [
            _answer(measure, group, real) for measure in (real.ranges if real else MEASURES)
        ]
    return answers


def _answer(measure: str, rows: list[Row], real: RealMeasurement | None) -> Answer:
    """Summarize one metric of a group of trials, and compare it with the real median if there is
    one.
    """
    simulated, label, cut = [row[measure] for row in rows], rows[0]["label"], rows[0]["duration"]
    about = {"system": label, "cut": cut, "trials": len(rows)}
    if real is None:
        return summarize_trials(MEASUREMENTS, measure, simulated, f"{label}, {cut}", **about)
    measurement = MEASUREMENTS.named(real.name)
    answer = compare_measurement(MEASUREMENTS, measurement, measure, simulated, label, **about)
    if rows[0]["returned"] != real.returns:
        reason = "no trial ended with the same primary as the real runs"
        return replace(answer, within=None, undecided_because=reason)
    return answer


# ---- The report ----------------------------------------------------------------------------------
READING = """
<p>Each point is one configuration under the same network partition, which separates the
primary's host from the other two hosts. The x axis shows the longest write outage of the clients
on the majority side. These clients know all hosts and give up on an unresponsive host after 2 s.
The y axis shows the acknowledged writes that the last promoted server lacks at the end. Points
are means with 95% confidence intervals.</p>
<p>repmgr does not fence the old primary, so all writes on its side are lost until an operator
stops it. A promoted synchronous standby has every acknowledged write, but writes on the old
primary's side block. With Patroni, the old primary steps down when it has not reached etcd for
retry_timeout.</p>"""


FEATURED = ("Patroni", "Patroni, synchronous_mode", "repmgr")  # The answer describes these first.
HEADINGS = {
    "gap_majority": "write outage on the majority side (s)",
    "lost": "lost writes",
}


def _is_endless_outage(answer: Answer) -> bool:
    """Return whether the answer is an outage that lasted from the fault to the end of some trial."""
    watched_s = duration_us(answer["cut"]) / SECOND + AFTER_S
    # Writes that were already committed are still acknowledged just after the partition begins.
    return answer.measure == "gap_majority" and answer["most"] > watched_s - 1


def _format_result(answer: Answer, unit: str = "") -> str:
    return format_range(answer, unit) + " or more" * _is_endless_outage(answer)


def describe_failovers(marks: Mapping[tuple[str, str], Answer], cut: str) -> str:
    """Give the write outage and the lost writes of up to three configurations."""
    systems = dict.fromkeys([*FEATURED, *(system for system, _ in marks)])
    costs = [
        f'"{system}" had a write outage of '
        f"<b>{_format_result(marks[system, 'gap_majority'], 's')}</b> and lost "
        f"<b>{format_range(marks[system, 'lost'])}</b> acknowledged writes."
        for system in systems
        if (system, "lost") in marks
    ]
    return (
        f"When the primary of {TOGETHER} hosts was partitioned for {duration_us(cut) / SECOND:g} s, "
        f"{' '.join(costs[: len(FEATURED)])}<br>The outage is "
        "that of the majority side, and both metrics "
        f"count until {AFTER_S} s after the heal. {describe_trials(marks.values())}"
    )


def page(sweep: Sweep, rows: Sequence[Row], answers: list[Answer]) -> Page:
    """Build the report, which plots lost writes against the write outage for the longest partition."""
    hosts = {entry.label: entry.about["real"] for entry in sweep.variants if "real" in entry.about}
    labels = [variant.label for variant in sweep.variants if variant.label not in hosts]
    compared = [entry for label in labels for entry in answers if entry["system"] == label]
    compared.sort(key=lambda entry: -duration_us(entry["cut"]))
    parts = [mismatch_section(answers, hosts), all_answers_section(answers)]
    if not compared:
        plot = plot_real_comparison(answers, "Patroni")
        return Page(
            answer=describe_real_agreement(answers),
            table=tabulate_verdicts(answers),
            figures={"postgres_failover": plot.draw()},
            narrow={"postgres_failover": plot.draw(narrow=True)},
            parts=parts,
        )
    cut = compared[0]["cut"]
    marks = {(entry["system"], entry.measure): entry for entry in compared if entry["cut"] == cut}
    return Page(
        answer=f"{describe_failovers(marks, cut)} {describe_real_agreement(answers)}".strip(),
        table=tabulate_answers(
            compared, HEADINGS, corner="configuration, partition", format_cell=_format_result
        ),
        figures={"postgres_failover": figure(marks, cut)},
        parts=parts,
        reading=READING,
    )


def mismatch_section(beside: list[Answer], hosts: Mapping[str, str] = {}) -> Part:
    """Build the report section on the real medians that differ from the simulation.

    `hosts` maps the label of a variant to the name of its real measurement.
    """

    def place(answer: Answer) -> str:
        return hosts.get(answer["system"]) or str(answer["system"]).removeprefix(MEASURED)

    return build_mismatch_section("real hosts", beside, MEASURES, place)


def figure(marks: dict[tuple[str, str], Answer], cut: str) -> go.Figure:
    """Plot lost writes against the write outage, with one point per configuration."""
    names = list(dict.fromkeys(system for system, _ in marks))
    drawn = go.Figure()
    for name, look in assign_line_styles(names).items():
        outage, lost = marks[name, "gap_majority"], marks[name, "lost"]
        x, y = ([(entry.simulated, entry.low, entry.high)] for entry in (outage, lost))
        marker = (
            {"symbol": hollow_marker(look.marker), "line": {"width": 2}}
            if _is_endless_outage(outage)
            else {}
        )
        drawn.add_trace(make_scatter(name, x, y, look, 13, cliponaxis=False, marker=marker))
    drawn.update_xaxes(title_text=HEADINGS["gap_majority"], rangemode="tozero")
    drawn.update_yaxes(title_text=MEASURES["lost"], rangemode="tozero")
    caption = describe_trial_count(entry["trials"] for entry in marks.values())
    if any(map(_is_endless_outage, marks.values())):
        caption += f";<br>a hollow point is an outage that had not ended {AFTER_S} s after the heal"
    return apply_common_layout(
        drawn,
        "Failover time and data loss when the PostgreSQL primary is partitioned",
        f"partition of {cut}, 4 writes per second to the old primary; {caption}",
        560,
    )


STUDY = Study(
    question="What does a failover cost when the PostgreSQL primary is partitioned?",
    sweep=sweep_of,
    options=options,
    row_of=row_of,
    answers=answers,
    page=page,
    spellings={"--cut": "durations"},
    fixed={
        "nodes": (
            "the compared configurations are defined for three hosts (use "
            "`capray sweep --policy patroni` for other sizes)"
        )
    },
    seeds={"ci": 4, "default": 16, "full": 64},
    columns=(
        "system",
        "cut",
        "measure",
        "published",
        "simulated",
        "low",
        "high",
        "least",
        "most",
        "within",
        "why",
        "trials",
    ),
)

if __name__ == "__main__":
    from capray import run_sweep_script

    run_sweep_script(STUDY, __doc__)
