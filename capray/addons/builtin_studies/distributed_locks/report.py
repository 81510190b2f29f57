"""The report of experiments/locks.py, with a timeline of each lock's holders."""

import json
import re
from collections.abc import Sequence
from textwrap import wrap

import plotly.graph_objects as go
from msgspec.structs import replace

from capray.addons.builtin_studies.distributed_locks.metrics import METRICS
from capray.common.plain_data import Row
from capray.common.theme import LIGHT, format_count, join_names
from capray.errors import duration_us
from capray.plotting.drawing.style import INK, SHADE, apply_common_layout
from capray.plotting.study_reports.drawing import make_panels
from capray.replica import SECOND
from capray.summaries.study_ranges import describe_trials, format_range, format_rounded
from capray.sweep.grid import Sweep
from capray.sweep.study_framework.measured_vs_published import (
    Answer,
    describe_agreement,
    group_by,
    tabulate_answers,
)
from capray.sweep.study_framework.page_content import Page
from capray.sweep.study_framework.study import all_answers_section

COLOURS = {"Ann": LIGHT["answered"], "Bob": LIGHT["missing"], "both at once": LIGHT["stale"]}
# The titles of the events whose names, which are part of the trials' labels, are not fit as titles.
_PANEL_TITLES = {
    "the holder stands still": "the holder is paused",
    "the holder is cut off": "the holder is isolated",
    "the leader is cut off": "the leader is isolated",
}


def _title_of(event: str) -> str:
    return _PANEL_TITLES.get(event, event)


READING = """
<p>Ann holds the lock, and Bob waits for it. A bar shows the period in which a client believes
that it holds the lock. A program acts on that belief, whatever the database has decided. Orange
marks the time in which both clients believe that they hold the lock.</p>
<p>A paused program cannot learn that its lease has expired, and no lock can prevent that. The
protected resource must reject the fencing token of an earlier holder. etcd and ZooKeeper provide
a fencing token, but Redis, Cassandra and PostgreSQL do not.</p>"""


def describe_overlaps(overlaps: Sequence[Answer], lasts_s: float, after_s: float) -> str:
    """Say how many locks had two holders in any trial, for how long, and under which faults."""
    locks = format_count(len({answer["store"] for answer in overlaps}), "lock")
    broken = [answer for answer in overlaps if answer["most"]]
    watched = f"The fault lasted {lasts_s:g} s, and the clients ran for another {after_s:g} s."
    if not broken:
        return f"In these trials of {locks}, two clients did not hold a lock at once. {watched}"
    faults = [
        f"with {format_count(len(group), 'lock')} when " + _title_of(event).replace(" is ", " was ")
        for event, group in group_by(broken, lambda answer: answer["event"]).items()
    ]
    return (
        f"Yes. With <b>{len({answer['store'] for answer in broken})} of {locks}</b>, "
        "two clients held the lock at once, "
        f"for up to <b>{format_rounded(max(answer['most'] for answer in broken))} s</b>. "
        f"That happened {join_names(faults)}. {watched}"
    )


def page(sweep: Sweep, rows: Sequence[Row], answers: list[Answer]) -> Page:
    """Build the report, which shows when each client believed that it held the lock."""
    overlaps = [answer for answer in answers if answer.measure == "both_s"]
    lasts_s = duration_us(sweep.grids[0].durations[0]) / SECOND
    finding = describe_overlaps(overlaps, lasts_s, sweep.after_us / SECOND)
    end_us = sweep.at_us + lasts_s * SECOND + sweep.after_us
    if endless := sum(
        any(until >= end_us for _, until in json.loads(row["both"] or "[]")) for row in rows
    ):
        finding += f" The overlap had not ended by then in {format_count(endless, 'trial')}."
    by_fault = [replace(answer, measure=answer["event"]) for answer in overlaps]
    return Page(
        answer=f"{finding}<br>{describe_trials(answers)} {describe_agreement(answers)}",
        table=tabulate_answers(
            by_fault,
            {answer["event"]: _title_of(answer["event"]) for answer in overlaps},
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
        [_title_of(event) for event in titles], across, shared_yaxes=True, vertical_spacing=0.08
    )
    begins_s, after_s = sweep.at_us / SECOND, sweep.after_us / SECOND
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
        away = {"x0": begins_s, "x1": begins_s + lasts, "fillcolor": SHADE}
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
    figure.update_xaxes(title_text="time (s)", range=[0, begins_s + lasts + after_s])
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
