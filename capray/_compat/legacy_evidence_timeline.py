"""Plot a checker's evidence against linearizability to scale, with one lane for each process."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import plotly.graph_objects as go

from capray.explaining.violation.record_violation import find_register_violation
from capray.measures.checkers.linearizability.evidence import (
    NO_NAMES,
    Names,
    format_call,
    format_evidence,
    format_operation,
    shown_operations,
    substitute_process_names,
)
from capray.measures.checkers.verdict import Evidence, end_of
from capray.plotting.drawing.style import apply_common_layout, escape_for_plotly
from capray.record.record import Operation, Record

_LOOKS = {  # the legend text and the colour of each kind of operation
    "prefix": ("in the longest linearizable prefix", "#56B4E9"),
    "offending": ("contradicts the other operations", "#D55E00"),
    "other": ("completed later", "#999999"),
    "unknown": ("outcome unknown", "#E69F00"),
}


def plot_record_violation(record: Record, title: str) -> tuple[Any, str] | None:
    """Return a plotly figure and a text that show why a trial is not linearizable.

    Return None if the history is linearizable, cannot be decided or is not a history of registers.
    """
    evidence = find_register_violation(record)
    if evidence is None:
        return None
    figure = timeline(record.history, evidence)
    processes = len({name for trace in figure.data for name in trace.y})
    subtitle = escape_for_plotly(f"key {evidence.key}; " if evidence.key is not None else "")
    subtitle += (
        f"the {len(evidence.operations)} operations that prove it, by process, from invocation to "
        "completion; no valid order exists beyond the dotted line"
    )
    words = "Why it was not linearizable: " + escape_for_plotly(title)
    apply_common_layout(figure, words, subtitle, 190 + 44 * max(2, processes))
    return figure.update_layout(margin={"t": 84, "b": 96}), format_evidence(
        record.history, evidence
    )


def timeline(
    ops: Sequence[Operation], evidence: Evidence, title: str = "", names: Names = NO_NAMES
) -> Any:
    """Plot the operations of a linearizability violation as bars by process, on an axis of seconds.

    The offending operations are highlighted, and the longest linearizable prefix is shaded.
    """
    shown = shown_operations(ops, evidence)
    ends = [end for i in shown if (end := ops[i].complete) is not None]
    high = max([ops[i].invoke for i in shown] + ends, default=1)
    low = min((ops[i].invoke for i in shown), default=0)
    pad = max(1, (high - low) // 12)
    prefix = set(evidence.prefix)
    figure = go.Figure()
    for kind, (legend, colour) in _LOOKS.items():
        group = [i for i in shown if _kind(ops[i], i, prefix, evidence) == kind]
        if group:
            figure.add_traces(_bars(ops, group, legend, colour, (low, high + pad), names))
    if evidence.prefix and evidence.end_us is not None:
        start, until, colour = (low - pad) / 1e6, evidence.end_us / 1e6, _LOOKS["prefix"][1]
        figure.add_vrect(x0=start, x1=until, fillcolor=colour, opacity=0.10, line_width=0)
        figure.add_vline(x=until, line_color=_LOOKS["offending"][1], line_dash="dot")
    processes = list(
        dict.fromkeys(substitute_process_names(f"process {ops[i].process}", names) for i in shown)
    )
    return figure.update_layout(
        title=title or substitute_process_names(evidence.problem, names)[:120],
        xaxis={"title": "virtual time (s)", "range": [(low - pad) / 1e6, (high + 2 * pad) / 1e6]},
        yaxis={"categoryarray": processes[::-1], "range": [-0.6, len(processes) - 0.4]},
        template="plotly_white",
        showlegend=True,
    )


def _bars(
    ops: Sequence[Operation],
    group: Sequence[int],
    legend: str,
    colour: str,
    span: tuple[int, int],
    names: Names,
) -> list[Any]:
    """Return two plotly traces for the operations in `group`: their bars and their labelled
    markers.

    The bar of an operation that never completed extends to the end of `span`.
    """
    lane = [substitute_process_names(f"process {ops[i].process}", names) for i in group]
    begin = [ops[i].invoke / 1e6 for i in group]
    end = [(span[1] if ops[i].complete is None else end_of(ops[i])) / 1e6 for i in group]
    lasts = [
        "never completed"
        if (done := ops[i].complete) is None
        else f"{done - ops[i].invoke} µs long"
        for i in group
    ]
    tooltips = [
        f"{format_operation(ops[i], names)}<br>from {ops[i].invoke / 1e6:.6f} s, {last}"
        for i, last in zip(group, lasts)
    ]
    stroke = go.Scatter(
        x=[at for pair in zip(begin, end) for at in (*pair, None)],
        y=[at for name in lane for at in (name, name, None)],
        mode="lines",
        name=legend,
        legendgroup=legend,
        line={"color": colour, "width": 9},
        hoverinfo="skip",
    )
    mark = go.Scatter(
        x=begin,
        y=lane,
        mode="markers+text",
        text=[format_call(ops[i]) for i in group],
        textposition=["top left" if at > sum(span) / 2e6 else "top right" for at in begin],
        textfont={"size": 11},
        name=legend,
        legendgroup=legend,
        showlegend=False,
        hovertext=tooltips,
        hoverinfo="text",
        marker={"color": colour, "size": 9, "symbol": "square"},
    )
    return [stroke, mark]


def _kind(op: Operation, i: int, prefix: set[int], evidence: Evidence) -> str:
    if i in evidence.offending:
        return "offending"
    if op.complete is None:
        return "unknown"
    return "prefix" if i in prefix else "other"
