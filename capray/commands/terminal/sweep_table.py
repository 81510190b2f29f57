"""What `capray sweep` ends with: the answer, and the rows of the main figure under its headings.

Decides: the columns, and what gives way in a narrow terminal.
May not know: how anything is counted or grouped (capray.report.summary_by_database), what a
sentence says.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence

from rich.console import Console
from rich.text import Text

from capray.commands.terminal.wrap_and_progress import columns, wrap_line
from capray.report.prose.headline import headline
from capray.report.summary_by_database import (
    BOTH,
    GROUPS,
    NONE_DID,
    THEOREM,
    DatabaseSummary,
    PartitionSummary,
)
from capray.theme import TERMINAL, can_encode, percent, terminal_symbol

SIDE = 5  # columns of a side's share
MOST = 12  # rows below one heading


def print_answer(cut: PartitionSummary, sizes: Sequence[PartitionSummary] = ()) -> None:
    """`sizes`: the same cut in clusters of each size."""
    console = Console(file=sys.stdout, highlight=False, soft_wrap=True, markup=False)
    between = " " + terminal_symbol(
        "cut", ascii=not can_encode(console.encoding, terminal_symbol("cut"))
    )
    for line in format_sweep_table(cut, sizes, columns(), between):
        console.print(line)


def format_sweep_table(
    cut: PartitionSummary, sizes: Sequence[PartitionSummary], width: int, between: str
) -> Iterator[Text]:
    """The lines. `between`: what stands between two sides."""
    bold, proof = headline(cut, sizes)
    yield from (Text(line, TERMINAL["answer"]) for line in wrap_line(bold, width))
    if len(cut.stores) == 1:
        yield from (Text(line) for said in proof.splitlines() for line in wrap_line(said, width))
        return
    yield Text()
    yield from _table(cut, width, between)
    if cut.shows_theorem:
        yield Text(f"{BOTH}: {NONE_DID}", TERMINAL["answer"])
        yield Text(THEOREM, TERMINAL["cut"])


def _table(cut: PartitionSummary, width: int, between: str) -> Iterator[Text]:
    """A line a database; a name for which there is no room stands above its numbers."""
    shares = {one.label: _shares(one, between) for one in cut.stores}
    numbers = max(map(len, shares.values()))
    named = max(len(one.name) for one in cut.stores) + 2
    for brief in (False, True):
        wrong = {one.label: _wrong(one, brief) for one in cut.stores}
        room = width - numbers - max(map(len, wrong.values()))
        if named <= room:
            break
    named = max(2, min(named, room))
    first, *others = _heads(cut)
    yield Text(between.join([first.rjust(named + SIDE), *others]), TERMINAL["faint"])
    for heading in GROUPS:
        own = [one for one in cut.stores if one.group == heading]
        if own:
            yield Text(heading, TERMINAL["answer"])
        for one in own[:MOST]:
            name = f"  {one.name}"
            if len(name) > named:
                yield from map(Text, wrap_line(name, width))
                name = ""
            line = Text(f"{name:{named}}{shares[one.label]:{numbers if wrong[one.label] else 0}}")
            yield line.append(wrong[one.label], TERMINAL["stale"])
        if len(own) > MOST:
            yield Text(f"  and {len(own) - MOST:,} more", TERMINAL["faint"])


def _heads(cut: PartitionSummary) -> list[str]:
    """What stands above each side."""
    if len(cut.sides) == 1:
        return ["answered"]
    if not cut.sides:
        return ["answered on each side, the smallest first"]
    first, *others = (f" {count} machine{'s' * (count > 1)}" for count in cut.sides)
    if len(others) > 1:
        return [f"answered at {cut.sides[0]}", *(f"{count:>{SIDE}}" for count in cut.sides[1:])]
    return [f"answered at{first}", *others]


def _shares(store: DatabaseSummary, between: str) -> str:
    return between.join(f"{percent(side.answered):>{SIDE}}" for side in store.sides)


def _wrong(store: DatabaseSummary, brief: bool) -> str:
    """The last column: the worst that it did. `brief`: the heading says the rest."""
    if not store.wrongs:
        return "  two truths" * (store.truth is False)
    share, what, how = store.wrongs[0]
    if brief:
        return f" {percent(share):>3} " + ("lost" if store.lost else what)
    return f" {percent(share):>4} {what} {how}"
