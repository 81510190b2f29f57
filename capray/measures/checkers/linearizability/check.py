"""Check a history with any number of keys for linearizability.

A history is linearizable exactly if the operations on each key are (Herlihy and Wing 1990), so each
key is checked separately. Registers with distinct written values use `zones.py`, and queues with
distinct values use `queues.py`. Both take O(n log n) time. All other keys use the exponential
search in `wing_gong.py` and share one budget of states. A model with its own `judge` function, such
as a log, is checked by that function instead.
"""

from collections.abc import Sequence
from operator import attrgetter
from typing import Any

from capray.measures.checkers.linearizability.queues import judge_queue
from capray.measures.checkers.linearizability.wing_gong import Search
from capray.measures.checkers.linearizability.zones import build_value_clusters, check_zones
from capray.measures.checkers.specs.base import REGISTERS, Model
from capray.measures.checkers.verdict import BUDGET_NOTE, KEY_NOTE, PAIRS, Evidence, Verdict
from capray.record.record import Operation

# The number of states that a search may explore. With 100 concurrent operations, this takes about
# ten seconds and at most a few hundred megabytes.
DEFAULT_BUDGET = 1_000_000
MEMORY_BYTES = 512 << 20  # The limit on the estimated memory of the cached states.
_FIRST_SLICE = 256
_by_invocation = attrgetter("invoke")


def by_key(ops: Sequence[Operation]) -> dict[str | None, list[Operation]]:
    """Group operations by key, with each group stably sorted by invocation time."""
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
    """Check whether a history is linearizable, and return the verdict.

    Each key is an object of the type `model` that starts with the value `initial`.

    The verdict is `unknown` if the searches of all keys together exceed `budget` states or
    `MEMORY_BYTES`. If a search finds a violation, the evidence names only the key. Call
    `capray.measures.checkers.linearizability.evidence.explain` to find the failing operations.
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
    _run_searches(searches, budget, answer)
    return answer


def _with_pairs(
    answer: Verdict, ops: Sequence[Operation], group: Sequence[Operation], evidence: Evidence
) -> Verdict:
    """Mark the verdict `answer` as invalid because one queue is not linearizable, and return it.

    `group` holds that queue's operations, and `evidence` refers to them by their indexes in
    `group`. These indexes are converted to positions in the whole history `ops`, and the evidence
    is attached to the verdict.
    """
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
    return "" if key is None else f"{KEY_NOTE}{key}"


def _run_searches(searches: list[tuple[str | None, Search]], budget: int, answer: Verdict) -> None:
    """Run the searches of all keys in turn, and store the outcome in the verdict `answer`.

    Each unfinished search gets the same number of states per round, and that number doubles every
    round. A hard key therefore cannot use up the budget before an easy violation on another key is
    found.
    """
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
            answer.note = f"{BUDGET_NOTE} {reason} for " + (
                ", ".join(_about(key) or "the whole history" for key, _ in undecided[:5])
            )
            return
        slice_ *= 2
        open_ = undecided


def linearizable_register(ops: Sequence[Operation], initial: Any = None) -> Verdict:
    """Check whether a history of reads and writes on registers that start as `initial` is
    linearizable.
    """
    by_value = build_value_clusters(ops, initial)
    if by_value is not None:
        return check_zones(ops, by_value)
    from capray.measures.checkers.specs.builtin import MODELS

    return check_linearizable(ops, MODELS["register"], initial)
