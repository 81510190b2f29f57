"""Write the cells of the table of trials whose stored value is a bound or is unknown."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from capray.common.plain_data import Row
from capray.common.theme import format_duration
from capray.measures.readings import combine, list_inexact_columns, read, word

INEXACT_CELLS = "inexact_cells"  # A row of means keeps the result of `word_inexact_cells` here.


def word_inexact_cells(trials: Sequence[Row]) -> dict[str, str]:
    """Return the text of each column that is not exact in one trial, or in the mean of several.

    >>> word_inexact_cells([{"lost_writes": 4, "loss_reaches_start": True, "operations": 9}])
    {'lost_writes': '4+'}
    """
    columns = dict.fromkeys(column for row in trials for column in list_inexact_columns(row))
    return {
        column: word(combine(read(row, column) for row in trials), partial(_format, column))
        for column in columns
    }


def _format(column: str, value: float) -> str:
    if column.endswith("_us"):
        return format_duration(value)
    return f"{value:.0f}" if value >= 1000 else f"{value:.4g}"
