"""Compare a trial's result row with the row from a rerun of the same trial.

The spot check of a resumed sweep, the option `--check` and the driver's check of a Ray cluster all use this.

capray's metrics are exact on every platform, but a user's need not be. For example, logarithms
depend on the CPU. A difference in the last digits of a custom metric is therefore accepted with a
note, provided that nothing else differs. Rounding the stored values would not do, because it would
change digests, and two close values can still round differently.
"""

from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from capray.common.plain_data import Row
from capray.errors import warn_input
from capray.measures.revisions import is_known_at_revision
from capray.measures.stored_doubts import STORED_DOUBTS
from capray.sweep.user_measures import CUSTOM_COLUMNS, is_user_measure_column

RELATIVE_TOLERANCE = 1e-9
FAILURE = "a failure"  # The column `record` of a failed rerun begins with these words.


class ColumnChange(NamedTuple):
    """A column with its value in the first row and in the rerun. A missing value is None."""

    column: str
    there: Any
    now: Any


def compare_with_rerun(there: Mapping[str, Any], now: Mapping[str, Any]) -> list[ColumnChange]:
    """Return the columns in which a row (`there`) differs from its rerun.

    The columns are in alphabetical order. The hashes `record` and `scenario` come last, because
    they tell a user the least.
    """
    columns = sorted(
        {*there, *now} - {CUSTOM_COLUMNS}, key=lambda name: (name in ("record", "scenario"), name)
    )
    pairs = (ColumnChange(it, there.get(it), now.get(it)) for it in columns)
    # NaN is unequal to itself, but has the same text.
    return [it for it in pairs if it.there != it.now and repr(it.there) != repr(it.now)]


def compare_by_stored_columns(
    there: Mapping[str, Any], now: Mapping[str, Any], has_user_metrics: bool, revision: int = 0
) -> list[ColumnChange]:
    """Return the columns in which a stored row (`there`) differs from its rerun.

    A built-in column that only the rerun has is ignored, because releases add metrics. A further
    column of a custom metric does count, and so does a doubt that the stored row's `revision` of the
    metrics could have recorded.
    """
    known = {
        name: value
        for name, value in now.items()
        if name in there
        or is_known_at_revision(name, revision)
        or (has_user_metrics and is_user_measure_column(name))
    }
    if isinstance(flags := there.get(STORED_DOUBTS), dict) and known.get(STORED_DOUBTS):
        known[STORED_DOUBTS] = {it: now[STORED_DOUBTS].get(it) for it in flags}
    return compare_with_rerun(there, known)


def describe_first_row_difference(there: Mapping[str, Any], now: Row) -> str:
    """Describe the first difference between a stored row (`there`) and its rerun, or return "".

    The same version of capray must have computed both. If the rerun failed, the text gives its error.
    """
    if str(now["record"]).startswith(FAILURE):
        return f"trial {there['key']} ends with {now['record']}"
    for column, was, value in without_last_digits(compare_with_rerun(there, now)):
        return f"{column} of trial {there['key']} was {was!r} and is now {value!r}"
    return ""


def has_custom_metrics(spec: Mapping[str, Any]) -> bool:
    """Return whether the user's code computes any column of the results with this specification."""
    return bool(spec.get("measures")) or ":" in spec.get("study", "")


def differs_in_last_digits(column: str, first: object, second: object) -> bool:
    """Return whether two values of a custom metric differ, but by less than the tolerance."""
    if not (isinstance(first, float) and isinstance(second, float)):
        return False
    limit = RELATIVE_TOLERANCE * max(abs(first), abs(second))
    return 0 < abs(first - second) < limit and is_user_measure_column(column)


def without_last_digits(changes: list[ColumnChange]) -> list[ColumnChange]:
    """Return the changes that are more than rounding differences in custom metrics.

    If all changes are such rounding differences, a note tells the user about them.
    """
    beyond = [change for change in changes if not differs_in_last_digits(*change)]
    if not beyond:
        note_last_digits(change.column for change in changes)
    return beyond


def note_last_digits(columns: Iterable[str]) -> None:
    """Tell the user that a check has tolerated differences in these columns, if there are any."""
    if names := ", ".join(sorted(set(columns))):
        warn_input(
            f"a rerun changed {names} by less than a billionth, which capray accepts. The last "
            "digits of a custom metric can depend on the version of Python and on the CPU"
        )
