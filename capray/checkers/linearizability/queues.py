"""Queues into which no value was put twice: linearizable or not, by pairs of values, without a
search.

Decides: one queue's verdict in O(n log n).
May not know: keys, files, budgets.
Source: Henzinger, Sezgin and Vafeiadis, "Aspect-oriented linearizability proofs", CONCUR 2013,
theorem 1: a history of a queue is linearizable unless it has one of four things.

- Fresh: a dequeue gave what had not been enqueued.
- Repeat: two dequeues gave the same.
- Order: b was enqueued after a, and came out before a, or a never came out.
- Witness: a dequeue found nothing, and at each moment of it something was in the queue.

"Before" means that one had ended when the other began. A value is surely in the queue from the end
of its enqueue to the beginning of its dequeue:

    enqueue a |---|                |-----| dequeue a
                  .................           a is in the queue
                         enqueue b |--|            |----| dequeue b
    dequeue: empty          |-----|   .............   invalid: a was there all the time

An enqueue of unknown outcome ends never, or did not happen where nobody got its value. A dequeue of
unknown outcome may have taken what never came out: each value that must have left is given the
first that began in time. Only where this leaves a dequeue that found nothing unexplained is it
open.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from typing import Any, NamedTuple

from capray.checkers.value_equality import canonical
from capray.checkers.verdict import NEVER_US, Evidence, end_of, evidence_of
from capray.record.record import Operation


class _Stay(NamedTuple):
    """A value's enqueue and dequeue: when they began and ended, and their positions (-1: none)."""

    entered: int
    inside: int
    leaving: int
    left: int
    enqueue: int
    dequeue: int


def judge_queue(ops: Sequence[Operation], initial: Any = None) -> tuple[str, Evidence | None]:
    """`valid`, `invalid` with evidence, or `unknown` where it takes a search."""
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
                return "invalid", evidence_of(ops, [i], f"{_show(op)}, which nobody had enqueued")
            if value in dequeued:
                told = f"{_show(ops[dequeued[value]])}, and so did process {op.process}"
                return "invalid", evidence_of(ops, [dequeued[value], i], told)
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
    refuted = _take_out(ops, stays, unknown) or _found_empty(ops, stays)
    if refuted is None:
        return "valid", None
    return ("unknown", None) if unknown and refuted.note else ("invalid", refuted.evidence)


class _Refuted(NamedTuple):
    evidence: Evidence
    note: bool  # a dequeue of unknown outcome might explain it after all


def _stay(ops: Sequence[Operation], enqueue: int, dequeue: int, before: int) -> _Stay:
    """`before`: the place of what was there at first, below all times."""
    began, ended = (before, before) if enqueue < 0 else (ops[enqueue].invoke, end_of(ops[enqueue]))
    if dequeue < 0:
        return _Stay(began, ended, NEVER_US, NEVER_US, enqueue, -1)
    return _Stay(began, ended, ops[dequeue].invoke, end_of(ops[dequeue]), enqueue, dequeue)


def _take_out(
    ops: Sequence[Operation], stays: list[_Stay], unknown: Sequence[int]
) -> _Refuted | None:
    """Order: what must have left before something later did. Dequeues of unknown outcome (when they
    began) take what never came out otherwise."""
    out = sorted((stay for stay in stays if stay.dequeue >= 0), key=lambda stay: stay.entered)
    begins = [stay.entered for stay in out]
    # of what entered from here on, the first that had left
    soonest: list[_Stay] = out[-1:]
    for stay in reversed(out[:-1]):
        soonest.append(min(stay, soonest[-1], key=lambda one: one.left))
    soonest.reverse()
    due = []
    for at, stay in enumerate(stays):
        later = bisect_left(begins, stay.inside + 1)
        if later < len(out) and soonest[later].left < stay.leaving:
            if stay.dequeue >= 0:
                return _Refuted(_overtaken(ops, stay, soonest[later]), False)
            due.append((soonest[later].left, at, soonest[later]))
    due.sort(key=lambda one: one[:2])
    for number, (latest, at, other) in enumerate(due):
        if number >= len(unknown) or unknown[number] > latest:
            return _Refuted(_overtaken(ops, stays[at], other), False)
        stays[at] = stays[at]._replace(leaving=unknown[number])
    return None


def _found_empty(ops: Sequence[Operation], stays: Sequence[_Stay]) -> _Refuted | None:
    """Witness: a dequeue that found nothing while there was always something."""
    spans: list[tuple[int, int, list[int]]] = []  # in which the queue is never empty, and by whom
    for stay in sorted(stays, key=lambda one: one.inside):
        if stay.inside >= stay.leaving:
            continue
        if spans and stay.inside < spans[-1][1]:
            begin, end, who = spans[-1]
            if stay.leaving > end:
                who.append(stay.enqueue)
                spans[-1] = begin, stay.leaving, who
        else:
            spans.append((stay.inside, stay.leaving, [stay.enqueue]))
    begins = [begin for begin, _, _ in spans]
    for i, op in enumerate(ops):
        if op.f == "dequeue" and op.type == "ok" and op.result is None:
            at = bisect_left(begins, op.invoke) - 1
            if at >= 0 and spans[at][1] > end_of(op):
                held = [e for e in spans[at][2] if e >= 0 and ops[e].invoke <= end_of(op)][-3:]
                by = ", ".join(repr(ops[e].value) for e in held) or "what was there at first"
                told = f"{_show(op)}, and all the time something was in the queue: {by}"
                return _Refuted(evidence_of(ops, [*held, i], told), True)
    return None


def _overtaken(ops: Sequence[Operation], first: _Stay, second: _Stay) -> Evidence:
    """The evidence that `second` came out before `first`, which had been there before it."""
    name = "what was there at first" if first.enqueue < 0 else repr(ops[first.enqueue].value)
    late = "came out after it" if first.dequeue >= 0 else "never came out"
    told = f"{_show(ops[second.dequeue])}; {name}, enqueued before that was, {late}"
    shown = [first.enqueue, second.enqueue, second.dequeue, first.dequeue]
    return evidence_of(ops, [i for i in shown if i >= 0], told)


def _show(op: Operation) -> str:
    got = "found the queue empty" if op.result is None else f"dequeued {op.result!r}"
    return f"process {op.process} {got}"
