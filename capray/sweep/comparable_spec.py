"""Reduce a sweep specification to the parts that decide its results.

Before a sweep resumes in a results directory, `results.py` compares the stored specification with
the requested specification. A changed display name or note must not make that comparison fail.
"""

from __future__ import annotations

from typing import Any

# The fields of a configuration that affect only how results are displayed.
TOLD = ("name", "note", "about")


def deciding(spec: dict[str, Any]) -> dict[str, Any]:
    """Return a sweep specification without its display-only fields.

    Each `over` becomes a list, so that comparisons notice the order of its axes, which is part of
    the trials' keys.
    """
    variants = [
        {name: value for name, value in variant.items() if name not in TOLD}
        for variant in spec.get("variants", ())
    ]
    grids = [
        {**grid, "over": [[name, over[name]] for name in over]}
        if (over := grid.get("over"))
        else grid
        for grid in spec.get("grids", ())
    ]
    return {**spec, "variants": variants, "grids": grids}
