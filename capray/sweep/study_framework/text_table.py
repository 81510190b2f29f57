"""Fit a table of plain text to one screen of a terminal."""

from collections.abc import Sequence
from itertools import accumulate, zip_longest
from textwrap import wrap

from capray.common.display_table import DEFAULT_GAP, DisplayTable

SCREEN_COLUMNS = 80
SCREEN_LINES = 20  # This leaves room for the sentences of a study's answer.
TextTable = Sequence[Sequence[str]]  # The first row holds the headings.


def wrap_table(table: TextTable, width: int = SCREEN_COLUMNS) -> list[list[str]]:
    """Return the lines of each row, with the cells wrapped at spaces to fit into `width` columns.

    >>> wrap_table([("mode", "lost writes"), ("async", "12")], width=14)
    [['       lost', 'mode   writes'], ['async  12']]
    """
    widths = _fit_widths(table, width)
    wrapped = [list(map(_wrap_cell, row, widths)) for row in table]
    for row, cells in zip(table[1:], wrapped[1:]):
        # The indentation tells the rest of a row's name from the name of the next row.
        cells[:1] = [_wrap_cell(name, widths[0], indent="  ") for name in row[:1]]
    depth = max(map(len, wrapped[0]))
    wrapped[0] = [[""] * (depth - len(cell)) + cell for cell in wrapped[0]]
    return [
        DisplayTable(list(zip_longest(*cells, fillvalue="")), min_widths=widths).text_lines()
        for cells in wrapped
    ]


def count_rows_on_screen(rows: Sequence[Sequence[str]]) -> int:
    """Return how many of the first rows fit on one screen, given the lines of each row."""
    return sum(lines <= SCREEN_LINES for lines in accumulate(map(len, rows)))


def _wrap_cell(text: str, width: int, indent: str = "") -> list[str]:
    lines = wrap(
        text,
        max(width, 1),
        subsequent_indent=indent,
        break_long_words=False,
        break_on_hyphens=False,
    )
    return [line if len(line) <= width else line.lstrip() for line in lines] or [""]


def _fit_widths(table: TextTable, width: int) -> list[int]:
    """Narrow the columns until the table fits, or until only unbreakable words remain.

    Headings are wrapped before any other cell, because that adds the fewest lines.
    """
    columns = list(zip_longest(*table, fillvalue=""))
    widths = [max(map(len, column)) for column in columns]
    words = [max(map(len, " ".join(column).split()), default=0) for column in columns]
    bodies = [max([word, *map(len, column[1:])]) for word, column in zip(words, columns)]
    room = width - DEFAULT_GAP * (len(columns) - 1)
    for least in (bodies, words):
        while sum(widths) > room and widths != least:
            narrowable = [i for i in range(len(widths)) if widths[i] > least[i]]
            widths[max(narrowable, key=widths.__getitem__)] -= 1
    return widths
