"""Check transactions on registers for strict serializability, even if written values repeat.

Strict serializability is the linearizability of a single object that holds all registers and whose
operations are whole transactions (Herlihy and Wing, "Linearizability", TOPLAS 1990, section 3.3).
The linearizability search therefore decides it without a dependency graph.
"""

from collections.abc import Hashable, Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from capray.measures.checkers.linearizability.check import check_linearizable
from capray.measures.checkers.linearizability.evidence import explain
from capray.measures.checkers.specs.base import ILLEGAL, Call, Model
from capray.measures.checkers.transactions.micro_ops import READ, by_key
from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import Verdict
from capray.record.record import Operation


def check_strict_serializable(
    ops: Sequence[Operation], first: Mapping[Hashable, Any], budget: int
) -> Verdict:
    """Search for a serial order of the transactions that respects real time and explains all reads.

    `first` gives the initial value of each register.
    """
    steps: list[list[tuple[bool, int, Hashable]]] = [[] for _ in ops]
    uses = by_key(ops)
    for place, key in enumerate(first):
        for at, verb, step in uses[key]:
            steps[at].append((verb == READ, place, canonical(step[2])))
    whole = [
        replace(op, f="txn", key=None, value=tuple(own), result=None) for op, own in zip(ops, steps)
    ]
    start = tuple(map(canonical, first.values()))
    model = Model("transactions", ("txn",), start, _step, pure=_only_reads)
    verdict = check_linearizable(whole, model, start, budget)
    if evidence := explain(whole, model, start, verdict):
        evidence.problem = (
            "No serial order of the transactions that respects real time produces these results"
        )
    return verdict


def _step(state: tuple[Hashable, ...], call: Call) -> Any:
    held = list(state)
    for is_read, place, value in call.value:
        if is_read and held[place] != value:
            return ILLEGAL
        held[place] = value
    return tuple(held)


def _only_reads(call: Call) -> bool:
    return all(is_read for is_read, _, _ in call.value)
