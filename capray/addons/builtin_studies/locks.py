"""Can two clients hold the same distributed lock at once?

One client holds a lock, and a second client waits for it. The study then pauses the holder,
isolates the holder, or isolates the leading server.

The database decides who owns the lock, but the holder acts on what its client library last
reported. If the two disagree, both clients work at the same time. Only a fencing token that the
protected resource checks can keep the first client out (Kleppmann, "How to do distributed locking",
2016).

Each expected value is the middle of the range of 3 to 6 of our runs with real servers and clients:
etcd 3.4.23 with concurrency.Mutex, and ZooKeeper 3.8.0 with kazoo's Lock. Those runs used leases
and sessions of 10 s and a network partition of 30 s, so other durations are not compared with them.

    python experiments/locks.py --durations 30s --json
"""

from __future__ import annotations

import json
import re
from argparse import Namespace
from collections.abc import Mapping, Sequence
from textwrap import wrap
from types import MappingProxyType
from typing import Any, NamedTuple

import plotly.graph_objects as go
from msgspec.structs import replace

from capray.addons.builtin_studies.real_comparison import (
    require_enough_trials,
)
from capray.common.plain_data import Row
from capray.common.theme import LIGHT, format_count, join_names
from capray.errors import duration_us, invalid_value
from capray.measures.applications.locks import find_lock_holds, overlapping_holds
from capray.plotting.figures.interactive.style import INK, SHADE, apply_common_layout
from capray.plotting.study_reports.drawing import make_panels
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
    REAL_SERVERS,
    Answer,
    describe_agreement,
    group_by,
    tabulate_answers,
)
from capray.sweep.study_framework.page_content import Page
from capray.sweep.study_framework.study import Study, all_answers_section, only_value

NODES = 5
HOLDER = NODES  # The hosts of clients are numbered after the nodes.
BEGINS_S = 10
AFTER_S = 20
MEASURED_DURATION = "30s"
COLOURS = {"Ann": LIGHT["answered"], "Bob": LIGHT["missing"], "both at once": LIGHT["stale"]}
EVENTS: dict[str, dict[str, Any]] = {
    "the holder stands still": {"kind": "pause", "nodes": [HOLDER]},
    "the holder is cut off": {"shape": "unplug", "nodes": [HOLDER]},
    "the leader is cut off": {"shape": "isolate-leader"},
}
# The title of each event's panel. The keys of EVENTS are part of the trials' labels.
_PANEL_TITLES = dict(
    zip(EVENTS, ("the holder is paused", "the holder is isolated", "the leader is isolated"))
)


NOTHING: Mapping[str, Any] = MappingProxyType({})


class LockConfig(NamedTuple):
    """A lock implementation: the database, its settings and the settings of the client library."""

    name: str
    policy: str
    settings: Mapping[str, Any] = NOTHING
    client: Mapping[str, Any] = NOTHING  # Library settings for the holder only.
    both: Mapping[str, Any] = NOTHING  # Library settings for both clients.


QUORUM = {"replication_factor": NODES, "read_consistency": "QUORUM", "write_consistency": "QUORUM"}
STORES = (
    LockConfig("ZooKeeper; the holder stops when its connection is lost", "zookeeper"),
    LockConfig(
        "ZooKeeper; the holder stops when its session is lost",
        "zookeeper",
        client={"trust_suspended": False},
    ),
    LockConfig("etcd", "etcd"),
    LockConfig("Cassandra, by lightweight transactions", "cassandra", QUORUM),
    LockConfig("Redis with Sentinel", "redis", {"down_after_us": 5 * SECOND}),
    LockConfig("Redlock, on five independent Redis", "capray.policies.redlock:Servers"),
    LockConfig("PostgreSQL, an advisory lock", "postgres"),
    LockConfig("PostgreSQL, SELECT ... FOR UPDATE", "postgres", both={"locks": "row"}),
)
# For each (store, event) and metric, the minimum and maximum of the real runs in seconds.
MEASURED: dict[tuple[str, str], dict[str, tuple[float, float]]] = {
    ("etcd", "the holder is cut off"): {"next_s": (7.5, 10.2), "both_s": (0, 0.7)},
    (STORES[0].name, "the holder is cut off"): {"next_s": (8.2, 12.3), "both_s": (0, 0)},
    (STORES[1].name, "the holder is cut off"): {"next_s": (8.2, 12.3), "both_s": (18.1, 26.6)},
}
# The result column and the title of each metric.
METRICS = {
    "next_s": ("lock_next_us", "time until the second client has the lock (s)"),
    "both_s": ("lock_two_holders_us", "time with two holders (s)"),
}


def sweep_of(given: Namespace, *, durations: Sequence[str] = (MEASURED_DURATION,)) -> Sweep:
    """Build a sweep with one variant per lock implementation and fault."""
    duration = only_value("durations", durations, "the figure is the timeline of one fault")
    lasts = duration_us(duration, "durations")
    if not lasts:  # A fault without a length would never end.
        accepts = "a duration above 0, because this study shows what a fault does to a lock"
        raise invalid_value("durations", duration, accepts)
    requests = [
        {"at_us": 3 * SECOND, "node": HOLDER, "f": "acquire", "key": "seat"},
        {"at_us": 5 * SECOND, "node": HOLDER + 1, "f": "acquire", "key": "seat"},
    ]
    return Sweep(
        name="locks",
        variants=tuple(
            Variant(
                label=f"{store.name}: {event}",
                about={"store": store.name, "event": event},
                policy=store.policy,
                settings=dict(store.settings),
                shape="none",
                base={
                    "clients": clients_of(store),
                    "requests": requests,
                    "workload": {"rate": 0, "keys": 1},
                    "faults": [{"at_us": BEGINS_S * SECOND, "for_us": lasts, **fault}],
                },
            )
            for store in STORES
            for event, fault in EVENTS.items()
        ),
        at_us=BEGINS_S * SECOND,
        after_us=AFTER_S * SECOND,
        grids=(Grid(nodes=(NODES,), durations=(duration,)),),
    )


def clients_of(store: LockConfig) -> list[dict[str, Any]]:
    """Return the two clients, Ann and Bob.

    Both clients get the settings `store.both`, and only Ann also gets `store.client`.
    """
    library = {"library": "redlock"} if "redlock" in store.policy else {}
    both = {"settings": dict(store.both)} if store.both else {}
    ann = {"name": "ann", "settings": {**store.client, **store.both}, **library}
    return [ann, {"name": "bob", **both, **library}]


def row_of(scenario: Scenario, record: Record) -> Row:
    """Compute a trial's standard metrics, and the periods in which each client held the lock."""
    held = find_lock_holds(record.history, record.end).get("seat", [])
    both = [[later.since, min(a.until, later.until)] for a, later, _ in overlapping_holds(held)]
    spans = [[hold.client, hold.since, hold.until] for hold in held]
    return {
        **build_default_row(scenario, record),
        "held": json.dumps(spans),
        "both": json.dumps(both),
    }


def answers(sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
    """Return the time until the waiting client gets the lock, and the time with two holders."""
    as_measured = duration_us(sweep.grids[0].durations[0]) == duration_us(MEASURED_DURATION)
    answers = []
    for variant in sweep.variants:
        store, event = variant.about["store"], variant.about["event"]
        trials = [row for row in rows if row["label"] == variant.label]
        for measure, (column, title) in METRICS.items() if trials else ():
            seconds = [None if row[column] is None else row[column] / SECOND for row in trials]
            answer = summarize_range(
                measure, seconds, variant.label, metric_title=title, store=store, event=event
            )
            if as_measured and (store, event) in MEASURED:
                answer = _compare_with_real(answer, *MEASURED[store, event][measure])
            answers.append(require_enough_trials(answer, len(trials)))
    return answers


def _compare_with_real(answer: Answer, least: float, most: float) -> Answer:
    """Judge whether the simulated mean is within half a second of the range of the real runs."""
    margin = 0.5 if most else 0  # Any overlap differs from real runs that had none.
    within = answer.simulated is not None and least - margin <= answer.simulated <= most + margin
    return replace(answer, published=(least + most) / 2, within=within, expected_from=REAL_SERVERS)


# ---- The report ----------------------------------------------------------------------------------
READING = """
<p>Ann holds the lock, and Bob waits for it. A bar shows the period in which a client believes
that it holds the lock. A program acts on that belief, whatever the database has decided. Orange
marks the time in which both clients believe that they hold the lock.</p>
<p>A paused program cannot learn that its lease has expired, and no lock can prevent that. The
protected resource must reject the fencing token of an earlier holder. etcd and ZooKeeper provide
a fencing token, but Redis, Cassandra and PostgreSQL do not.</p>"""


def describe_overlaps(overlaps: Sequence[Answer], lasts_s: float) -> str:
    """Say how many locks had two holders in any trial, for how long, and under which faults."""
    locks = format_count(len({answer["store"] for answer in overlaps}), "lock")
    broken = [answer for answer in overlaps if answer["most"]]
    watched = f"The fault lasted {lasts_s:g} s, and the clients ran for another {AFTER_S} s."
    if not broken:
        return f"In these trials of {locks}, two clients did not hold a lock at once. {watched}"
    faults = [
        f"with {format_count(len(group), 'lock')} when "
        + _PANEL_TITLES[event].replace(" is ", " was ")
        for event, group in group_by(broken, lambda answer: answer["event"]).items()
    ]
    return (
        f"With <b>{len({answer['store'] for answer in broken})} of {locks}</b>, "
        "two clients held the lock at once, "
        f"for up to <b>{format_rounded(max(answer['most'] for answer in broken))} s</b>. "
        f"That happened {join_names(faults)}. {watched}"
    )


def page(sweep: Sweep, rows: Sequence[Row], answers: list[Answer]) -> Page:
    """Build the report, which shows when each client believed that it held the lock."""
    overlaps = [answer for answer in answers if answer.measure == "both_s"]
    lasts_s = duration_us(sweep.grids[0].durations[0]) / SECOND
    finding = describe_overlaps(overlaps, lasts_s)
    end_us = (BEGINS_S + lasts_s + AFTER_S) * SECOND
    if endless := sum(
        any(until >= end_us for _, until in json.loads(row["both"] or "[]")) for row in rows
    ):
        finding += f" The overlap had not ended by then in {format_count(endless, 'trial')}."
    by_fault = [replace(answer, measure=answer["event"]) for answer in overlaps]
    return Page(
        answer=f"{finding}<br>{describe_trials(answers)} {describe_agreement(answers)}",
        table=tabulate_answers(
            by_fault,
            _PANEL_TITLES,
            lambda answer: answer["store"],
            METRICS["both_s"][1],
            format_range,
        ),
        figures={"locks": timelines(sweep, rows)},
        narrow={"locks": timelines(sweep, rows, narrow=True)},
        parts=[all_answers_section(answers)],
        reading=READING,
    )


def timelines(sweep: Sweep, rows: Sequence[Row], narrow: bool = False) -> go.Figure:
    """Draw the lock holders over time, in each lock's and fault's trial with the most overlap."""
    names = list(dict.fromkeys(variant.about["store"] for variant in sweep.variants))
    titles = list(dict.fromkeys(variant.about["event"] for variant in sweep.variants))
    across = 1 if narrow else len(titles)
    figure, places = make_panels(
        [_PANEL_TITLES[event] for event in titles], across, shared_yaxes=True, vertical_spacing=0.08
    )
    by_overlap = sorted(rows, key=lambda row: row["lock_two_holders_us"] or 0)
    worst = {row["label"]: row for row in by_overlap}
    shown = {
        (variant.about["store"], variant.about["event"]): worst[variant.label]
        for variant in sweep.variants
        if variant.label in worst
    }
    for event, place in zip(titles, places):
        for store in names:
            row = shown.get((store, event))
            if row is None:
                continue
            for client, since, until in json.loads(row["held"]):
                holder = ("Ann", "Bob")[client % 2]
                figure.add_trace(_bar(store, since, until, holder), **place)
            for since, until in json.loads(row["both"]):
                figure.add_trace(_bar(store, since, until, "both at once"), **place)
        lasts = duration_us(sweep.grids[0].durations[0]) / SECOND
        away = {"x0": BEGINS_S, "x1": BEGINS_S + lasts, "fillcolor": SHADE}
        figure.add_vrect(**away, line_width=0, **place)
    for name, holder in (
        ("Ann holds the lock", "Ann"),
        ("Bob holds the lock", "Bob"),
        ("both at once",) * 2,
    ):
        figure.add_trace(go.Bar(x=[None], y=[names[0]], name=name, marker_color=COLOURS[holder]))
    figure.update_layout(barmode="overlay", bargap=0.45)
    room = 26 if narrow else 60  # The number of characters per line of an axis label.
    short = [
        "<br>".join(line for part in re.split("[;,] ", name) for line in wrap(part, room))
        for name in names
    ]
    figure.update_yaxes(
        autorange="reversed", tickvals=names, ticktext=short, categoryarray=names, color=INK
    )
    figure.update_xaxes(title_text="time (s)", range=[0, BEGINS_S + lasts + AFTER_S])
    apply_common_layout(
        figure,
        "When each client believes that it holds the lock",
        "Each bar is the trial with the longest overlap. The shaded period is the fault.",
        1150 if narrow else 520,
    )
    return figure.update_yaxes(tickfont_size=10 if narrow else 12)


def _bar(store: str, since: int, until: int, who: str) -> go.Bar:
    """Draw one period in which a client holds the lock as a horizontal bar."""
    text = f"{who}: {since / SECOND:.1f} to {until / SECOND:.1f} s<extra></extra>"
    length, begins = [(until - since) / SECOND], [since / SECOND]
    looks = {"orientation": "h", "marker_color": COLOURS[who], "showlegend": False}
    return go.Bar(x=length, base=begins, y=[store], hovertemplate=text, **looks)


STUDY = Study(
    question="Can two clients hold the same distributed lock at once?",
    sweep=sweep_of,
    answers=answers,
    page=page,
    spellings={"--lasts": "durations"},
    fixed={"nodes": "all locks are compared on the five servers for which Redlock is specified"},
    row_of=row_of,
    beside=("held", "both"),
    seeds={"ci": 2, "default": 8, "full": 40},
    engine="local",
)

if __name__ == "__main__":
    from capray import run_sweep_script

    run_sweep_script(STUDY, __doc__)
