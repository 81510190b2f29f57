"""Build a client operation from only the fields that matter to a test."""

from typing import Any

from capray.record.record import Operation


def operation(
    process: int, f: str, invoke: int, complete: int | None, key: str = "x", **more: Any
) -> Operation:
    """Return an operation. Its `type` defaults to `ok`, or to `info` if `complete` is None."""
    kind = "info" if complete is None else "ok"
    fields = {"value": None, "result": None, "type": kind, **more}
    return Operation(process=process, f=f, key=key, invoke=invoke, complete=complete, **fields)
