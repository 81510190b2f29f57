"""The result types that all checkers share.

A `Verdict` is valid, invalid or unknown. An invalid verdict normally carries `Evidence`, which
refers to operations by their positions in the history.
"""

from collections.abc import Iterable, Sequence
from typing import Any, Literal, NamedTuple

import msgspec

from capray.record.record import Operation

Status = Literal["valid", "invalid", "unknown"]
DISTINCT_ANSWERS = "distinct answers"
PROGRAM_ORDER = "program order"
PAIRS = "pairs of values"
OFFSETS = "offsets"
# Times before and after every real time, as in capray/replica/monotonic_clock.py. An operation that
# never completed ends at NEVER_US.
LONG_AGO_US, NEVER_US = -(1 << 62), 1 << 62
# These algorithms produce complete evidence, so `explain` need not search for a failing window.
EXPLAINED = (DISTINCT_ANSWERS, PROGRAM_ORDER, PAIRS)
NOTHING_SUCCEEDED = "no operation succeeded"
# The beginnings of a verdict's notes on the failing key, a used-up budget and a refuted witness.
KEY_NOTE = "key "
BUDGET_NOTE = "The result is undecided after"
WITNESS_NOTE = "The order in the field ts does not explain the results: "
# The prefix of the strongest valid level if a stronger level is undecided.
AT_LEAST = "at least "
# The values of `Evidence.anomaly` that get a treatment of their own.
GARBAGE_READ = "garbage read"
LOST_UPDATE = "lost update"


def negated_level(level: str) -> str:
    """Return the words that begin the report of a violated level, such as `not linearizable`."""
    return f"not {level}"


class Link(NamedTuple):
    """A dependency that orders the transaction at position `before` ahead of the one at `after`.

    `why` is `ww`, `wr` or `rw` for a dependency on `key`, or else `session` or `real time`.
    """

    before: int
    after: int
    why: str
    key: Any


class Evidence(msgspec.Struct, kw_only=True, omit_defaults=True):
    """The explanation of why a history is invalid.

    Operations are identified by their positions in the history that was checked.

    Attributes:
        problem: A short description of the violation.
        key: The key on which the violation occurred, if there is a single one.
        operations: The operations that a reader needs in order to follow the violation.
        offending: The operations that contradict each other.
        start_us: The start of the smallest failing time interval that was found, in microseconds.
        end_us: The end of that interval, in microseconds.
        prefix: The operations of the longest linearizable prefix, in order of completion.
        anomaly: For transactions, the name of the anomaly, such as `write skew`.
        circle: For transactions, the dependency cycle, if the anomaly has one.
        value: For transactions, the value that an anomaly without a cycle concerns.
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
    """The result of checking one history against one consistency level.

    Compare `status` explicitly. Using a verdict as a bool raises TypeError, because the result may
    be unknown.

    Attributes:
        status: `valid`, `invalid` or `unknown`.
        consistency: The level that was checked.
        algorithm: The name of the method that produced the result.
        ops: The number of operations in the history.
        keys: The number of keys in the history.
        states: The number of states that a search explored, or 0 if no search was needed.
        by_key: Whether each key was checked separately. This is exact for linearizability, but
            weaker than a check of the whole history for other levels.
        note: Remarks for the reader, such as the reason why the result is unknown.
        evidence: The explanation of an invalid verdict.

    Example:
        >>> verdict = Verdict(status="unknown")
        >>> verdict.status == "valid"
        False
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
    """Build a verdict on the history `ops`.

    If `status` is not given, the verdict is invalid if there is evidence, and valid otherwise.
    """
    return Verdict(
        status=status or ("valid" if evidence is None else "invalid"),
        consistency=consistency,
        algorithm=algorithm,
        ops=len(ops),
        keys=len({op.key for op in ops}),
        note=note,
        evidence=evidence,
    )


def require_success(verdict: Verdict, ops: Sequence[Operation]) -> Verdict:
    """Return `verdict`, but change valid to unknown if no operation in `ops` succeeded.

    Such a history formally satisfies every level, but it shows nothing about the database.
    """
    if verdict.status != "valid" or any(op.type == "ok" for op in ops):
        return verdict
    note = f"{NOTHING_SUCCEEDED.capitalize()}."
    return msgspec.structs.replace(verdict, status="unknown", note=note)


def describe_unknown(verdict: Verdict) -> str:
    """Return the reason for an unknown verdict as a clause that can follow "because"."""
    reason = verdict.note.partition("\n")[0].partition(". ")[0].removesuffix(".")
    return reason[:1].lower() + reason[1:] or "the checker reached its search budget"


def end_of(op: Operation) -> int:
    """Return the completion time of an operation, or `NEVER_US` if it never completed."""
    return NEVER_US if op.complete is None else op.complete


def evidence_of(
    ops: Sequence[Operation], offending: Sequence[int], problem: str, beside: Iterable[int] = ()
) -> Evidence:
    """Return an `Evidence` that blames some operations for the violation described by `problem`.

    `offending` lists the positions in the history `ops` of the operations that contradict each
    other. `beside` lists the positions of further operations to show as context.
    """
    ends = [end for i in offending if (end := ops[i].complete) is not None]
    return Evidence(
        problem=problem,
        key=ops[offending[0]].key,
        operations=sorted({*offending, *beside}),
        offending=sorted(set(offending)),
        start_us=min(ops[i].invoke for i in offending),
        end_us=max(ends, default=None),
    )
