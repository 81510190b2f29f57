"""Print the result of `capray compare`: a summary, both results as dots, and the changes."""

from __future__ import annotations

import sys
from pathlib import Path

from rich.console import Console
from rich.text import Text

from capray.commands.terminal.wrap_and_progress import columns, wrap_line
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
    wide = max(len(store.name) for store in stores) + 2
    is_lost = any(store.lost for store in stores)
    head = f"{'':{wide}}availability  {''.join(kind.ljust(DOTS + 2) for kind in kinds)}stale reads"
    lines = [Text(head + ("  lost writes" if is_lost else ""), TERMINAL["faint"])]
    for store in stores:
        line = Text(f"{store.name:{wide}}{percent(store.answered):>12}  ")
        for kind in kinds:
            line.append_text(
                _ten([(side.machines, getattr(side, kind)) for side in store.sides], ascii)
            )
            line.append("  ")
        line.append(f"{percent(store.stale):>11}", TERMINAL["stale"] if store.stale else None)
        if is_lost:
            line.append(f"{percent(store.lost):>13}", TERMINAL["stale"] if store.lost else None)
        lines.append(line)
    return lines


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
    wide = max(len(change.name) for change in comparison.changes)
    first = max(len(first_name), *(len(change.first) for change in comparison.changes)) + 2
    second = max(len(second_name), *(len(change.second) for change in comparison.changes)) + 2
    size = max(len("change"), *(len(change.change) for change in comparison.changes)) + 2
    ranges = max(len(change.between) for change in comparison.changes)
    is_beside = wide + first + second + size + 2 + max(ranges, len(SURE)) <= width
    head = f"{'':{wide}}{first_name:>{first}}{second_name:>{second}}{'change':>{size}}"
    lines = [Text(head + (f"  {SURE}" if ranges and is_beside else ""), TERMINAL["faint"])]
    for change in comparison.changes:
        line = Text(f"{change.name:{wide}}{change.first:>{first}}{change.second:>{second}}")
        lines.append(line.append(f"{change.change:>{size}}"))
        if change.between and is_beside:
            line.append(f"  {change.between}", TERMINAL["faint"])
        elif change.between:
            lines.append(Text(f"{SURE} {change.between}".rjust(len(head)), TERMINAL["faint"]))
    return lines
