"""Check a history against every consistency level and find the strongest one that holds.

The ordered list of levels is called the ladder: linearizable, sequential, causal memory (CM),
causal consistency (CC) and the four session guarantees. Causal convergence (CCv) is neither
stronger nor weaker than CM. The order is from Viotti and Vukolic, "Consistency in non-transactional
distributed storage systems", ACM Computing Surveys 2016.
"""

from collections.abc import Sequence
from typing import Any

import msgspec

from capray.measures.checkers.linearizability.check import (
    DEFAULT_BUDGET,
    by_key,
    check_linearizable,
)
from capray.measures.checkers.specs.base import REGISTERS, Model
from capray.measures.checkers.verdict import AT_LEAST, PROGRAM_ORDER, Status, Verdict
from capray.measures.checkers.weak.causal import check_causal_levels
from capray.measures.checkers.weak.sequential import check_sequential
from capray.measures.checkers.weak.sessions import sessions_verdicts
from capray.record.record import Operation

_CHAIN = ("linearizable", "sequential", "causal", "causal-consistency")


class Ladder(msgspec.Struct):
    """The verdicts of one history on all consistency levels.

    `levels` lists the verdicts, the strongest level first. `strongest` is the text that
    `strongest_valid_level` returns, such as "sequential", "at least causal" or "none".
    """

    strongest: str
    levels: list[Verdict]


def check_all_levels(
    ops: Sequence[Operation],
    model: Model,
    initial: Any = None,
    budget: int = DEFAULT_BUDGET,
    order: Sequence[Any] | None = None,
) -> Ladder:
    """Check a history against every consistency level that applies to its model.

    The causal levels and the session guarantees are checked only for registers. If written values
    repeat, these levels are `unknown` unless a stronger level implies them.

    `order` optionally gives each operation's version in the database, such as an etcd revision. The
    check of sequential consistency tries that order first.
    """
    levels = [check_linearizable(ops, model, initial, budget)]
    whole = check_sequential(ops, model, initial, budget, order)
    enforce_program_order(levels[0], whole)
    levels.append(whole)
    if whole.status == "unknown" and len({op.key for op in ops}) > 1:
        levels.append(_sequential_by_key(ops, model, initial, budget))
    if model.name in REGISTERS:
        levels += list(check_causal_levels(ops, initial).values())
        levels += sessions_verdicts(ops, initial)
    _imply(levels)
    return Ladder(strongest_valid_level(levels), levels)


def enforce_program_order(whole: Verdict, in_turn: Verdict) -> None:
    """Mark a valid linearizability verdict as invalid if sequential consistency is violated.

    `whole` is the verdict on linearizability, which is changed in place. `in_turn` is the verdict
    on sequential consistency.

    The linearizability checker treats two operations as concurrent if one begins at the instant at
    which the other completes, even within one process. Coarse clocks make such ties common, and
    they can hide a violation of program order.
    """
    if whole.status == "valid" and in_turn.status == "invalid":
        whole.status, whole.algorithm, whole.evidence = "invalid", PROGRAM_ORDER, in_turn.evidence


def _sequential_by_key(
    ops: Sequence[Operation], model: Model, initial: Any, budget: int
) -> Verdict:
    groups = by_key(ops)
    verdicts = [
        check_sequential(group, model, initial, budget // len(groups)) for group in groups.values()
    ]
    statuses = {verdict.status for verdict in verdicts}
    status: Status
    if "invalid" in statuses:
        status = "invalid"
    elif "unknown" in statuses:
        status = "unknown"
    else:
        status = "valid"
    return Verdict(
        status=status,
        consistency="sequential-by-key",
        algorithm="each key apart",
        ops=len(ops),
        keys=len(groups),
        states=sum(verdict.states for verdict in verdicts),
        by_key=True,
        note=(
            "Each key was checked separately. This is weaker than sequential consistency, "
            "which does not compose across keys."
        ),
    )


def _imply(levels: list[Verdict]) -> None:
    """Change each unknown verdict in `levels` to valid if a stronger level is valid.

    Linearizability implies every level. Sequential consistency implies the three causal levels, and
    causal memory implies causal consistency. Only linearizability implies the session guarantees,
    because they are judged in real time.
    """
    held = ""
    for name in _CHAIN:
        for verdict in levels:
            if verdict.consistency == name:
                if verdict.status == "unknown" and held:
                    verdict.status, verdict.note = "valid", f"implied by {held}"
                held = held or (name if verdict.status == "valid" else "")
    for verdict in levels:
        is_implied = held == "linearizable" or (
            held == "sequential" and verdict.consistency == "causal-convergence"
        )
        if verdict.status == "unknown" and is_implied:
            verdict.status, verdict.note = "valid", f"implied by {held}"


def strongest_valid_level(levels: Sequence[Verdict]) -> str:
    """Return the name of the strongest consistency level that holds, such as "sequential".

    The name begins with "at least" if the verdict on a stronger level is unknown. If no level from
    linearizable to causal consistency holds, the result lists the other guarantees that hold. If
    nothing was shown to hold, it is "none" or "unknown".
    """
    unsure = ""
    for name in _CHAIN:
        for verdict in levels:
            if verdict.consistency == name:
                if verdict.status == "valid":
                    return f"{unsure}{name}"
                if verdict.status == "unknown":
                    unsure = AT_LEAST
    others = [
        v.consistency
        for v in levels
        if v.status == "valid" and v.consistency not in (*_CHAIN, "sequential-by-key")
    ]
    if others:
        return unsure + ", ".join(others)
    return "unknown" if unsure else "none"
