"""Check histories of counters and sets, whose updates commute, against every consistency level.

The checks start from the updates that each read saw. In a set with distinct elements and no
removals, a read's result lists those updates. An update then precedes the reads of its key that saw
it and follows the others, so every level can be decided exactly:

| Level | Requirement |
|---|---|
| linearizable | These edges form no cycle with real-time order. |
| sequential | These edges form no cycle with program order. |
| causal consistency (CC) | Causal order has no cycle, and each read saw its causal past. |
| causal memory, convergence | The same as CC, because commuting updates need no order. |
| PRAM | The same as CC, with the reads of one process at a time. |
| session guarantees | Terry's four guarantees hold for the updates that were seen. |
| regular | Each read saw the updates that were acknowledged before it began. |

If elements are removed, a result does not show why an element is absent.
`set_consistency_levels.py` implements the levels and handles that case.

A counter returns only a total, so the caller supplies a `witness` that lists the updates that each
read saw. The witness is verified: the updates must have the read's key, begin before the read
completes, and add up to its result. A level that holds with the witness is valid, and
`capray.measures.checkers.linearizability.counter_total_bounds` decides the others. Failed updates are
ignored, as are additions with an unknown outcome that no read saw.

Sources: Shapiro, Preguica, Baquero and Zawirski, SSS 2011 (strong eventual consistency);
Burckhardt, "Principles of eventual consistency", 2014 (visibility); Bouajjani, Enea, Guerraoui and
Hamza, POPL 2017 (CC, CM and CCv for any data type); Terry et al. 1994 (session guarantees);
Jepsen's `counter` and `set-full` checkers.
"""

from bisect import bisect_left
from collections.abc import Iterable, Mapping, Sequence

from capray.measures.checkers.linearizability.counter_total_bounds import (
    UNEXPLAINED,
    downgrade_unproven,
    is_update,
    refute_by_totals,
    search_linearization,
)
from capray.measures.checkers.verdict import Evidence, Verdict, end_of, verdict_on
from capray.measures.checkers.weak.set_consistency_levels import (
    check_regular,
    check_set_levels,
    check_set_linearizable,
)
from capray.measures.checkers.weak.set_visibility_solver import (
    CommutingHistory,
    LevelResult,
    iter_set_bits,
)
from capray.record.record import Operation

CAUSAL_LEVELS = ("causal", "causal-convergence", "causal-consistency")
SESSION_LEVELS = ("read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads")
MERGED_LEVELS = ("linearizable", "sequential", *CAUSAL_LEVELS, "PRAM", *SESSION_LEVELS, "regular")
# Maps the position of each successful read to the positions of the updates that it saw.
Seen = Mapping[int, Iterable[int]]


def check_commuting_levels(
    ops: Sequence[Operation], kind: str, witness: Seen | None = None, budget: int = 20_000
) -> dict[str, Verdict]:
    """Return a verdict for each level in `MERGED_LEVELS` on a history of sets or counters.

    `kind` is "set" or "counter". For counters, `witness` lists the updates that each read saw.
    `budget` limits the states of the linearizability search, which runs only if the other checks
    are inconclusive.
    """
    if kind != "counter":
        return _levels(CommutingHistory(ops), budget)
    seen = _verified(ops, witness)
    if seen is None:
        unknown = {
            name: _verdict(name, LevelResult("unknown", None, UNEXPLAINED), ops)
            for name in MERGED_LEVELS
        }
        return downgrade_unproven(ops, unknown, budget)
    return downgrade_unproven(ops, _levels(CommutingHistory(ops, seen), budget), budget)


def _levels(history: CommutingHistory, budget: int) -> dict[str, Verdict]:
    """Check a set's or counter's history against every consistency level.

    Returns a verdict for each name in `MERGED_LEVELS`. If the updates that each read saw do not
    decide linearizability, a search of up to `budget` states tries to decide it.
    """
    judged = check_set_levels(history)
    if isinstance(judged, Evidence):
        judged = dict.fromkeys(MERGED_LEVELS, LevelResult("invalid", judged))
    else:
        judged.update(dict.fromkeys(CAUSAL_LEVELS, judged["causal-consistency"]))
        judged["linearizable"] = (
            check_set_linearizable(history) if history.tells else _broken_below(judged)
        )
    verdicts = {name: _verdict(name, result, history.ops) for name, result in judged.items()}
    if verdicts["linearizable"].status == "unknown":
        verdicts["linearizable"] = search_linearization(history.ops, "set", budget)
    for stronger, weaker in (
        ("linearizable", MERGED_LEVELS),
        ("sequential", (*CAUSAL_LEVELS, "PRAM")),
    ):
        if verdicts[stronger].status == "valid":
            implied = LevelResult("valid", None, f"implied by {stronger}")
            for name in weaker:
                if verdicts[name].status != "valid":
                    verdicts[name] = _verdict(name, implied, history.ops)
    return {name: verdicts[name] for name in MERGED_LEVELS}


def _broken_below(judged: dict[str, LevelResult]) -> LevelResult:
    """Return a violation of a weaker level that also refutes linearizability, or an unknown result.

    `judged` holds the results by level. Only the levels `regular` and `sequential` are considered.
    """
    for name in ("regular", "sequential"):
        if judged[name].status == "invalid":
            return judged[name]
    return LevelResult("unknown")


def check_commuting_linearizable(
    ops: Sequence[Operation], kind: str, witness: Seen | None = None, budget: int = 20_000
) -> Verdict:
    """Check a history of sets or counters for linearizability, and return the verdict.

    `kind` is "set" or "counter". For counters, `witness` lists the updates that each read saw.
    `budget` limits the states of the search, if one is needed. This function is cheaper than
    checking all levels.
    """
    if kind == "counter":
        return _linear_counter(ops, _verified(ops, witness), budget)
    history = CommutingHistory(ops)
    if history.tells and history.thin is None:
        return _verdict("linearizable", check_set_linearizable(history), ops)
    judged = check_regular(history)
    if judged.status == "invalid":
        return _verdict("linearizable", judged, ops)
    verdict = search_linearization(ops, kind, budget)
    if verdict.status != "unknown":
        return verdict
    return check_commuting_levels(ops, kind, witness, budget)["linearizable"]


def _linear_counter(
    ops: Sequence[Operation], seen: dict[int, list[int]] | None, budget: int
) -> Verdict:
    """Check a counter's history for linearizability, and return the verdict.

    `seen` lists the updates that each read saw, or is None if they are unknown. Three methods are
    tried in turn:

    - If no read missed an acknowledged update, try to prove linearizability from `seen`.
    - Try to refute linearizability from the totals that reads returned.
    - Search for a linearization, exploring up to `budget` states.
    """
    is_regular = seen is not None and _all_acknowledged(ops, seen)
    if (
        seen is not None
        and is_regular
        and (judged := check_set_linearizable(CommutingHistory(ops, seen))).status == "valid"
    ):
        return _verdict("linearizable", judged, ops)
    proof = refute_by_totals(ops, ("regular",) if is_regular else ())
    if proof is None:
        return search_linearization(ops, "counter", budget)
    return _verdict("linearizable", LevelResult("invalid", proof), ops, "totals")


def _all_acknowledged(ops: Sequence[Operation], seen: Mapping[int, Sequence[int]]) -> bool:
    """Return whether each read saw every update of its key that was acknowledged before the read
    began.
    """
    ends: dict[str | None, list[int]] = {}
    for op in ops:
        if is_update(op) and op.complete is not None:
            ends.setdefault(op.key, []).append(op.complete)
    for times in ends.values():
        times.sort()
    return all(
        sum([end_of(ops[at]) < ops[read].invoke for at in own])
        == bisect_left(ends.get(ops[read].key, ()), ops[read].invoke)
        for read, own in seen.items()
    )


def visible_updates_by_read(
    ops: Sequence[Operation], kind: str, witness: Seen | None = None
) -> dict[int, list[int]] | None:
    """Return a map from each successful read of a set or counter to the updates that it saw.

    Reads and updates are given by their positions in the history. If `kind` is "counter", the
    answer is the caller's `witness`, after it has been verified against the totals. For a set, the
    answer follows from the elements that each read returned.

    Return None if the updates cannot be determined, for example because the set has removes.
    """
    if kind == "counter":
        return _verified(ops, witness)
    history = CommutingHistory(ops)
    if not history.tells or history.thin is not None:
        return None
    return {
        read: [history.updates[n] for n in iter_set_bits(bits)]
        for read, bits in history.present.items()
    }


def _verdict(
    name: str, judged: LevelResult, ops: Sequence[Operation], algorithm: str = "what was seen"
) -> Verdict:
    return verdict_on(ops, name, algorithm, judged.evidence, judged.status, judged.note)


def _verified(ops: Sequence[Operation], witness: Seen | None) -> dict[int, list[int]] | None:
    """Check that the updates that `witness` lists for each counter read add up to its total.

    Returns the witness with each list sorted, or None if it is missing or wrong for any read.
    """
    seen: dict[int, list[int]] = {}
    for i, op in enumerate(ops):
        if op.f == "read" and op.type == "ok":
            if witness is None or i not in witness:
                return None
            seen[i] = sorted(set(witness[i]))
            if any(
                not is_update(ops[at]) or ops[at].key != op.key or ops[at].invoke > end_of(op)
                for at in seen[i]
            ):
                return None
            if sum(ops[at].value for at in seen[i]) != (op.result or 0):
                return None
    return seen
