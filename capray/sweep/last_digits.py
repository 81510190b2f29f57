"""Tolerate differences in the last digits of a user's own floating-point metrics.

capray's metrics are exact on every platform, but a user's need not be. For example, `sum` rounds
differently since Python 3.12, and logarithms depend on the CPU. Every check that reruns a trial
therefore accepts such a difference with a note, provided that nothing else differs. Rounding the
stored values instead would change digests, and two values can still lie on both sides of a boundary.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from capray.errors import warn_input
from capray.plain_data import Row
from capray.sweep.user_measures import is_user_measure_column

RELATIVE_TOLERANCE = 1e-9


def has_custom_metrics(spec: Mapping[str, Any]) -> bool:
    """Return whether the user's code computes any column of the results with this specification."""
    return bool(spec.get("measures")) or ":" in spec.get("study", "")


def differs_in_last_digits(column: str, first: object, second: object) -> bool:
    """Return whether two values of a custom metric differ, but by less than the tolerance."""
    if not (isinstance(first, float) and isinstance(second, float)):
        return False
    limit = RELATIVE_TOLERANCE * max(abs(first), abs(second))
    return 0 < abs(first - second) < limit and is_user_measure_column(column)


def select_tolerated_values(first: Mapping[str, Any], second: Row) -> Row:
    """Return the custom values of the row `first` that `second` has with other last digits."""
    return {
        column: value
        for column, value in first.items()
        if differs_in_last_digits(column, value, second.get(column))
    }


def note_last_digits(columns: Iterable[str]) -> None:
    """Tell the user that a check has tolerated differences in these columns, if there are any."""
    if names := ", ".join(sorted(set(columns))):
        warn_input(
            f"a rerun changed {names} by less than a billionth, which capray accepts. The last "
            "digits of a custom metric can depend on the version of Python and on the CPU"
        )
