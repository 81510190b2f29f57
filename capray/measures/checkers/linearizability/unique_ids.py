"""Check that an ID generator never returns the same ID twice.

The order of the operations is irrelevant, so the verdict is the same for every consistency level.
The source is Jepsen's `unique-ids` checker, which Maelstrom's workload of that name uses.
"""

from collections.abc import Hashable, Sequence
from typing import Any

from capray.measures.checkers import problem_templates as templates
from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import DISTINCT_ANSWERS, Evidence, Verdict, verdict_on
from capray.record.record import Operation


def check_unique_ids(
    ops: Sequence[Operation], given: Any = None, consistency: str = "linearizable"
) -> Verdict:
    """Check that no ID is returned twice for one key, and report the first duplicate as evidence.

    `given` lists the IDs that were issued before the history began.
    """
    taken = frozenset(map(canonical, given or ()))
    first: dict[tuple[str | None, Hashable], int] = {}
    answered = [i for i, op in enumerate(ops) if op.type == "ok"]
    for i in sorted(answered, key=lambda i: (ops[i].complete or 0, i)):
        op = ops[i]
        name = op.key, canonical(op.result)
        if name[1] in taken or name in first:
            proof = _duplicate_evidence(ops, i, first.get(name))
            return verdict_on(ops, consistency, DISTINCT_ANSWERS, proof)
        first[name] = i
    return verdict_on(ops, consistency, DISTINCT_ANSWERS)


def _duplicate_evidence(ops: Sequence[Operation], i: int, former: int | None) -> Evidence:
    op = ops[i]
    shown = [i] if former is None else [former, i]
    if former is None:
        problem = templates.ID_ALREADY_IN_USE.format(id=repr(op.result), process=op.process)
    else:
        problem = templates.ID_ISSUED_TWICE.format(
            id=repr(op.result), process=op.process, former=ops[former].process
        )
    return Evidence(
        problem=problem,
        key=op.key,
        operations=shown,
        offending=shown,
        start_us=ops[shown[0]].invoke,
        end_us=op.complete,
    )
