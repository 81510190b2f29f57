"""Plot the failover time and the outage for a sweep over timeout settings.

The report shows this figure if `is_timeout_sweep` finds that the configurations vary a timing
setting of one policy. `report/curve_points.py` summarizes the trials of each marker.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from capray.plain_data import Row
from capray.replica import SECOND as S
from capray.report.curve_points import summarize_point
from capray.report.figures.interactive.style import (
    escape_for_plotly,
    format_estimate,
    format_figure_title,
    make_annotation,
    make_error_bars,
    make_line_shape,
    page_layout,
    scatter,
)
from capray.report.metric_titles import title_of
from capray.report.plot_series import (
    count_missing,
    main_size,
    names_by_label,
    partitioned_rows,
)
from capray.theme import LIGHT, LINES
from capray.vocabulary import metric_column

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
    stores = names_by_label(partitioned)
    names = list(stores)
    data = [_marks(partitioned, names, nodes, longest, series) for series in SERIES]
    subtitle = f"{nodes} nodes, partition of {longest}, {len(partitioned)} trials"
    layout = page_layout(format_figure_title(title, subtitle), TOP + ROW * len(names) + BELOW)
    layout["margin"] = {"l": LEFT, "r": 34, "t": TOP, "b": BELOW}
    layout["xaxis"] |= {"title": {"text": "seconds"}, "rangemode": "tozero"}
    layout["yaxis"] |= {
        "range": [len(names) - 0.5, -0.5],
        "tickvals": list(range(len(names))),
        "ticktext": [
            f"<b>{i}</b> {escape_for_plotly(name)} " for i, name in enumerate(stores.values(), 1)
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
    return {"data": [trace for trace in data if trace["x"]], "layout": layout}


def _describe_gaps(rows: Sequence[Row], series: Series) -> str:
    """Say how many trials have no value, unless the metric applies to none of them."""
    counts = count_missing(rows, series.column)
    return counts.note(series.column) if counts.trials or counts.censored else ""


def _marks(
    rows: Sequence[Row], names: Sequence[str], nodes: int, length: str, series: Series
) -> dict[str, Any]:
    """Return the plotly trace of one metric for every configuration without censored trials."""
    points = (
        summarize_point([row for row in rows if row["label"] == name], series.column)
        for name in names
    )
    marks = [
        (i, name, value)
        for i, (name, point) in enumerate(zip(names, points))
        if (value := point.mean)
    ]
    values = [value for _, _, value in marks]
    return scatter(
        [value.mean / S for value in values],
        [i + series.aside for i, *_ in marks],
        error_x={
            **make_error_bars(values, lambda us: us / S),
            "color": series.colour,
        },
        mode="markers",
        name=series.name,
        marker={"symbol": series.marker, "size": 9, "color": series.colour},
        customdata=[
            [name, nodes, length, format_estimate(value, "us"), value.trials]
            for _, name, value in marks
        ],
        hovertemplate=f"<b>%{{customdata[0]}}</b><br>{series.name}: %{{customdata[3]}}<br>"
        "%{customdata[4]} trials<extra></extra>",
    )
