"""The answer of a checker: valid, invalid with evidence, or unknown (budget spent).

Decides: the shape of verdicts and of evidence.
May not know: how a verdict was reached, files, figures.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Literal, NamedTuple

import msgspec

from capray.record.record import Operation

Status = Literal["valid", "invalid", "unknown"]
DISTINCT_ANSWERS = "distinct answers"
PROGRAM_ORDER = "program order"
PAIRS = "pairs of values"
OFFSETS = "offsets"
# the ends of time, as in capray/replica/monotonic_clock.py; what is pending ends at the later one
LONG_AGO_US, NEVER_US = -(1 << 62), 1 << 62
EXPLAINED = (DISTINCT_ANSWERS, PROGRAM_ORDER, PAIRS)  # algorithms whose evidence needs no window


class Link(NamedTuple):
    """Why one transaction must come before another, by their positions: `ww`, `wr` or `rw` of a
    key, `session` or `real time`."""

    before: int
    after: int
    why: str
    key: Any


class Evidence(msgspec.Struct, kw_only=True, omit_defaults=True):
    """Why a history is invalid.

    `problem` is one sentence. `operations` are the positions, in the history that was checked, of
    what the reader needs to see; `offending` those that contradict each other. `start_us` and
    `end_us` bound the smallest failing window found. `prefix` is the longest linearizable prefix:
    the positions of the operations completed in it, by completion. Of transactions: the name of the
    `anomaly`, and its `circle` or the `value` that it is about.
    """

    problem: str
    key: str | None = None
    operations: list[int] = []
    offending: list[int] = []
    start_us: int | None = None
    end_us: int | None = None
    prefix: list[int] = []
    anomaly: str = ""
    circle: list[Link] = []
    value: Any = None


class Verdict(msgspec.Struct, kw_only=True, omit_defaults=True):
    """The answer to one question about one history.

    `states` counts configurations explored (0 where no search was needed). `by_key` says that it
    was shown key by key: for linearizability this is exact (it composes), elsewhere it is weaker
    than the whole. `note` says what a reader should know.
    """

    status: Status
    consistency: str = "linearizable"
    algorithm: str = ""
    ops: int = 0
    keys: int = 0
    states: int = 0
    by_key: bool = False
    note: str = ""
    evidence: Evidence | None = None

    def __bool__(self) -> bool:
        raise TypeError("a verdict is not a bool: it may be unknown; compare verdict.status")


def verdict_on(
    ops: Sequence[Operation],
    consistency: str,
    algorithm: str,
    evidence: Evidence | None = None,
    status: Status | None = None,
    note: str = "",
) -> Verdict:
    """The answer about a whole history: without a `status` it is invalid where there is
    evidence."""
    return Verdict(
        status=status or ("valid" if evidence is None else "invalid"),
        consistency=consistency,
        algorithm=algorithm,
        ops=len(ops),
        keys=len({op.key for op in ops}),
        note=note,
        evidence=evidence,
    )


def end_of(op: Operation) -> int:
    """When an operation was completed; an `info` one never was."""
    return NEVER_US if op.complete is None else op.complete


def evidence_of(
    ops: Sequence[Operation], offending: Sequence[int], problem: str, beside: Iterable[int] = ()
) -> Evidence:
    """Evidence that the operations at these positions contradict each other. `beside`: others that
    the reader needs to see."""
    ends = [end for i in offending if (end := ops[i].complete) is not None]
    return Evidence(
        problem=problem,
        key=ops[offending[0]].key,
        operations=sorted({*offending, *beside}),
        offending=sorted(set(offending)),
        start_us=min(ops[i].invoke for i in offending),
        end_us=max(ends, default=None),
    )
