"""A history recorded elsewhere, as reads and writes of registers.

Decides: what its reads and writes are, and what each key held at first.
May not know: files, faults.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec

from capray.checkers.check import infer_initial
from capray.checkers.specs.builtin import MODELS
from capray.checkers.specs.infer import infer_model
from capray.errors import InputError
from capray.record.importers.operation_aliases import normalize_operation_names
from capray.record.record import Operation

REGISTERS = ("register", "cas-register")


def as_registers(history: Sequence[Operation]) -> list[Operation]:
    """The operations, their values without the versions that some stores count; those of logs by
    our names. Where reads and writes are another workload's (Jepsen's long-fork, say), writes are
    called `update`: then no measure takes them for a register's."""
    try:
        model = infer_model(history)
    except InputError:
        model = ""
    if not model and {op.f for op in normalize_operation_names(history)} <= {
        *MODELS["log"].functions
    }:
        return normalize_operation_names(history)
    if model == "versioned-register":
        return [_without_version(op) for op in history]
    if model in REGISTERS or not {op.f for op in history} <= {"read", "write"}:
        return list(history)
    return [msgspec.structs.replace(op, f="update") if op.f == "write" else op for op in history]


def initial_of(history: Sequence[Operation]) -> Any:
    """The first value of each register, as far as the history tells."""
    if {op.f for op in history} <= set(MODELS["cas-register"].functions):
        return infer_initial(history, MODELS["cas-register"])
    return None


def _without_version(op: Operation) -> Operation:
    value = op.value[1] if isinstance(op.value, list) else op.value
    if op.f == "read":
        answer = op.result[1] if isinstance(op.result, list) else op.result
        return msgspec.structs.replace(op, value=None, result=answer)
    return msgspec.structs.replace(op, value=value, result=op.f == "cas" or None)
