"""Draw the messages of a trial as a space-time diagram.

Each node has a horizontal line, and each message is an arrow from its sender to its receiver.
Dropped and delayed messages are short stubs. The messages come from `Record.trace`, which covers
only the time interval that the scenario asked to trace.
"""

import re
from bisect import bisect_left
from collections.abc import Sequence
from typing import Any, NamedTuple

import plotly.graph_objects as go

from capray.common.theme import LIGHT, LINES
from capray.errors import invalid_value, show_us
from capray.plotting.drawing.style import (
    INK,
    escape_for_plotly,
    format_figure_title,
    make_fault_band,
    page_layout,
    scatter,
)
from capray.plotting.single_trial.timeline import lane_names, lane_order
from capray.record.record import Record, TraceEvent
from capray.replica import SECOND as S

KIND_LOOKS = {
    "write": (LINES["green"], "solid"),
    "ack": (LINES["orange"], "dash"),
    "read": (LINES["blue"], "solid"),
    "response": (LINES["sky"], "dash"),
    "control": (LIGHT["missing"], "solid"),
}
MOST_MESSAGES = 400
REASONS = {
    "cut": "blocked by the partition",
    "loss": "packet loss",
    "crashed": "the receiver was down",
    "closed": "connection closed",
}
_NODE = re.compile(r"\bn(\d+)\b")


def spacetime(
    record: Record,
    window: tuple[int, int] | None = None,
    title: str = "",
    names: Sequence[str] = (),
) -> go.Figure:
    """Plot the messages between the nodes of a trial as a space-time diagram.

    Dropped messages are marked with the reason, and faults are shaded. The figure contains at most
    400 messages, which are those nearest to the start of the visible time interval.

    Args:
        record: The record of a trial whose scenario turns on message tracing with the field
            `trace`.
        window: The start and the end of the time to show, in microseconds. By default, the figure
            opens around a dropped or delayed message, and panning shows the other messages.
        title: The title. The default names the policy, the cluster size and the seed.
        names: A name for every node, as in a scripted scenario (a story). The default names are
            `n0`, `n1` and so on.

    Returns:
        A plotly figure.

    Raises:
        InputError: The record has no traced messages, or none within `window`.

    >>> traced = {"policy": "abd", "nodes": 3, "duration": "2s", "trace": ["0s", "1s"]}
    >>> spacetime(simulate(traced)).write_html("messages.html")
    """
    return go.Figure(build_spacetime_dict(record, window, title, names))


def build_spacetime_dict(
    record: Record,
    window: tuple[int, int] | None = None,
    title: str = "",
    names: Sequence[str] = (),
) -> dict[str, Any]:
    """Return the space-time diagram of `spacetime` as a dictionary for plotly.js."""
    view, sent = _window_and_messages(record, window)
    near = sorted(sent, key=lambda event: (abs(event.sent - view[0]), event.sent))[:MOST_MESSAGES]
    shown = sorted(near, key=lambda event: (event.sent, event.src, event.dst))
    nodes = lane_order(record)
    ends = {end for event in shown for end in (event.src, event.dst)}
    clients = sorted(ends - set(nodes))  # remote clients
    order = [*nodes, *clients]
    start, end = min(view[0], shown[0].sent), max(view[1], shown[-1].sent)
    left, right = (start - view[0]) / 1000, (end - view[0]) / 1000
    lifelines = scatter(
        [left, right, None] * len(order),
        [y for i in range(len(order)) for y in (i, i, None)],
        mode="lines",
        line={"color": INK, "width": 1},
        hoverinfo="skip",
        showlegend=False,
    )
    data = [*_messages(shown, _delay_threshold(sent), order, view), lifelines]
    more = "" if len(shown) == len(sent) else f" (of {len(sent)} traced)"
    name = escape_for_plotly(title or f"{record.policy}, {record.nodes} nodes, seed {record.seed}")
    hint = "a fault is shaded; drag to pan, or double-click to see all messages"
    full_title = format_figure_title(
        f"Messages between the nodes: {name}", f"{len(shown)} messages{more}; {hint}"
    )
    lane_labels = [*lane_names(record, nodes), *(f"n{node}, a client" for node in clients)]
    if names:
        full_title = format_figure_title(name, f"Messages between the nodes{more}; {hint}")
        lane_labels = lane_names(record, order, names)
        for path in data[:-1]:
            path["text"] = [
                _NODE.sub(lambda match: names[int(match[1])], text) for text in path["text"]
            ]
    layout = page_layout(full_title, 190 + max(74 * min(record.nodes, 9), 36 * record.nodes))
    layout["margin"] |= {"t": 84, "b": 90}
    layout["shapes"] = _shades(record, view[0], start, end)
    layout["yaxis"] |= {
        "tickvals": list(range(len(order))),
        "ticktext": lane_labels,
        "range": [len(order) - 0.5, -0.5],
        "showgrid": False,
    }
    layout["xaxis"] |= {
        "title": {"text": f"milliseconds after {view[0] / S:.6f} s"},
        "range": [0, (view[1] - view[0]) / 1000],
    }
    return {"data": data, "layout": layout}


def _window_and_messages(
    record: Record, window: tuple[int, int] | None
) -> tuple[tuple[int, int], Sequence[TraceEvent]]:
    """Return the time interval that the diagram opens with, and the messages that it may show.

    Raise InputError if no messages were traced, or if none was sent within `window`.
    """
    if not record.trace:
        accepts = "a window of time (from, to) in which the trial keeps its messages"
        raise invalid_value("trace_us", "(none)", accepts)
    view = window or _choose_window(record.trace)
    sent = [
        event for event in record.trace if window is None or window[0] <= event.sent < window[1]
    ]
    if not sent:
        first, last = record.trace[0].sent, record.trace[-1].sent
        accepts = f"a window that holds messages: they were traced from {first} to {last}"
        raise invalid_value("window", view, accepts)
    return view, sent


def _shades(record: Record, zero: int, start: int, end: int) -> list[dict[str, Any]]:
    """Return a shaded band for each fault that is active during the shown messages or soon after.

    The messages span the time from `start` to `end`, and `zero` is the origin of the time axis. All
    three are in microseconds.
    """
    out = []
    for fault in record.faults:
        left = max(fault.at, start)
        right = min(record.end if fault.until is None else fault.until, end + (end - start))
        if left < right:
            out.append(make_fault_band((left - zero) / 1000, (right - zero) / 1000))
    return out


class Stroke(NamedTuple):
    """The line style and the end marker for one kind of message."""

    colour: str
    dash: str = "dot"
    symbol: str = "arrow"
    size: int = 9


def _messages(
    shown: Sequence[TraceEvent], held: int, order: Sequence[int], view: tuple[int, int]
) -> list[dict[str, Any]]:
    """Return the plotly traces that draw the messages.

    There is one trace for each kind of delivered message, one for the delayed messages, and one for
    each reason for dropping a message. A message counts as delayed if it took at least `held`
    microseconds.
    """
    lane = {node: i for i, node in enumerate(order)}
    reach = (view[1] - view[0]) / 1000 * 0.012
    late = [event for event in shown if event.arrived and event.arrived - event.sent >= held]
    dropped = [event for event in shown if event.arrived is None]
    traces = []
    for kind, (colour, dash) in KIND_LOOKS.items():
        events = [e for e in shown if e.kind == kind and e not in late and e not in dropped]
        if events:
            traces.append(_path(events, kind, Stroke(colour, dash, size=10), lane, view[0]))
    if late:
        name, look = (
            "delayed by the partition",
            Stroke(LINES["wine"], "dot", "triangle-right-open"),
        )
        traces.append(_path(late, name, look, lane, view[0], reach))
    for reason in dict.fromkeys(event.dropped or "" for event in dropped):
        name = f"dropped: {REASONS.get(reason, reason or 'unknown reason')}"
        events = [event for event in dropped if (event.dropped or "") == reason]
        traces.append(_path(events, name, Stroke(LIGHT["cut"], "dot", "x"), lane, view[0], reach))
    return traces


def _delay_threshold(events: Sequence[TraceEvent]) -> int:
    """Return the latency in microseconds from which a message counts as delayed by a partition.

    The threshold is 50 times the median latency, and at least 100 ms, which is below TCP's first
    retransmission timeout.
    """
    flights = sorted(event.arrived - event.sent for event in events if event.arrived is not None)
    return max(100_000, 50 * flights[len(flights) // 2]) if flights else 0


def _choose_window(trace: Sequence[TraceEvent]) -> tuple[int, int]:
    """Return the time interval that the space-time diagram opens with, in microseconds.

    Of the intervals that start shortly before a dropped or delayed message, the one with the most
    messages is chosen. Its length starts at 40 times the median latency, and is multiplied by four
    until the interval holds six messages or spans the whole trace.
    """
    held = _delay_threshold(trace)
    flights = sorted(
        event.arrived - event.sent
        for event in trace
        if event.arrived is not None and event.arrived - event.sent < held
    )
    length = 40 * (flights[len(flights) // 2] if flights else 1000)
    sent = [event.sent for event in trace]
    margin = max(1000, (sent[-1] - sent[0]) // 50)
    first, last = max(0, sent[0] - margin), sent[-1] + margin
    troubled = [
        event.sent for event in trace if event.arrived is None or event.arrived - event.sent >= held
    ] or sent[:1]
    while True:
        before = length // 10
        many, at = max(
            (bisect_left(sent, t + length - before) - bisect_left(sent, t - before), -t)
            for t in troubled
        )
        if many >= min(6, len(sent)) or length > last - first:
            return max(first, -at - before), min(last, -at - before + length)
        length *= 4


def _path(
    events: Sequence[TraceEvent],
    name: str,
    stroke: Stroke,
    lane: dict[int, int],
    start: int,
    reach: float = 0.0,
) -> dict[str, Any]:
    """Return one plotly trace that draws each of these messages as a separate line.

    A line normally ends at the receiver. With `reach`, the line is a stub of that many milliseconds
    that only points towards the receiver.
    """
    x: list[float | None] = []
    y: list[float | None] = []
    text: list[str] = []
    for event in events:
        sent, a, b = (event.sent - start) / 1000, lane[event.src], lane[event.dst]
        end, height = ((event.arrived or 0) - start) / 1000, float(b)
        if reach:
            step = min(0.2 + 0.13 * abs(b - a), 0.75)  # This separates the stubs of a broadcast.
            end, height = sent + reach, a + (step if b > a else -step)
        x += [sent, end, None]
        y += [a, height, None]
        text += [_message(event)] * 2 + [""]
    return scatter(
        x,
        y,
        mode="lines+markers",
        name=f"{name} ({len(events)})",
        text=text,
        line={"color": stroke.colour, "width": 1.3, "dash": stroke.dash},
        hovertemplate="%{text}<extra></extra>",
        marker={
            "symbol": ["circle", stroke.symbol, "circle"] * len(events),
            "angleref": "previous" if stroke.symbol == "arrow" else "up",
            "size": [4, stroke.size, 0] * len(events),
            "color": stroke.colour,
            "opacity": 1,
        },
    )


def _message(event: TraceEvent) -> str:
    end = (
        f"arrives {show_us(event.arrived - event.sent)} later"
        if event.arrived is not None
        else f"dropped: {REASONS.get(event.dropped or '', event.dropped)}"
    )
    return escape_for_plotly(
        f"{event.label} ({event.kind}) n{event.src} -> n{event.dst}, "
        f"sent at {event.sent / S:.6f} s, {end}"
    )
