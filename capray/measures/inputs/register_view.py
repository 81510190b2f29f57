"""Adapt an imported history to the register operations that the metrics expect.

Histories from Jepsen and similar tools use `read` and `write` for several different workloads. This
module normalizes register and log histories, and infers the initial value of the registers.
"""

from collections.abc import Sequence
from typing import Any

import msgspec

from capray.errors import InputError
from capray.measures.checkers.check import infer_initial
from capray.measures.checkers.specs.builtin import MODELS
from capray.measures.checkers.specs.infer import infer_model
from capray.record.importers.operation_aliases import normalize_operation_names
from capray.record.record import Operation

REGISTERS = ("register", "cas-register")


def as_registers(history: Sequence[Operation]) -> list[Operation]:
    """Return an imported history in the form that the metrics expect.

    Version numbers are removed from the values of versioned registers, and log operations get
    capray's names. If the reads and writes belong to another workload (such as Jepsen's long-fork),
    the writes are renamed to `update` so that no metric treats them as register writes.
    """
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
    """Infer the initial value of the registers from a history, or return None for other
    workloads.
    """
    if {op.f for op in history} <= set(MODELS["cas-register"].functions):
        return infer_initial(history, MODELS["cas-register"])
    return None


def _without_version(op: Operation) -> Operation:
    value = op.value[1] if isinstance(op.value, list) else op.value
    if op.f == "read":
        answer = op.result[1] if isinstance(op.result, list) else op.result
        return msgspec.structs.replace(op, value=None, result=answer)
    return msgspec.structs.replace(op, value=value, result=op.f == "cas" or None)
