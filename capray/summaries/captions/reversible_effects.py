"""Warn that a setting's effect on a recovery time can be the opposite at other partition durations.

A time that starts when the partition heals, such as the time to converge, jumps at certain
partition durations (`points/times_after_heal.py`). Changing a timeout moves these jumps. A setting
can therefore look worse at each of a few durations, although it is better at most others.
"""

from collections.abc import Iterable

from capray.common.plain_data import Row
from capray.summaries.points.times_after_heal import are_sparse, name_times, runs_from_heal


def warn_of_reversal(changed: Iterable[str], rows: Iterable[Row]) -> str:
    """Return a warning that other partition durations can reverse an effect, or "".

    The warning applies if one of the `changed` metrics is a time that starts when the partition
    heals, and the trials have only one duration or widely spaced durations.
    """
    columns = set(filter(runs_from_heal, changed))
    durations_s = {row["duration_us"] / 1e6 for row in rows if row.get("duration_us")}
    if not columns or not (len(durations_s) == 1 or are_sparse(durations_s)):
        return ""
    return f"At other partition durations, the effect on {name_times(columns)} can be the opposite."
