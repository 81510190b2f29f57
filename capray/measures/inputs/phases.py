"""The phases of a trial, the sides of a cut, and the times at which nodes had failed.

Decides: to which phase, side and kind an operation counts, and how columns are named after them.
May not know: versions, verdicts.
Source: docs/measures.md, "How column names are formed".

An operation belongs to the phase in which it was *due* (`intended`; `invoke` where nobody recorded
that): `before` the first fault, `during` (inside a fault window, [at, until)), `after` (any other
time). So an operation that was under way when the cut came counts as `before`, and is what keeps
availability there from being exactly 1. `during_1`, `during_2`, ... are the windows one by one,
where there are several.

A node's side is its group in the cut that is open or was the last to begin (before the first cut:
in the first). `majority` is a group of more than half of the nodes, `minority` all other nodes;
where no group is that large, sides are named by their members (`n0n1`), and only `during`.
`largest` is the largest group, or all of the largest where several are equally large.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from collections.abc import Container, Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import accumulate
from typing import NamedTuple

from capray.checkers.verdict import NEVER_US
from capray.record.record import FaultWindow, Operation

CRASHES = ("crash-process", "crash-host")
FAILED_KINDS = (*CRASHES, "pause", "wipe")
PHASES = ("", "before", "during", "after")
SIDES = ("", "majority", "minority", "largest")
KINDS = ("", "read", "write")
NO_KEY = "key-does-not-exist"  # Maelstrom's error 20
# what a store does only under a condition, and the errors that say that it does not hold
CONDITIONAL = frozenset(("cas", "dequeue", "acquire", "release", "transfer"))
NO = re.compile(
    r"did-not-succeed|precondition|match|differ|exist|empty|held|insufficient|negative",
    re.IGNORECASE,
)
# errors of clients that had no answer
GIVEN_UP = frozenset(("timeout", "client_timeout", "connect-timeout", "connection reset"))
READS = frozenset(("read", "get", "poll"))
Groups = tuple[tuple[int, ...], ...]
Span = tuple[int, int]  # from, until


def intended_start_us(op: Operation) -> int:
    """When an operation was meant to be asked, microseconds."""
    return op.invoke if op.intended is None else op.intended


def kind_of(op: Operation) -> str:
    """`read`, or `write` for all that may change something."""
    return "read" if op.f in READS else "write"


def is_negative_response(op: Operation) -> bool:
    """Did the store answer that a condition does not hold, or that there is no such key? Jepsen's
    clients tell that as a `fail`, without an error or with one that names it."""
    if op.type != "fail" or op.f not in CONDITIONAL:
        return op.type == "fail" and op.error is not None and NO_KEY in op.error
    return op.error is None or NO.search(op.error) is not None


def is_ok(op: Operation) -> bool:
    """Answered, by `ok` or by a no, and before its deadline where it has one."""
    return (op.type == "ok" or is_negative_response(op)) and (
        op.deadline is None or op.complete is None or op.complete <= op.deadline
    )


def is_unanswered(op: Operation) -> bool:
    """Was it given up without an answer? `info`, or a read that its client (not the store) ended:
    at its deadline, or told so by `error`."""
    if op.type != "fail":
        return op.type == "info"
    return op.error in GIVEN_UP or (
        op.deadline is not None and op.complete is not None and op.complete >= op.deadline
    )


@lru_cache(maxsize=256)
def sides_of(groups: Groups, nodes: int) -> dict[str, frozenset[int]]:
    """The named sides of a cut; empty without groups."""
    if not groups:
        return {}
    size = max(map(len, groups))
    sides = {"largest": frozenset(node for group in groups if len(group) == size for node in group)}
    if 2 * size > nodes:
        sides["majority"] = sides["largest"]
        sides["minority"] = frozenset(range(nodes)) - sides["majority"]
    else:
        for group in groups:
            sides["".join(f"n{node}" for node in sorted(group))] = frozenset(group)
    return sides


def span_of(fault: FaultWindow) -> Span:
    """When a fault was in force; until NEVER_US where it never ended."""
    return fault.at, NEVER_US if fault.until is None else fault.until


def fault_spans_by_node(
    faults: Iterable[FaultWindow], kinds: Container[str]
) -> dict[int, list[Span]]:
    """By node when it had a fault of these kinds."""
    spans: dict[int, list[Span]] = {}
    for fault in faults:
        for node in fault.nodes if fault.kind in kinds else ():
            spans.setdefault(node, []).append(span_of(fault))
    return spans


def with_latest_ends(spans: Iterable[Span]) -> list[Span]:
    """The spans by their beginnings, each with the latest end up to there. So one search, for the
    last span begun, tells whether any span still lasts."""
    ordered = sorted(spans)
    return list(zip([since for since, _ in ordered], accumulate((b for _, b in ordered), max)))


def active_spans_at(spans: Sequence[Span], edges: Iterable[int]) -> Iterator[tuple[int, ...]]:
    """For each instant of `edges`, which ascend and have all limits of the spans among them, the
    numbers of the spans [from, until) that it lies in."""
    begins: dict[int, list[int]] = {}
    ends: dict[int, list[int]] = {}
    for number, (since, until) in enumerate(spans):
        if since < until:
            begins.setdefault(since, []).append(number)
            ends.setdefault(until, []).append(number)
    open_now: set[int] = set()
    for at in edges:
        open_now.difference_update(ends.get(at, ()))
        open_now.update(begins.get(at, ()))
        yield tuple(sorted(open_now))


class PhaseSegment(NamedTuple):
    """One stretch of time in which neither phase nor sides change."""

    phases: frozenset[str]
    sides: dict[str, frozenset[int]]


class FaultTimeline:
    """A trial's fault windows, as the measures need them."""

    def __init__(self, faults: Sequence[FaultWindow], nodes: int) -> None:
        self.faults = list(faults)
        self.nodes = nodes
        self.cuts = sorted((f for f in faults if f.groups), key=lambda f: f.at)
        edges = {f.at for f in faults} | {f.until for f in faults if f.until is not None}
        self.edges = sorted(edges)
        inside = [(), *active_spans_at([span_of(fault) for fault in self.faults], self.edges)]
        self.cells = [self._cell(at, own) for at, own in zip([-1, *self.edges], inside)]
        down = fault_spans_by_node(self.faults, FAILED_KINDS)
        self.down = {node: with_latest_ends(spans) for node, spans in down.items()}

    def _cell(self, at: int, inside: tuple[int, ...]) -> PhaseSegment:
        """The stretch that begins at an instant; `inside`: the numbers of the faults there."""
        phases = set()
        if self.faults:
            phases = {"during"} if inside else {"before" if at < self.edges[0] else "after"}
        if len(self.faults) > 1:
            phases.update(f"during_{i + 1}" for i in inside)
        begun = bisect_right(self.cuts, at, key=lambda cut: cut.at)
        cut = self.cuts[max(0, begun - 1)] if self.cuts else None
        return PhaseSegment(frozenset(phases), sides_of(cut.groups, self.nodes) if cut else {})

    @property
    def begins(self) -> int | None:
        """When the first fault begins; null without faults."""
        return min((f.at for f in self.faults), default=None)

    @property
    def heals(self) -> int | None:
        """When the last fault has ended; null without faults, or where one never ended."""
        ends = [f.until for f in self.faults]
        return (
            max((end for end in ends if end is not None), default=None)
            if None not in ends
            else None
        )

    def failed(self, node: int | None, since: int, until: int) -> bool:
        """Was `node` down (crashed, paused or wiped) at any time in [since, until]?"""
        spans = [] if node is None else self.down.get(node, [])
        begun = bisect_right(spans, until, key=lambda span: span[0])
        return begun > 0 and since < spans[begun - 1][1]

    def up_at(self, at: int) -> frozenset[int]:
        """The nodes that are not down at an instant."""
        return frozenset(node for node in range(self.nodes) if not self.failed_at(node, at))

    def failed_at(self, node: int, at: int) -> bool:
        """Was `node` down at the instant `at`?"""
        return self.failed(node, at, at)

    def serving_side(self) -> frozenset[int]:
        """The largest side of the first fault: of its groups if it is a cut, else the nodes that it
        does not take down."""
        first = min(self.faults, key=lambda f: f.at)
        if first.groups:
            return sides_of(first.groups, self.nodes)["largest"]
        return frozenset(range(self.nodes)) - (
            frozenset(first.nodes) if first.kind in FAILED_KINDS else frozenset()
        )

    def narrowings(self) -> Iterator[tuple[str, str]]:
        """All (phase, side) pairs that have columns; "" stands for all phases, all sides."""
        for phase in PHASES:
            for side in SIDES:
                yield phase, side
        for side in sorted(
            {name for cell in self.cells for name in cell.sides} - set(SIDES),
            key=lambda name: (len(name), name),
        ):
            yield "during", side
        if len(self.faults) > 1:
            for i in range(len(self.faults)):
                yield f"during_{i + 1}", ""

    def places(self, found: Sequence[tuple[int, int]]) -> dict[tuple[str, str], list[int]]:
        """For each of `narrowings` which of some places belong to it, by their numbers. A place is
        a stretch of time (its number in `cells`) and a node."""
        fitting: dict[tuple[str, str], list[int]] = {pair: [] for pair in self.narrowings()}
        for number, (cell, node) in enumerate(found):
            phases, sides = self.cells[cell]
            for side in ("", *[name for name, nodes in sides.items() if node in nodes]):
                for phase in ("", *phases):
                    if (phase, side) in fitting:
                        fitting[phase, side].append(number)
        return fitting


@lru_cache(maxsize=4096)
def metric_column_name(measure: str, phase: str = "", side: str = "", kind: str = "") -> str:
    """A column's name: the measure, then phase, side and kind as far as narrowed; a unit stays
    last."""
    stem, unit = (measure[:-3], "_us") if measure.endswith("_us") else (measure, "")
    return "_".join(part for part in (stem, phase, side, kind) if part) + unit
