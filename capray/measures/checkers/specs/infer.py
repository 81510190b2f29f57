"""Infer the model of a history from the names and values of its operations.

The inference runs if the user names no model. It also recognizes well-known workloads that no
built-in model can check, and rejects them with an explanation.

Sources: the workloads of jepsen.tests (adya, bank, causal, causal-reverse, cycle.append, cycle.wr,
kafka, linearizable-register, long-fork), of jepsen.etcd (versioned registers) and of Maelstrom
(broadcast, echo, g-counter, g-set, kafka, lin-kv, pn-counter, txn-*, unique-ids).
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from capray.errors import InputError
from capray.measures.checkers.specs.builtin import MODELS
from capray.measures.checkers.specs.jepsen import balances
from capray.record.record import Operation

# The models in the order in which they are tried, each with the operations that distinguish it.
_DISTINGUISHING_FUNCTIONS: tuple[tuple[str, set[str]], ...] = (
    ("register", {"read", "write"}),
    ("cas-register", {"cas"}),
    ("kv", {"get", "put"}),
    ("queue", {"enqueue", "dequeue"}),
    ("list-append", {"append"}),
    ("log", {"poll"}),
    ("counter", {"increment", "decrement"}),
    ("set", {"remove", "contains"}),
    ("lock", {"acquire", "release"}),
    ("bank", {"transfer"}),
    ("unique-ids", {"generate"}),
)

# Operations that identify a workload that no built-in model checks, with its description.
_UNJUDGED: Mapping[str, str] = {
    "range": (
        "the reports of etcd's robustness tests, whose range and txn operations are "
        "transactions over revisions"
    ),
    "txn": (
        "transactions as operations on one object (`capray check` checks their isolation "
        "level instead)"
    ),
    "broadcast": "Maelstrom's broadcast workload, which requires delivery and no order",
    "echo": "Maelstrom's echo workload",
    "read-init": "Jepsen's causal workload",
    "insert": "Jepsen's adya workload",
    "drain": (
        "the drain operation of Jepsen's total-queue workload (record each drained "
        "element as a dequeue)"
    ),
}


def infer_model(ops: Sequence[Operation], file: str = "history") -> str:
    """Return the name of the built-in model that fits the operations of a history.

    Raise InputError if no model supports all the operations, or if the history comes from a known
    workload that no model checks. `file` names the history in the error message.
    """
    functions = {op.f for op in ops}
    for f, workload in _UNJUDGED.items():
        if f in functions:
            raise InputError(f"{file}: no built-in model checks {workload}. {_accepted()}")
    happened = [op for op in ops if op.type != "fail"]
    for is_of, workload in _SHAPES:
        if functions <= {"read", "write"} and is_of(happened):
            raise InputError(
                f"{file}: this is not the history of a register. It comes from {workload}. "
                f"{_accepted()}"
            )
    if functions <= {"read", "write", "cas"} and _counts_versions(happened):
        return "versioned-register"
    if functions == {"append"} and _are_offsets([op.result for op in happened if op.type == "ok"]):
        return "log"
    if functions == {"read"} and any(map(_are_balances, _answers(happened))):
        return "bank"
    for name, distinguishing in _DISTINGUISHING_FUNCTIONS:
        supported = set(MODELS[name].functions)
        if functions <= supported and (functions & distinguishing or not functions):
            return name
    if functions <= {"read", "add"}:
        return "set" if _adds_elements(happened) else "counter"
    unknown_functions = sorted(
        functions - {f for model in MODELS.values() for f in model.functions}
    )
    hint = (
        (
            " To map an operation to a known one, use for example "
            f"--columns read={unknown_functions[0]}."
        )
        if unknown_functions
        else ""
    )
    raise InputError(
        f"{file}: no model has the operations {', '.join(sorted(functions))}. {_accepted()}{hint}"
    )


def _accepted() -> str:
    return (
        f"The built-in models are {', '.join(MODELS)}, and --model package.module:name "
        "loads a model of your own."
    )


# ---- inference from values -----------------------------------------------------------------------


def _answers(ops: Sequence[Operation]) -> list[Any]:
    return [op.result for op in ops if op.f == "read" and op.type == "ok"]


def _are_balances(answer: Any) -> bool:
    """Return whether a read's result maps two or more accounts to numbers."""
    return isinstance(answer, dict) and len(answer) > 1 and balances(answer) is not None


def _are_offsets(answers: Sequence[Any]) -> bool:
    """Return whether all results of appends are integers, which suggests offsets in a log."""
    return bool(answers) and {type(answer) for answer in answers} == {int}


def _adds_elements(ops: Sequence[Operation]) -> bool:
    return any(isinstance(answer, list) for answer in _answers(ops)) or any(
        not isinstance(op.value, (int, float, type(None))) for op in ops if op.f == "add"
    )


def _is_micro_operation(item: Any) -> bool:
    return (
        isinstance(item, list)
        and len(item) == 3
        and isinstance(item[0], str)
        and item[0].lstrip(":") in ("r", "w", "append")
    )


def _has_micro_operations(ops: Sequence[Operation]) -> bool:
    """Return whether every value is a list of transaction steps such as `[:w key value]`."""
    values = [op.result if op.f == "read" and op.type == "ok" else op.value for op in ops]
    return bool(values) and all(
        isinstance(value, list) and value and all(map(_is_micro_operation, value))
        for value in values
    )


def _reads_all_writes(ops: Sequence[Operation]) -> bool:
    """Return whether the history writes single values but reads lists of the written values.

    For example, it writes 1, writes 2 and reads [1, 2]. Such a history comes from Jepsen's
    causal-reverse workload, and not from a register.
    """
    answers = [answer for answer in _answers(ops) if answer is not None]
    written = [op.value for op in ops if op.f == "write"]
    known = set(map(repr, written))
    return (
        bool(written)
        and bool(answers)
        and not any(isinstance(value, (list, dict)) for value in written)
        and all(
            isinstance(answer, list) and all(repr(item) in known for item in answer)
            for answer in answers
        )
    )


_SHAPES: tuple[tuple[Callable[[Sequence[Operation]], bool], str], ...] = (
    (
        _has_micro_operations,
        ("Jepsen's long-fork workload, whose values are transactions (use --model transactions)"),
    ),
    (
        _reads_all_writes,
        ("Jepsen's causal-reverse workload, in which a read returns all values written so far"),
    ),
)


def _counts_versions(ops: Sequence[Operation]) -> bool:
    """Return whether the history looks like that of a versioned register.

    In such a history, every value is a pair [version, value], and the request of every update has a
    null version.
    """
    arguments = [op.value for op in ops if op.f != "read"]
    pairs = [*arguments, *(answer for answer in _answers(ops) if answer is not None)]
    return (
        bool(arguments)
        and all(isinstance(pair, list) and len(pair) == 2 for pair in pairs)
        and all(pair[0] is None for pair in arguments)
    )
