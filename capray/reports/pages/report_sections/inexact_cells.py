"""Write the texts for those cells of the table of trials that hold a bound or an unknown value."""

from collections.abc import Sequence
from functools import partial

from capray.common.plain_data import Row
from capray.measures.findings import unit_of
from capray.measures.readings import combine, list_inexact_columns, read
from capray.measures.wording import word
from capray.summaries.points.estimate_text import show_value

INEXACT_CELLS = "inexact_cells"  # A row of means keeps the result of `word_inexact_cells` here.


def word_inexact_cells(trials: Sequence[Row]) -> dict[str, str]:
    """Map each column whose value is a bound or unknown to the text that its cell shows.

    `trials` is either one trial, or several trials whose mean the cell shows.

    >>> word_inexact_cells([{"lost_writes": 4, "loss_reaches_start": True, "operations": 9}])
    {'lost_writes': '4+'}
    """
    columns = dict.fromkeys(column for row in trials for column in list_inexact_columns(row))
    return {
        column: word(
            combine(read(row, column) for row in trials), partial(show_value, how=unit_of(column))
        )
        for column in columns
    }
