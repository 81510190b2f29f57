"""Check one history against a consistency level.

This module implements `capray.check`, and `capray check` uses its parts. It infers the data type
(the model) and the initial value if the caller does not give them, runs the checker for the level,
and adds evidence and notes to the verdict.
"""

from collections.abc import Collection, Sequence
from typing import Any

from msgspec.structs import replace

from capray.errors import invalid_value, unknown_name
from capray.measures.checkers import CHECKERS, DEFAULT_BUDGET
from capray.measures.checkers.consistency_levels import (
    Ladder,
    check_all_levels,
    enforce_program_order,
)
from capray.measures.checkers.linearizability.evidence import explain
from capray.measures.checkers.specs.base import REGISTERS, Model, reject_every_call
from capray.measures.checkers.specs.builtin import MODELS, model_named
from capray.measures.checkers.specs.infer import infer_model
from capray.measures.checkers.specs.interpret_update_results import (
    describe_update_results,
    interpret_transaction_results,
    interpret_update_results,
    model_with_totals,
)
from capray.measures.checkers.transactions import ALL_LEVELS, LEVELS, isolation
from capray.measures.checkers.transactions.level_names import translate_level_name
from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import Verdict, end_of
from capray.measures.checkers.weak.sequential import check_sequential, ties_in_a_process
from capray.record.importers.operation_aliases import normalize_operation_names, rename_for_model
from capray.record.initial_values import HistoryWithInitialValue
from capray.record.lasting_writes import without_lasting_ttls
from capray.record.operation_kinds import BLIND_UPDATES
from capray.record.record import Operation

LADDER = "ladder"
CONSISTENCIES = (*CHECKERS, LADDER)
TRANSACTION_MODELS = ("transactions", "rw-register")  # rw-register is Elle's name.
_AS_LEVEL = {"linearizable": LEVELS[0], LADDER: LEVELS[0], "sequential": LEVELS[1]}
ONLY_UPDATES = "Only updates succeeded, and without a successful read nothing can contradict them."
_NO_READ_AFTER_UPDATE = "Every read after an update failed, so nothing can contradict the updates."
# In these models a later update does not replace an earlier one, so each update can be lost.
_ACCUMULATING = ("set", "counter", "list-append")
_TIES_UNCHECKED = (
    "Some operations begin at the instant at which the same process's previous operation ends. "
    "They were taken as concurrent, because the check of their order reached the search's limit."
)


def _ask(
    ops: list[Operation],
    model: Model,
    initial: Any,
    consistency: str,
    budget: int,
    order: list[Any] | None,
) -> Verdict | Ladder:
    """Run the checker for `consistency`, or the checkers of all levels if it is "ladder".

    `order` is the database's own version order, which `check_sequential` tries first.
    """
    if model.step is reject_every_call and model.judge is not None:
        return model.judge(ops, initial, consistency)
    if consistency == LADDER:
        return check_all_levels(ops, model, initial, budget, order)
    if consistency == "sequential" and order is not None:
        return check_sequential(ops, model, initial, budget, order)
    verdict = CHECKERS[consistency](ops, model, initial, budget)
    if consistency == "linearizable" and verdict.status == "valid" and ties_in_a_process(ops):
        in_turn = check_sequential(ops, model, initial, budget // 4)
        enforce_program_order(verdict, in_turn)
        if in_turn.status == "unknown":
            verdict.note = _TIES_UNCHECKED
    if (
        verdict.status != "valid"
        and consistency != "linearizable"
        and _rewrites_initial(ops, initial)
    ):
        # A read of the initial value does not identify its writer here, which the weak checkers
        # rely on. A linearizable history satisfies every weaker level, so try that.
        whole = CHECKERS["linearizable"](ops, model, initial, budget)
        return replace(whole, consistency=consistency) if whole.status == "valid" else verdict
    return verdict


def _rewrites_initial(ops: Sequence[Operation], initial: Any) -> bool:
    """Return whether the initial value is not None and some operation writes it again."""
    return initial is not None and any(
        op.f == "write" and canonical(op.value) == canonical(initial) for op in ops
    )


def _summary(answer: Ladder) -> Verdict:
    """Return the verdict on linearizability from `answer`, which holds the verdicts on all levels.

    The returned verdict's `states` is changed to the number of search states of all levels
    together.
    """
    first = answer.levels[0]
    first.states = sum(level.states for level in answer.levels)
    return first


def infer_initial(ops: Sequence[Operation], model: Model, real_time: bool = True) -> Any:
    """Return the value that all keys probably held before the history began.

    For example, if a register is read as 0 before any write of 0 began, the result is 0. The
    model's default is returned instead in these cases:

    - The model is not a register.
    - No value, or more than one value, was read before it was written.
    - The value looks like the result of a bug, for example because its write failed.

    Pass `real_time=False` for consistency levels that ignore real time. A value then qualifies only
    if it is never written to its key.
    """
    seen = _unwritten(ops, real_time) if model.name in REGISTERS else []
    if len({canonical(op.result if op.f == "read" else op.value[0]) for op in seen}) != 1:
        return model.initial
    value = seen[0].result if seen[0].f == "read" else seen[0].value[0]
    return model.initial if _comes_from_elsewhere(ops, seen, value) else value


def initial_for(ops: Sequence[Operation], model: Model, consistency: str) -> Any:
    """Return the value that all keys probably held before the history began.

    If the level `consistency` is linearizable, this may be a value that was read before it was
    written. Other levels ignore real time, so the value must never be written to its key.
    """
    return infer_initial(ops, model, real_time=consistency == "linearizable")


def _unwritten(ops: Sequence[Operation], real_time: bool) -> list[Operation]:
    """Return the reads and successful compare-and-sets that observed a value too early.

    Too early means before any write of that value to the key began, which suggests that it is the
    initial value. If `real_time` is false, the value must never be written to the key at all.
    """
    begun: dict[Any, int] = {}
    for op in ops:
        if op.type != "fail" and op.f != "read":
            written = op.value[1] if op.f == "cas" and _is_pair(op.value) else op.value
            name = op.key, canonical(written)
            begun[name] = min(op.invoke, begun.get(name, op.invoke)) if real_time else 0
    early = []
    for op in ops:
        looked = op.f == "read" or (op.f == "cas" and op.result is not False and _is_pair(op.value))
        if op.type == "ok" and op.complete is not None and looked:
            value = op.result if op.f == "read" else op.value[0]
            if begun.get((op.key, canonical(value)), op.complete + 1) > op.complete:
                early.append(op)
    return early


def _comes_from_elsewhere(ops: Sequence[Operation], seen: Sequence[Operation], value: Any) -> bool:
    """Return whether `value`, which looks like the initial value, more likely results from a bug.

    `seen` lists the operations that observed the value. A value that was observed on several keys
    is trusted. A value that was observed on only one key counts as a bug in these cases:

    - It was written to another key.
    - A write of it to this key failed.
    - It differs from a value written to this key only in type, as "7" differs from 7.
    """
    keys = {op.key for op in seen}
    if len(keys) > 1:
        return False
    for op in ops:
        if op.f == "write":
            same = canonical(op.value) == canonical(value)
            if same and (op.type == "fail") == (op.key in keys):
                return True
            if op.key in keys and not same and str(op.value) == str(value):
                return True
    return False


def _is_pair(value: Any) -> bool:
    return isinstance(value, (list, tuple)) and len(value) == 2


def validate_consistency_level(consistency: str, known: Collection[str]) -> None:
    """Raise InputError unless `consistency` is one of the level names in `known`."""
    if consistency == "repeatable-read":
        raise invalid_value(
            "consistency",
            consistency,
            (
                "snapshot-isolation (PostgreSQL's REPEATABLE READ) or serializable (which "
                "differs from the SQL standard's REPEATABLE READ only for predicate reads)"
            ),
        )
    if consistency not in known:
        raise unknown_name("consistency", consistency, known, "a consistency or isolation level")


def are_transactions(ops: Sequence[Operation], model: str | None, consistency: str) -> bool:
    """Return whether the history must be checked for transaction isolation rather than as
    operations on single objects.
    """
    if model in TRANSACTION_MODELS or consistency in ALL_LEVELS:
        return True
    functions = {op.f for op in ops}
    return model in (None, "list-append") and "txn" in functions and "range" not in functions


def level_for(consistency: str) -> str:
    """Return the isolation level that corresponds to `consistency`, such as strict-serializable for
    linearizable.

    Raise InputError if the level does not apply to transactions.
    """
    level = _AS_LEVEL.get(consistency, consistency)
    if level not in ALL_LEVELS:
        raise invalid_value(
            "consistency", consistency, f"{', '.join(ALL_LEVELS)} or ladder for transactions"
        )
    return level


def check(
    history: Sequence[Operation],
    consistency: str = "linearizable",
    model: str | None = None,
    initial: Any = None,
    budget: int = DEFAULT_BUDGET,
) -> Verdict:
    """Check whether a history satisfies a consistency model or a transaction isolation level.

    Args:
        history: The operations, from a simulation or from a file that another tool recorded.
        consistency: The level to check. For single objects the level is `linearizable`,
            `sequential`, `causal`, `causal-convergence`, `causal-consistency`, `read-your-writes`,
            `monotonic-reads`, `monotonic-writes` or `writes-follow-reads`. For transactions the
            level is `strict-serializable`, `strong-session-serializable`, `serializable`,
            `strong-session-snapshot-isolation`, `snapshot-isolation`, `read-committed` or
            `read-uncommitted`. Elle's names for these levels, such as `strong-serializable`, are
            accepted too.
        model: The data type of each key, such as `register`, `counter`, `set` or `queue`, or
            `package.module:name` for a model of your own. By default the data type is inferred from
            the operations, and common synonyms such as `GET` and `Put` are recognized.
        initial: The value of each key before the history began. By default the initial value is
            inferred, unless `read_history` has read a format that defines it.
        budget: The number of states that a search may explore before it gives up.

    Returns:
        A `Verdict` whose `status` is `valid`, `invalid` or `unknown`. An invalid verdict shows the
        violation in its field `evidence`. The status is `unknown` if the search reached its limit
        of states or if the consistency level cannot be decided for this kind of history. It is
        also `unknown` if there is nothing to check, as in a history without a successful read. The
        verdict's `note` gives the reason.

    Raises:
        InputError: The consistency level or the data type is unknown, no data type fits the
            operations, or a transaction is malformed.

    Example:
        >>> from capray import simulate
        >>> history = simulate({"policy": "etcd", "nodes": 3, "duration": "2s"}).history
        >>> check(history).status, check(history, "causal").status
        ('valid', 'valid')
    """
    verdict, is_vacuous = _check(history, consistency, model, initial, budget)
    return replace(verdict, status="unknown") if is_vacuous else verdict


def check_formally(
    history: Sequence[Operation], consistency: str = "linearizable", budget: int = DEFAULT_BUDGET
) -> Verdict:
    """Check a history as `check` does, but call it valid if it has nothing to check.

    This suits a part of a history, and a trial whose lack of successes is judged separately.
    """
    verdict, _ = _check(history, consistency, None, None, budget)
    return verdict


def _check(
    history: Sequence[Operation], consistency: str, model: str | None, initial: Any, budget: int
) -> tuple[Verdict, bool]:
    """Return the formal verdict, and whether it is valid only because nothing could be checked."""
    consistency = translate_level_name(consistency)
    validate_consistency_level(consistency, CHECKERS)
    if are_transactions(history, model, consistency):
        level = level_for(consistency)
        ops = interpret_transaction_results(history)
        guess = True
        if initial is None and isinstance(history, HistoryWithInitialValue):
            initial = history.initial
            guess = False
        result = isolation(ops, initial, budget, guess, session_snapshot=level not in LEVELS)
        judged = result.verdict(level)
        vacuity = describe_vacuity(ops, judged)
        return _with_notes(judged, [vacuity]), bool(vacuity)
    if model is None or model in MODELS:  # A custom model may define its own writes with a TTL.
        history = without_lasting_ttls(history)
    chosen = model_named(
        infer_model(normalize_operation_names(history)) if model is None else model
    )
    history = rename_for_model(history, chosen.functions)
    start = initial_for(history, chosen, consistency) if initial is None else initial
    ops, spec = interpret_update_results(history, chosen), model_with_totals(history, chosen, start)
    verdict = _ask(ops, spec, start, consistency, budget, None)
    assert isinstance(verdict, Verdict)
    explain(ops, spec, start, verdict)
    notes = describe_update_results(history, spec, verdict.status)
    vacuity = describe_vacuity(history, verdict, spec)
    gap = vacuity or describe_unread_keys(history, verdict, spec)
    return _with_notes(verdict, [gap, *notes]), bool(vacuity)


def describe_vacuity(ops: Sequence[Operation], verdict: Verdict, model: Model | None = None) -> str:
    """Return a warning if the verdict is valid only because there was nothing to check, or "".

    An example is a history in which no read succeeded. `model` is None for transactions.
    """
    if verdict.status != "valid":
        return ""
    if not any(op.type == "ok" for op in ops):
        what = "transactions committed" if model is None else "operations succeeded"
        return f"None of the {len(ops)} {what}, so there was nothing to check."
    if model is None or not _checks_only_reads(model):
        return ""
    reads = [op for op in ops if op.f not in BLIND_UPDATES]
    if not any(op.type == "ok" for op in reads):
        return ONLY_UPDATES
    first_update: dict[str | None, int] = {}
    for op in ops:
        if op.f in BLIND_UPDATES and op.type != "fail":
            first_update[op.key] = min(op.invoke, first_update.get(op.key, op.invoke))
    later = [op for op in reads if op.key in first_update and end_of(op) >= first_update[op.key]]
    has_cas = any(op.type == "ok" and op.f == "cas" for op in reads)  # A cas is an update too.
    if later and not has_cas and not any(op.type == "ok" for op in later):
        return _NO_READ_AFTER_UPDATE
    return ""


def describe_unread_keys(ops: Sequence[Operation], verdict: Verdict, model: Model) -> str:
    """Return a warning if the history cannot show whether a key's last update was lost, or "".

    That is the case if no successful read began after the key's last acknowledged update. Only a
    valid verdict gets the warning.

    For a register, the warning also requires that such a read was attempted, because most histories
    of a register simply end with a write.
    """
    if verdict.status != "valid" or not _checks_only_reads(model):
        return ""
    last_update: dict[str | None, int] = {}
    for op in ops:
        if op.f in BLIND_UPDATES and op.type == "ok":
            last_update[op.key] = max(end_of(op), last_update.get(op.key, end_of(op)))
    later = [
        op
        for op in ops
        if op.f not in BLIND_UPDATES and op.key in last_update and op.invoke >= last_update[op.key]
    ]
    unread = set(last_update) if model.name in _ACCUMULATING else {op.key for op in later}
    unread -= {op.key for op in later if op.type == "ok"}
    if not unread:
        return ""
    first = min(key or "" for key in unread)
    keys = f" of {len(unread):,} keys, such as {first}" if len(unread) > 1 else f" of {first}"
    return (
        f"No successful read began after the last acknowledged update{keys if first else ''}, so "
        "this history cannot show whether that update was lost."
    )


def _checks_only_reads(model: Model) -> bool:
    """Return whether `model` checks only the results of reads, and ignores those of updates.

    This is false, for example, for a counter whose increments return the total.
    """
    return MODELS.get(model.name) is model and model.name != "versioned-register"


def _with_notes(verdict: Verdict, notes: Sequence[str]) -> Verdict:
    return replace(verdict, note="\n".join(filter(None, (verdict.note, *notes))))
