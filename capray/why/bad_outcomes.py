"""The bad ends of a trial that one can ask about.

Decides: which there are, and how bad each is: a count of requests that fared so.
May not know: how likely they were, how a trial goes on.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from capray.measures.applications.locks import at_once, holds
from capray.measures.applications.logs import lost_records
from capray.measures.consistency.lost_writes import lost_operations
from capray.measures.consistency.wrong_answers import out_of_date, tells_one_truth
from capray.measures.inputs.phases import FAILED_KINDS, Calendar, due, is_ok
from capray.measures.inputs.trial_data import LOCKS, Observed
from capray.record.record import Record

DOWN = (*FAILED_KINDS, "disk-full")  # nobody expects an answer of a machine that has one of these
MANY = 0.05  # of all requests: fewer without an answer are no side without service


class End(NamedTuple):
    """A bad end: how many requests fared so, and what it is called, of one and of several; `did`:
    what a run did that ended so."""

    count: Callable[[Record], int]
    one: str
    several: str
    least: float = 0.0  # a smaller share of all requests is none
    did: str = "ended so"

    def said(self, count: int) -> str:
        """`1 write was lost`."""
        return f"{count:,} {self.one if count == 1 else self.several}"


def _observed(record: Record) -> Observed:
    return Observed(record.history, Calendar(record.faults, record.nodes), record=record)


def _lost(record: Record) -> int:
    seen = _observed(record)
    return len(lost_operations(seen) if seen.logs is None else lost_records(seen))


def _old(record: Record) -> int:
    return len(out_of_date(_observed(record)))


def _torn(record: Record) -> int:
    """1 where no single copy could have given all the answers."""
    return int(tells_one_truth(_observed(record)) is False)


def _shared(record: Record) -> int:
    """The pairs of clients that had one lock at a time."""
    return sum(1 for held in holds(record.history, record.end).values() for _ in at_once(held))


def _unanswered(record: Record) -> int:
    """The requests without an answer, but for those that asked a machine that was down."""
    down: dict[int, list[tuple[int, int]]] = {}
    for fault in record.faults:
        if fault.kind in DOWN:
            for node in fault.nodes:
                until = record.end if fault.until is None else fault.until
                down.setdefault(node, []).append((fault.at, until))
    return sum(
        not (op.final or is_ok(op) or op.f in LOCKS)
        and not any(since <= due(op) < until for since, until in down.get(op.node or 0, ()))
        for op in record.history
    )


# The worst first: of several that a trial has, the first is asked about.
ENDS = {
    "lost": End(_lost, "write was lost", "writes were lost", did="lost a write"),
    "locks": End(
        _shared,
        "lock had two holders at once",
        "locks had two holders at once",
        did="gave a lock to two",
    ),
    "old": End(_old, "read was out of date", "reads were out of date", did="had reads out of date"),
    "truth": End(
        _torn,
        "pair of answers contradicted one another",
        "answers contradicted",
        did="told two truths",
    ),
    "unanswered": End(
        _unanswered,
        "request got no answer",
        "requests got no answer",
        MANY,
        "left requests unanswered",
    ),
}


def ends_of(record: Record) -> dict[str, int]:
    """The bad ends of a trial, each with its count."""
    least = sum(not op.final for op in record.history)
    counts = {name: end.count(record) for name, end in ENDS.items()}
    return {name: count for name, count in counts.items() if count > ENDS[name].least * least}
