"""Decide linearizability without the reductions that capray's search applies."""

from collections.abc import Sequence
from typing import Any

from capray.measures.checkers.specs.base import (
    ILLEGAL,
    Call,
    Model,
    State,
)
from capray.measures.checkers.verdict import Status
from capray.record.record import Operation


def search_without_reductions(ops: Sequence[Operation], model: Model, initial: Any) -> Status:
    """Decide linearizability by a plain exhaustive search, as a reference for testing `Search` on
    small histories.

    The next operation may be any that is legal in the current state and began no later than the
    earliest completion among the remaining operations. Completed operations must be placed, and
    operations with an unknown outcome may be placed.
    """
    calls = [
        (op.invoke, op.complete, model.prepare(Call(op.f, op.value, answer, op.type == "ok")))
        for op in ops
        if op.type != "fail"
        for answer in [op.result if op.type == "ok" else None]
    ]
    everything = sum(1 << i for i, (_, end, _) in enumerate(calls) if end is not None)
    stack, seen = [(0, model.start(initial))], set[tuple[int, State]]()
    while stack:
        placed, state = stack.pop()
        if placed & everything == everything:
            return "valid"
        if (placed, state) in seen:
            continue
        seen.add((placed, state))
        left = [(i, *call) for i, call in enumerate(calls) if not placed >> i & 1]
        first_end = min(end for _, _, end, _ in left if end is not None)
        for i, begin, _, call in left:
            after = model.step(state, call) if begin <= first_end else ILLEGAL
            if after is not ILLEGAL:
                stack.append((placed | 1 << i, after))
    return "invalid"
