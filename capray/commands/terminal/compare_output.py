"""Print the result of `capray compare`: a summary, and the changes from the largest down."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from pathlib import Path

from rich.console import Console
from rich.text import Text

from capray.commands.terminal.wrap_and_progress import columns, wrap_line
from capray.display_table import DisplayTable, TableCell
from capray.report.prose.comparison import (
    DASH,
    IN_EVERY_PAIR,
    MINUS,
    Change,
    NarratedComparison,
    split_shared_setting,
)
from capray.report.prose.headline import format_mean_count
from capray.report.summary_by_database import DatabaseSummary, OutcomeShares, PartitionSummary
from capray.theme import TERMINAL, allocate_dots, can_encode, percent, terminal_symbol

KINDS = ("writes", "reads")
DOTS = 10
INTERVAL_HEADING = "95% CI"
NO_PAGE = "Add --out DIR for plots, or --all for the single points."
ASCII_DASHES = str.maketrans({MINUS: "-", DASH: "-"})  # for ASCII-only terminals


def print_versus(narration: NarratedComparison, page: Path | None = None) -> None:
    """Print the summary of a comparison. `page` is the path of its HTML report, if there is one."""
    console = Console(file=sys.stdout, highlight=False, soft_wrap=True, markup=False)
    is_ascii = not can_encode(console.encoding, terminal_symbol("stale"))
    width = columns()
    paragraphs = [_wrap([narration.opening], width)] if narration.opening else []
    if narration.configurations:
        paragraphs.append(_configuration_lines(narration, width))
    else:
        paragraphs.append(_wrap([narration.headline], width, TERMINAL["answer"]))
    if narration.partition is not None:
        paragraphs.append(_partition_table(narration.partition, is_ascii, width))
    if narration.changes and not narration.configurations:
        paragraphs.append(_change_table(narration.names, narration.changes, width))
    paragraphs.append([*_wrap(narration.notes, width), *_footer(narration, page, width)])
    text = Text("\n\n").join(Text("\n").join(lines) for lines in paragraphs)
    if is_ascii:
        text.plain = text.plain.translate(ASCII_DASHES)
    console.print(text)


def _wrap(sentences: Sequence[str], width: int, style: str = "") -> list[Text]:
    return [Text(line, style) for sentence in sentences for line in wrap_line(sentence, width)]


def _configuration_lines(narration: NarratedComparison, width: int) -> list[Text]:
    """Format each configuration's largest change, with its other changes indented below it."""
    lines = []
    for _, (first, *others) in narration.configurations:
        start, *rest = _wrap([first], width - 2, TERMINAL["answer"])
        lines += [start, *(Text("  ") + line for line in [*rest, *_wrap(others, width - 2)])]
    return lines + _wrap([narration.unchanged] if narration.unchanged else [], width)


def _footer(narration: NarratedComparison, page: Path | None, width: int) -> list[Text]:
    """Say what was compared, what the table leaves out, and where to see more."""
    scope = narration.scope
    if narration.same and not narration.points:
        subject = "1 value shows" if narration.same == 1 else f"{narration.same} values show"
        scope += f" {subject} no significant change."
    faint = TERMINAL["faint"]
    if page is None:
        return _wrap([f"{scope} {NO_PAGE}"], width, faint)
    return [*_wrap([scope], width, faint), Text(f"Report: {page}", faint)]


def _partition_table(partition: PartitionSummary, is_ascii: bool, width: int) -> list[Text]:
    """Format both results at one point, with the dots only if the terminal has room for them."""
    table = _configuration_table(partition.stores, is_ascii, KINDS)
    if len(table[0]) > width:
        table = _configuration_table(partition.stores, is_ascii)
    phase = "During the partition:" if partition.length else "Over the whole trial:"
    return [Text(phase, TERMINAL["faint"]), *table]


def _configuration_table(
    summaries: tuple[DatabaseSummary, ...], is_ascii: bool, kinds: tuple[str, ...] = ()
) -> list[Text]:
    """Format a table with each configuration's availability, stale reads and lost writes, and a row
    of ten dots for each kind of request in `kinds`.
    """
    has_losses = any(summary.lost_writes for summary in summaries)
    head = ["", "availability", *kinds, "stale reads"]
    if has_losses:
        head.append("lost writes")
    rows = []
    for summary in summaries:
        cells: list[str | TableCell] = [summary.name, percent(summary.answered)]
        for kind in kinds:
            sides = [(side.machines, getattr(side, kind)) for side in summary.sides]
            dots = _outcome_dots(sides, is_ascii)
            cells.append(TableCell(dots.plain, styled=dots))
        cells.append(_anomaly_cell(percent(summary.stale), summary.stale))
        if has_losses:
            cells.append(_anomaly_cell(format_mean_count(summary.lost_writes), summary.lost_writes))
        rows.append(cells)
    table = DisplayTable(rows, [head], align="<>" + "<" * len(kinds) + ">")
    return table.styled_lines(TERMINAL["faint"])


def _anomaly_cell(text: str, value: float | None) -> TableCell:
    """Return a cell that is highlighted if the anomaly occurred."""
    return TableCell(text, TERMINAL["stale"] if value else "")


def _outcome_dots(sides: list[tuple[int, OutcomeShares]], is_ascii: bool) -> Text:
    """Draw the outcomes of one kind of request on all sides as ten dots, or as blanks if there were
    no such requests.
    """
    if not any(served.has_requests for _, served in sides):
        return Text(" " * DOTS)
    nodes = sum(count for count, _ in sides)
    answered, wrong = (
        sum(count * getattr(served, name) for count, served in sides) / nodes
        for name in ("answered", "wrong")
    )
    counts = allocate_dots(DOTS, answered, wrong)
    line = Text(terminal_symbol("answered", is_ascii) * counts.answered)
    line.append(terminal_symbol("stale", is_ascii) * counts.stale, TERMINAL["stale"])
    return line.append(terminal_symbol("missing", is_ascii) * counts.missing)


def _change_table(names: tuple[str, str], changes: Sequence[Change], width: int) -> list[Text]:
    """Format the table of the metrics that changed at a single point.

    Each confidence interval moves to its own line if the terminal is too narrow.
    """
    faint = TERMINAL["faint"]
    table = DisplayTable(
        [(change.name, change.first, change.second, change.change) for change in changes],
        head=_headings(names),
        align="<>",
    )
    styled = table.styled_lines(faint)
    lines = styled[: len(table.head)]
    rows = iter(styled[len(table.head) :])
    table_width = len(lines[-1])
    interval_width = max(len(change.between) for change in changes)
    is_beside = table_width + 2 + max(interval_width, len(INTERVAL_HEADING)) <= width
    lines[-1].append(f"  {INTERVAL_HEADING}" if interval_width and is_beside else "")
    for change, line in zip(changes, rows):
        lines.append(line)
        if change.between and is_beside:
            line.append(f"  {change.between}", faint)
        elif change.between:
            heading = "" if change.between == IN_EVERY_PAIR else INTERVAL_HEADING
            lines.append(Text(f"{heading} {change.between}".rjust(table_width), faint))
    return lines


def _headings(names: tuple[str, str]) -> list[tuple[str, ...]]:
    """Return the table's heading. A setting that both names begin with is written only once."""
    setting, first, second = split_shared_setting(names)
    first, second = (name if len(name) <= 18 else "..." + name[-15:] for name in (first, second))
    return [(setting, first, second, "change")]
