"""Check the conditions of `capray run --require` against the metrics of a single trial."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from capray.choose.constraints import Constraint


def violates(metrics: Mapping[str, Any], constraint: Constraint) -> bool:
    """Return whether a trial violates a constraint. A metric that is null does not apply."""
    value = metrics.get(constraint.measure)
    number = {"valid": 1, "invalid": 0}.get(value) if isinstance(value, str) else value
    return number is not None and not constraint.granted({constraint.measure: number})
