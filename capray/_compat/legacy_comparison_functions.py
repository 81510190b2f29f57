"""Functions of `capray compare` that only programs written for released versions call."""

from __future__ import annotations

from collections.abc import Sequence

from capray.plain_data import Row
from capray.report.curve_axes import line_label
from capray.report.pages.comparison_panels import rows_for_plotting
from capray.report.plot_series import LINE_NAME
from capray.sweep.storage.manifest import Manifest
from capray.sweep.user_measures import AXIS_PREFIX


def merge_results(
    results: Sequence[Sequence[Row]], manifests: Sequence[Manifest], names: Sequence[str]
) -> list[Row]:
    """Return the rows of two results, labelled so that each configuration has two adjacent lines."""
    by_configuration: dict[str, list[Row]] = {}
    for rows, manifest, name in zip(results, manifests, names):
        for row in rows_for_plotting(rows, manifest):
            renamed = {
                column: f"{name}: {row[column]}"
                for column in ("label", "name", LINE_NAME, f"{AXIS_PREFIX}label")
                if row.get(column)
            }
            by_configuration.setdefault(line_label(row), []).append(row | renamed)
    return [row for rows in by_configuration.values() for row in rows]
