"""Check which consistency levels one trial reached.

`check_trial_levels` returns a verdict for each of `LEVELS`.

- The hierarchy follows Viotti and Vukolic, "Consistency in non-transactional distributed storage
  systems", ACM Computing Surveys 2016. Linearizability implies sequential consistency, which
  implies causal memory (`causal`). Causal memory implies PRAM and causal consistency (CC).
- `regular` is outside that chain. It means that no read returns a value that was overwritten before
  the read began. This is Lamport's regular register ("On interprocess communication", 1986) for
  many writers, in the weak form MWReg-weak of Shao, Welch, Pierce and Lee (SIAM J. Comput. 2011).
- The session guarantees (Terry 1994) are defined in docs/reference/metrics.md. Real time decides
  which write overwrites another, which is stricter than the database's write order that the papers
  use. Only linearizability therefore implies the session guarantees.
- `eventual` means that the final reads of a key return the same value at every node
  (capray.measures.checkers.weak.eventual).
- Counters and sets have their own checker (capray.measures.checkers.weak.commuting), because their updates
  overwrite nothing.

A read that returns siblings, which are several values of one register, violates `linearizable`,
`sequential` and `regular`. The other levels treat such a read as follows:

- For the causal levels and PRAM, the process reads each sibling in order and then again in reverse.
  CC allows concurrent siblings but not a causally overwritten sibling. Causal memory and PRAM allow
  neither, because a process must see the writes in one order.
- For the session guarantees, the read returns the sibling whose write began last, because those
  guarantees only ask whether a write was missed.
"""

from collections.abc import Sequence
from typing import Any

import msgspec

from capray.measures.checkers.linearizability.check import check_linearizable
from capray.measures.checkers.specs.builtin import model_named
from capray.measures.checkers.verdict import Evidence, Status, Verdict, require_success
from capray.measures.checkers.weak.causal import check_causal_levels, check_pram
from capray.measures.checkers.weak.eventual import check_eventual
from capray.measures.checkers.weak.sequential import check_sequential, version_order
from capray.measures.checkers.weak.sessions import sessions_verdicts
from capray.measures.consistency.commuting import check_commuting_trial, infer_set_or_counter
from capray.measures.consistency.staleness import stale_reads
from capray.record.record import Operation, Record

# The number of search configurations per level and trial. A check that needs more is `unknown`.
BUDGET = 20_000
SESSIONS = ("read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads")
# Each level implies the next, and the last implies both levels of BESIDE.
CHAIN = ("linearizable", "sequential", "causal")
BESIDE = ("causal-consistency", "PRAM")
LEVELS = (*CHAIN, "causal-convergence", *BESIDE, *SESSIONS, "regular", "eventual")
IMPLIES = {"linearizable": LEVELS[:-1], "sequential": ("causal", *BESIDE), "causal": BESIDE}


def check_trial_levels(record: Record) -> dict[str, Verdict]:
    """Check a trial's history at every consistency level, and return the verdicts by level."""
    verdicts = _check_levels(record)
    return {name: require_success(verdicts[name], record.history) for name in verdicts}


def _check_levels(record: Record) -> dict[str, Verdict]:
    history, register = record.history, model_named("register")
    if has_merge_versions(record):
        return {
            **check_commuting_trial(record, BUDGET),
            "eventual": check_eventual(history, infer_set_or_counter(history)),
        }
    plain = split_sibling_reads(history)
    verdicts = dict(check_causal_levels(plain))
    verdicts.update({v.consistency: v for v in sessions_verdicts(keep_newest_siblings(history))})
    if siblings := [i for i, op in enumerate(history) if is_siblings(op)]:
        for name in ("linearizable", "sequential", "regular"):
            verdicts[name] = _siblings(name, history, siblings)
    else:
        order = version_order(history, store_write_order(record))
        verdicts["linearizable"] = check_linearizable(history, register, None, BUDGET)
        verdicts["sequential"] = check_sequential(history, register, None, BUDGET, order)
        verdicts["regular"] = check_no_stale_reads(history)
    verdicts["PRAM"], verdicts["eventual"] = (
        check_pram(plain, None, verdicts["causal"]),
        check_eventual(history),
    )
    for strong, weaker in IMPLIES.items():
        for name in weaker:
            if verdicts[strong].status == "valid" and verdicts[name].status == "unknown":
                verdicts[name] = Verdict(
                    status="valid", consistency=name, note=f"implied by {strong}"
                )
    return verdicts


def has_merge_versions(record: Record) -> bool:
    """Return whether a trial's replicas merge updates, as those of a counter or a set do."""
    return any(version.kind == "merge" for version in record.versions or ())


def is_siblings(op: Operation) -> bool:
    """Return whether `op` is a successful read that returned a list of siblings."""
    return op.f == "read" and op.type == "ok" and isinstance(op.result, (list, tuple))


def split_sibling_reads(history: Sequence[Operation]) -> list[Operation]:
    """Return the history with each read of siblings replaced by single-value reads.

    The siblings are read in order and then in reverse, so that each is read after every other.
    """
    out: list[Operation] = []
    for op in history:
        answers = (*op.result, *op.result[-2::-1]) if is_siblings(op) else (op.result,)
        out += [msgspec.structs.replace(op, result=answer) for answer in answers]
    return out


def keep_newest_siblings(history: Sequence[Operation]) -> list[Operation]:
    """Return the history with each read of siblings reduced to the sibling whose write began last."""
    write_starts = {(op.key, op.value): op.invoke for op in history if op.f == "write"}

    def newest(op: Operation) -> Operation:
        ranked = [(write_starts.get((op.key, value), -1), value) for value in op.result]
        return msgspec.structs.replace(op, result=max(ranked, default=(0, None))[1])

    return [newest(op) if is_siblings(op) else op for op in history]


def _broken(history: Sequence[Operation], problem: str, positions: list[int]) -> Evidence:
    """Build the evidence for the violating reads at `positions`, and highlight the first read."""
    first = history[positions[0]]
    return Evidence(
        problem=problem,
        key=first.key,
        operations=positions[:20],
        offending=positions[:1],
        start_us=first.invoke,
        end_us=first.complete,
    )


def _siblings(name: str, history: Sequence[Operation], positions: list[int]) -> Verdict:
    first = history[positions[0]]
    problem = f"{len(positions)} reads answered several values, the first {first.result!r} to process {first.process}: a register has one"
    evidence = _broken(history, problem, positions)
    return Verdict(status="invalid", consistency=name, ops=len(history), evidence=evidence)


def check_no_stale_reads(history: Sequence[Operation]) -> Verdict:
    """Check the level `regular`, which holds if no read is stale."""
    stale = stale_reads(history, None)
    status: Status
    if stale is None:
        status = "unknown"
    elif stale:
        status = "invalid"
    else:
        status = "valid"
    verdict = Verdict(
        status=status,
        consistency="regular",
        algorithm="real-time order",
        ops=len(history),
    )
    if stale:
        op = history[stale[0].position]
        problem = f"{len(stale)} stale reads, the first: process {op.process} read {op.result!r}, overwritten {stale[0].age_us} us before it asked"
        verdict.evidence = _broken(history, problem, [read.position for read in stale])
    return verdict


def store_write_order(record: Record) -> dict[tuple[str | None, Any], Any]:
    """Return the database's own ordering key for each written (key, value) pair.

    Checkers use this order as a candidate that they verify, and never trust it.
    """
    places: dict[tuple[str | None, Any], Any] = {}
    for version in record.versions or ():
        if version.kind != "discard":
            places.setdefault((version.key, version.value), version.order)
    return places
