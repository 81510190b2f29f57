"""Print the result of `capray compare`: what differs, and a table with the values of both results."""

import sys
from collections.abc import Iterable, Iterator
from itertools import groupby
from pathlib import Path

from rich.console import Console
from rich.text import Text

from capray.commands.terminal.wrap_and_progress import columns, wrap_line
from capray.common.display_table import DisplayTable, text_width
from capray.common.theme import TERMINAL
from capray.summaries.comparison.sentences import NarratedComparison
from capray.sweep.comparison.point_differences import SIDES

LONGEST_HEADING = 10  # The columns of results with longer names are called first and second.
INDENT = "  "


def print_versus(narration: NarratedComparison, page: Path | None = None) -> None:
    """Print a comparison. `page` is the path of its HTML report, if there is one."""
    opening = [
        *_wrap([narration.effect], TERMINAL["answer"]),
        *_wrap([narration.opening]),
        *_wrap([narration.headline], TERMINAL["answer"]),
    ]
    footer = [*_wrap(narration.notes), *_wrap([narration.scope], TERMINAL["faint"])]
    if page is not None:
        footer.append(Text(f"Report: {page}", TERMINAL["faint"]))
    table = [Text(), *_format_table(narration), Text()] if narration.changes else []
    console = Console(file=sys.stdout, highlight=False, soft_wrap=True, markup=False)
    console.print(Text("\n").join([*opening, *table, *footer]))


def _wrap(sentences: Iterable[str], style: str = "") -> list[Text]:
    return [
        Text(line, style) for it in filter(None, sentences) for line in wrap_line(it, columns())
    ]


def _format_table(narration: NarratedComparison) -> Iterator[Text]:
    """Yield the table's lines. A metric whose name does not fit beside its rows gets its own line."""
    names = narration.names
    if max(map(text_width, names)) > LONGEST_HEADING:
        yield from _wrap([f"The first result is {names[0]}, and the second is {names[1]}."])
        names = SIDES
    cells = [(*it.point, it.first, it.second, it.change) for it in narration.changes]
    headings = (*narration.axes, *names)
    head, *rows = DisplayTable(cells, [headings], align=">" * len(headings) + "<").text_lines()
    room = max(0, columns() - max(map(text_width, (head, *rows))) - len(INDENT))
    widths = (text_width(INDENT + it.name) for it in narration.changes)
    margin = max((width for width in widths if width <= room), default=0) + len(INDENT)
    yield Text(" " * margin + head, TERMINAL["faint"])
    remaining = iter(rows)
    for configuration, changes in groupby(narration.changes, lambda it: it.configuration):
        yield from _wrap([configuration], TERMINAL["answer"])
        for name, own in groupby(changes, lambda it: it.name):
            title = INDENT + name
            if text_width(title) > room:
                yield Text(title)
                title = ""
            for _ in own:
                yield Text(title + " " * (margin - text_width(title)) + next(remaining))
                title = ""
