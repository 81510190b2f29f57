"""The released checks of `--require`, which let a condition on a null metric pass."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from capray.addons.choose.constraints import Constraint
from capray.errors import warn_input


def note_unmeasured(trials: Sequence[Mapping[str, Any]], constraints: Sequence[Constraint]) -> None:
    """Print a note for each constraint whose metric is null in all trials."""
    for constraint in constraints:
        if all(metrics.get(constraint.measure) is None for metrics in trials):
            warn_input(f"{constraint.text} was not checked, because no trial has this metric")


def violates(metrics: Mapping[str, Any], constraint: Constraint) -> bool:
    """Return whether a trial violates a constraint. A metric that is null never violates it."""
    value = metrics.get(constraint.measure)
    number = {"valid": 1, "invalid": 0}.get(value) if isinstance(value, str) else value
    return number is not None and not constraint.granted({constraint.measure: number})
