"""Define `Model`, the sequential specification of a data type.

A model uses pure functions to describe how one object behaves if operations run one at a time. The
checkers handle concurrency. The design follows Porcupine's model.go.

A custom model needs only `name`, `functions`, `initial` and `step`. Most other fields let the
search skip work, and they must agree with `step`. The tests verify this for every built-in model.
"""

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import msgspec

from capray.measures.checkers.verdict import Verdict
from capray.record.record import Operation

State = Any  # A state must be hashable.
REGISTERS = ("register", "cas-register")  # These models have specialized algorithms.


class _Word:
    """A sentinel that differs from every value that a history can contain."""

    def __init__(self, name: str) -> None:
        self.name = name

    def __repr__(self) -> str:
        return self.name


ILLEGAL: Any = _Word("ILLEGAL")  # The call cannot return its result in this state.
ANY: Any = _Word("ANY")  # As CallTransition.needs: the call is legal in every state.
SAME: Any = _Word("SAME")  # As CallTransition.gives: the call leaves the state unchanged.


class Call(msgspec.Struct, frozen=True, gc=False):
    """An operation as a model sees it, without its process, key and times.

    For an operation with an unknown outcome (type info), `known` is false and `result` is None. A
    call is hashable if its values are.
    """

    f: str
    value: Any
    result: Any
    known: bool


class CallTransition(msgspec.Struct, frozen=True, gc=False):
    """The effect of a call that requires one particular state and produces one particular state.

    `needs` may be `ANY` if the call is always legal, and `gives` may be `SAME` if it changes
    nothing.
    """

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
    """Return `ILLEGAL` for every state and call.

    This is a placeholder for the required field `Model.step`. Models such as the log use it,
    because their `judge` function checks a whole history at once.
    """
    return ILLEGAL


def never_lost(state: State, call: Call) -> bool:
    return False


class Model(NamedTuple):
    """The sequential specification of one object, such as a register or a queue.

    Attributes:
        name: The name that `--model` accepts.
        functions: The names of the operations that the object supports.
        initial: The default initial value.
        step: `step(state, call)` returns the next state, which must be hashable, or `ILLEGAL`. For
            a call with an unknown outcome, it returns the state after the call takes effect. It may
            return `ILLEGAL` if such a call would change nothing, because the call need not have
            happened.
        start: `start(initial)` returns the first state. By default this is the initial value
            itself.
        prepare: `prepare(call)` makes the values hashable and drops whatever `step` ignores, so
            that equivalent calls compare equal.
        pure: `pure(call)` returns whether the call never changes the state, as for a read.
        shape: `shape(call)` returns the call's `CallTransition`, or None if it has none.
        lost: `lost(state, call)` returns whether a pure call is illegal in `state` and stays
            illegal until a reset revives it. For example, a counter that is already at 5 cannot be
            read as 3.
        reset: `reset(call)` returns whether the call can make a lost call legal, as a decrement
            can.
        revives: `revives(reset, call)` returns whether this reset can help this particular call.
        problem: `problem(call)` returns an error message if a recorded call is malformed for this
            model, and "" otherwise.
        packed: `packed()` returns an equivalent model with smaller states, for use in a single
            search.
        judge: `judge(operations, initial, consistency)` checks a whole history without a search.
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
