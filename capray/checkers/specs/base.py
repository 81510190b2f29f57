"""The form of a sequential model: one object's behaviour, one operation at a time, as pure
functions.

Decides: what a model may say about itself, and what a search may take for granted.
May not know: time, concurrency, processes, how a search uses them.
Source: the form after Porcupine's model.go.

A model of one's own needs `name`, `functions`, `initial` and `step` only. The other fields tell a
search what it may take for granted; each must follow from `step` (the tests hold every built-in one
to that, by trying).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import msgspec

from capray.checkers.verdict import Verdict
from capray.record.record import Operation

State = Any  # hashable
REGISTERS = ("register", "cas-register")  # models that have algorithms of their own


class _Word:
    """A value that no history can contain."""

    def __init__(self, name: str) -> None:
        self.name = name

    def __repr__(self) -> str:
        return self.name


ILLEGAL: Any = _Word("ILLEGAL")  # the operation cannot happen in that state with that result
ANY: Any = _Word("ANY")  # Shape.needs: legal in every state
SAME: Any = _Word("SAME")  # Shape.gives: leaves every state in which it is legal as it is


class Call(msgspec.Struct, frozen=True, gc=False):
    """What a model sees of an operation: hashable where its values are. `known` is false for an
    `info` operation: its result is unknown (and `result` None)."""

    f: str
    value: Any
    result: Any
    known: bool


class CallTransition(msgspec.Struct, frozen=True, gc=False):
    """A call that is legal in exactly one state (`needs`) or ANY, and leads to exactly one
    (`gives`) or the SAME."""

    needs: Any
    gives: Any


def keep_call_unchanged(call: Call) -> Call:
    return call


def _never(call: Call) -> bool:
    return False


def _no_shape(call: Call) -> CallTransition | None:
    return None


def _no_problem(call: Call) -> str:
    return ""


def _as_given(initial: Any) -> State:
    return initial


def _always(reset: Call, call: Call) -> bool:
    return True


def reject_every_call(state: State, call: Call) -> State:
    """The step of a model whose `judge` decides alone, the same at every consistency."""
    return ILLEGAL


def never_lost(state: State, call: Call) -> bool:
    return False


class Model(NamedTuple):
    """One object's sequential behaviour.

    `start(initial)` is the first state (by default the initial value itself); `step(state, call)`
    the next one or ILLEGAL; states are hashable. For an unknown call `step` gives the state if it
    takes effect (ILLEGAL where taking effect would change nothing: then it may as well never
    happen). `prepare` drops from a call what `step` does not look at, so that equal calls are seen
    to be equal, and makes its values canonical (hashable). `pure(call)`: it can never change any
    state. `shape(call)`: see CallTransition. `lost(state, call)`: from `state`, this pure call can
    become legal only after some `reset(other)` with `revives(other, call)`. `problem(call)` says
    why a call, as it was recorded, is none of this model's ("" where it is): a read of a list that
    answers a number, say. `packed()`: a model that behaves alike, with smaller states, for one
    search. `judge(operations, initial, consistency)`: the verdict on a whole history, where that
    takes no search.
    """

    name: str
    functions: tuple[str, ...]
    initial: Any
    step: Callable[[State, Call], State]
    start: Callable[[Any], State] = _as_given
    prepare: Callable[[Call], Call] = keep_call_unchanged
    pure: Callable[[Call], bool] = _never
    shape: Callable[[Call], CallTransition | None] = _no_shape
    lost: Callable[[State, Call], bool] = never_lost
    reset: Callable[[Call], bool] = _never
    revives: Callable[[Call, Call], bool] = _always
    problem: Callable[[Call], str] = _no_problem
    packed: Callable[[], Model] | None = None
    judge: Callable[[Sequence[Operation], Any, str], Verdict] | None = None
