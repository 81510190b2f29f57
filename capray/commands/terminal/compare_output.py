"""Print the result of `capray compare`: a summary, both results as dots, and the changes."""

from __future__ import annotations

import sys
from pathlib import Path

from rich.console import Console
from rich.text import Text

from capray.commands.terminal.wrap_and_progress import columns, wrap_line
from capray.display_table import DisplayTable, TableCell
from capray.report.prose.comparison import DASH, MINUS, NarratedComparison
from capray.report.summary_by_database import DatabaseSummary, OutcomeShares
from capray.theme import TERMINAL, allocate_dots, can_encode, percent, terminal_symbol

KINDS = ("writes", "reads")
DOTS = 10
SURE = "95% CI"
NO_PAGE = "Add --out DIR to plot both results, or --all for every metric."
_WITHOUT = str.maketrans({MINUS: "-", DASH: "-"})  # for ASCII-only terminals


def print_versus(told: NarratedComparison, page: Path | None = None) -> None:
    """Print the summary of a comparison. `page` is the path of its HTML report, if there is one."""
    console = Console(file=sys.stdout, highlight=False, soft_wrap=True, markup=False)
    ascii, width = not can_encode(console.encoding, terminal_symbol("stale")), columns()
    lines = [Text(line, TERMINAL["answer"]) for line in wrap_line(told.said, width)]
    if told.cut is not None:
        table = _stores(told.cut.stores, ascii, KINDS)
        table = table if len(table[0]) <= width else _stores(told.cut.stores, ascii)
        phase = "During the partition:" if told.cut.length else "Over the whole trial:"
        lines += [Text(), Text(phase, TERMINAL["faint"]), *table]
    if told.changes:
        lines += [Text(), *_changes(told, width)]
    if told.notes:
        lines += [Text(), *(Text(line) for note in told.notes for line in wrap_line(note, width))]
    unchanged = f" {_count_unchanged(told.same)}" if told.same else ""
    ends = [
        *wrap_line(told.ran + unchanged, width),
        NO_PAGE if page is None else f"Report: {page}",
    ]
    lines += [Text(), *(Text(line, TERMINAL["faint"]) for line in ends)]
    for line in lines:
        if ascii:
            line.plain = line.plain.translate(_WITHOUT)
        console.print(line)


def _count_unchanged(count: int) -> str:
    subject = "1 metric shows" if count == 1 else f"{count} metrics show"
    return f"{subject} no significant change."


def _stores(
    stores: tuple[DatabaseSummary, ...], ascii: bool, kinds: tuple[str, ...] = ()
) -> list[Text]:
    """Format a table with each configuration's availability, stale reads and lost writes, and a row
    of ten dots for each kind of request in `kinds`.
    """
    has_losses = any(store.lost for store in stores)
    head = ["", "availability", *kinds, "stale reads", *(["lost writes"] if has_losses else [])]
    rows = []
    for store in stores:
        dots = (
            _ten([(side.machines, getattr(side, kind)) for side in store.sides], ascii)
            for kind in kinds
        )
        anomalies = [store.stale, store.lost] if has_losses else [store.stale]
        cells: list[str | TableCell] = [store.name, percent(store.answered)]
        cells += [TableCell(text.plain, styled=text) for text in dots]
        cells += [TableCell(percent(it), TERMINAL["stale"] if it else "") for it in anomalies]
        rows.append(cells)
    table = DisplayTable(rows, [head], align="<>" + "<" * len(kinds) + ">")
    return table.styled_lines(TERMINAL["faint"])


def _ten(sides: list[tuple[int, OutcomeShares]], ascii: bool) -> Text:
    """Draw the outcomes of one kind of request on all sides as ten dots, or as blanks if there were
    no such requests.
    """
    if not any(served.asked for _, served in sides):
        return Text(" " * DOTS)
    machines = sum(count for count, _ in sides)
    answered, wrong = (
        sum(count * getattr(served, name) for count, served in sides) / machines
        for name in ("answered", "wrong")
    )
    counts = allocate_dots(DOTS, answered, wrong)
    line = Text(terminal_symbol("answered", ascii) * counts.answered)
    line.append(terminal_symbol("stale", ascii) * counts.stale, TERMINAL["stale"])
    return line.append(terminal_symbol("missing", ascii) * counts.missing)


def _changes(comparison: NarratedComparison, width: int) -> list[Text]:
    """Format the table of changed metrics. Each confidence interval moves to its own line if the
    terminal is too narrow.
    """
    first_name, second_name = (
        name if len(name) <= 18 else name[:17] + "." for name in comparison.names
    )
    changes, faint = comparison.changes, TERMINAL["faint"]
    table = DisplayTable(
        [(change.name, change.first, change.second, change.change) for change in changes],
        head=[("", first_name, second_name, "change")],
        align="<>",
    )
    head, *rows = table.styled_lines(faint)
    table_width, interval_width = len(head), max(len(change.between) for change in changes)
    is_beside = table_width + 2 + max(interval_width, len(SURE)) <= width
    lines = [head.append(f"  {SURE}" if interval_width and is_beside else "")]
    for change, line in zip(changes, rows):
        lines.append(line)
        if change.between and is_beside:
            line.append(f"  {change.between}", faint)
        elif change.between:
            lines.append(Text(f"{SURE} {change.between}".rjust(table_width), faint))
    return lines
