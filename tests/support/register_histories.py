"""Histories of registers for the tests of checkers, and a brute-force linearizability check."""

from __future__ import annotations

import os
from typing import Any

from capray.benchmarks import history_generators as generate
from capray.benchmarks.history_generators import random_history
from capray.checkers.specs.builtin import MODELS
from capray.record.record import Operation
from support.operations import operation

HISTORIES = 20_000 if os.environ.get("CAPRAY_FULL") == "1" else 250
REGISTER = MODELS["register"]


def distinct_history(
    seed: int, keys: int = 2, most_ops: int = 7, processes: int = 3
) -> list[Operation] | None:
    """A small history of distinct-value registers, its reads returning anything that was written to
    their key, or nothing."""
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
    """One operation; each gets a process of its own unless told, and is `info` where it has no end."""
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


def outcomes(model: str, state: Any, o: Operation) -> list[Any]:
    """The states that `o` may lead to from `state`, given its answer if that is known; plain Python
    values."""
    known = o.type == "ok"
    if model in FURTHER:
        return FURTHER[model](state, o, known)
    if o.f in ("read", "get"):
        told = sorted(o.result) if model == "set" and known else o.result
        return [state] if not known or (state == told and type(state) is type(told)) else []
    if o.f == "cas":
        hits = state == o.value[0]
        return [o.value[1] if hits else state] if not known or hits is o.result else []
    if o.f == "contains":
        return [state] if not known or (o.value in state) is o.result else []
    if o.f == "dequeue":
        return [state[1:]] if not known or (state[0] if state else None) == o.result else []
    if o.f == "append":
        return [state + ([o.value] if model == "list-append" else o.value)]
    if o.f == "add" and model == "set":
        return [sorted({*state, o.value})]
    if o.f == "remove":
        return [[x for x in state if x != o.value]]
    if o.f in ("add", "increment", "decrement"):
        return [state + (-o.value if o.f == "decrement" else o.value)]
    return [state + [o.value]] if o.f == "enqueue" else [o.value]


def by_definition(model: str, ops: list[Operation], initial: Any) -> bool:
    """Does some order of all completed and some pending operations, keeping real time, explain
    every answer? Key by key."""
    for key in {o.key for o in ops}:
        if not _some_order(
            model, [o for o in ops if o.key == key and o.type != "fail"], initial, set()
        ):
            return False
    return True


def _some_order(model: str, left: list[Operation], state: Any, hopeless: set[Any]) -> bool:
    if all(o.type == "info" for o in left):
        return True
    here = (tuple(map(id, left)), repr(state))
    if here in hopeless:
        return False
    hopeless.add(here)
    for o in left:
        if any(other.complete is not None and other.complete < o.invoke for other in left):
            continue
        rest = [other for other in left if other is not o]
        if any(_some_order(model, rest, after, hopeless) for after in outcomes(model, state, o)):
            return True
    return False


def _lock(held: bool, o: Operation, known: bool) -> list[Any]:
    return [not held] if held == (o.f == "release") else []


def _bank(held: Any, o: Operation, known: bool) -> list[Any]:
    """Balances are not known before the first read."""
    if o.f == "read":
        if not known:
            return [held]
        told = {name: amount for name, amount in o.result.items() if amount}
        return [told] if min(told.values()) >= 0 and held in (None, told) else []
    if held is None:
        return [None]
    now = dict(held)
    for name, amount in ((o.value["from"], -o.value["amount"]), (o.value["to"], o.value["amount"])):
        now[name] = now.get(name, 0) + amount
    return [{name: amount for name, amount in now.items() if amount}]


def _ids(given: list[Any], o: Operation, known: bool) -> list[Any]:
    if not known:
        return [given]
    return [] if o.result in given else [[*given, o.result]]


def _versions(state: tuple[int, Any], o: Operation, known: bool) -> list[Any]:
    version, value = state
    if o.f == "read":
        told, found = o.result if known else (None, None)
        return [state] if told in (None, version) and found in (None, value) else []
    if known and o.result[0] != version + 1:
        return []
    if o.f == "write":
        return [(version + 1, o.value[1])]
    old, new = o.value[1]
    return [(version + 1, new)] if old == value else []


FURTHER: dict[str, Any] = {
    "lock": _lock,
    "bank": _bank,
    "unique-ids": _ids,
    "versioned-register": _versions,
}
START: dict[str, Any] = {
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


def which_info_was_spent_matters() -> list[Operation]:
    """Two crashed calls can bring 2 about; only the crashed write can do so again, after 0 was
    written, so the compare-and-set must come first."""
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


def hostile(count: int = 500) -> list[Operation]:
    """Everything at once, half of it never completed, five values: nothing decides it early."""
    stream = generate.Stream(3, "hostile")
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
    # Two reads after all else that no order can have: whatever else happens, there is no answer to
    # be found by luck.
    return [*ops, read(77, 30_000, 30_001, process=9000)]
