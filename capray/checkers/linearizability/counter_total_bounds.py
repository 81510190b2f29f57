"""Counters refuted by their totals alone: no sum of updates gives them.

Decides: of levels that a witness did not show, which are broken and which are left open; the words
of evidence on commuting updates.
May not know: where a witness comes from.
Sources: Jepsen's checker `counter`; commuting.py beside this file has the levels.

- `regular` and read-your-writes: the total must be the sum of what must be visible, plus the sum of
  some of what may be.
- Where nothing is subtracted: with monotonic reads totals never fall; in a sequential order they
  grow for all processes together.
- A total that breaks one of these breaks the levels that imply it, too. All other levels stay
  unknown.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from msgspec.structs import replace

from capray.checkers.linearizability.check import check_linearizable
from capray.checkers.specs.builtin import MODELS
from capray.checkers.verdict import Evidence, Verdict, end_of, evidence_of, verdict_on
from capray.checkers.weak.precedence import positions_by_invocation
from capray.record.record import Operation

UNEXPLAINED = "the totals are not explained"
NOT_REFUTED = "not by what the replicas had included; the totals alone do not refute it"


def is_update(op: Operation) -> bool:
    """An update that happened, or may have."""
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
    """A counter's verdicts: what does not hold by a witness (`found`) is invalid only where the
    totals prove it. `budget`: configurations for the search for a linearization."""
    grows = all(op.value >= 0 for op in ops if is_update(op))
    open_ = [name for name, verdict in found.items() if verdict.status != "valid"]
    proofs = {
        name: why
        for name in open_
        if name in _PROOFS and (grows or name in _SIGNED) and (why := _PROOFS[name](ops))
    }
    out = dict(found)
    for name in open_:
        implied = (proofs[one] for one in (name, *_IMPLIED.get(name, ())) if one in proofs)
        if proof := next(implied, None):
            out[name] = verdict_on(ops, name, "totals", proof)
        else:
            note = found[name].note or NOT_REFUTED
            out[name] = verdict_on(ops, name, "totals", status="unknown", note=note)
    if out["linearizable"].status == "unknown":
        out["linearizable"] = search_linearization(ops, "counter", budget)
    return out


def refute_by_totals(ops: Sequence[Operation], kept: Collection[str] = ()) -> Evidence | None:
    """What the totals prove against linearizability, the first proof alone. `kept`: the levels that
    a witness shows, against which there is none."""
    grows = all(op.value >= 0 for op in ops if is_update(op))
    for name in _IMPLIED["linearizable"]:
        if (grows or name in _SIGNED) and name not in kept and (proof := _PROOFS[name](ops)):
            return proof
    return None


def search_linearization(ops: Sequence[Operation], model: str, budget: int) -> Verdict:
    """Whether there is a linearization, by search: `write` is the model's `add`."""
    adds = [replace(op, f="add", result=None) if op.f == "write" else op for op in ops]
    return check_linearizable(adds, MODELS[model], None, budget)


def _reachable(certain: int, possible: Iterable[int], total: int) -> bool:
    """Is `total` what is certain and a part of what is possible? Sums as bits, shifted so that the
    least is 0."""
    some = list(possible)
    least = sum(value for value in some if value < 0)
    sums = 1 << -least
    for value in some:
        sums |= sums << value if value >= 0 else sums >> -value
    place = total - certain - least
    return place >= 0 and bool(sums >> place & 1)


def _sums(ops: Sequence[Operation], own: bool) -> Evidence | None:
    """A read whose total is no sum of what it must have seen (with `own`: its process's
    acknowledged updates; else all that were acknowledged before it began) and a part of what it may
    have."""
    updates = [op for op in ops if is_update(op)]
    for i, op in enumerate(ops):
        if op.f != "read" or op.type != "ok":
            continue
        mine = [u for u in updates if u.key == op.key and u.invoke <= end_of(op)]
        must = [
            end_of(u) <= op.invoke and u.process == op.process if own else end_of(u) < op.invoke
            for u in mine
        ]
        certain = sum(u.value for u, sure in zip(mine, must) if sure)
        rest = [u.value for u, sure in zip(mine, must) if not sure]
        low, high = (
            certain + sum(value for value in rest if value < 0),
            certain + sum(value for value in rest if value > 0),
        )
        total = op.result or 0
        if not low <= total <= high or not _reachable(certain, rest, total):
            told = (
                f"where {'its own' if own else 'acknowledged'} updates give {certain} and all "
                f"that were asked {low} to {high}"
            )
            return evidence_of(ops, [i], f"{describe_commuting_op(op)}, {told}")
    return None


def _falls(ops: Sequence[Operation]) -> Evidence | None:
    """A process that read less than before, where nothing is subtracted."""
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


def _no_one_order(ops: Sequence[Operation]) -> Evidence | None:
    """In one order totals only grow. So a read of v comes after what any process had added before
    it read v or less, and before what any process added after it read v or more: where v is not
    between the sums of the two there is no such order."""
    lines: dict[str | None, dict[int, list[Operation]]] = {}
    for op in sorted(ops, key=lambda op: (op.invoke, end_of(op))):
        if is_update(op) or op.f == "read" and op.type == "ok":
            lines.setdefault(op.key, {}).setdefault(op.process, []).append(op)
    for i, op in enumerate(ops):
        if op.f == "read" and op.type == "ok":
            total = op.result or 0
            bounds = [_bounds(line, total) for line in lines[op.key].values()]
            low, high = sum(one for one, _ in bounds), sum(one for _, one in bounds)
            if not low <= total <= high:
                told = (
                    f"{describe_commuting_op(op)}, where in one order of all it must be from {low} to {high}, "
                    "by what each process had added before it read as much"
                )
                return evidence_of(ops, [i], told)
    return None


def _bounds(line: Sequence[Operation], total: int) -> tuple[int, int]:
    """What of a process's updates is before every read of `total`, and what may be."""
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
    "regular": lambda ops: _sums(ops, False),
    "read-your-writes": lambda ops: _sums(ops, True),
    "monotonic-reads": _falls,
    "sequential": _no_one_order,
}
_SIGNED = ("regular", "read-your-writes")  # proofs that hold where something is subtracted, too
_SESSION = ("read-your-writes", "monotonic-reads")
_IMPLIED = {
    "linearizable": ("regular", "sequential", *_SESSION),
    **dict.fromkeys(
        ("sequential", "causal", "causal-convergence", "causal-consistency", "PRAM"), _SESSION
    ),
}
