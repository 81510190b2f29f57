"""Remove the values from a result row that a summary shows as unknown.

A program that reads a row, a table or JSON does not call `readings.read`. It would therefore take the
verdict `valid` of a trial in which no read succeeded for a proof. A verdict becomes `unknown` here,
and a number becomes null.
"""

from collections.abc import Iterable

from capray.common.plain_data import Row
from capray.measures.reading_types import Doubt, Kind
from capray.measures.readings import lacks_success, list_inexact_columns, read


def clear_unproven_values(row: Row) -> Row:
    """Return a row without the zeros and clean verdicts that no successful request supports.

    Rows are stored in this form, because their readings stay the same.

    >>> clear_unproven_values({"linearizable": "valid", "lost_writes": 0, "operations_write": 0})
    {'linearizable': 'unknown', 'lost_writes': None, 'operations_write': 0}
    """
    columns = list_inexact_columns(row) if lacks_success(row) else ()
    return _clear(row, (it for it in columns if Doubt.NO_EVIDENCE in read(row, it).doubts))


def clear_unknown_values(row: Row, columns: Iterable[str] | None = None) -> Row:
    """Return a row without any unknown value in `columns`, which default to all of them.

    This also clears an outage that may be shorter or longer than the measured gap between requests.
    A stored row keeps that number, because the readings of other columns depend on it.
    """
    columns = list_inexact_columns(row) if columns is None else columns
    return _clear(row, (it for it in columns if read(row, it).kind is Kind.UNKNOWN))


def _clear(row: Row, columns: Iterable[str]) -> Row:
    cleared = {it: "unknown" if isinstance(row[it], str) else None for it in columns if it in row}
    return row | cleared if cleared else row
