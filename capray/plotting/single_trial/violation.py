"""Draw the operations that prove a history inconsistent.

`draw_violation` draws the SVG of `capray check --figure`, with one row for each operation. Its time
axis shows only the order of events, so that a millisecond and a minute are both legible.
"""

from collections.abc import Callable, Mapping
from html import escape
from typing import NamedTuple

from capray.common.theme import LIGHT, css
from capray.explaining.violation.linearizability import NarratedRequest, RequestLine
from capray.plotting.drawing.canvas import PAGE, Drawing, wrap_evenly

LEFT, RIGHT = 340, 640  # the horizontal extent of the bars in the wide layout, in pixels
NARROW_LEFT, NARROW_RIGHT = 12, 216
_DOTTED = 'stroke-dasharray="2 4"'


class _RowLayout(NamedTuple):
    """The measures of a request's row, in pixels from the row's top left corner."""

    height: int
    bars_left: int
    bars_right: int
    bar_y: int
    result_size: float
    label_x: int
    label_y: int
    label_size: float
    label_letters: int  # A longer description of a request is truncated.


_WIDE = _RowLayout(
    height=40,
    bars_left=LEFT,
    bars_right=RIGHT,
    bar_y=20,
    result_size=15,
    label_x=84,
    label_y=25,
    label_size=15,
    label_letters=33,
)
_NARROW = _RowLayout(
    height=58,
    bars_left=NARROW_LEFT,
    bars_right=NARROW_RIGHT,
    bar_y=42,
    result_size=13,
    label_x=70,
    label_y=20,
    label_size=13.5,
    label_letters=40,
)


def render_figure_page(title: str, draw: Callable[[bool, Mapping[str, str]], str]) -> str:
    """Return an HTML page that shows a figure in a layout for desktops and one for phones.

    `draw(is_wide, colours)` must return the figure as SVG.
    """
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
    explanation: NarratedRequest,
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
    for words, size, colour in (
        (explanation.problem, 23, "ink"),
        (explanation.one_copy, 18, "said"),
    ):
        for line in wrap_evenly(words, 62 if is_wide else 34) if words else ():
            figure.y += size + 3 if is_wide else size
            figure.text(0, line, size if is_wide else size - 4, colour, 700)
    figure.y += 20
    top = figure.y
    layout = _WIDE if is_wide else _NARROW
    places = _places(explanation, layout)
    words = f"from here on, {explanation.since[1]}" if explanation.since else ""
    is_note_placed = is_wide  # The narrow layout writes the note between two rows instead.
    for number, request in enumerate(explanation.requests):
        if explanation.since and not is_note_placed and request.begin > explanation.since[0]:
            figure.text(12, words, 13, "said", 600, down=18)
            figure.y += 27
            is_note_placed = True
            figure.path(f"M0 {figure.y:g}H{figure.width:g}", "said", 1.5, _DOTTED)
        _draw_request(figure, request, number == explanation.highlighted, places, layout)
    if explanation.since and is_wide:
        x = places[explanation.since[0]] + 10
        figure.path(f"M{x:g} {top:g}V{figure.y + 6:g}", "said", 1.5, _DOTTED)
        figure.y += 20
        figure.text(x, words, 13, "said", 600, "middle")
    figure.y += 26
    history_size = f"{file} has {count:,} operations" if is_wide else f"{count:,} operations"
    figure.text(0, f"{history_size}. Time runs left to right, not to scale.", 12, "faint")
    figure.y += 8
    return figure.svg(f"{explanation.problem} {explanation.one_copy}")


def _places(explanation: NarratedRequest, layout: _RowLayout) -> dict[int, float]:
    """Map the start and end times of the shown requests to evenly spaced x coordinates."""
    times = {
        at
        for request in explanation.requests
        for at in (request.begin, request.end)
        if at is not None
    }
    instants = sorted(times | ({explanation.since[0]} if explanation.since else set()))
    apart = (layout.bars_right - layout.bars_left - 16) / max(1, len(instants) - 1)
    return {at: layout.bars_left + 8 + apart * number for number, at in enumerate(instants)}


def _draw_request(
    figure: Drawing,
    request: RequestLine,
    is_highlighted: bool,
    places: Mapping[int, float],
    layout: _RowLayout,
) -> None:
    """Draw a request's row: its time, its description, a bar for its duration, and its result."""
    top = figure.y
    if is_highlighted:
        for width, colour in ((figure.width, "warn"), (4, "stale")):
            outline = f"M0 {top:g}h{width:g}v{layout.height}h-{width:g}z"
            figure.parts.append(f'<path d="{outline}" fill="{figure.colours[colour]}"/>')
    bar_colour, result_colour = _colours_of(request)

    figure.y = top + layout.bar_y
    begin = places[request.begin]
    end = layout.bars_right if request.end is None else places[request.end]
    stroke = 'stroke-linecap="round"'
    if request.is_unknown:
        stroke += ' stroke-dasharray="2 16"'
    figure.path(f"M{begin:g} {figure.y:g}H{max(end, begin + 9):g}", bar_colour, 13, stroke)

    result = request.answer if layout is _WIDE else request.answer.partition(";")[0]
    result = _truncate(result, (figure.width - layout.bars_right - 24) / 8.6)
    figure.text(layout.bars_right + 18, result, layout.result_size, result_colour, 700, down=5)

    figure.y = top + layout.label_y
    figure.text(12, request.when, 13, "faint")
    figure.text(
        layout.label_x, _truncate(request.invocation, layout.label_letters), layout.label_size
    )
    figure.y = top + layout.height
    figure.path(f"M0 {figure.y:g}H{figure.width:g}", "rule", 1)


def _colours_of(request: RequestLine) -> tuple[str, str]:
    """Return the theme's names for the colours of a request's bar and of its result."""
    if request.wrong:
        return "stale", "said"
    if request.is_unknown:
        return "missing", "ink"
    return "answered", "ink" if request.outcome == "fail" else "answered"


def _truncate(text: str, most: float) -> str:
    """Truncate a text to `most` characters with an ellipsis."""
    return text if len(text) <= most else text[: int(most) - 1] + "\u2026"
