"""Counters and sets whose updates commute: the consistency that fits the updates each read saw.

Decides: the verdict on every level of the ladder for such histories: reads, and updates of any
other name (`write`, `add`, `increment`).
May not know: replicas, versions, policies.
Sources: Shapiro, Preguica, Baquero and Zawirski, SSS 2011 (strong eventual consistency);
Burckhardt, "Principles of eventual consistency", 2014 (visibility); Bouajjani, Enea, Guerraoui and
Hamza, POPL 2017 (CC, CM, CCv for any type, by a causal order); Terry et al. 1994 (sessions);
Jepsen's checkers `counter` (an answer lies between what is certain and what is possible) and
`set-full`.

A set of distinct elements, from which none is removed, tells what each read saw. Then every level
is decided exactly: updates commute, and each update and read of one key are ordered (seen: before,
not seen: after).

| level | what it asks |
|---|---|
| linearizable, sequential | no cycle with real time, with the processes' own orders |
| causal consistency (CC) | no cycle of program order and `seen before its read`; a read saw its past |
| causal memory, convergence | no more than that: updates that commute need no order |
| PRAM | the same with one process's reads alone |
| sessions | Terry's, by what was seen |
| regular | what was acknowledged before the read began was seen |

Where elements are removed, an answer does not tell why one is not in it: see
set_consistency_levels.py, which has all levels. A counter tells a total only. `witness` says which
updates each read saw; it is verified, not believed: they are of that key, asked before the read was
over, and add up to its answer. What holds by it is valid; what does not is left to
checkers/linearizability/counter_total_bounds.py. Updates that failed are none; an `info` update
that no read saw may never have happened.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Mapping, Sequence

from capray.checkers.linearizability.counter_total_bounds import (
    UNEXPLAINED,
    downgrade_unproven,
    is_update,
    refute_by_totals,
    search_linearization,
)
from capray.checkers.verdict import Evidence, Verdict, end_of, verdict_on
from capray.checkers.weak.set_consistency_levels import (
    check_regular,
    check_set_levels,
    check_set_linearizable,
)
from capray.checkers.weak.set_visibility_solver import CommutingHistory, LevelResult, iter_set_bits
from capray.record.record import Operation

CAUSAL_LEVELS = ("causal", "causal-convergence", "causal-consistency")
SESSION_LEVELS = ("read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads")
MERGED_LEVELS = ("linearizable", "sequential", *CAUSAL_LEVELS, "PRAM", *SESSION_LEVELS, "regular")
Seen = Mapping[int, Iterable[int]]  # position of an ok read -> positions of the updates that it saw


def check_commuting_levels(
    ops: Sequence[Operation], kind: str, witness: Seen | None = None, budget: int = 20_000
) -> dict[str, Verdict]:
    """The verdicts on MERGED_LEVELS of a history of sets (kind `set`) or counters (`counter`; see
    `witness` above). `budget`: configurations that the search for a linearization may look at,
    where what was seen does not decide."""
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


def _levels(story: CommutingHistory, budget: int) -> dict[str, Verdict]:
    """The verdicts by what each read saw."""
    judged = check_set_levels(story)
    if isinstance(judged, Evidence):
        judged = dict.fromkeys(MERGED_LEVELS, LevelResult("invalid", judged))
    else:
        judged.update(dict.fromkeys(CAUSAL_LEVELS, judged["causal-consistency"]))
        judged["linearizable"] = (
            check_set_linearizable(story) if story.tells else _broken_below(judged)
        )
    verdicts = {name: _verdict(name, one, story.ops) for name, one in judged.items()}
    if verdicts["linearizable"].status == "unknown":
        verdicts["linearizable"] = search_linearization(story.ops, "set", budget)
    for stronger, weaker in (
        ("linearizable", MERGED_LEVELS),
        ("sequential", (*CAUSAL_LEVELS, "PRAM")),
    ):
        if verdicts[stronger].status == "valid":
            implied = LevelResult("valid", None, f"implied by {stronger}")
            for name in weaker:
                if verdicts[name].status != "valid":
                    verdicts[name] = _verdict(name, implied, story.ops)
    return {name: verdicts[name] for name in MERGED_LEVELS}


def _broken_below(judged: dict[str, LevelResult]) -> LevelResult:
    """What breaks `regular` or `sequential` breaks linearizability, too; else it takes a search."""
    for name in ("regular", "sequential"):
        if judged[name].status == "invalid":
            return judged[name]
    return LevelResult("unknown")


def check_commuting_linearizable(
    ops: Sequence[Operation], kind: str, witness: Seen | None = None, budget: int = 20_000
) -> Verdict:
    """The first of check_commuting_levels alone, which costs less."""
    if kind == "counter":
        return _linear_counter(ops, _verified(ops, witness), budget)
    story = CommutingHistory(ops)
    if story.tells and story.thin is None:
        return _verdict("linearizable", check_set_linearizable(story), ops)
    judged = check_regular(story)
    if judged.status == "invalid":
        return _verdict("linearizable", judged, ops)
    verdict = search_linearization(ops, kind, budget)
    if verdict.status != "unknown":
        return verdict
    return check_commuting_levels(ops, kind, witness, budget)["linearizable"]


def _linear_counter(
    ops: Sequence[Operation], seen: dict[int, list[int]] | None, budget: int
) -> Verdict:
    """By what was seen, else by the totals; a read that lacks what was acknowledged says at once
    that what was seen shows no linearization."""
    told = seen is not None and _all_acknowledged(ops, seen)
    if (
        seen is not None
        and told
        and (judged := check_set_linearizable(CommutingHistory(ops, seen))).status == "valid"
    ):
        return _verdict("linearizable", judged, ops)
    proof = refute_by_totals(ops, ("regular",) if told else ())
    if proof is None:
        return search_linearization(ops, "counter", budget)
    return _verdict("linearizable", LevelResult("invalid", proof), ops, "totals")


def _all_acknowledged(ops: Sequence[Operation], seen: Mapping[int, Sequence[int]]) -> bool:
    """Whether each read saw every update that was acknowledged before it began."""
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
    """For each ok read the positions of the updates that it saw; None where answers and witness do
    not tell."""
    if kind == "counter":
        return _verified(ops, witness)
    story = CommutingHistory(ops)
    if not story.tells or story.thin is not None:
        return None
    return {
        read: [story.updates[n] for n in iter_set_bits(bits)]
        for read, bits in story.present.items()
    }


def _verdict(
    name: str, judged: LevelResult, ops: Sequence[Operation], algorithm: str = "what was seen"
) -> Verdict:
    return verdict_on(ops, name, algorithm, judged.evidence, judged.status, judged.note)


def _verified(ops: Sequence[Operation], witness: Seen | None) -> dict[int, list[int]] | None:
    """The witness, if it explains the total of every read; else None."""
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
