"""A table for display, with one renderer for the terminal and one for HTML.

>>> table = DisplayTable([("etcd", "40%"), ("Redis", "100%")], [("", "available")], align="<>")
>>> print(*table.text_lines(), sep="\\n")
       available
etcd         40%
Redis       100%
>>> DisplayTable([("a < b", "1")], align="<>").html()
'<div class=scroll><table><tbody><tr><td>a &lt; b</td><td class=n>1</td></tr></tbody></table></div>'
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from html import escape
from itertools import zip_longest
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rich.text import Text

DEFAULT_GAP = 2


@dataclass(frozen=True)
class TableCell:
    """A cell that needs more than plain text.

    Attributes:
        text: The cell's plain text, which decides the width of its column in a terminal.
        style: The Rich style of the text in a terminal.
        styled: The same text with several styles, which a terminal shows instead.
        html: Markup that a page shows instead of the text. The caller must have escaped it.
        attributes: The attributes of the cell's HTML element.
        tag: `th` or `td`, if the cell differs from the others in its part of the table.
    """

    text: str = ""
    style: str = ""
    styled: Text | None = None
    html: str | None = None
    attributes: Mapping[str, str] = field(default_factory=dict)
    tag: str = ""


TableRow = Sequence[str | TableCell]


@dataclass(frozen=True)
class DisplayTable:
    """Rows of cells below any number of heading rows. A row may have fewer cells than the others.

    Attributes:
        rows: The rows of the table's body.
        head: The heading rows.
        align: `<` (left) or `>` (right) for each column. Further columns repeat the last character.
        gaps: The number of spaces before each column in a terminal. By default there are none
            before the first column and two before every other column.
        min_widths: The least width of the first columns in a terminal.
    """

    rows: Sequence[TableRow]
    head: Sequence[TableRow] = ()
    align: str = "<"
    gaps: Sequence[int] = ()
    min_widths: Sequence[int] = ()

    def column_widths(self) -> list[int]:
        """Return the width of each column in a terminal, without the gap before the column."""
        columns = zip_longest(*self.head, *self.rows, fillvalue="")
        widths = [max(text_width(_as_cell(cell).text) for cell in column) for column in columns]
        return [*map(max, widths, self.min_widths), *widths[len(self.min_widths) :]]

    def text_lines(self) -> list[str]:
        """Return one line of plain text for each row, beginning with the heading rows."""
        return [
            "".join(" " * spaces + cell.text for spaces, cell in line).rstrip()
            for line in self._lay_out()
        ]

    def styled_lines(self, head_style: str = "") -> list[Text]:
        """Return the lines of `text_lines` with the Rich styles of their cells."""
        from rich.text import Text  # The browser's engine uses this module, but it has no Rich.

        lines = []
        for index, cells in enumerate(self._lay_out()):
            line = Text(style=head_style if index < len(self.head) else "")
            for spaces, cell in cells:
                line.append(" " * spaces)
                if cell.styled is None:
                    line.append(cell.text, cell.style or None)
                else:
                    line.append_text(cell.styled)
            line.rstrip()
            lines.append(line)
        return lines

    def html(
        self,
        css_class: str = "",
        row_attributes: Sequence[Mapping[str, str]] = (),
        scroll: bool = True,
    ) -> str:
        """Return the table as HTML. The cells of a right-aligned column get the class `n`.

        `row_attributes` has the attributes of each row of the body. With `scroll`, the table is
        wrapped in an element that scrolls sideways on a narrow screen.
        """
        head = "".join(f"<tr>{self._html_cells(row, 'th')}</tr>" for row in self.head)
        body = "".join(
            f"<tr{_format_attributes(attributes)}>{self._html_cells(row, 'td')}</tr>"
            for row, attributes in zip(
                self.rows, row_attributes or [{}] * len(self.rows), strict=True
            )
        )
        head = head and f"<thead>{head}</thead>"
        table = (
            f"<table{_format_attributes({'class': css_class})}>{head}<tbody>{body}</tbody></table>"
        )
        return f"<div class=scroll>{table}</div>" if scroll else table

    def _is_right_aligned(self, column: int) -> bool:
        return self.align[min(column, len(self.align) - 1)] == ">"

    def _lay_out(self) -> Iterator[list[tuple[int, TableCell]]]:
        """Yield the cells of each row, each with the number of spaces that precede its text."""
        widths = self.column_widths()
        gaps = [*(self.gaps or [0]), *[DEFAULT_GAP] * len(widths)]
        for row in (*self.head, *self.rows):
            line, unused = [], 0  # `unused` is the padding after the previous cell.
            for column, cell in enumerate(map(_as_cell, row)):
                padding = widths[column] - text_width(cell.text)
                before = padding if self._is_right_aligned(column) else 0
                line.append((unused + gaps[column] + before, cell))
                unused = padding - before
            yield line

    def _html_cells(self, row: TableRow, default_tag: str) -> str:
        elements = []
        for column, cell in enumerate(map(_as_cell, row)):
            tag = cell.tag or default_tag
            attributes = {"class": "n" if self._is_right_aligned(column) else "", **cell.attributes}
            content = escape(cell.text) if cell.html is None else cell.html
            elements.append(f"<{tag}{_format_attributes(attributes)}>{content}</{tag}>")
        return "".join(elements)


def text_width(text: str) -> int:
    """Return the number of terminal columns that a plain text occupies.

    >>> text_width("etcd"), text_width("\\u6771\\u4eac"), text_width("e\\u0301")
    (4, 4, 1)
    """
    if text.isascii():
        return len(text)
    visible = (it for it in text if unicodedata.category(it) not in ("Mn", "Me", "Cf"))
    return sum(2 if unicodedata.east_asian_width(it) in "WF" else 1 for it in visible)


def _as_cell(cell: str | TableCell) -> TableCell:
    return TableCell(cell) if isinstance(cell, str) else cell


def _format_attributes(attributes: Mapping[str, str]) -> str:
    """Format the HTML attributes that are not empty. Only a plain word goes without quotes."""
    return "".join(
        f" {name}={value}" if re.fullmatch("[a-z]+", value) else f" {name}='{escape(value)}'"
        for name, value in attributes.items()
        if value
    )
