"""Find the results and the default cluster size in a sweep's rows."""

from __future__ import annotations

from collections.abc import Iterable

from capray.common.plain_data import Row
from capray.plotting.points.plot_series import OF_RESULT, pick_size_and_duration


def result_by_label(rows: Iterable[Row]) -> dict[str, str]:
    """Map each label to the result that it belongs to. The map is empty outside a comparison."""
    return {row["label"]: row[OF_RESULT] for row in rows if OF_RESULT in row}


def main_size(rows: Iterable[Row]) -> int:
    """Return the cluster size that the figures show by default, or 0 if there are no rows."""
    places = [(row["nodes"], row["duration"], row["duration_us"]) for row in rows]
    return pick_size_and_duration(places)[0] if places else 0
