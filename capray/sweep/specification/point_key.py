"""Identify the grid point of a result row by its label, cluster size and partition duration.

Equal durations identify the same point even if they are written differently, as `60s` and `1min`
are.
"""

from collections.abc import Iterable
from functools import lru_cache

from capray.common.plain_data import Row
from capray.errors import InputError, duration_us

Length = int | str  # A duration in microseconds, or the name of a distribution of durations.
Place = tuple[str, int, Length]  # The label of a configuration, a cluster size and a duration.


@lru_cache(maxsize=4096)
def identify_duration(duration: str) -> Length:
    """Return the length of a fixed duration in microseconds. A distribution keeps its name.

    >>> identify_duration("60s") == identify_duration("1min")
    True
    """
    try:
        return duration_us(duration)
    except InputError:
        return duration


def place_of_row(row: Row) -> Place:
    """Return a result row's label, cluster size and duration, such as `("etcd", 5, 10_000_000)`."""
    return str(row.get("label")), row.get("nodes") or 0, identify_duration(str(row.get("duration")))


def unify_durations(rows: Iterable[Row]) -> list[Row]:
    """Return the rows with equal durations spelled alike, so that outputs can group them.

    For example, if `60s` occurs before `1min`, both become `60s`.

    Stored results can have a trial once for each spelling. The later row is
    then dropped, because it adds no evidence. If its scenario differs from the earlier row's, it is
    kept with its own spelling instead.
    """
    rows = list(rows)
    spellings: dict[Length, str] = {}
    for duration in (texts := dict.fromkeys(row["duration"] for row in rows)):
        spellings.setdefault(identify_duration(duration), duration)
    if len(spellings) == len(texts):
        return rows
    unified = []
    first_rows: dict[tuple[Place, int], Row] = {}
    for row in rows:
        place = place_of_row(row)
        twin = first_rows.setdefault((place, row["seed"]), row)
        if twin["duration"] == row["duration"]:
            unified.append(row | {"duration": spellings[place[2]]})
        elif "scenario" not in row or row["scenario"] != twin.get("scenario"):
            unified.append(row)
    return unified
