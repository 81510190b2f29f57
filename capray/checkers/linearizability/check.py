"""Linearizability of a history of many objects: by key, since it composes (Herlihy and Wing 1990),
zones where they apply, queues by pairs of values, else the search.

Decides: which algorithm each key gets and how the keys share the budget.
May not know: files, evidence.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter
from typing import Any

from capray.checkers.linearizability.queues import judge_queue
from capray.checkers.linearizability.wing_gong import Search
from capray.checkers.linearizability.zones import build_value_clusters, check_zones
from capray.checkers.specs.base import REGISTERS, Model
from capray.checkers.verdict import PAIRS, Evidence, Verdict
from capray.record.record import Operation

# configurations; some ten seconds where a hundred operations are in flight, a few hundred megabytes
# at most
DEFAULT_BUDGET = 1_000_000
MEMORY_BYTES = 512 << 20  # what memoised configurations may take, by the search's own account
_FIRST_SLICE = 256
_by_invocation = attrgetter("invoke")


def by_key(ops: Sequence[Operation]) -> dict[str | None, list[Operation]]:
    """The operations of each key in order of invocation (ties as they came)."""
    times = [op.invoke for op in ops]
    ordered = ops if times == sorted(times) else sorted(ops, key=_by_invocation)
    keys: dict[str | None, list[Operation]] = {}
    for op in ordered:
        group = keys.get(op.key)
        if group is None:
            keys[op.key] = [op]
        else:
            group.append(op)
    return keys


def check_linearizable(
    ops: Sequence[Operation], model: Model, initial: Any = None, budget: int = DEFAULT_BUDGET
) -> Verdict:
    """Is the history linearizable, every key being one object of `model` that is `initial` at
    first?

    `budget` bounds the configurations explored over all keys; past it, or past MEMORY_BYTES, the
    verdict is `unknown`. Where a search refuted it the evidence names the key only:
    capray.checkers.linearizability.evidence.explain finds the window.
    """
    if model.judge is not None:
        return model.judge(ops, initial, "linearizable")
    registers = model.name in REGISTERS
    if registers:
        by_value = build_value_clusters(ops, initial)
        if by_value is not None:
            return check_zones(ops, by_value)
    keys = by_key(ops)
    answer = Verdict(status="valid", algorithm="search", ops=len(ops), keys=len(keys), by_key=True)
    searches = []
    for key, group in keys.items():
        if model.name == "queue":
            status, evidence = judge_queue(group, initial)
            if evidence is not None:
                return _with_pairs(answer, ops, group, evidence)
            if status == "valid":
                continue
        by_value = build_value_clusters(group, initial) if registers and len(keys) > 1 else None
        if by_value is None:
            searches.append((key, Search(group, model, initial)))
        elif check_zones(group, by_value).status == "invalid":
            _refute(answer, key)
            return answer
    if model.name == "queue" and not searches:
        answer.algorithm = PAIRS
    _share(searches, budget, answer)
    return answer


def _with_pairs(
    answer: Verdict, ops: Sequence[Operation], group: Sequence[Operation], evidence: Evidence
) -> Verdict:
    """The answer, with evidence on one key's operations told by their places in the whole."""
    places = {id(op): i for i, op in enumerate(ops)}
    evidence.operations = [places[id(group[i])] for i in evidence.operations]
    evidence.offending = [places[id(group[i])] for i in evidence.offending]
    answer.status, answer.algorithm, answer.note = "invalid", PAIRS, _about(evidence.key)
    answer.evidence = evidence
    return answer


def _refute(answer: Verdict, key: str | None) -> None:
    answer.status, answer.note = "invalid", _about(key)
    answer.evidence = Evidence(
        problem="no order of the operations that keeps real time is legal", key=key
    )


def _about(key: str | None) -> str:
    return "" if key is None else f"key {key}"


def _share(searches: list[tuple[str | None, Search]], budget: int, answer: Verdict) -> None:
    """Every undecided key gets the same, growing, slice of the budget, so that one quickly refuted
    key ends the whole."""
    slice_, open_ = _FIRST_SLICE, searches
    while open_:
        undecided = []
        for key, search in open_:
            before = search.spent
            status = search.run(min(slice_, budget - answer.states))
            answer.states += search.spent - before
            if status == "invalid":
                _refute(answer, key)
                return
            if status == "unknown":
                undecided.append((key, search))
        held = sum(search.held_bytes + search.classes.held_bytes for _, search in undecided)
        if undecided and (answer.states >= budget or held > MEMORY_BYTES):
            reason = (
                f"{answer.states} states"
                if answer.states >= budget
                else f"{MEMORY_BYTES >> 20} MiB of memory"
            )
            answer.status = "unknown"
            answer.note = f"The result is undecided after {reason} for " + (
                ", ".join(_about(key) or "the whole history" for key, _ in undecided[:5])
            )
            return
        slice_ *= 2
        open_ = undecided


def linearizable_register(ops: Sequence[Operation], initial: Any = None) -> Verdict:
    """Is a whole history of reads and writes linearizable, by key, each key holding `initial` at
    first?

    Zones where the written values are distinct; where they are not, the search of
    capray.checkers.linearizability.check.
    """
    by_value = build_value_clusters(ops, initial)
    if by_value is not None:
        return check_zones(ops, by_value)
    from capray.checkers.specs.builtin import MODELS

    return check_linearizable(ops, MODELS["register"], initial)
