"""Prove consistency violations of counters from the totals that reads returned.

A total does not show which updates a read saw. `capray.measures.checkers.weak.commuting` therefore uses a
witness, which lists those updates for each read. A level that fails with that witness might hold
with another one, so it counts as invalid only if one of these arguments applies:

- For `regular` and read-your-writes, a total must be the sum of all updates that must be visible
  and a subset of those that may be visible (compare Jepsen's `counter` checker).
- If no update is negative, monotonic reads requires that the totals of one process never fall.
  Sequential consistency requires that they never fall in a single order of all operations.

A violation of one of these levels also violates every stronger level. The other levels stay
unknown, except that a search within a budget then tries to decide linearizability.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from msgspec.structs import replace

from capray.measures.checkers.linearizability.check import check_linearizable
from capray.measures.checkers.specs.builtin import MODELS
from capray.measures.checkers.verdict import Evidence, Verdict, end_of, evidence_of, verdict_on
from capray.measures.checkers.weak.precedence import positions_by_invocation
from capray.record.record import Operation

UNEXPLAINED = "the totals are not explained"
NOT_REFUTED = "not by what the replicas had included; the totals alone do not refute it"


def is_update(op: Operation) -> bool:
    """Return whether `op` is an update that took effect or may have taken effect."""
    return op.f != "read" and op.type != "fail"


def describe_commuting_op(op: Operation) -> str:
    if op.f != "read":
        return (
            f"process {op.process} {'removed' if op.f == 'remove' else 'added'} {op.value!r} "
            f"{'from' if op.f == 'remove' else 'to'} {op.key}"
        )
    answer = (
        f"{len(op.result)} elements" if isinstance(op.result, (list, tuple)) else repr(op.result)
    )
    return f"process {op.process} read {op.key}: {answer}"


def downgrade_unproven(
    ops: Sequence[Operation], found: Mapping[str, Verdict], budget: int
) -> dict[str, Verdict]:
    """Return a counter's verdicts by level, with only the proven violations marked as invalid.

    The verdicts in `found` rest on one assumption about which updates each read saw (the witness).
    A level that fails under this assumption might hold under another. Each level that is not valid
    therefore becomes invalid if the totals that reads returned prove a violation, and unknown
    otherwise.

    If linearizability is still unknown, a search of up to `budget` states tries to decide it.
    """
    grows = all(op.value >= 0 for op in ops if is_update(op))
    open_ = [name for name, verdict in found.items() if verdict.status != "valid"]
    proofs = {
        name: why
        for name in open_
        if name in _PROOFS and (grows or name in _SIGNED) and (why := _PROOFS[name](ops))
    }
    out = dict(found)
    for name in open_:
        implied = (proofs[level] for level in (name, *_IMPLIED.get(name, ())) if level in proofs)
        if proof := next(implied, None):
            out[name] = verdict_on(ops, name, "totals", proof)
        else:
            note = found[name].note or NOT_REFUTED
            out[name] = verdict_on(ops, name, "totals", status="unknown", note=note)
    if out["linearizable"].status == "unknown":
        out["linearizable"] = search_linearization(ops, "counter", budget)
    return out


def refute_by_totals(ops: Sequence[Operation], kept: Collection[str] = ()) -> Evidence | None:
    """Return evidence that a counter's history is not linearizable, or None if none is found.

    The totals that the reads returned are checked against each weaker consistency level that
    linearizability implies. The levels in `kept` are known to hold, so they are not checked again.
    """
    grows = all(op.value >= 0 for op in ops if is_update(op))
    for name in _IMPLIED["linearizable"]:
        if (grows or name in _SIGNED) and name not in kept and (proof := _PROOFS[name](ops)):
            return proof
    return None


def search_linearization(ops: Sequence[Operation], model: str, budget: int) -> Verdict:
    """Check a counter's or a set's history for linearizability, and return the verdict.

    `model` is "counter" or "set". Operations named `write` are treated as `add`. The verdict is
    unknown if the search needs more than `budget` states.
    """
    adds = [replace(op, f="add", result=None) if op.f == "write" else op for op in ops]
    return check_linearizable(adds, MODELS[model], None, budget)


def _reachable(certain: int, possible: Iterable[int], total: int) -> bool:
    """Return whether `total` equals `certain` plus the sum of some subset of `possible`.

    The reachable sums are kept as bits of an integer, with bit 0 for the smallest sum.
    """
    amounts = list(possible)
    least = sum(value for value in amounts if value < 0)
    sums = 1 << -least
    for value in amounts:
        sums |= sums << value if value >= 0 else sums >> -value
    place = total - certain - least
    return place >= 0 and bool(sums >> place & 1)


def _find_impossible_sum(ops: Sequence[Operation], own: bool) -> Evidence | None:
    """Return evidence that a read returned a total that the updates cannot add up to, or None.

    A total must include all updates that were acknowledged before the read began. If `own` is true,
    only those of the reader's own process are required. The total may include any other update that
    began before the read completed.
    """
    updates = [op for op in ops if is_update(op)]
    for i, op in enumerate(ops):
        if op.f != "read" or op.type != "ok":
            continue
        candidates = [u for u in updates if u.key == op.key and u.invoke <= end_of(op)]
        must = [
            end_of(u) <= op.invoke and u.process == op.process if own else end_of(u) < op.invoke
            for u in candidates
        ]
        certain = sum(u.value for u, sure in zip(candidates, must) if sure)
        rest = [u.value for u, sure in zip(candidates, must) if not sure]
        low, high = (
            certain + sum(value for value in rest if value < 0),
            certain + sum(value for value in rest if value > 0),
        )
        total = op.result or 0
        if not low <= total <= high or not _reachable(certain, rest, total):
            bounds_text = (
                f"where {'its own' if own else 'acknowledged'} updates give {certain} and all "
                f"that were asked {low} to {high}"
            )
            return evidence_of(ops, [i], f"{describe_commuting_op(op)}, {bounds_text}")
    return None


def _find_falling_total(ops: Sequence[Operation]) -> Evidence | None:
    """Return evidence that a process read a smaller total than before, or None.

    Call this only if no update is negative, because totals may otherwise fall.
    """
    most: dict[tuple[int, str | None], tuple[int, int]] = {}
    for i in positions_by_invocation(ops):
        op = ops[i]
        if op.f == "read" and op.type == "ok":
            total, before = op.result or 0, most.get((op.process, op.key), (-1, i))
            if total < before[0]:
                return evidence_of(
                    ops,
                    [before[1], i],
                    f"{describe_commuting_op(op)}, after it had read {before[0]}",
                )
            most[op.process, op.key] = max(before, (total, i))
    return None


def _refute_sequential(ops: Sequence[Operation]) -> Evidence | None:
    """Return evidence that the totals of a grow-only counter are not sequentially consistent, or
    None.

    Totals never fall in a sequential order. A read of v therefore follows every update that a
    process made before reading v or less, and precedes every update that a process made after
    reading v or more. These two rules give a lower and an upper bound, and v must lie between them.
    """
    lines: dict[str | None, dict[int, list[Operation]]] = {}
    for op in sorted(ops, key=lambda op: (op.invoke, end_of(op))):
        if is_update(op) or op.f == "read" and op.type == "ok":
            lines.setdefault(op.key, {}).setdefault(op.process, []).append(op)
    for i, op in enumerate(ops):
        if op.f == "read" and op.type == "ok":
            total = op.result or 0
            bounds = [_bounds(line, total) for line in lines[op.key].values()]
            low, high = sum(bound for bound, _ in bounds), sum(bound for _, bound in bounds)
            if not low <= total <= high:
                problem = (
                    f"{describe_commuting_op(op)}, where in one order of all it must be from "
                    f"{low} to {high}, "
                    "by what each process had added before it read as much"
                )
                return evidence_of(ops, [i], problem)
    return None


def _bounds(line: Sequence[Operation], total: int) -> tuple[int, int]:
    """Return the least and the most that one process can have contributed to a counter's total.

    `total` is the value that some read returned. `line` holds the process's reads and updates of
    the counter, in program order. For example, if the process added 2, read 5 and then added 3, it
    contributed exactly 2 to any read of 5.
    """
    low = most = done = 0
    full = False
    for op in line:
        if op.f == "read":
            low = done if (op.result or 0) <= total else low
            full = full or (op.result or 0) >= total
        else:
            done += op.value if op.type == "ok" else 0
            most += 0 if full else op.value
    return low, most


_PROOFS: Mapping[str, Callable[[Sequence[Operation]], Evidence | None]] = {
    "regular": lambda ops: _find_impossible_sum(ops, False),
    "read-your-writes": lambda ops: _find_impossible_sum(ops, True),
    "monotonic-reads": _find_falling_total,
    "sequential": _refute_sequential,
}
_SIGNED = ("regular", "read-your-writes")  # These proofs also hold if updates are negative.
_SESSION = ("read-your-writes", "monotonic-reads")
_IMPLIED = {
    "linearizable": ("regular", "sequential", *_SESSION),
    **dict.fromkeys(
        ("sequential", "causal", "causal-convergence", "causal-consistency", "PRAM"), _SESSION
    ),
}
