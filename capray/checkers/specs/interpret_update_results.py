"""The meaning of an update's answer: a refused one did not happen, an increment may give the total.

Decides: which answers count as no, which are totals, and what is left unjudged.
May not know: files, how a history is judged.
Sources: Redis' commands (SADD, SREM, SETNX answer 0 or 1; INCRBY gives the new total, and so does
HINCRBY), Java's atomic classes (getAndIncrement gives the old total, offer and tryLock a Boolean).

A compare-and-set and an `acquire` that were answered no tell something: the value was another one,
the lock was held. Of any other update no tells that it changed nothing.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec

from capray.checkers.specs.base import ILLEGAL, Call, Model, State
from capray.checkers.specs.builtin import MODELS
from capray.record.record import Operation

_LOOKED_AT = ("cas", "acquire")
_TELLING = ("versioned-register", "cas-register", "log")  # models that look at updates' answers
_MAY_REFUSE = frozenset(
    ("write", "delete", "put", "append", "enqueue", "add", "remove", "increment", "decrement",
     "release", "transfer")
)  # fmt: skip
_MAY_COUNT = frozenset(("add", "remove", "enqueue", "release", "delete"))  # 0 and 1 are no and yes
_WORDS = {"true": True, "false": False, "yes": True, "no": False}
_SAID = frozenset(("ok", "queued", "success", "done", "stored"))
ADDS = ("add", "increment", "decrement")


def interpret_update_results(ops: Sequence[Operation], model: Model) -> list[Operation]:
    """The operations, with answers of no as what they mean to the built-in models. Positions
    stay."""
    out = list(ops)
    if MODELS.get(model.name) is not model:
        return out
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


def _plain(answer: Any) -> Any:
    """Answers to look up: true is not 1."""
    if isinstance(answer, bool):
        return ("bool", answer)
    return (
        answer.lower() if isinstance(answer, str) else answer if isinstance(answer, int) else None
    )


def _yes_and_no(ops: Sequence[Operation], f: str) -> dict[Any, bool]:
    """Which answers to `f` are yes and no."""
    if f not in _MAY_REFUSE and f not in _LOOKED_AT:
        return {}
    meanings: dict[Any, bool] = {("bool", True): True, ("bool", False): False, **_WORDS}
    answers = {_plain(op.result) for op in ops if op.f == f and op.type == "ok"}
    if (f in _MAY_COUNT or f in _LOOKED_AT) and answers <= {0, 1, "0", "1", None}:
        meanings |= {0: False, 1: True, "0": False, "1": True}
    return meanings


# ---- totals --------------------------------------------------------------------------------------


def model_with_totals(ops: Sequence[Operation], model: Model, start: Any) -> Model:
    """The counter's model, with the totals that its updates were answered, if they were. All
    answers alike (1, say) are no totals: so many rows were changed."""
    if model is not MODELS["counter"]:
        return model
    updates = [op for op in ops if op.f in ADDS and op.type == "ok" and _is_number(op.result)]
    answers = {op.result for op in updates}
    if len(answers) < 2:
        return model
    falls = any((op.value or 1) < 0 or op.f == "decrement" for op in ops if op.f in ADDS)
    if start in answers:  # the old total: the first update found what was there
        return model if falls else _telling(model, False)
    return _telling(model, True)


def _is_number(value: Any) -> bool:
    return isinstance(value, (int, float)) and not isinstance(value, bool)


def _telling(model: Model, new: bool) -> Model:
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


def updates_with_ignored_results(ops: Sequence[Operation], model: Model) -> list[str]:
    """The updates that were answered something which no model looks at."""
    if MODELS.get(model.name) is None or model.name in _TELLING:
        return []
    return sorted(
        {
            op.f
            for op in ops
            if op.f in _MAY_REFUSE
            and op.type == "ok"
            and op.result not in (None, True, "")
            and not (isinstance(op.result, str) and op.result.lower() in _SAID)
        }
    )
