"""Check a FIFO queue with distinct values for linearizability in O(n log n) time.

By theorem 1 of Henzinger, Sezgin and Vafeiadis, "Aspect-oriented linearizability proofs", CONCUR
2013, such a history is linearizable unless it contains one of four violations:

- Fresh: a dequeue returned a value that had not been enqueued.
- Repeat: two dequeues returned the same value.
- Order: a was enqueued before b, but b was dequeued before a, or b was dequeued and a never was.
- Witness: a dequeue found the queue empty, although it held some value throughout that dequeue.

"Before" means that one operation completed before the other began. A value is certainly in the
queue from the completion of its enqueue to the invocation of its dequeue:

    enqueue a |---|                |-----| dequeue a
                  .................           a is in the queue
    dequeue: empty      |-----|               invalid, because a was there throughout

An enqueue with an unknown outcome never completes, and it is dropped if no dequeue returned its
value. A dequeue with an unknown outcome may have removed a value that no other dequeue returned.
Each value that must have left the queue is matched with the earliest such dequeue that began in
time. If a Witness violation remains in a history with such dequeues, the result is unknown and the
caller runs the general search.
"""

from bisect import bisect_left
from collections.abc import Sequence
from typing import Any, NamedTuple

from capray.measures.checkers import problem_templates as templates
from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import NEVER_US, Evidence, end_of, evidence_of
from capray.record.record import Operation


class _Stay(NamedTuple):
    """The time that one value spent in a queue.

    Its enqueue ran from `entered` to `inside`, and its dequeue from `leaving` to `left`. `enqueue`
    and `dequeue` are the positions of these operations, or -1 if there is no such operation.
    """

    entered: int
    inside: int
    leaving: int
    left: int
    enqueue: int
    dequeue: int


def judge_queue(ops: Sequence[Operation], initial: Any = None) -> tuple[str, Evidence | None]:
    """Check one queue for linearizability, and return (status, evidence).

    The evidence is None unless the status is `invalid`. The status is `unknown` if this fast method
    cannot decide, for example because a value is enqueued twice. The caller must then run the
    search in `wing_gong.py`.
    """
    enqueued: dict[Any, int] = {}
    for i, op in enumerate(ops):
        if op.f == "enqueue" and op.type != "fail":
            if canonical(op.value) in enqueued:
                return "unknown", None
            enqueued[canonical(op.value)] = i
    first = [canonical(value) for value in initial or ()]
    if len({*first, *enqueued}) < len(first) + len(enqueued):
        return "unknown", None
    dequeued: dict[Any, int] = {}
    for i, op in enumerate(ops):
        if op.f == "dequeue" and op.type == "ok" and op.result is not None:
            value = canonical(op.result)
            at = enqueued.get(value)
            if value not in first and (at is None or ops[at].invoke > end_of(op)):
                problem = templates.NEVER_ENQUEUED.format(dequeue=_show(op))
                return "invalid", evidence_of(ops, [i], problem)
            if value in dequeued:
                problem = templates.DEQUEUED_TWICE.format(
                    dequeue=_show(ops[dequeued[value]]), process=op.process
                )
                return "invalid", evidence_of(ops, [dequeued[value], i], problem)
            dequeued[value] = i
    stays = [
        _stay(ops, -1, dequeued.get(value, -1), 2 * (at - len(first)) - 1)
        for at, value in enumerate(first)
    ]
    stays += [
        _stay(ops, i, dequeued.get(value, -1), 0)
        for value, i in enqueued.items()
        if ops[i].type == "ok" or value in dequeued
    ]
    unknown = sorted(op.invoke for op in ops if op.f == "dequeue" and op.type == "info")
    refuted = _find_order_violation(ops, stays, unknown) or _find_empty_violation(ops, stays)
    if refuted is None:
        return "valid", None
    return ("unknown", None) if unknown and refuted.note else ("invalid", refuted.evidence)


class _Refuted(NamedTuple):
    evidence: Evidence
    note: bool  # Whether a dequeue with an unknown outcome might still explain the violation.


def _stay(ops: Sequence[Operation], enqueue: int, dequeue: int, before: int) -> _Stay:
    """Return the start and end times of one value's enqueue and dequeue, as a `_Stay`.

    `enqueue` and `dequeue` are the indexes of these operations in `ops`, or -1 for a missing
    operation. A value that was in the queue from the start has no enqueue, so the negative time
    `before` is used as the time of its enqueue.
    """
    began, ended = (before, before) if enqueue < 0 else (ops[enqueue].invoke, end_of(ops[enqueue]))
    if dequeue < 0:
        return _Stay(began, ended, NEVER_US, NEVER_US, enqueue, -1)
    return _Stay(began, ended, ops[dequeue].invoke, end_of(ops[dequeue]), enqueue, dequeue)


def _find_order_violation(
    ops: Sequence[Operation], stays: list[_Stay], unknown: Sequence[int]
) -> _Refuted | None:
    """Return a violation in which a value left the queue ahead of an older value, or None.

    `stays` says when each value entered and left the queue. `unknown` lists the invocation times of
    the dequeues with an unknown outcome.

    If no dequeue returned the older value, one of these dequeues may have removed it. That is no
    violation, and the value's entry in `stays` is updated with that dequeue's time.
    """
    out = sorted((stay for stay in stays if stay.dequeue >= 0), key=lambda stay: stay.entered)
    begins = [stay.entered for stay in out]
    # soonest[i] is the value in out[i:] whose dequeue completed first.
    soonest: list[_Stay] = out[-1:]
    for stay in reversed(out[:-1]):
        soonest.append(min(stay, soonest[-1], key=lambda entry: entry.left))
    soonest.reverse()
    due = []
    for at, stay in enumerate(stays):
        later = bisect_left(begins, stay.inside + 1)
        if later < len(out) and soonest[later].left < stay.leaving:
            if stay.dequeue >= 0:
                return _Refuted(_overtaken(ops, stay, soonest[later]), False)
            due.append((soonest[later].left, at, soonest[later]))
    due.sort(key=lambda entry: entry[:2])
    for number, (latest, at, other) in enumerate(due):
        if number >= len(unknown) or unknown[number] > latest:
            return _Refuted(_overtaken(ops, stays[at], other), False)
        stays[at] = stays[at]._replace(leaving=unknown[number])
    return None


def _find_empty_violation(ops: Sequence[Operation], stays: Sequence[_Stay]) -> _Refuted | None:
    """Return a violation in which a dequeue found a non-empty queue empty, or None."""
    # The intervals in which the queue is never empty, each with the enqueues that cover it.
    spans: list[tuple[int, int, list[int]]] = []
    for stay in sorted(stays, key=lambda entry: entry.inside):
        if stay.inside >= stay.leaving:
            continue
        if spans and stay.inside < spans[-1][1]:
            begin, end, enqueues = spans[-1]
            if stay.leaving > end:
                enqueues.append(stay.enqueue)
                spans[-1] = begin, stay.leaving, enqueues
        else:
            spans.append((stay.inside, stay.leaving, [stay.enqueue]))
    begins = [begin for begin, _, _ in spans]
    for i, op in enumerate(ops):
        if op.f == "dequeue" and op.type == "ok" and op.result is None:
            at = bisect_left(begins, op.invoke) - 1
            if at >= 0 and spans[at][1] > end_of(op):
                held = [e for e in spans[at][2] if e >= 0 and ops[e].invoke <= end_of(op)][-3:]
                by = ", ".join(repr(ops[e].value) for e in held) or templates.INITIAL_QUEUE_VALUE
                problem = templates.QUEUE_NOT_EMPTY.format(dequeue=_show(op), values=by)
                return _Refuted(evidence_of(ops, [*held, i], problem), True)
    return None


def _overtaken(ops: Sequence[Operation], first: _Stay, second: _Stay) -> Evidence:
    """Build evidence that one value left the queue ahead of a value that was enqueued earlier.

    `first` describes the value that was enqueued earlier, and `second` the value that overtook it.
    """
    name = templates.INITIAL_QUEUE_VALUE if first.enqueue < 0 else repr(ops[first.enqueue].value)
    template = templates.DEQUEUED_OUT_OF_ORDER if first.dequeue >= 0 else templates.NEVER_DEQUEUED
    problem = template.format(dequeue=_show(ops[second.dequeue]), value=name)
    shown = [first.enqueue, second.enqueue, second.dequeue, first.dequeue]
    return evidence_of(ops, [i for i in shown if i >= 0], problem)


def _show(op: Operation) -> str:
    got = "found the queue empty" if op.result is None else f"dequeued {op.result!r}"
    return f"process {op.process} {got}"
