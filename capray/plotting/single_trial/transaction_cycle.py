"""Draw a transaction isolation anomaly as SVG, with one card for each transaction.

If the anomaly is a dependency cycle, an arrow leads from each card to the transaction that must
follow it, and the last arrow returns to the first card. `capray.explaining.violation.isolation`
provides the text.
"""

import textwrap
from collections.abc import Mapping

from capray.common.theme import LIGHT
from capray.explaining.violation.requests import NarratedRequest, RequestLine
from capray.plotting.drawing.canvas import Drawing, wrap_evenly

_LEFT = 44  # the cards' left edge, which leaves room for the returning arrow
_STEM = _LEFT + 28  # the x coordinate of the arrows between the cards
_BACK = 12
_LINE = 21


def draw_transaction_cycle(
    explanation: NarratedRequest,
    file: str,
    count: int,
    is_wide: bool = True,
    colours: Mapping[str, str] = LIGHT,
) -> str:
    """Return an isolation anomaly as SVG. `count` is the number of transactions in the history."""
    figure = Drawing(640 if is_wide else 372, dict(colours))
    figure.parts.append(f'<path d="M0 0h{figure.width:g}v9999H0z" fill="{colours["paper"]}"/>')
    for words, size, colour in (
        (explanation.problem, 23, "ink"),
        (explanation.one_copy, 18, "faint"),
    ):
        for line in wrap_evenly(words, 46 if is_wide else 32):
            figure.y += size + 5 if is_wide else size + 1
            figure.text(0, line, size if is_wide else size - 4, colour, 700)
    figure.y += 22
    top, letters = figure.y, 62 if is_wide else 34
    for number, request in enumerate(explanation.requests, 1):
        _card(figure, request, letters)
        _remark(
            figure,
            request,
            letters - 3,
            bool(explanation.circle),
            number == explanation.circle,
            top,
        )
    if explanation.circle > len(explanation.requests):
        more = f"and {explanation.circle - len(explanation.requests):,} more"
        _remark(figure, RequestLine("", "", more, 0, 0), letters, True, True, top)
    why = "Each arrow means 'must precede'." if explanation.circle else ""
    whose = f"{file} has {count:,} transactions." if is_wide else f"{count:,} transactions."
    figure.y += 10
    for line in filter(None, (why, whose)):
        figure.y += 18
        figure.text(0, line, 13, "faint")
    figure.y += 8
    return figure.svg(f"{explanation.problem} {explanation.one_copy}")


def _card(figure: Drawing, request: RequestLine, letters: int) -> None:
    """Draw the card of a transaction, with its client, its start time and one line for each
    step.
    """
    name, *steps = request.parts
    lines = [line for step in steps for line in textwrap.wrap(step, letters)]
    top, high, colours = figure.y, 38 + _LINE * len(lines), figure.colours
    fill, rim = ("warn", "stale") if request.wrong else ("paper", "faint")
    figure.parts.append(
        f'<rect x="{_LEFT}" y="{top:g}" width="{figure.width - _LEFT - 1:g}" height="{high}"'
        f' rx="10" fill="{colours[fill]}" stroke="{colours[rim]}" stroke-width="1.5"/>'
    )
    label, _, client = name.partition(" ")
    figure.y += 24
    figure.text(_LEFT + 16, label, 16, "ink", 700)
    figure.go_on(textwrap.shorten(client, letters - 12, placeholder="\u2026"), "faint")
    figure.text(figure.width - 16, request.when, 13, "faint", anchor="end")
    for line in lines:
        figure.y += _LINE
        figure.text(_LEFT + 16, line, 15)
    figure.y = top + high


def _remark(
    figure: Drawing, request: RequestLine, letters: int, has_arrow: bool, is_last: bool, top: float
) -> None:
    """Write the explanation below a transaction's card.

    With `has_arrow`, also draw the arrow to the next card. The last arrow returns to the first
    card, whose upper edge is at `top`.
    """
    begin, colour = figure.y, "stale" if request.wrong else "ink"
    figure.y += 8 if has_arrow else 0
    for line in textwrap.wrap(request.answer, letters):
        figure.y += _LINE
        tone = "said" if request.wrong else "ink"
        figure.text(_STEM + 16 if has_arrow else _LEFT + 16, line, 15, tone, 600)
    figure.y += 19
    if not has_arrow:
        return
    if is_last:
        home = top + 20
        way = (
            f"M{_STEM} {begin:g}V{figure.y - 14:g}q0 14 -14 14H{_BACK + 14}q-14 0 -14 -14"
            f"V{home + 14:g}q0 -14 14 -14H{_LEFT - 2}m-9 -6l9 6l-9 6"
        )
    else:
        way = f"M{_STEM} {begin:g}V{figure.y - 2:g}m-6 -9l6 9l6 -9"
    figure.path(way, colour, 2.5, 'stroke-linejoin="round"')
