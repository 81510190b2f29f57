"""The checks that Jepsen and Maelstrom apply to banks, sets, counters and queues.

These checks are weaker than linearizability. `capray check` uses them to explain why it rejects a
history that passed a Jepsen test.

- jepsen.tests.bank requires that all reads have the same total and no negative balance.
- Jepsen's `set-full` requires that no acknowledged or observed element is missing from all later
  reads.
- Jepsen's `total-queue` requires that no element is lost or invented. Jepsen reports an element
  that is dequeued twice but accepts the history. The check in this module is stricter, because it
  also rejects such duplicates.
- Maelstrom's pn-counter requires that final reads include all acknowledged additions. They may
  include additions with an unknown outcome.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Mapping, Sequence

from capray.measures.checkers.specs.jepsen import balances
from capray.measures.checkers.value_equality import canonical
from capray.record.record import Operation

Ops = Sequence[Operation]


def weaker_guarantee_met(ops: Ops, model: str) -> str:
    """Return a description of the Jepsen or Maelstrom check that the history passes, or "".

    `model` names the data type, and so selects the check. For "bank", the text begins with
    "Jepsen's bank checker, which requires". The result is "" if the history fails the check, or if
    the data type has no such check.
    """
    return WEAKER[model](ops) if model in WEAKER else ""


def _reads(ops: Ops) -> list[Operation]:
    return [op for op in ops if op.f == "read" and op.type == "ok"]


def _bank(ops: Ops) -> str:
    answers = [accounts for op in _reads(ops) if (accounts := balances(op.result))]
    one_total = len({sum(answer.values()) for answer in answers}) == 1
    if not one_total or any(amount < 0 for answer in answers for amount in answer.values()):
        return ""
    return (
        "Jepsen's bank checker, which requires that all reads have the same total and no "
        "negative balance"
    )


def _elements_shown(op: Operation) -> Sequence[object]:
    """Return the elements that a successful add, contains or read shows to be in the set."""
    if op.f == "read":
        return op.result or ()
    return [op.value] if op.f == "add" or op.result else []


def _set(ops: Ops) -> str:
    if any(op.f == "remove" for op in ops) or not _reads(ops):
        return ""
    known: dict[Hashable, int] = {}
    for op in ops:
        if op.type == "ok" and op.complete is not None:
            for element in _elements_shown(op):
                name = canonical(element)
                known[name] = min(op.complete, known.get(name, op.complete))
    left = set(known)
    for op in sorted(_reads(ops), key=lambda op: -op.invoke):
        answer = set(map(canonical, op.result or ()))
        if any(known[name] < op.invoke for name in left - answer):
            return ""
        left -= answer
    return (
        "Jepsen's set-full or Maelstrom's g-set checker, which require that no element "
        "is permanently lost"
    )


def _counter(ops: Ops) -> str:
    adds = [op for op in ops if op.f != "read" and op.type != "fail"]
    ended = max((op.complete or op.invoke for op in adds), default=0)
    final = [op for op in _reads(ops) if op.final] or [
        op for op in _reads(ops) if op.invoke > ended
    ]
    sums = [
        (op.type, (1 if op.value is None else op.value) * (-1 if op.f == "decrement" else 1))
        for op in adds
    ]
    sure = sum(amount for kind, amount in sums if kind == "ok")
    low = sure + sum(min(amount, 0) for kind, amount in sums if kind == "info")
    high = sure + sum(max(amount, 0) for kind, amount in sums if kind == "info")
    if not final or not all(low <= (op.result or 0) <= high for op in final):
        return ""
    return (
        "Maelstrom's pn-counter checker, which requires that the final reads include "
        "every acknowledged update"
    )


def _queue(ops: Ops) -> str:
    enqueued = [op for op in ops if op.f == "enqueue" and op.type != "fail"]
    tried = Counter(canonical(op.value) for op in enqueued)
    sure = Counter(canonical(op.value) for op in enqueued if op.type == "ok")
    out = Counter(
        canonical(op.result)
        for op in ops
        if op.f == "dequeue" and op.type == "ok" and op.result is not None
    )
    if not out or out - tried or sure - out:
        return ""
    return (
        "Jepsen's total-queue checker, which requires that every enqueued element is "
        "dequeued at least once, in any order"
    )


WEAKER: Mapping[str, Callable[[Ops], str]] = {
    "bank": _bank,
    "set": _set,
    "counter": _counter,
    "queue": _queue,
}
