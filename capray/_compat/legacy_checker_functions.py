"""Functions of the checkers that only programs written for released versions call."""

from __future__ import annotations

from collections.abc import Sequence

from capray.measures.checkers.verdict import Evidence
from capray.measures.checkers.weak.set_consistency_levels import check_set_levels
from capray.measures.checkers.weak.set_visibility_solver import CommutingHistory, LevelResult
from capray.record.record import Operation


def removed_levels(ops: Sequence[Operation]) -> dict[str, LevelResult] | Evidence:
    """Return the consistency levels that the history of a set satisfies."""
    return check_set_levels(CommutingHistory(ops))
