"""Histories of registers for the tests of checkers, and a brute-force linearizability check."""

import os
from typing import Any

from capray.measures.checkers.specs.builtin import MODELS
from capray.record.record import Operation
from capray.replica.random_streams import Stream
from support.operations import operation
from support.random_histories import random_history

HISTORY_COUNT = 20_000 if os.environ.get("CAPRAY_FULL") == "1" else 250
REGISTER = MODELS["register"]


def unique_value_history(
    seed: int, keys: int = 2, most_ops: int = 7, processes: int = 3
) -> list[Operation] | None:
    """Return a small random history of registers, or None if it writes a value twice to one key.

    Each read returns None or an arbitrary value written to its key, so it may be inconsistent.
    """
    ops = random_history(
        REGISTER, seed, most_ops=most_ops, processes=processes, values=1000, keys=keys
    )
    for n, o in enumerate(o for o in ops if o.f == "read" and o.type == "ok"):
        written = [
            None,
            *(w.value for w in ops if w.f == "write" and w.key == o.key and w.type != "fail"),
        ]
        o.result = written[(seed // 3 + n * 7 + o.invoke) % len(written)]
    values = [(o.key, o.value) for o in ops if o.f == "write"]
    return ops if len(set(values)) == len(values) else None


def op(
    f: str,
    value: Any,
    start: int,
    end: int | None,
    result: Any = None,
    process: int = -1,
    kind: str = "",
    key: str | None = None,
) -> Operation:
    """Return an operation of type `kind`, which defaults to `ok`, or to `info` without an end."""
    return operation(
        process,
        f,
        start,
        end,
        key=key,
        value=value,
        result=result,
        type=kind or ("info" if end is None else "ok"),
    )


def write(value: Any, start: int, end: int | None, **more: Any) -> Operation:
    return op("write", value, start, end, **more)


def read(result: Any, start: int, end: int, **more: Any) -> Operation:
    return op("read", None, start, end, result, **more)


def cas(old: Any, new: Any, start: int, end: int | None, result: Any = True) -> Operation:
    return op("cas", [old, new], start, end, None if end is None else result)


def next_states(model: str, state: Any, o: Operation) -> list[Any]:
    """Return the states, as plain Python values, that operation `o` can produce from `state`.

    The list is empty if the operation's result is impossible in that state.
    """
    has_result = o.type == "ok"
    if model in OTHER_MODELS:
        return OTHER_MODELS[model](state, o, has_result)
    if o.f in ("read", "get"):
        returned = sorted(o.result) if model == "set" and has_result else o.result
        return (
            [state]
            if not has_result or (state == returned and type(state) is type(returned))
            else []
        )
    if o.f == "cas":
        matches = state == o.value[0]
        return [o.value[1] if matches else state] if not has_result or matches is o.result else []
    if o.f == "contains":
        return [state] if not has_result or (o.value in state) is o.result else []
    if o.f == "dequeue":
        return [state[1:]] if not has_result or (state[0] if state else None) == o.result else []
    if o.f == "append":
        return [state + ([o.value] if model == "list-append" else o.value)]
    if o.f == "add" and model == "set":
        return [sorted({*state, o.value})]
    if o.f == "remove":
        return [[x for x in state if x != o.value]]
    if o.f in ("add", "increment", "decrement"):
        return [state + (-o.value if o.f == "decrement" else o.value)]
    return [state + [o.value]] if o.f == "enqueue" else [o.value]


def is_linearizable_by_brute_force(model: str, ops: list[Operation], initial: Any) -> bool:
    """Decide by brute force whether the history of each key is linearizable.

    It is linearizable if some order of all completed operations and any of the pending ones
    respects real time and explains every result.
    """
    for key in {o.key for o in ops}:
        if not _can_linearize(
            model, [o for o in ops if o.key == key and o.type != "fail"], initial, set()
        ):
            return False
    return True


def _can_linearize(model: str, remaining: list[Operation], state: Any, visited: set[Any]) -> bool:
    """Return whether the `remaining` operations can be linearized, starting from `state`."""
    if all(o.type == "info" for o in remaining):
        return True
    search_state = (tuple(map(id, remaining)), repr(state))
    if search_state in visited:
        return False
    visited.add(search_state)
    for o in remaining:
        if any(other.complete is not None and other.complete < o.invoke for other in remaining):
            continue
        rest = [other for other in remaining if other is not o]
        if any(
            _can_linearize(model, rest, after, visited) for after in next_states(model, state, o)
        ):
            return True
    return False


def _step_lock(is_locked: bool, o: Operation, has_result: bool) -> list[Any]:
    return [not is_locked] if is_locked == (o.f == "release") else []


def _step_bank(balances: Any, o: Operation, has_result: bool) -> list[Any]:
    """Apply a read or a transfer. The balances are None until the first read reveals them."""
    if o.f == "read":
        if not has_result:
            return [balances]
        returned = {name: amount for name, amount in o.result.items() if amount}
        return (
            [returned]
            if min(returned.values(), default=0) >= 0 and balances in (None, returned)
            else []
        )
    if balances is None:
        return [None]
    updated = dict(balances)
    for name, amount in ((o.value["from"], -o.value["amount"]), (o.value["to"], o.value["amount"])):
        updated[name] = updated.get(name, 0) + amount
    return [{name: amount for name, amount in updated.items() if amount}]


def _step_unique_ids(issued: list[Any], o: Operation, has_result: bool) -> list[Any]:
    if not has_result:
        return [issued]
    return [] if o.result in issued else [[*issued, o.result]]


def _step_versioned_register(state: tuple[int, Any], o: Operation, has_result: bool) -> list[Any]:
    version, value = state
    if o.f == "read":
        read_version, read_value = o.result if has_result else (None, None)
        return [state] if read_version in (None, version) and read_value in (None, value) else []
    if has_result and o.result[0] != version + 1:
        return []
    if o.f == "write":
        return [(version + 1, o.value[1])]
    old, new = o.value[1]
    return [(version + 1, new)] if old == value else []


OTHER_MODELS: dict[str, Any] = {
    "lock": _step_lock,
    "bank": _step_bank,
    "unique-ids": _step_unique_ids,
    "versioned-register": _step_versioned_register,
}
INITIAL_STATES: dict[str, Any] = {
    "register": None,
    "cas-register": None,
    "kv": "",
    "kv-append": "",
    "counter": 0,
    "set": [],
    "list-append": [],
    "queue": [],
    "lock": False,
    "bank": None,
    "unique-ids": [],
    "versioned-register": (0, None),
}


def history_with_competing_pending_writes() -> list[Operation]:
    """Return a history that is linearizable only if its pending operations are used in one order.

    Both the pending write and the pending compare-and-set can explain the first read of 2. Only the
    write can explain the second one, which follows a write of 0, so the compare-and-set must come
    first.
    """
    return [
        write(2, 0, None),
        cas(1, 2, 1, None),
        write(1, 2, 3),
        read(1, 4, 5),
        read(2, 6, 7),
        write(0, 8, 9),
        read(0, 10, 11),
        read(2, 12, 13),
    ]


def expensive_history(count: int = 500) -> list[Operation]:
    """Return a history that is expensive to check, because no shortcut decides it early.

    Its `count` operations are all concurrent and use only five values, and half never complete.
    """
    stream = Stream(3, "hostile")
    ops = []
    for i in range(count):
        pair = [stream.below(5), stream.below(5)]
        pending = i % 2 == 1
        f = ("read", "write", "cas", "cas")[stream.below(4)]
        ops.append(
            operation(
                i,
                f,
                i,
                None if pending else 10_000 + i,
                key=None,
                value=None if f == "read" else (pair if f == "cas" else pair[0]),
                result=None if pending else {"read": pair[0], "cas": stream.below(3) > 0}.get(f),
                type="info" if pending else "ok",
            )
        )
    # The last read returns a value that was never written, so no search can succeed by luck.
    return [*ops, read(77, 30_000, 30_001, process=9000)]
