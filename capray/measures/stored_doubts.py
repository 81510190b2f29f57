"""The column in which a study stores the flags that mark its metrics as bounds or as unknown.

A study that computes its own metrics lacks the usual flag columns that `readings.read` consults,
such as `unsettled_loss`. It stores those flags together in the column `STORED_DOUBTS`, so that they
cannot collide with its own columns.
"""

from collections.abc import Mapping
from typing import Any

STORED_DOUBTS = "beside_doubts"


def with_stored_doubts(row: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the row with the flags in its column `STORED_DOUBTS` unpacked into columns.

    If the row already has a column of the same name, that column keeps its value.

    >>> with_stored_doubts({"lost": 2, STORED_DOUBTS: {"unsettled_loss": True}})["unsettled_loss"]
    True
    """
    stored = row.get(STORED_DOUBTS)
    return {**stored, **row} if stored else row
