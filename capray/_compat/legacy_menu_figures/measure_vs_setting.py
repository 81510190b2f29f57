"""Plot any metric against each setting that a sweep varies."""

from __future__ import annotations

from collections.abc import Sequence

from capray._compat.legacy_menu_figures.measure_vs_axis import Plain, plot_measures_vs_dimension
from capray.common.plain_data import Row
from capray.plotting.pages.report_sections.labels_and_captions import select_measure_columns
from capray.plotting.points.curve_dimensions import find_dimensions, swept_settings

__all__ = ["plot_measures_vs_settings", "swept_settings"]


def plot_measures_vs_settings(rows: Sequence[Row]) -> dict[str, Plain]:
    """Return a figure for each swept setting that has metrics to plot.

    The key is the setting's name, with spaces instead of underscores.
    """
    settings = find_dimensions(rows)[2:] if rows else []
    measures = select_measure_columns(rows) if settings else []
    return {
        setting.name.replace("_", " "): figure
        for setting in settings
        if (figure := plot_measures_vs_dimension(rows, setting.name, measures))
    }
