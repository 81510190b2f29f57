"""An operation of a client, from the few values that a test is about."""

from typing import Any

from capray.record.record import Operation


def operation(
    process: int, f: str, invoke: int, complete: int | None, key: str = "x", **more: Any
) -> Operation:
    """One that was answered `ok`, unless `type` says otherwise; without an end it is `info`."""
    kind = "info" if complete is None else "ok"
    said = {"value": None, "result": None, "type": kind, **more}
    return Operation(process=process, f=f, key=key, invoke=invoke, complete=complete, **said)
