"""The built-in models of registers, key-value stores, counters, sets, lists and queues.

`MODELS` lists all built-in models by name. The functions here are the fields of those models, and
`Model` in `base.py` explains each field.

The operation names follow Jepsen's workloads (register, cas-register, counter, set, queue and
list-append on one object) and Porcupine's key-value test model (get, put and append, where a
missing key reads as "").
"""

from collections.abc import Hashable, Iterable, Mapping
from fractions import Fraction
from typing import Any

from capray.common.import_guard import (
    import_named_module,
)
from capray.errors import invalid_value
from capray.measures.checkers.append_only_logs import LOG
from capray.measures.checkers.specs.base import (
    ANY,
    ILLEGAL,
    SAME,
    Call,
    CallTransition,
    Model,
    State,
)
from capray.measures.checkers.specs.jepsen import BANK, LOCK, UNIQUE_IDS, VERSIONED_REGISTER
from capray.measures.checkers.value_equality import canonical

# ---- register, cas-register ----------------------------------------------------------------------


def _register_prepare(call: Call) -> Call:
    """Return a call on a register in a normal form, so that equivalent calls compare equal.

    Values become hashable, and a delete becomes a write of null. For a compare-and-set, the
    returned call's `result` is true if the comparison failed.
    """
    if call.f == "read":
        return Call("read", None, canonical(call.result), call.known)
    if call.f == "delete":
        return Call("write", None, None, True)
    if call.f == "write":
        return Call("write", canonical(call.value), None, True)
    pair = call.value
    if not isinstance(pair, (list, tuple)) or len(pair) != 2:
        raise invalid_value("value of a cas", pair, "[old, new]")
    return Call("cas", canonical(pair), call.known and call.result is False, True)


def _register_step(state: Any, call: Call) -> State:
    if call.f == "write":
        return call.value
    if call.f == "read":
        return state if call.known and state == call.result else ILLEGAL
    old, new = call.value
    if call.result:
        return state if state != old else ILLEGAL
    return new if state == old else ILLEGAL


def _register_pure(call: Call) -> bool:
    return call.f == "read" or (
        call.f == "cas" and (bool(call.result) or call.value[0] == call.value[1])
    )


def _register_shape(call: Call) -> CallTransition | None:
    if call.f == "write":
        return CallTransition(ANY, call.value)
    if call.f == "read":
        return CallTransition(call.result, SAME)
    old, new = call.value
    return None if call.result else CallTransition(old, SAME if old == new else new)


def _register_problem(call: Call) -> str:
    pair = call.value
    if call.f == "cas" and not (isinstance(pair, (list, tuple)) and len(pair) == 2):
        return f"value: {pair!r} is not accepted; a cas takes [old, new]"
    return ""


# ---- kv ------------------------------------------------------------------------------------------


def _text(value: Any) -> Any:
    """Return a value of a key-value store in hashable form. None (a missing key) becomes ""."""
    return "" if value is None else canonical(value)


def _kv_prepare(call: Call) -> Call:
    if call.f == "get":
        return Call("get", None, _text(call.result), call.known)
    return Call(call.f, _text(call.value), None, True)


def _kv_step(state: Any, call: Call) -> State:
    if call.f == "get":
        return state if call.known and state == call.result else ILLEGAL
    return call.value if call.f == "put" else f"{state}{call.value}"


def _kv_lost(state: State, call: Call) -> bool:
    """Return whether no appends can turn the string `state` into the result of the get `call`.

    For example, "ab" can still become "abc", but can never become "ac".
    """
    return state != call.result and not str(call.result).startswith(str(state))


def _kv_problem(call: Call) -> str:
    if call.f == "append" and not isinstance(call.value, (str, type(None))):
        return f"value: {call.value!r} is not accepted; an append to kv takes text"
    return ""


# ---- counter -------------------------------------------------------------------------------------

_SIGN = {"add": 1, "increment": 1, "decrement": -1}
# The relative tolerance for totals, because a sum of floats depends on the order of addition.
_CLOSE = Fraction(1, 10**9)


def _number(value: Any) -> int | Fraction:
    """Convert a counter's value to an exact int or Fraction, so that sums do not depend on their
    order. None becomes 0.
    """
    if isinstance(value, float):
        return int(value) if value.is_integer() else Fraction(repr(value))
    return 0 if value is None else value


def _counter_prepare(call: Call) -> Call:
    if call.f == "read":
        return Call("read", None, _number(call.result), call.known)
    amount = 1 if call.value is None else _number(call.value)
    return Call("add", _SIGN[call.f] * amount, None, True)


def _is_total(state: Any, answer: Any) -> bool:
    return bool(
        state == answer
        or (
            not (isinstance(state, int) and isinstance(answer, int))
            and abs(state - answer) <= _CLOSE * max(1, abs(state))
        )
    )


def _counter_step(state: Any, call: Call) -> State:
    if call.f == "read":
        return state if call.known and _is_total(state, call.result) else ILLEGAL
    return state + call.value


def _counter_lost(state: Any, call: Call) -> bool:
    """Return whether the counter already exceeds the total that a read returned."""
    return bool(state > call.result) and not _is_total(state, call.result)


def _counter_problem(call: Call) -> str:
    field, number = ("result", call.result) if call.f == "read" else ("value", call.value)
    if isinstance(number, (int, float, type(None))) and not isinstance(number, bool):
        return ""
    return f"{field}: {number!r} is not accepted; it takes a number, because the model is a counter"


# ---- set -----------------------------------------------------------------------------------------


def _members(value: Any) -> frozenset[Hashable]:
    return frozenset(map(canonical, value or ()))


def _set_prepare(call: Call) -> Call:
    """Return a call on a set with hashable values, so that equivalent calls compare equal.

    A read that lists an element twice gets the result None, which makes the read illegal in every
    state.
    """
    if call.f == "read":
        members = _members(call.result)
        return Call(
            "read", None, members if len(members) == len(call.result or ()) else None, call.known
        )
    if call.f == "contains":
        return Call("contains", canonical(call.value), bool(call.result), call.known)
    return Call(call.f, canonical(call.value), None, True)


def _set_step(state: Any, call: Call) -> State:
    if call.f == "read":
        return state if call.known and state == call.result else ILLEGAL
    if call.f == "contains":
        return state if call.known and (call.value in state) is call.result else ILLEGAL
    return state | {call.value} if call.f == "add" else state - {call.value}


def _set_lost(state: Any, call: Call) -> bool:
    """Return whether no further adds can make the set `state` match the result of the read `call`.

    For example, {1, 2} can still be read as {1, 2, 3}, but not as {1, 3}.
    """
    if call.f == "contains":
        return call.value in state and not call.result
    return call.result is None or not state <= call.result


_LOW = 64  # The number of checksum bits at the low end of a packed set's state.


def _packed_set() -> Model:
    """Return a model of a set whose state is an integer with one bit per element.

    A state with 10,000 elements then takes about a kilobyte instead of a megabyte. The lowest bits
    hold a checksum of the elements to avoid hash collisions, because Python's hash of 2**n - 1
    takes only 61 different values.
    """
    number: dict[Hashable, int] = {}

    def word(n: int) -> int:
        return 1 << n + _LOW | hash((n, _LOW)) & (1 << _LOW) - 1

    def packed(members: Iterable[Hashable]) -> int:
        state = 0
        for member in members:
            state ^= word(number.setdefault(member, len(number)))
        return state

    def prepare(call: Call) -> Call:
        plain = _set_prepare(call)
        if call.f == "read":
            held = None if plain.result is None else packed(plain.result)
            return Call("read", None, held, plain.known)
        n = number.setdefault(plain.value, len(number))
        return Call(call.f, n, plain.result, plain.known)

    def step(state: int, call: Call) -> State:
        if call.f == "read":
            return state if call.known and state == call.result else ILLEGAL
        is_member = bool(state >> call.value + _LOW & 1)
        if call.f == "contains":
            return state if call.known and is_member is call.result else ILLEGAL
        return state if is_member is (call.f == "add") else state ^ word(call.value)

    def lost(state: int, call: Call) -> bool:
        if call.f == "contains":
            return bool(state >> call.value + _LOW & 1) and not call.result
        return call.result is None or bool((state & ~call.result) >> _LOW)

    def revives(remove: Call, call: Call) -> bool:
        if call.f == "contains":
            return bool(remove.value == call.value)
        return call.result is None or not call.result >> remove.value + _LOW & 1

    return MODELS["set"]._replace(
        step=step,
        start=lambda initial: packed(_members(initial)),
        prepare=prepare,
        lost=lost,
        revives=revives,
        packed=None,
    )


# ---- list-append, queue --------------------------------------------------------------------------


def _list_problem(call: Call) -> str:
    """Return an error message if a read of a set or a list did not return a list, and ""
    otherwise.
    """
    if call.f != "read" or isinstance(call.result, (list, tuple, type(None))):
        return ""
    return (
        f"result: {call.result!r} is not accepted; it takes a list of all elements that "
        "the read returned"
    )


def _items(value: Any) -> tuple[Hashable, ...]:
    return tuple(map(canonical, value or ()))


def _list_prepare(call: Call) -> Call:
    if call.f == "read":
        return Call("read", None, _items(call.result), call.known)
    return Call("append", canonical(call.value), None, True)


def _list_step(state: Any, call: Call) -> State:
    if call.f == "read":
        return state if call.known and state == call.result else ILLEGAL
    return (*state, call.value)


def _list_lost(state: Any, call: Call) -> bool:
    """Return whether no appends can turn the list `state` into the result of the read `call`.

    For example, [1, 2] can still become [1, 2, 3], but can never become [1, 3].
    """
    return bool(call.result[: len(state)] != state)


def _queue_prepare(call: Call) -> Call:
    if call.f == "enqueue":
        return Call("enqueue", canonical(call.value), None, True)
    return Call("dequeue", None, canonical(call.result), call.known)


def _queue_step(state: Any, call: Call) -> State:
    """Apply a call to a FIFO queue. A dequeue that returned null is legal only if the queue is
    empty.
    """
    if call.f == "enqueue":
        return (*state, call.value)
    if not state:
        return state if call.known and call.result is None else ILLEGAL
    return state[1:] if not call.known or state[0] == call.result else ILLEGAL


def _queue_pure(call: Call) -> bool:
    return call.f == "dequeue" and call.known and call.result is None


def _reads(call: Call) -> bool:
    return call.f in ("read", "get", "contains")


def _puts(call: Call) -> bool:
    return call.f == "put"


def _put_revives(put: Call, get: Call) -> bool:
    """Return whether `get` may have read the string that `put` wrote, possibly after appends.

    For example, a put of "ab" can explain a get that returned "abc".
    """
    return str(get.result).startswith(str(put.value))


def _lowers(call: Call) -> bool:
    return call.f == "add" and call.value < 0


def _removes(call: Call) -> bool:
    return call.f == "remove"


def _remove_revives(remove: Call, call: Call) -> bool:
    """Return whether `remove` deletes an element that the read `call` did not find."""
    if call.f == "contains":
        return bool(remove.value == call.value)
    return call.result is None or remove.value not in call.result


_REGISTER = Model(
    "register",
    ("read", "write", "delete"),
    None,
    _register_step,
    canonical,
    _register_prepare,
    _register_pure,
    _register_shape,
    problem=_register_problem,
)
_KV = Model(
    "kv",
    ("get", "put", "append"),
    "",
    _kv_step,
    _text,
    _kv_prepare,
    _reads,
    lost=_kv_lost,
    reset=_puts,
    revives=_put_revives,
    problem=_kv_problem,
)

# The built-in models by name. Add a new model to this table.
MODELS: Mapping[str, Model] = {
    model.name: model
    for model in (
        _REGISTER,
        _REGISTER._replace(name="cas-register", functions=("read", "write", "cas", "delete")),
        _KV,
        _KV._replace(name="kv-append"),
        Model(
            "counter",
            ("read", "add", "increment", "decrement"),
            0,
            _counter_step,
            _number,
            _counter_prepare,
            _reads,
            lost=_counter_lost,
            reset=_lowers,
            problem=_counter_problem,
        ),
        Model(
            "set",
            ("read", "add", "remove", "contains"),
            None,
            _set_step,
            _members,
            _set_prepare,
            _reads,
            lost=_set_lost,
            reset=_removes,
            revives=_remove_revives,
            problem=_list_problem,
            packed=_packed_set,
        ),
        Model(
            "list-append",
            ("read", "append"),
            None,
            _list_step,
            _items,
            _list_prepare,
            _reads,
            lost=_list_lost,
            problem=_list_problem,
        ),
        Model(
            "queue", ("enqueue", "dequeue"), None, _queue_step, _items, _queue_prepare, _queue_pure
        ),
        LOG,
        LOCK,
        BANK,
        UNIQUE_IDS,
        VERSIONED_REGISTER,
    )
}


_ALIASES = {"mutex": "lock"}  # mutex is Knossos' name.


def model_named(name: str) -> Model:
    """Return the built-in model `name`, or import a custom model given as `package.module:name`.

    Raise InputError, listing the accepted names, if there is no such model.
    """
    name = _ALIASES.get(name, name)
    if name in MODELS:
        return MODELS[name]
    module, colon, attribute = name.partition(":")
    accepts = (
        f"one of {', '.join(MODELS)}, or package.module:name of a "
        "capray.measures.checkers.specs.builtin.Model"
    )
    if not colon:
        raise invalid_value("model", name, accepts)
    try:
        model = getattr(import_named_module(module), attribute)
    except ImportError, AttributeError, ValueError:
        raise invalid_value("model", name, accepts) from None
    if not isinstance(model, Model):
        raise invalid_value("model", name, accepts)
    return model
