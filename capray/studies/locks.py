"""Can two clients hold the same distributed lock at once?

One client holds a lock, and a second client waits for it. The study then pauses the holder,
isolates the holder, or isolates the leading server.

The database decides who owns the lock, but the holder acts on what its client library last
reported. If the two disagree, both clients work at the same time. Only a fencing token that the
protected resource checks can keep the first client out (Kleppmann, "How to do distributed locking",
2016).

The `published` values come from 3 to 6 runs each of real servers and clients: etcd 3.4.23 with
concurrency.Mutex, and ZooKeeper 3.8.0 with kazoo's Lock. Those runs used leases and sessions of 10
s and a network partition of 30 s.

    python experiments/locks.py --lasts 30s --json
"""

from __future__ import annotations

import html
import json
import re
from argparse import ArgumentParser, Namespace
from collections.abc import Mapping, Sequence
from textwrap import wrap
from types import MappingProxyType
from typing import Any, NamedTuple

import plotly.graph_objects as go

from capray.errors import duration_us
from capray.measures.applications.locks import find_lock_holds, overlapping_holds
from capray.plain_data import Row
from capray.record.record import Record
from capray.replica import SECOND
from capray.report.figures.interactive.style import INK, SHADE, apply_common_layout
from capray.scenario.scenario import Scenario
from capray.studies.framework.drawing import make_panels
from capray.studies.framework.measured_vs_published import Answer, answer_from
from capray.studies.framework.page import Page
from capray.studies.framework.study import Study, all_answers_section
from capray.sweep.grid import Grid, Sweep, Variant
from capray.sweep.run import build_default_row
from capray.theme import LIGHT

NODES = 5
HOLDER = NODES  # The hosts of clients are numbered after the nodes.
BEGINS_S = 10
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


def options(parser: ArgumentParser) -> None:
    """Add the option that sets the duration of the fault."""
    parser.add_argument(
        "--lasts", default="30s", help="The duration of the pause or the network partition."
    )


def sweep_of(given: Namespace) -> Sweep:
    """Build a sweep with one variant per lock implementation and fault."""
    lasts = duration_us(given.lasts, "lasts")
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
        after_us=20 * SECOND,
        grids=(Grid(nodes=(NODES,), durations=(given.lasts,)),),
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
    answers = []
    for variant in sweep.variants:
        store, event = variant.about["store"], variant.about["event"]
        trials = [row for row in rows if row["label"] == variant.label]
        for measure, column in (("next_s", "lock_next_us"), ("both_s", "lock_two_holders_us")):
            seconds = [None if row[column] is None else row[column] / SECOND for row in trials]
            real = MEASURED.get((store, event), {}).get(measure)
            middle = None if real is None else sum(real) / 2
            within = None if real is None else (real[0] - 0.5, real[1] + 0.5)
            label = variant.label
            answers.append(
                answer_from(measure, seconds, label, middle, within, store=store, event=event)
            )
    return answers


# ---- The report ----------------------------------------------------------------------------------
READING = """
<p>Ann holds the lock, and Bob waits for it. A bar shows the period in which a client believes
that it holds the lock. A program acts on that belief, whatever the database has decided. Orange
marks the time in which both clients believe that they hold the lock.</p>
<p>A paused program cannot learn that its lease has expired, and no lock can prevent that. The
protected resource must reject the fencing token of an earlier holder. etcd and ZooKeeper provide
a fencing token, but Redis, Cassandra and PostgreSQL do not.</p>"""


def page(sweep: Sweep, rows: Sequence[Row], answers: list[Answer]) -> Page:
    """Build the report, which shows when each client believed that it held the lock."""
    overlapping = {
        answer["store"]
        for answer in answers
        if answer.measure == "both_s" and (answer.simulated or 0) > 1
    }
    finding = (
        (
            f"With {len(overlapping)} of {len(STORES)} locks, two clients held the lock at once, "
            "because the first client had not learned that it had lost the lock."
        )
        if overlapping
        else "No lock had two holders at once."
    )
    figure = timelines(sweep, rows)
    return Page(
        answer=html.escape(finding),
        figures={"locks": figure},
        narrow={"locks": timelines(sweep, rows, narrow=True)},
        parts=[all_answers_section(answers)],
        reading=READING,
    )


def timelines(sweep: Sweep, rows: Sequence[Row], narrow: bool = False) -> go.Figure:
    """Draw the lock holders over time for the first trial of each lock and fault."""
    names = [store.name for store in STORES]
    titles, across = list(EVENTS), 1 if narrow else len(EVENTS)
    figure, places = make_panels(
        list(_PANEL_TITLES.values()), across, shared_yaxes=True, vertical_spacing=0.08
    )
    first = {row["label"]: row for row in reversed(rows)}
    shown = {
        (variant.about["store"], variant.about["event"]): first[variant.label]
        for variant in sweep.variants
        if variant.label in first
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
    figure.update_xaxes(title_text="time (s)", range=[0, BEGINS_S + lasts + 20])
    apply_common_layout(
        figure, "When each client believes that it holds the lock", "", 1150 if narrow else 520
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
    options=options,
    row_of=row_of,
    beside=("held", "both"),
    seeds={"ci": 2, "default": 8, "full": 40},
    engine="local",
)
