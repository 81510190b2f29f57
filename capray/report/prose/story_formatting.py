"""A told story on paper: its lines, and how they are printed.

Decides: how a story reads.  May not know: how it was run (capray.commands.support.narrate_story
tells it).
"""

from __future__ import annotations

import re
import sys
from collections.abc import Mapping, Sequence
from itertools import permutations

import msgspec

from capray.measures.consistency.list_anomalous_operations import LOST
from capray.measures.story_expectations import ExpectationResult
from capray.record.record import FaultWindow

MOST_LINKS = 6  # that a cut's line names
_CODE = re.compile(r"\(([A-Z_]{4,}) .*\)")  # an error that begins with its own short name
ACROSS = {
    "fault": "yellow",
    "leader": "cyan",
    "clients": "dim",
    "instant": "",
}  # lines that are one sentence, and how they look


class StoryLine(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One line of a told story.

    `kind`: `request` of a story's client; `fault`: something breaks or mends; `leader`: a node
    takes the lead; `clients`: what all others got until the next fault; `instant`: a sentence about
    this moment.  `held` is what each node holds for the key as a read found it, or once a write is
    copied (null: not known), and `leaders` who takes itself for the leader then.
    """

    at_us: int
    kind: str
    said: str
    node: str = ""
    key: str = ""
    answer: str = ""
    wrong: str = ""  # what became of an answer that was ok: lost, or out of date when it was given
    took_us: int | None = None
    held: Mapping[str, str] | None = None
    leaders: Sequence[str] = ()
    judged: ExpectationResult | None = None


class NarratedStory(msgspec.Struct, frozen=True, kw_only=True):
    """A whole story: its lines, and the sentences about all of it. `truth`: yes, no or open,
    whether one truth was told; `wrong`: what spoke against it; `verdict`: the story's last line."""

    lines: list[StoryLine]
    expect: list[ExpectationResult]
    truth: str = ""
    wrong: str = ""
    verdict: str = ""

    def failed(self) -> list[tuple[str, ExpectationResult]]:
        """What did not come as expected, each with where it was expected: a step, or nothing."""
        judged = [
            (f"{format_story_time(line.at_us)} {line.said}", line.judged) for line in self.lines
        ]
        judged += [("", one) for one in self.expect]
        return [(words, one) for words, one in judged if one is not None and not one.holds]

    def complaint(self) -> str:
        """The first line that failed, what was found instead, and how many others failed."""
        (words, one), *others = self.failed()
        line = f"{words}, expect {one.expect}".lstrip(", ")
        if words.endswith(f"expect {one.expect}"):  # a step that says nothing else
            line = words
        more = f"; and {len(others)} more" if others else ""
        return f"not as expected: {line}: {one.found}{more}"


def format_partition(fault: FaultWindow, names: Sequence[str]) -> str:
    """`A | B,C`: the sides of a cut; `A-C, B>C`: its links, where the sides still touch."""
    if not is_partial(fault):
        return " | ".join(",".join(names[node] for node in group) for group in fault.groups)
    blocked = set(fault.blocked)
    both = [f"{names[a]}-{names[b]}" for a, b in fault.blocked if a < b and (b, a) in blocked]
    one = [f"{names[a]}>{names[b]}" for a, b in fault.blocked if (b, a) not in blocked]
    links, left = [*both, *one], len(both) + len(one) - MOST_LINKS
    return ", ".join(links[:MOST_LINKS]) + f" and {left} more links" * (left > 0)


def is_partial(fault: FaultWindow) -> bool:
    """Whether some nodes of different sides still reach each other."""
    blocked = set(fault.blocked)
    apart = ((a, b) for one, other in permutations(fault.groups, 2) for a in one for b in other)
    return any(link not in blocked for link in apart)


def format_node_values(held: Mapping[str, str] | None) -> str:
    """`1 on A,B; 2 on C`: which nodes hold what."""
    if held is None:
        return ""
    where: dict[str, list[str]] = {}
    for node, value in held.items():
        where.setdefault(value, []).append(node)
    return "; ".join(f"{value} on {','.join(nodes)}" for value, nodes in where.items())


def print_story(title: str, told: NarratedStory, heading: str, width: int = 80) -> None:
    """Print a told story, a line for each thing that happened. Where `width` has no room for it,
    what the nodes hold stands below its request."""
    from rich.console import Console

    console = Console(file=sys.stdout, highlight=False, soft_wrap=True, markup=False)
    if title:
        console.print(title, style="bold")
    if heading:
        console.print(heading, style="dim")
    widths = [max(map(len, column)) for column in zip(*map(_columns, told.lines))]
    room = width - sum(widths[:3]) - 2 * len(widths)
    for line in told.lines:
        at, said, answer, held = _columns(line)
        fits = len(held) <= room
        cells = [said.ljust(widths[1]), answer.ljust(widths[2]), held * fits]
        failed = line.judged is not None and not line.judged.holds
        style = "bold red" if failed else "yellow" if line.wrong else ACROSS.get(line.kind)
        row = ["", at.rjust(widths[0]), *([line.said] if line.kind in ACROSS else cells)]
        console.print("  ".join(row).rstrip(), style=style)
        if held and not fits:
            below = " " * (widths[0] + widths[1] + 8) + held
            console.print(below if len(below) <= width else held.rjust(width), style=style)
        if line.judged is not None and failed:
            so = f"EXPECTED {line.judged.expect}, but got {line.judged.found}"
            console.print(" " * (widths[0] + 6) + so, style=style)
    for one in told.expect:
        so = f"as expected ({one.found})" if one.holds else f"NOT SO: {one.found}"
        console.print(f"  expect {one.expect}: {so}", style="green" if one.holds else "bold red")


def _columns(line: StoryLine) -> tuple[str, str, str, str]:
    """When, what, the answer, what the nodes hold; only when, where a line is one sentence."""
    if line.kind in ACROSS:
        return format_story_time(line.at_us), "", "", ""
    took = f" in {_briefly(line.took_us)}" if line.took_us else ""
    answer = _CODE.sub(r"(\1)", line.answer) + took + format_anomaly_suffix(line)
    return format_story_time(line.at_us), line.said, answer, format_node_values(line.held)


def _briefly(us: int) -> str:
    """A time in three digits: `568us`, `2.22ms`, `44.0s`."""
    size, unit = (1e6, "s") if us >= 999_500 else (1e3, "ms") if us >= 1000 else (1, "us")
    number = us / size
    digits = 0 if unit == "us" or number >= 99.95 else 1 if number >= 9.995 else 2
    return f"{number:.{digits}f}{unit}"


def format_anomaly_suffix(line: StoryLine) -> str:
    """What follows an answer that was wrong: `, but lost`, `, out of date`."""
    return f", {'but ' * (line.wrong == LOST)}{line.wrong}" if line.wrong else ""


def format_story_time(at_us: int) -> str:
    """An instant in seconds, to the millisecond, so that a column of them is read at once."""
    return f"{round(at_us / 1_000_000, 3):.10g}s"
