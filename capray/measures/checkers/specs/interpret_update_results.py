"""Interpret the results that updates returned, before a history is checked.

An update that returned false or "no" changed nothing, so it is treated as failed. A compare-and-set
and an `acquire` are exceptions, because their negative result is an observation: the register held
another value, or the lock was held. An increment may return the counter's total, which is then
checked too. Results that no model checks are reported in a note. A successful update whose result
is an error message raises InputError, because only the user knows whether it took effect.

Sources: Redis' commands (SADD, SREM and SETNX return 0 or 1, and INCRBY and HINCRBY return the new
total) and Java's concurrency classes (getAndIncrement returns the old total, and offer and tryLock
return a Boolean).
"""

from collections.abc import Sequence
from typing import Any

import msgspec

from capray.errors import InputError
from capray.measures.checkers.specs.base import ILLEGAL, Call, Model, State
from capray.measures.checkers.specs.builtin import MODELS
from capray.measures.checkers.value_equality import canonical
from capray.record.importers.operation_aliases import canonical_operation_name
from capray.record.importers.outcome_aliases import looks_like_error
from capray.record.operation_kinds import BLIND_UPDATES
from capray.record.record import Operation

_LOOKED_AT = ("cas", "acquire")
# The types of results that a model checks, by model and update.
_CHECKED: dict[tuple[str, str], tuple[type, ...]] = {
    ("versioned-register", "write"): (list, tuple),
    ("versioned-register", "cas"): (list, tuple),
    ("log", "append"): (int,),
}
# Updates whose yes or no may describe the state: whether the element was new, or the key existed.
_DESCRIBE_STATE = frozenset(
    (("set", "add"), ("set", "remove"), ("register", "delete"), ("cas-register", "delete"))
)
_MAY_REFUSE = BLIND_UPDATES | {"release", "transfer"}
# For these updates, a result of 0 means no and 1 means yes.
_MAY_COUNT = frozenset(("add", "remove", "enqueue", "release", "delete"))
_WORDS = {"true": True, "false": False, "yes": True, "no": False}
_ACKNOWLEDGEMENTS = frozenset(("ok", "queued", "success", "done", "stored", "ack", "acked"))
ADDS = ("add", "increment", "decrement")


def interpret_update_results(ops: Sequence[Operation], model: Model) -> list[Operation]:
    """Return a copy of `ops` in which the updates that the database rejected have the type fail.

    An update counts as rejected if it returned a negative answer, such as false or "no".

    A compare-and-set and an acquire are exceptions, because their negative answer reveals the
    object's state. They keep their type, and their result becomes a Boolean. For a custom model, no
    operation is changed.
    """
    out = list(ops)
    if MODELS.get(model.name) is not model:
        return out
    _refuse_error_results(ops)
    whether = {f: _yes_and_no(out, f) for f in {op.f for op in out}}
    for i, op in enumerate(out):
        meant = whether[op.f].get(_plain(op.result)) if op.type == "ok" else None
        if meant is None or (meant and op.f not in _LOOKED_AT):
            continue
        if op.f in _LOOKED_AT:
            if op.result is not meant:
                out[i] = msgspec.structs.replace(op, result=meant)
        else:
            out[i] = msgspec.structs.replace(op, type="fail")
    return out


def interpret_transaction_results(ops: Sequence[Operation]) -> list[Operation]:
    """Return `ops` with every transaction or single write that answered false marked as failed."""
    _refuse_error_results(ops)
    return [
        msgspec.structs.replace(op, type="fail")
        if op.result is False and op.type == "ok" and _is_update(op.f)
        else op
        for op in ops
    ]


def _is_update(f: str) -> bool:
    return canonical_operation_name(f) in (*_MAY_REFUSE, *_LOOKED_AT, "txn", "w")


def _plain(answer: Any) -> Any:
    """Return an update's result in a normal form for use as a dictionary key.

    For example, "Yes" becomes "yes". True becomes ("bool", True), because Python would otherwise
    treat it as 1. Integers are unchanged, and all other types become None.
    """
    if isinstance(answer, bool):
        return ("bool", answer)
    if isinstance(answer, str):
        return answer.lower()
    return answer if isinstance(answer, int) else None


def _yes_and_no(ops: Sequence[Operation], f: str) -> dict[Any, bool]:
    """Return a map that says which results of the operation named `f` mean applied or rejected.

    For example, "yes" maps to True and "no" to False. For operations such as `add`, 1 and 0 are
    included if `ops` shows no other result. The map is empty if `f` is not an update that can be
    rejected.
    """
    if f not in _MAY_REFUSE and f not in _LOOKED_AT:
        return {}
    meanings: dict[Any, bool] = {("bool", True): True, ("bool", False): False, **_WORDS}
    answers = {_plain(op.result) for op in ops if op.f == f and op.type == "ok"}
    if (f in _MAY_COUNT or f in _LOOKED_AT) and answers <= {0, 1, "0", "1", None}:
        meanings |= {0: False, 1: True, "0": False, "1": True}
    return meanings


# ---- totals --------------------------------------------------------------------------------------


def model_with_totals(ops: Sequence[Operation], model: Model, start: Any) -> Model:
    """Return a counter model that also checks the total that each update returned.

    For example, Redis' INCRBY returns the new total. If some update returned the initial value
    `start`, the results are taken to be the totals before each update.

    `model` is returned unchanged in these cases:

    - It is not the built-in counter.
    - The updates returned fewer than two different numbers. A constant 1 is a row count.
    - Some update returned `start`, and the counter can also decrease.
    """
    if model is not MODELS["counter"]:
        return model
    updates = [op for op in ops if op.f in ADDS and op.type == "ok" and _is_number(op.result)]
    answers = {op.result for op in updates}
    if len(answers) < 2:
        return model
    falls = any((op.value or 1) < 0 or op.f == "decrement" for op in ops if op.f in ADDS)
    # The first update returned the initial value, so the results are the totals before each update.
    if start in answers:
        return model if falls else _checking_totals(model, False)
    return _checking_totals(model, True)


def _is_number(value: Any) -> bool:
    return isinstance(value, (int, float)) and not isinstance(value, bool)


def _checking_totals(model: Model, new: bool) -> Model:
    def prepare(call: Call) -> Call:
        plain = model.prepare(call)
        if call.f == "read" or not call.known or not _is_number(call.result):
            return plain
        total = model.prepare(Call("read", None, call.result, True)).result
        return Call("add", plain.value, total, True)

    def step(state: State, call: Call) -> State:
        if call.f == "read" or call.result is None:
            return model.step(state, call)
        after = model.step(state, Call("add", call.value, None, True))
        after_read = model.step(after if new else state, Call("read", None, call.result, True))
        return ILLEGAL if after_read is ILLEGAL else after

    return model._replace(prepare=prepare, step=step)


# ---- notes on results that the verdict does not reflect ------------------------------------------


def updates_with_ignored_results(ops: Sequence[Operation], model: Model) -> list[str]:
    """Return the names of the updates that have a result which `model` does not check."""
    if model.name not in MODELS:
        return []
    has_totals = model.name == "counter" and model is not MODELS["counter"]
    return sorted(
        {
            op.f
            for op in ops
            if op.type == "ok"
            and (op.f in _MAY_REFUSE or op.f in _LOOKED_AT)
            and not (has_totals and _is_number(op.result))
            and _is_ignored(op, model.name)
        }
    )


def _is_ignored(op: Operation, model: str) -> bool:
    """Return whether an update's result holds information that the model does not check.

    An example is the Boolean with which a set's `add` reports whether the element was new.
    """
    result = op.result
    if result is None or result == "" or type(result) in _CHECKED.get((model, op.f), ()):
        return False
    if looks_like_error(result) or (
        isinstance(result, str) and result.lower() in _ACKNOWLEDGEMENTS
    ):
        return False
    if (model, op.f) in _DESCRIBE_STATE or (model == "counter" and _is_number(result)):
        return True
    is_flag = isinstance(result, bool) or _plain(result) in (1, "1", *_WORDS)
    is_refusal = op.f in (*_MAY_COUNT, *_LOOKED_AT) and _plain(result) in (0, "0")
    return not (is_flag or is_refusal or canonical(result) == canonical(op.value))


def _refuse_error_results(ops: Sequence[Operation]) -> None:
    """Raise InputError if an update that counts as applied has an error message as its result.

    A result that is also the argument of an operation is data, such as a key's previous value.
    """
    errors = [op for op in ops if op.type == "ok" and looks_like_error(op.result)]
    written = {str(op.value) for op in ops} if errors else ()
    errors = [op for op in errors if _is_update(op.f) and str(op.result) not in written]
    if errors:
        first = errors[0]
        others = f" ({len(errors):,} updates have such a result)" if len(errors) > 1 else ""
        raise InputError(
            f"The {first.f} at time {first.invoke} is not marked as failed, but its result "
            f"{str(first.result)[:80]!r} looks like an error{others}. Give a rejected update the "
            "type fail, and an update that timed out the type info."
        )


def describe_update_results(ops: Sequence[Operation], model: Model, status: str) -> list[str]:
    """Return notes for the user about results of updates that the check did not take into account.

    There is no note if the verdict's `status` is invalid.
    """
    notes = []
    ignored = updates_with_ignored_results(ops, model) if status != "invalid" else []
    if ignored:
        example = ", such as whether an element was new," if model.name == "set" else ""
        notes.append(
            f"The results of {' and '.join(ignored)} operations{example} were not checked."
        )
    return notes
