"""Check eventual consistency from the final reads of a history.

The final reads of each key must return the same value at every node (Vogels, "Eventually
consistent", CACM 2009). For a counter or a set, that value must include every acknowledged update
and no update that was never requested (Shapiro et al., SSS 2011).

Agreement must be observed. The verdict is `unknown` if some key was read at fewer than two nodes,
or if a running node answered none of its final reads of a key, because that node may disagree.
"""

from collections.abc import Sequence
from typing import Any

from capray.measures.checkers.linearizability.counter_total_bounds import is_update
from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import NOTHING_SUCCEEDED, Evidence, Verdict, end_of
from capray.record.record import Operation

DOWN = ("connection refused", "host down")  # The errors of a client whose node is down.


def check_eventual(history: Sequence[Operation], kind: str = "register") -> Verdict:
    """Check that the final reads of each key agree. `kind` is `register`, `counter` or `set`."""
    last: dict[str | None, list[int]] = {}
    for i, op in enumerate(history):
        if op.final and op.f == "read" and op.type == "ok":
            last.setdefault(op.key, []).append(i)
    verdict = Verdict(
        status="valid",
        consistency="eventual",
        algorithm="last reads",
        ops=len(history),
        keys=len(last),
    )
    for key, reads in last.items():
        if problem := _disagree([history[i] for i in reads], kind) or _lacks(
            history, key, history[reads[0]].result, kind
        ):
            verdict.status = "invalid"
            verdict.evidence = Evidence(
                problem=f"last reads: {problem}"[:400],
                key=key,
                operations=reads,
                offending=reads,
                start_us=min(history[i].invoke for i in reads),
                end_us=max(end_of(history[i]) for i in reads),
            )
            return verdict
    if missing := describe_missing_final_reads(history, 2):
        verdict.status, verdict.note = "unknown", f"{missing[0].upper()}{missing[1:]}."
    return verdict


def describe_missing_final_reads(history: Sequence[Operation], least: int) -> str:
    """Return a clause that says which final read is missing, or "" if there are enough.

    An example is "only one node answered a final read of x". `least` is the number of nodes that
    must have answered a final read of each key. In addition, every node that was asked must have
    answered, unless it was down.
    """
    answered: dict[str | None, set[tuple[str, int]]] = {op.key: set() for op in history}
    silent = []
    for op in history:
        if op.final and op.f in ("read", "poll"):
            reader = ("process", op.process) if op.node is None else ("node", op.node)
            if op.type == "ok":
                answered[op.key].add(reader)
            elif op.error not in DOWN:
                silent.append((op.key, reader))
    for key, readers in answered.items():
        if len(readers) < least:
            what = "only one node answered a" if readers else "no node answered a"
            return f"{what} final read of {key}"
    for key, (noun, number) in silent:
        if (noun, number) not in answered[key]:
            return f"{noun} {number} did not answer its final read of {key}"
    return "" if answered else NOTHING_SUCCEEDED


def _disagree(reads: Sequence[Operation], kind: str) -> str:
    """Describe the final reads of a key if their results differ, or return an empty string.

    The order of a set's elements is ignored.
    """
    answers = [sorted(op.result) if kind == "set" and op.result else op.result for op in reads]
    if len(set(map(canonical, answers))) == 1:
        return ""
    return "; ".join(f"node {op.node} answered {op.result!r}" for op in reads)


def _lacks(history: Sequence[Operation], key: str | None, answer: Any, kind: str) -> str:
    """Return a message if `answer`, the final value of `key`, cannot result from the key's updates.

    For example, a set may lack an acknowledged element, or a counter may exceed the sum of all
    increments. Return "" if the value is possible. If `kind` is "register", every value counts as
    possible.
    """
    if kind == "register":
        return ""
    key_ops = [op for op in history if op.key == key]
    # An element is added only once, so it may be absent if a remove may have succeeded.
    removed = {canonical(op.value) for op in key_ops if op.f == "remove" and op.type != "fail"}
    updates = [op for op in key_ops if is_update(op) and op.f != "remove"]
    required = [
        op.value for op in updates if op.type == "ok" and canonical(op.value) not in removed
    ]
    optional = [op.value for op in updates if op.type == "info" or canonical(op.value) in removed]
    if kind == "set":
        present = {canonical(value) for value in answer or ()}
        missing = [value for value in required if canonical(value) not in present]
        extra = present - {canonical(value) for value in (*required, *optional)}
        problem = f"without {missing[:3]} of {len(required)} acknowledged, with {len(extra)} that nobody added"
        return problem if missing or extra else ""
    low = sum(required) + sum(value for value in optional if value < 0)
    high = sum(required) + sum(value for value in optional if value > 0)
    if low <= (answer or 0) <= high:
        return ""
    return (
        f"{answer!r}, where what was acknowledged, with what may have been, gives {low} to {high}"
    )
