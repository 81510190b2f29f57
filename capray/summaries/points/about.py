"""Read the entries of `Variant.about`, by which frames and figures select and group trials."""

import json
from collections.abc import Mapping
from typing import Any

from capray.common.plain_data import Row
from capray.summaries.points.curve_dimensions import RESULT
from capray.sweep.storage.manifest import Manifest
from capray.sweep.user_measures import AXIS_PREFIX


def about_of(row: Row, manifest: Manifest) -> Mapping[str, Any]:
    """Return the `about` of a trial's configuration, which is empty unless it is from a sweep."""
    manifest = row[RESULT].manifest if RESULT in row else manifest
    label = row.get(f"{AXIS_PREFIX}label") or row["label"]
    variants = manifest["spec"].get("variants", ()) if manifest.get("kind") == "sweep" else ()
    return next((it.get("about", {}) for it in variants if it["label"] == label), {})


def format_about_value(value: object) -> str:
    """Return a value of `about` as text.

    >>> format_about_value(["hints", "repair"]), format_about_value(True)
    ('hints, repair', 'true')
    """
    if isinstance(value, list | tuple):
        return ", ".join(map(format_about_value, value)) or "none"
    return value if isinstance(value, str) else json.dumps(value)
