"""Scores that order the values of a setting by safety, for `DatabaseProfile.safety`.

A score receives a value as the user typed it. A value with a higher score risks fewer lost writes
or stale reads. Failure detection timeouts have no safer direction, because a longer timeout causes
fewer elections but longer outages.
"""

from collections.abc import Callable

from capray.errors import duration_us

SafetyScore = Callable[[str], float]


def safest_last(*values: str) -> SafetyScore:
    """Return a function that scores a setting's value by its position in `values`, safest last.

    >>> safest_last("0", "1", "all")("all")
    2
    """
    return lambda value: values.index(value) if value in values else -1


def safer_if_on(value: str) -> float:
    """Return the safety score of a Boolean setting: 1 if it is on, and 0 if it is off."""
    return float(value.lower() in ("true", "1"))


def safer_if_off(value: str) -> float:
    """Return the safety score of a Boolean setting: 0 if it is off, and -1 if it is on."""
    return -safer_if_on(value)


def safer_if_longer(value: str) -> float:
    """Return the safety score of a duration setting, which is its length in microseconds."""
    return duration_us(int(value) if value.isdecimal() else value)
