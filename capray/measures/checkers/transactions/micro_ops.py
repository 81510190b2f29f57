"""Parse the steps (micro-operations) of transactions and group them by key.

As in Jepsen, a step is ["r", key, value], ["w", key, value] or ["append", key, element]. If values
repeat, a step may also give the row's version, as ["r", key, value, version] or ["w", key, value,
version, replaced version]. A null version stands for the initial row.
"""

from collections import defaultdict
from collections.abc import Hashable, Sequence
from typing import Any

from capray.errors import InputError
from capray.measures.checkers.value_equality import canonical
from capray.record.importers.fill_transaction_columns import step_from_object
from capray.record.record import Operation

READ, WRITE, APPEND = "r", "w", "append"
_VERBS = {
    colon + word: verb
    for verb, words in {READ: "r read get", WRITE: "w write put", APPEND: "append a"}.items()
    for word in words.split()
    for colon in ("", ":")
}
Step = Sequence[Any]
Use = tuple[int, str, Step]  # (position of the transaction, verb, step)


class BadStep(InputError):
    """The error for a malformed transaction. `at` is the transaction's position in the history."""

    def __init__(self, at: int, problem: str) -> None:
        super().__init__(f"operation {at + 1}: {problem}")
        self.at, self.problem = at, problem


def verb_of(step: Any) -> str:
    """Return READ, WRITE or APPEND for a step of a transaction, or "" if `step` is malformed."""
    is_step = isinstance(step, (list, tuple)) and 2 <= len(step) <= 5 and isinstance(step[0], str)
    verb = _VERBS.get(step[0], "") if is_step else ""
    return verb if verb == READ or (verb and len(step) > 2) else ""


def are_steps(value: Any) -> bool:
    return isinstance(value, (list, tuple)) and bool(value) and bool(verb_of(value[0]))


def _as_lists(steps: Any) -> Any:
    """Return `steps` with every step that is written as an object converted to a list."""
    if steps.__class__ is list and steps and steps[0].__class__ is dict:
        return [step_from_object(step) or step for step in steps]
    return steps


def steps_of(op: Operation) -> Any:
    """Return the steps of a transaction, such as `[["r", "x", 1], ["w", "y", 2]]`.

    The steps come from `op.result` if it lists steps, and otherwise from the request `op.value`. A
    single read, write or append counts as a transaction with one step.
    """
    result = _as_lists(op.result)
    if are_steps(result):
        return result
    value = _as_lists(op.value)
    if op.f == "txn" or are_steps(value):
        return () if value is None or (result == [] and not are_steps(value)) else value
    verb = _VERBS.get(op.f.lower(), op.f)
    return [[verb, op.key, op.result if verb == READ else op.value]]


def by_key(ops: Sequence[Operation]) -> dict[Hashable, list[Use]]:
    """Return a map from each key to the transaction steps that read or write it.

    Each item is (the transaction's position in the history, verb, step), and the items keep the
    order of `ops`. Reads without a known result are left out. Raise BadStep for a malformed
    transaction.
    """
    uses: dict[Hashable, list[Use]] = defaultdict(list)
    for at, op in enumerate(ops):
        steps, is_answered = steps_of(op), op.type == "ok"
        if not isinstance(steps, (list, tuple)):
            if not is_answered:
                continue
            takes = 'a list of steps such as [["r", "x", 0]], and no other layout of a transaction'
            raise BadStep(at, f"value: {steps!r} is not accepted; it takes {takes}")
        for step in steps:
            verb = verb_of(step)
            if not verb:
                takes = "[r key value], [w key value] or [append key element]"
                raise BadStep(at, f"step: {str(step)[:80]} is not accepted; it takes {takes}")
            if verb != READ or (is_answered and len(step) > 2):
                uses[canonical(step[1])].append((at, verb, step))
    return uses
