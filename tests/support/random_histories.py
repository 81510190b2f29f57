"""Generate small histories for every built-in model except `log`. A seed gives the same history everywhere."""

from collections.abc import Callable
from typing import Any, Literal

from capray.measures.checkers.specs.base import ILLEGAL, Call, Model
from capray.record.record import Operation
from capray.replica.random_streams import Stream


def _answer(state: Any, op: Operation) -> Any:
    """Return the result of `op` in `state` for most of the built-in models."""
    if op.f == "cas":
        return bool(state == op.value[0])
    if op.f == "dequeue":
        return state[0] if state else None
    if op.f == "contains":
        return op.value in state
    if op.f not in ("read", "get"):
        return None
    if isinstance(state, frozenset):
        return sorted(state)
    return list(state) if isinstance(state, tuple) else state


def _versioned(state: Any, op: Operation) -> Any:
    version, value = state
    return [version, value] if op.f == "read" else [version + 1, op.value[1]]


def _balances(state: Any, op: Operation) -> Any:
    if op.f == "transfer":
        return None
    return {"a": 5, "b": 5} if state is None else dict(state)


# For each model, the operations to choose from and the function that computes a result.
KINDS: dict[str, tuple[tuple[str, ...], Callable[[Any, Operation], Any]]] = {
    "register": (("read", "write"), _answer),
    "cas-register": (("read", "write", "cas", "cas"), _answer),
    "kv": (("get", "put", "append", "append"), _answer),
    "kv-append": (("get", "put", "append", "append"), _answer),
    "counter": (("read", "add", "decrement"), _answer),
    "set": (("read", "add", "add", "remove", "contains"), _answer),
    "list-append": (("read", "append"), _answer),
    "queue": (("enqueue", "dequeue"), _answer),
    "lock": (("acquire", "release"), lambda held, op: None),
    "bank": (("read", "transfer", "transfer"), _balances),
    "unique-ids": (("generate",), lambda issued, op: len(issued)),
    "versioned-register": (("read", "write", "cas"), _versioned),
}


def random_history(
    model: Model,
    seed: int,
    most_ops: int = 7,
    processes: int = 4,
    values: int = 3,
    keys: int = 1,
    pending: int = 2,
) -> list[Operation]:
    """Generate a small history with few values, tied times, and pending and failed operations.

    About `pending` in ten operations never complete. The operations are first executed correctly,
    each at an instant within its interval. In three of four histories, some results are then
    changed. About half of the histories are linearizable from `model.initial`.
    """
    stream, asks = Stream(seed, f"history/{model.name}"), KINDS[model.name][0]
    ops, free = list[Operation](), [0] * processes
    for _ in range(stream.between(most_ops // 2, most_ops)):
        process = stream.below(processes)
        invoke = free[process] + stream.below(4)
        complete, kind = invoke + stream.below(6), stream.below(10)
        lasts, f = kind >= 10 - pending, asks[stream.below(len(asks))]
        outcome: Literal["ok", "fail"] = "ok" if kind else "fail"
        op = Operation(
            process=process,
            f=f,
            key=None if keys == 1 else f"k{stream.below(keys)}",
            value=_value(stream, f, values, model.name),
            result=None,
            invoke=invoke,
            complete=None if lasts else complete,
            type="info" if lasts else outcome,
        )
        ops.append(op)
        free[process] = invoke + 1 if lasts else complete
    _run(stream, model, ops)
    for _ in range(stream.below(4)):
        _disturb(stream, ops, values)
    return sorted(ops, key=lambda op: (op.invoke, op.process))


def _value(stream: Stream, f: str, values: int, model: str) -> Any:
    if model == "versioned-register":
        return [None, None if f == "read" else _value(stream, f, values, "cas-register")]
    if f == "cas":
        return [stream.below(values), stream.below(values)]
    if f == "transfer":
        source = stream.below(2)
        return {"from": "ab"[source], "to": "ba"[source], "amount": 1 + stream.below(values)}
    if f in ("read", "get", "dequeue", "acquire", "release", "generate"):
        return None
    number = stream.below(values)
    if f not in ("put", "append"):
        return number
    return "abcdefgh"[number] if stream.below(2) else str(number)


def _run(stream: Stream, model: Model, ops: list[Operation]) -> None:
    """Execute the operations on the model, each at a random instant of its interval, and set
    results.

    An operation of type `info` may take effect much later or never.
    """
    moments = []
    for i, op in enumerate(ops):
        last = op.invoke + (stream.below(15) if op.complete is None else op.complete - op.invoke)
        moments.append((stream.between(op.invoke, last), stream.below(1 << 20), i))
    states: dict[str | None, Any] = {}
    for _, _, i in sorted(moments):
        op = ops[i]
        state = states.get(op.key, model.start(model.initial))
        if op.type == "fail" or (op.type == "info" and stream.below(2)):
            continue
        op.result = KINDS[model.name][1](state, op) if op.type == "ok" else None
        if op.type == "ok" and _is_refused(stream, model, state, op):
            op.type, op.result = "fail", None
            continue
        known = op.type == "ok" and op.f != "add"
        after = model.step(state, model.prepare(Call(op.f, op.value, op.result, known)))
        states[op.key] = state if after is ILLEGAL else after


def _is_refused(stream: Stream, model: Model, state: Any, op: Operation) -> bool:
    """Decide whether an illegal lock or versioned-register operation fails, as three in four do."""
    if op.f not in ("acquire", "release") and model.name != "versioned-register":
        return False
    call = model.prepare(Call(op.f, op.value, op.result, True))
    return model.step(state, call) is ILLEGAL and stream.below(4) > 0


def _disturb(stream: Stream, ops: list[Operation], values: int) -> None:
    """Try to corrupt a history by swapping two results or by replacing one result at random."""
    candidates = [
        op
        for op in ops
        if op.type == "ok"
        and op.f in ("read", "get", "cas", "contains", "dequeue", "generate")
        and not (op.f == "cas" and isinstance(op.result, list))
    ]
    if not candidates:
        return
    target, other = (
        candidates[stream.below(len(candidates))],
        candidates[stream.below(len(candidates))],
    )
    if target.f == other.f and target is not other and stream.below(2):
        target.result, other.result = other.result, target.result
    elif isinstance(target.result, bool):
        target.result = not target.result
    elif isinstance(target.result, dict):
        target.result = {**target.result, "a": stream.below(7)}
    elif isinstance(target.result, list) and isinstance(target.value, list):
        target.result = [target.result[0], stream.below(values)]
    elif isinstance(target.result, list):
        target.result = (
            target.result[: stream.below(len(target.result) + 1)]
            if stream.below(2)
            else [*target.result, stream.below(values)]
        )
    elif isinstance(target.result, str):
        target.result = (
            target.result[stream.below(len(target.result) + 1) :] + "a0"[: stream.below(3)]
        )
    else:
        target.result = stream.below(values + 1)
