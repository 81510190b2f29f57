"""Refuse a short duration that has no unit, because the user hardly meant microseconds."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

from capray.errors import invalid_value, show_us, warn_input

LEAST_BARE_US = 1_000_000
_collected: ContextVar[set[tuple[str, str]] | None] = ContextVar("bare durations", default=None)


def require_unit(field: str, value: int) -> None:
    """Raise InputError for a bare number from 1 to 999,999, and warn about a larger one."""
    if not value:
        return
    if abs(value) >= LEAST_BARE_US:
        warn_input(
            f"{field} {value} is read as {show_us(abs(value))}, since a duration without a unit is "
            "in microseconds"
        )
    elif (collected := _collected.get()) is not None:
        collected.add((re.split(r"[. ]", field)[-1], str(value)))
    else:
        raise invalid_value(
            field, value, f'a duration with a unit, such as "{value}s" or "{value}ms"'
        )


@contextmanager
def collect_bare_durations() -> Iterator[set[tuple[str, str]]]:
    """Provide a set that receives the name and the digits of each number that would be refused."""
    collected: set[tuple[str, str]] = set()
    token = _collected.set(collected)
    try:
        yield collected
    finally:
        _collected.reset(token)


def with_unit(number: int | str) -> str:
    """Return a stored bare number as microseconds, in a spelling that `as_stored` can undo.

    A scenario's digest covers the settings of clients, faults and transactions as they are written,
    and a row's key has the values of the sweep's axes. The leading zeros tell such a duration from one
    that was stored with its unit.

    >>> with_unit(500), with_unit("500"), as_stored("0500us"), as_stored("00500us")
    ('0500us', '00500us', 500, '500')
    """
    if isinstance(number, str):
        return f"00{number}us"
    return f"{'-' * (number < 0)}0{abs(number)}us"


def as_stored(value: Any) -> Any:
    """Return the bare number for which `with_unit` gives `value`, or else the value itself."""
    match = isinstance(value, str) and re.fullmatch(r"0(0?)([1-9]\d*)us", value)
    if not match:
        return value
    return match[2] if match[1] else int(match[2])
