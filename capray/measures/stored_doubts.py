"""The column in which a study with its own metrics keeps what qualifies them.

Such a study's rows lack the flags that `readings.read` consults. They are stored together in one
column, which no digest covers, so that they cannot collide with the study's own columns.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

STORED_DOUBTS = "beside_doubts"


def with_stored_doubts(row: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return a row that has the entries of `STORED_DOUBTS` as columns, unless it has its own.

    >>> with_stored_doubts({"lost": 2, STORED_DOUBTS: {"unsettled_loss": True}})["unsettled_loss"]
    True
    """
    stored = row.get(STORED_DOUBTS)
    return {**stored, **row} if stored else row
