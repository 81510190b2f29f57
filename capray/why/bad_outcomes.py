"""The bad ends of a trial that one can ask about.

Decides: which there are, and how bad each is: a count of requests that fared so.
May not know: how likely they were, how a trial goes on.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from capray.measures.applications.locks import find_lock_holds, overlapping_holds
from capray.measures.applications.logs import lost_records
from capray.measures.consistency.list_anomalous_operations import (
    is_trial_consistent,
    stale_read_ages,
)
from capray.measures.consistency.lost_writes import lost_operations
from capray.measures.inputs.phases import FAILED_KINDS, FaultTimeline, intended_start_us, is_ok
from capray.measures.inputs.trial_data import LOCKS, TrialData
from capray.record.record import Record

DOWN = (*FAILED_KINDS, "disk-full")  # nobody expects an answer of a machine that has one of these
MANY = 0.05  # of all requests: fewer without an answer are no side without service


class BadOutcome(NamedTuple):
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


def _observed(record: Record) -> TrialData:
    return TrialData(record.history, FaultTimeline(record.faults, record.nodes), record=record)


def _lost(record: Record) -> int:
    seen = _observed(record)
    return len(lost_operations(seen) if seen.logs is None else lost_records(seen))


def _old(record: Record) -> int:
    return len(stale_read_ages(_observed(record)))


def _torn(record: Record) -> int:
    """1 where no single copy could have given all the answers."""
    return int(is_trial_consistent(_observed(record)) is False)


def _shared(record: Record) -> int:
    """The pairs of clients that had one lock at a time."""
    return sum(
        1
        for held in find_lock_holds(record.history, record.end).values()
        for _ in overlapping_holds(held)
    )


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
        and not any(
            since <= intended_start_us(op) < until for since, until in down.get(op.node or 0, ())
        )
        for op in record.history
    )


# The worst first: of several that a trial has, the first is asked about.
ENDS = {
    "lost": BadOutcome(_lost, "write was lost", "writes were lost", did="lost a write"),
    "locks": BadOutcome(
        _shared,
        "lock had two holders at once",
        "locks had two holders at once",
        did="gave a lock to two",
    ),
    "old": BadOutcome(
        _old, "read was out of date", "reads were out of date", did="had reads out of date"
    ),
    "truth": BadOutcome(
        _torn,
        "pair of answers contradicted one another",
        "answers contradicted",
        did="told two truths",
    ),
    "unanswered": BadOutcome(
        _unanswered,
        "request got no answer",
        "requests got no answer",
        MANY,
        "left requests unanswered",
    ),
}


def count_bad_outcomes(record: Record) -> dict[str, int]:
    """The bad ends of a trial, each with its count."""
    least = sum(not op.final for op in record.history)
    counts = {name: end.count(record) for name, end in ENDS.items()}
    return {name: count for name, count in counts.items() if count > ENDS[name].least * least}
