"""The models of locks, banks, unique IDs and versioned registers, as Jepsen and Maelstrom test
them.

`Model` in `base.py` explains the role of each function.

Sources: knossos.model (mutex), jepsen.tests.bank, jepsen.checker (unique-ids) and
jepsen.etcd.register (versioned register).
"""

from typing import Any

from capray.measures.checkers.linearizability.unique_ids import check_unique_ids
from capray.measures.checkers.specs.base import ILLEGAL, SAME, Call, CallTransition, Model, State
from capray.measures.checkers.value_equality import canonical

# ---- lock ----------------------------------------------------------------------------------------


def _lock_prepare(call: Call) -> Call:
    """Return a call on a lock without its owner and token, so that equivalent calls compare equal.

    The returned call's `result` is true only for an acquire that was rejected because the lock was
    held.
    """
    refused = call.f == "acquire" and call.known and call.result is False
    return Call(call.f, None, refused, True)


def _lock_step(held: Any, call: Call) -> State:
    """Apply a call to a lock. Only a free lock can be acquired, and only a held lock can be
    released.
    """
    if call.result:
        return held if held else ILLEGAL
    return (not held) if held is (call.f == "release") else ILLEGAL


def _lock_shape(call: Call) -> CallTransition:
    return (
        CallTransition(True, SAME)
        if call.result
        else CallTransition(call.f == "release", call.f == "acquire")
    )


LOCK = Model(
    "lock",
    ("acquire", "release"),
    False,
    _lock_step,
    bool,
    _lock_prepare,
    lambda call: bool(call.result),
    _lock_shape,
)

# ---- bank ----------------------------------------------------------------------------------------


def balances(answer: Any) -> dict[str, Any] | None:
    """Return the balance of each account in the result of a bank read, or None if the result is
    malformed.
    """
    if isinstance(answer, list):
        answer = dict(enumerate(answer))
    if not isinstance(answer, dict) or not all(
        isinstance(amount, (int, float)) and not isinstance(amount, bool)
        for amount in answer.values()
    ):
        return None
    return {_account(name): canonical(amount) for name, amount in answer.items()}


def _account(name: Any) -> str:
    return str(name).lstrip(":")


def _transfer(value: Any) -> dict[str, Any]:
    return {_account(name): item for name, item in value.items()} if isinstance(value, dict) else {}


def _held(amounts: dict[str, Any]) -> frozenset[tuple[str, Any]]:
    """Return the nonzero balances as a frozenset of (account, amount), which is the bank's state."""
    return frozenset((name, amount) for name, amount in amounts.items() if amount)


def _bank_start(initial: Any) -> State:
    """Return the initial balances of a bank as a state, or None if they are unknown."""
    return _held(balances(initial) or {}) if initial else None


def _bank_prepare(call: Call) -> Call:
    if call.f == "read":
        accounts = balances(call.result)
        legal = accounts is not None and min(accounts.values(), default=0) >= 0
        return Call("read", None, _held(accounts or {}) if legal else None, call.known)
    transfer = _transfer(call.value)
    return Call(
        "transfer",
        (_account(transfer["from"]), _account(transfer["to"]), transfer["amount"]),
        None,
        True,
    )


def _bank_step(held: Any, call: Call) -> State:
    """Apply a read or a transfer to a bank's balances.

    If the balances are unknown, the first read defines them. A read of a negative balance is
    illegal.
    """
    if call.f == "read":
        legal = call.known and call.result is not None and held in (None, call.result)
        return call.result if legal else ILLEGAL
    if held is None:
        return held
    source, target, amount = call.value
    now = dict(held)
    now[source] = now.get(source, 0) - amount
    now[target] = now.get(target, 0) + amount
    return _held(now)


def _bank_problem(call: Call) -> str:
    if call.f == "read":
        if not call.known or balances(call.result) is not None:
            return ""
        return (
            f"result: {call.result!r} is not accepted; it takes the balance of each account, "
            "because the model is a bank"
        )
    transfer = _transfer(call.value)
    amount = transfer.get("amount")
    if {"from", "to"} <= transfer.keys() and isinstance(amount, (int, float)):
        return ""
    return f"value: {call.value!r} is not accepted; a transfer takes from, to and amount"


BANK = Model(
    "bank",
    ("read", "transfer"),
    None,
    _bank_step,
    _bank_start,
    _bank_prepare,
    problem=_bank_problem,
)

# ---- unique-ids ----------------------------------------------------------------------------------


def _ids_prepare(call: Call) -> Call:
    return Call("generate", None, canonical(call.result), call.known)


def _ids_step(issued: Any, call: Call) -> State:
    """Add a generated ID to the set of issued IDs, or return `ILLEGAL` if it was issued before."""
    return issued | {call.result} if call.known and call.result not in issued else ILLEGAL


UNIQUE_IDS = Model(
    "unique-ids",
    ("generate",),
    None,
    _ids_step,
    lambda issued_ids: frozenset(map(canonical, issued_ids or ())),
    _ids_prepare,
    judge=check_unique_ids,
)

# ---- versioned-register --------------------------------------------------------------------------


def _pair(value: Any) -> tuple[Any, Any]:
    """Split a value into (version, value), or return (None, None) if it is not a pair."""
    return tuple(value) if isinstance(value, (list, tuple)) and len(value) == 2 else (None, None)


def _versioned_prepare(call: Call) -> Call:
    """Return a call on a versioned register with its pair [version, data] split into two fields.

    The returned call has the version in `value` and the data in `result`. For example, a read that
    returned [3, "a"] gets the value 3 and the result "a".
    """
    version = canonical(_pair(call.result)[0]) if call.known else None
    if call.f == "read":
        return Call("read", version, canonical(_pair(call.result)[1]), call.known)
    requested_version, requested_value = _pair(call.value)
    return Call(call.f, version or requested_version, canonical(requested_value), True)


def _versioned_step(state: Any, call: Call) -> State:
    """Return the state (version, value) of a register after `call`, or `ILLEGAL`.

    Each update increments the version. If the call's version is null, the version is not checked.
    If a read's value is null, the value is not checked.
    """
    version, value = state
    if call.f == "read":
        fits = call.value in (None, version) and call.result in (None, value)
        return state if call.known and fits else ILLEGAL
    if call.value not in (None, version + 1):
        return ILLEGAL
    if call.f == "write":
        return version + 1, call.result
    old, new = call.result
    return (version + 1, new) if old == value else ILLEGAL


def _versioned_problem(call: Call) -> str:
    field, pair = ("result", call.result) if call.f == "read" else ("value", call.value)
    if not isinstance(pair, (list, tuple, type(None))) or (pair is not None and len(pair) != 2):
        return f"{field}: {pair!r} is not accepted; a versioned register takes [version, value]"
    if call.f == "cas" and (not isinstance(_pair(pair)[1], list) or len(_pair(pair)[1]) != 2):
        return f"value: {pair!r} is not accepted; a cas takes [version, [old, new]]"
    return ""


VERSIONED_REGISTER = Model(
    "versioned-register",
    ("read", "write", "cas"),
    None,
    _versioned_step,
    lambda initial: (0, canonical(initial)),
    _versioned_prepare,
    lambda call: call.f == "read",
    problem=_versioned_problem,
)
