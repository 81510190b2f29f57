"""Draw the operations that prove a history inconsistent.

`draw_violation` draws the SVG of `capray check --figure`, with one row for each operation. Its time
axis shows only the order of events, so that a millisecond and a minute are both legible. `timeline`
plots the checker's evidence (`capray.checkers.linearizability.evidence`) to scale with plotly.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from html import escape
from pathlib import Path
from typing import Any

import plotly.graph_objects as go

from capray.atomic_write import write_file
from capray.checkers.check import infer_initial
from capray.checkers.linearizability.check import check_linearizable
from capray.checkers.linearizability.evidence import (
    NO_NAMES,
    Names,
    explain,
    format_evidence,
    format_operation,
    shown_operations,
    substitute_process_names,
)
from capray.checkers.specs.builtin import MODELS
from capray.checkers.verdict import Evidence, end_of
from capray.errors import InputError
from capray.record.record import Operation, Record
from capray.report.figures.files import write_pictures
from capray.report.figures.interactive.style import apply_common_layout, escape_for_plotly
from capray.report.figures.static.canvas import PAGE, Drawing, wrap_evenly
from capray.report.figures.static.transaction_cycle import draw_transaction_cycle
from capray.report.prose.violation import NarratedRequest, RequestLine, narrate_violation
from capray.theme import LIGHT, css

REGISTER = MODELS["cas-register"]
QUICK = 100_000  # the limit on search states when an alternative result is checked

_LOOKS = {  # the legend text and the colour of each kind of operation
    "prefix": ("in the longest linearizable prefix", "#56B4E9"),
    "offending": ("contradicts the other operations", "#D55E00"),
    "other": ("completed later", "#999999"),
    "unknown": ("outcome unknown", "#E69F00"),
}


LEFT, RIGHT = 340, 640  # the horizontal extent of the bars in the wide layout, in pixels
NARROW_LEFT, NARROW_RIGHT = 12, 216


_DOTTED = 'stroke-dasharray="2 4"'


def write_violation_figure(told: NarratedRequest, file: str, count: int, path: Path) -> None:
    """Write the figure of a violation as HTML, SVG, PNG or PDF, depending on the file's extension.

    `count` is the number of operations in the history. An HTML page also has a phone layout and a
    dark theme. Raise InputError if the file cannot be written.
    """
    draw = draw_transaction_cycle if told.requests[0].parts else draw_violation
    if path.suffix.lower() in (".png", ".pdf"):
        if problem := write_pictures({path: draw(told, file, count)}):
            raise InputError(f"figure: {problem}")
        return
    text = draw(told, file, count)
    if path.suffix.lower() != ".svg":
        text = render_figure_page(told.problem, partial(draw, told, file, count))
    write_file("figure", path, text)


def render_figure_page(title: str, draw: Callable[[bool, Mapping[str, str]], str]) -> str:
    """Return a page with the desktop and phone layouts of the SVG `draw(is_wide, colours)`."""
    wide, narrow = (draw(is_wide, PAGE) for is_wide in (True, False))
    return _PAGE.format(title=escape(title), css=css(), wide=wide, narrow=narrow)


_PAGE = """<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>{title}</title>
<style>{css}
body {{ margin: 24px auto; padding: 0 9px; max-width: 840px; background: var(--paper) }}
svg {{ width: 100%; height: auto }}
.narrow {{ display: none; max-width: 420px; margin: auto }}
@media (max-width: 700px) {{ .wide {{ display: none }} .narrow {{ display: block }} }}
</style>
<div class="wide">{wide}</div><div class="narrow">{narrow}</div>
"""


def draw_violation(
    told: NarratedRequest,
    file: str,
    count: int,
    is_wide: bool = True,
    colours: Mapping[str, str] = LIGHT,
) -> str:
    """Return a consistency violation as SVG. `count` is the number of operations in the history."""
    figure = Drawing(840 if is_wide else 372, dict(colours))
    figure.parts.append(
        f'<path d="M0 0h{figure.width:g}v9999h-{figure.width:g}z" fill="{colours["paper"]}"/>'
    )
    for words, size, colour in ((told.problem, 23, "ink"), (told.one_copy, 18, "said")):
        for line in wrap_evenly(words, 62 if is_wide else 34) if words else ():
            figure.y += size + 3 if is_wide else size
            figure.text(0, line, size if is_wide else size - 4, colour, 700)
    figure.y += 20
    top, places = figure.y, _places(told, is_wide)
    words = f"from here on, {told.since[1]}" if told.since else ""
    is_said = is_wide  # The narrow layout writes the note between two rows instead.
    for number, request in enumerate(told.requests):
        if told.since and not is_said and request.begin > told.since[0]:
            figure.text(12, words, 13, "said", 600, down=18)
            figure.y, is_said = figure.y + 27, True
            figure.path(f"M0 {figure.y:g}H{figure.width:g}", "said", 1.5, _DOTTED)
        _draw_request(figure, request, number == told.guilty, places, is_wide)
    if told.since and is_wide:
        x = places[told.since[0]] + 10
        figure.path(f"M{x:g} {top:g}V{figure.y + 6:g}", "said", 1.5, _DOTTED)
        figure.y += 20
        figure.text(x, words, 13, "said", 600, "middle")
    figure.y += 26
    whose = f"{file} has {count:,} operations" if is_wide else f"{count:,} operations"
    figure.text(0, f"{whose}. Time runs left to right, not to scale.", 12, "faint")
    figure.y += 8
    return figure.svg(f"{told.problem} {told.one_copy}")


def _places(explanation: NarratedRequest, is_wide: bool) -> dict[int, float]:
    """Map the start and end times of the shown requests to evenly spaced x coordinates."""
    left, right = (LEFT, RIGHT) if is_wide else (NARROW_LEFT, NARROW_RIGHT)
    times = {
        at
        for request in explanation.requests
        for at in (request.begin, request.end)
        if at is not None
    }
    instants = sorted(times | ({explanation.since[0]} if explanation.since else set()))
    apart = (right - left - 16) / max(1, len(instants) - 1)
    return {at: left + 8 + apart * number for number, at in enumerate(instants)}


def _draw_request(
    figure: Drawing,
    request: RequestLine,
    is_guilty: bool,
    places: Mapping[int, float],
    is_wide: bool,
) -> None:
    """Draw a request's row: its time, its description, a bar for its duration, and its result."""
    high = 40 if is_wide else 58
    top, width, colours = figure.y, figure.width, figure.colours
    if is_guilty:
        ground = f'<path d="M0 {top:g}h{width:g}v{high}h-{width:g}z" fill="{colours["warn"]}"/>'
        edge = f'<path d="M0 {top:g}h4v{high}h-4z" fill="{colours["stale"]}"/>'
        figure.parts += [ground, edge]
    is_unknown = request.end is None or request.answer == "outcome unknown"
    colour = "stale" if request.wrong else "missing" if is_unknown else "answered"
    tone = (
        "said"
        if request.wrong
        else "ink"
        if is_unknown or request.answer in ("rejected", "failed", "timed out")
        else "answered"
    )
    begin = places[request.begin]
    end = (RIGHT if is_wide else NARROW_RIGHT) if request.end is None else places[request.end]
    figure.y = top + (high / 2 if is_wide else high - 16)
    look = 'stroke-linecap="round"' + (' stroke-dasharray="2 16"' if is_unknown else "")
    figure.path(f"M{begin:g} {figure.y:g}H{max(end, begin + 9):g}", colour, 13, look)
    answer_width = figure.width - (RIGHT if is_wide else NARROW_RIGHT) - 24
    result_text = _truncate(
        request.answer if is_wide else request.answer.partition(";")[0], answer_width / 8.6
    )
    figure.text(
        (RIGHT if is_wide else NARROW_RIGHT) + 18,
        result_text,
        15 if is_wide else 13,
        tone,
        700,
        down=5,
    )
    figure.y = top + (25 if is_wide else 20)
    figure.text(12, request.when, 13, "faint")
    figure.text(
        84 if is_wide else 70,
        _truncate(request.asked, 33 if is_wide else 40),
        15 if is_wide else 13.5,
    )
    figure.y = top + high
    figure.path(f"M0 {figure.y:g}H{width:g}", "rule", 1)


def _truncate(text: str, most: float) -> str:
    """Truncate a text to `most` characters with an ellipsis."""
    return text if len(text) <= most else text[: int(most) - 1] + "\u2026"


def explain_record_violation(record: Record) -> tuple[NarratedRequest, str] | None:
    """Return an explanation of why a trial is not linearizable, and the checker's evidence as text.

    Return None if the history is linearizable, cannot be decided or is not a history of registers.
    """
    evidence = _evidence(record)
    if evidence is None:
        return None
    initial = infer_initial(record.history, REGISTER)

    def is_valid(some: Sequence[Operation]) -> bool:
        return check_linearizable(some, REGISTER, initial, QUICK).status == "valid"

    explanation = narrate_violation(record.history, evidence, REGISTER.name, initial, is_valid)
    return explanation, format_evidence(record.history, evidence)


def _evidence(record: Record) -> Evidence | None:
    """Return the checker's evidence that a register history is not linearizable, or None."""
    if not {op.f for op in record.history} <= set(REGISTER.functions):
        return None
    initial = infer_initial(record.history, REGISTER)
    verdict = check_linearizable(record.history, REGISTER, initial)
    return explain(record.history, REGISTER, initial, verdict)


def plot_record_violation(record: Record, title: str) -> tuple[Any, str] | None:
    """Return a plotly figure and a text that show why a trial is not linearizable.

    Return None if the history is linearizable, cannot be decided or is not a history of registers.
    """
    evidence = _evidence(record)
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
        text=[format_operation(ops[i], {}).split(" ", 2)[2] for i in group],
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
    return "unknown" if op.complete is None else ("prefix" if i in prefix else "other")
