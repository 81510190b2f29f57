"""Models of further workloads of Jepsen's and Maelstrom's: locks, banks, identifiers that are given
once, registers that count their versions.

Decides: legality and next state.
May not know: time, concurrency, processes, how a search uses them.
Sources: knossos.model (mutex), jepsen.tests.bank, jepsen.checker (unique-ids), jepsen.etcd.register
(versioned register). The form of a model is base.py's.
"""

from __future__ import annotations

from typing import Any

from capray.checkers.linearizability.unique_ids import check_unique_ids
from capray.checkers.specs.base import ILLEGAL, SAME, Call, CallTransition, Model, State
from capray.checkers.value_equality import canonical

# ---- lock ----------------------------------------------------------------------------------------


def _lock_prepare(call: Call) -> Call:
    """Who asks, and which token is answered, is not looked at; but an acquire that was answered
    false found it held."""
    refused = call.f == "acquire" and call.known and call.result is False
    return Call(call.f, None, refused, True)


def _lock_step(held: Any, call: Call) -> State:
    """Only a free lock is acquired, only a held one released."""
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
    """What a read of a bank found, by account; None where it is no such answer."""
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
    """An account that holds nothing need not be named."""
    return frozenset((name, amount) for name, amount in amounts.items() if amount)


def _bank_start(initial: Any) -> State:
    """The balances, or None where nobody has told them yet."""
    return _held(balances(initial) or {}) if initial else None


def _bank_prepare(call: Call) -> Call:
    if call.f == "read":
        accounts = balances(call.result)
        legal = accounts is not None and min(accounts.values(), default=0) >= 0
        return Call("read", None, _held(accounts or {}) if legal else None, call.known)
    asked = _transfer(call.value)
    return Call(
        "transfer",
        (_account(asked["from"]), _account(asked["to"]), asked["amount"]),
        None,
        True,
    )


def _bank_step(held: Any, call: Call) -> State:
    """The first read tells what the accounts hold; no read finds a negative balance."""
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
    asked = _transfer(call.value)
    amount = asked.get("amount")
    if {"from", "to"} <= asked.keys() and isinstance(amount, (int, float)):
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


def _ids_step(given: Any, call: Call) -> State:
    """An identifier that is answered was never answered before."""
    return given | {call.result} if call.known and call.result not in given else ILLEGAL


UNIQUE_IDS = Model(
    "unique-ids",
    ("generate",),
    None,
    _ids_step,
    lambda given: frozenset(map(canonical, given or ())),
    _ids_prepare,
    judge=check_unique_ids,
)

# ---- versioned-register --------------------------------------------------------------------------


def _pair(value: Any) -> tuple[Any, Any]:
    """[version, value]; both unknown where nothing was said."""
    return tuple(value) if isinstance(value, (list, tuple)) and len(value) == 2 else (None, None)


def _versioned_prepare(call: Call) -> Call:
    """A call by the version that it says it led to, or found."""
    version = canonical(_pair(call.result)[0]) if call.known else None
    if call.f == "read":
        return Call("read", version, canonical(_pair(call.result)[1]), call.known)
    asked_version, asked = _pair(call.value)
    return Call(call.f, version or asked_version, canonical(asked), True)


def _versioned_step(state: Any, call: Call) -> State:
    """Each update counts the version up by one. What an answer leaves out it does not say."""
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
