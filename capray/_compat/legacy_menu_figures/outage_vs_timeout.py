"""Plot the failover time and the outage for a sweep over timeout settings.

`is_timeout_sweep` finds out whether the configurations vary a timing setting of one policy. The
markers are those of the curves figure, turned sideways so that the names of the configurations fit.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from capray._compat.legacy_menu_figures.row_lookups import main_size
from capray.common.plain_data import Row
from capray.common.theme import LIGHT, LINES, format_count
from capray.common.vocabulary import metric_column
from capray.plotting.curves.axes import CONFIGURATION, CurveAxis, Tick
from capray.plotting.curves.curves_plotly import line_traces
from capray.plotting.curves.layout.plot_frame import SIDEWAYS_BOUND_MARKER
from capray.plotting.curves.layout.point_notes import ARROW_SIZE, turn_sideways
from capray.plotting.curves.panels import CurveLine, build_panel, metric_for
from capray.plotting.drawing.style import (
    LineStyle,
    escape_for_plotly,
    format_figure_title,
    make_annotation,
    make_line_shape,
    page_layout,
)
from capray.plotting.points.metric_titles import title_of
from capray.plotting.points.plot_series import (
    count_missing,
    names_by_label,
    partitioned_rows,
)

if TYPE_CHECKING:
    from capray.sweep.storage.manifest import Manifest


TITLE = "Failover time by timeout"
DURATION = re.compile(r"\d+(\.\d+)?(us|ms|s|min|h)")
TIMED = re.compile(r"_us$|timeout|interval|limit|delay|lag|period|after|tick")


class Series(NamedTuple):
    """A metric and its marker. `aside` is the marker's vertical offset in a configuration's row."""

    name: str
    column: str
    colour: str
    marker: str
    aside: float


SERIES = tuple(
    Series(title_of(column).lower(), column, LINES[colour], marker, aside)
    for column, colour, marker, aside in (
        (metric_column("failover_write_us"), "blue", "square", -0.24),
        (metric_column("write_outage_us"), "red", "circle", -0.08),
        (metric_column("failover_read_us"), "sky", "square-open", 0.08),
        (metric_column("read_outage_us"), "orange", "circle-open", 0.24),
    )
)
ROW, LEFT, TOP, BELOW = 74, 210, 60, 110  # pixels: the height of a row, then three margins


def is_timeout_sweep(manifest: Manifest) -> bool:
    """Return whether a sweep's configurations differ in some policy settings, all of which concern
    timing.

    The configurations must share one policy and one partition topology. A setting concerns timing
    if its name suggests so or all its values are durations. Other fields of the configurations,
    such as the workload in `base`, are not compared.
    """
    variants = (manifest.get("spec") or {}).get("variants") or ()
    if (
        len(variants) < 2
        or len({(variant["policy"], variant.get("shape")) for variant in variants}) > 1
    ):
        return False
    settings = [variant.get("settings") or {} for variant in variants]
    names = {name for variant_settings in settings for name in variant_settings}
    differing = [
        name
        for name in names
        if len({str(variant_settings.get(name)) for variant_settings in settings}) > 1
    ]
    return bool(differing) and all(
        TIMED.search(name) or DURATION.fullmatch(str(variant_settings.get(name)))
        for name in differing
        for variant_settings in settings
    )


def plot_outage_vs_timeout(
    rows: Sequence[Row], deadline_us: int, form: Any = None, title: str = ""
) -> dict[str, Any] | None:
    """Plot each configuration's failover times and outages during the sweep's longest partition.

    Only the report's default cluster size is shown. Return None if no partition outlasted the
    clients' timeout. `form` is unused, and is accepted for compatibility.
    """
    nodes = main_size(rows)
    partitioned = partitioned_rows([row for row in rows if row["nodes"] == nodes], deadline_us)
    if not partitioned:
        return None
    longest = max(partitioned, key=lambda row: float(row["duration_us"]))["duration"]
    partitioned = [row for row in partitioned if row["duration"] == longest]
    display_names = names_by_label(partitioned)
    names = list(display_names)
    data = [_marks(partitioned, display_names, series) for series in SERIES]
    subtitle = f"{nodes} nodes, partition of {longest}, {format_count(len(partitioned), 'trial')}"
    layout = page_layout(format_figure_title(title, subtitle), TOP + ROW * len(names) + BELOW)
    layout["margin"] = {"l": LEFT, "r": 34, "t": TOP, "b": BELOW}
    layout["xaxis"] |= {"title": {"text": "seconds"}, "rangemode": "tozero"}
    layout["yaxis"] |= {
        "range": [len(names) - 0.5, -0.5],
        "tickvals": list(range(len(names))),
        "ticktext": [
            f"<b>{i}</b> {escape_for_plotly(name)} "
            for i, name in enumerate(display_names.values(), 1)
        ],
        "showgrid": False,
    }
    line = {"color": LIGHT["rule"], "width": 1}
    layout["shapes"] = [
        make_line_shape((0, i - 0.5), (1, i - 0.5), line, xref="paper")
        for i in range(1, len(names))
    ]
    layout["annotations"] = [
        make_annotation(1, i + series.aside, note, 10, series.colour, xref="paper", xanchor="right")
        for i, name in enumerate(names)
        for series in SERIES
        if (note := _describe_gaps([row for row in partitioned if row["label"] == name], series))
    ]
    return {
        "data": [trace for trace in data if any(x is not None for x in trace["x"])],
        "layout": layout,
    }


def _describe_gaps(rows: Sequence[Row], series: Series) -> str:
    """Say how many trials have no value, unless the metric applies to none of them."""
    counts = count_missing(rows, series.column)
    return counts.note(series.column) if counts.trials or counts.censored else ""


def _marks(rows: Sequence[Row], names: Mapping[str, str], series: Series) -> dict[str, Any]:
    """Return the plotly trace of one metric's means, with the configurations on the vertical axis."""
    trials = {
        Tick(number + series.aside, name): [row for row in rows if row["label"] == label]
        for number, (label, name) in enumerate(names.items())
    }
    axis = CurveAxis(CONFIGURATION, "Configuration", (), False, {series.name: trials})
    line = CurveLine(series.name, series.name, LineStyle(series.colour, series.marker, "solid"))
    # The notes at the right edge count the censored trials.
    panel = build_panel(axis, metric_for(series.column))._replace(censored={}, singles={})
    [trace] = line_traces(panel, line, ())
    trace["error_x"] = trace.pop("error_y")
    # The notes also count the trials without a value, so only the arrows of bounds remain.
    arrows = [turn_sideways(text[:1]) for text in trace["text"]]
    if any(arrows):
        trace["marker"]["symbol"] = [
            SIDEWAYS_BOUND_MARKER if it else series.marker for it in arrows
        ]
        trace |= {"text": arrows, "textposition": "middle right", "textfont": {"size": ARROW_SIZE}}
    mode = "markers+text" if any(arrows) else "markers"
    return trace | {"x": trace["y"], "y": trace["x"], "mode": mode}
