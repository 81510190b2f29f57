"""Draw two results on top of each other, with one small panel for each configuration.

Both lines of a panel have the colour that the configuration has in the report. The first result is
a solid line with filled markers, and the second result is a dashed line with open markers.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from html import escape

from capray.plain_data import Row
from capray.report.configuration_styles import GREY
from capray.report.curve_axes import CurveAxis, find_curve_axes, line_label, point_of
from capray.report.curves import (
    MOST_ROWS,
    CurveLine,
    Metric,
    Panel,
    build_lines,
    build_panel,
    default_plotted_metrics,
    has_medians,
    in_fitting_unit,
    metric_for,
)
from capray.report.figures.interactive.style import LineStyle
from capray.report.figures.static.canvas import PAGE, Drawing, wrap_evenly
from capray.report.figures.static.curves_svg import draw_curve_panel, room_below, shared_value_ticks
from capray.report.figures.static.plot_frame import PlotArea, trial_legend
from capray.report.pages.curves_html import line_sample_svg
from capray.report.pages.html import collapsible_section
from capray.report.pages.sweep_page import add_display_names, variants_of
from capray.report.plot_series import LINE_NAME, normalize_rows, sort_rows
from capray.report.prose.curves_caption import describe_curves
from capray.report.summary_by_database import default_size_and_duration
from capray.sweep.stats import verdict_to_bool
from capray.sweep.storage.manifest import NO_MANIFEST, Manifest
from capray.sweep.user_measures import AXIS_PREFIX

WIDTH = 240  # pixels of a panel
AREA = PlotArea(left=56, top=44, width=174, height=112)
ZERO_NOTE = (
    " A configuration has no panel for stale reads or lost writes if both results have none."
)


def rows_for_plotting(rows: Sequence[Row], manifest: Manifest) -> list[Row]:
    """Return one result's rows in the order of its sweep, with display names and Boolean verdicts."""
    named = add_display_names(sort_rows(rows, variants_of(manifest)), manifest)
    return normalize_rows(
        {**row, "linearizable": verdict_to_bool(row.get("linearizable"))} for row in named
    )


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


def render_comparison_panels(
    results: tuple[Sequence[Row], Sequence[Row]],
    names: tuple[str, str],
    pairs: Mapping[str, str],
    columns: Sequence[str] = (),
    changed: Sequence[str] = (),
    largest: tuple[str, int, str] | None = None,
) -> str:
    """Return the section that overlays two results, or nothing if no point can be plotted.

    Args:
        results: The normalized rows of the first and of the second result.
        names: The names of the two results.
        pairs: The label in the second result for each label that is different there.
        columns: The metrics to plot. The default is those of a sweep's own figure.
        changed: The metrics of the page's headline, which are always plotted and come first.
        largest: The point that changed most. The axis through it comes first, and others are folded.
    """
    first, second = _matching_rows(results, pairs)
    if not first:
        return ""
    rows = [*first, *second]
    axes = find_curve_axes(rows, default_size_and_duration(NO_MANIFEST, rows))
    axes.sort(key=lambda axis: all(point_of(row) != largest for row in axis.rows))
    axes, left_out = axes[:MOST_ROWS], axes[MOST_ROWS:]
    requested = [metric_for(column) for column in columns]
    metrics = [
        metric for metric in requested if any(map(build_panel(axes[0], metric).has, axes[0].trials))
    ] or default_plotted_metrics(axes[0])
    by_column = {metric.column: metric for metric in metrics}
    by_column["linearizable"] = Metric("linearizable", "Linearizable", "% of trials", "share")
    order = dict.fromkeys([*changed, *(metric.column for metric in metrics)])
    metrics = [by_column.get(column) or metric_for(column) for column in order]
    configurations = build_lines(results[0])
    legend = "".join(
        f"<span>{line_sample_svg(line)}{escape(line.name)}</span>"
        for line in _both_lines(CurveLine("", "", LineStyle(GREY, "circle", "")), names)
    )
    figures = [_figure(axis, metrics, configurations, names, legend) for axis in axes]
    folded = (
        collapsible_section(
            f"overlay-{number}", f"Both results by {axis.noun} ({', '.join(axis.fixed)})", figure
        )
        for number, (axis, figure) in enumerate(zip(axes, figures))
        if number and figure
    )
    note = (
        f"<p>{len(left_out):,} further plots are omitted for lack of room.</p>" if left_out else ""
    )
    return (
        f"<section id=overlay>{figures[0]}</section>{''.join(folded)}{note}" if any(figures) else ""
    )


def _matching_rows(
    results: tuple[Sequence[Row], Sequence[Row]], pairs: Mapping[str, str]
) -> tuple[list[Row], list[Row]]:
    """Keep the points that both results have, and give each result's rows lines of their own."""
    first, second = results
    labels = [{row["label"] for row in rows} for rows in results]
    if len(labels[0]) == len(labels[1]) == 1:
        pairs = {min(labels[0]): min(labels[1])}
    in_second: dict[tuple[str, int, str], list[Row]] = {}
    for row in second:
        in_second.setdefault((row["label"], row["nodes"], row["duration"]), []).append(row)
    kept: tuple[list[Row], list[Row]] = ([], [])
    seen = set()
    for row in first:
        place = row["label"], row["nodes"], row["duration"]
        partners = in_second.get((pairs.get(place[0], place[0]), *place[1:]), [])
        if partners:
            kept[0].append({**row, f"{AXIS_PREFIX}label": f"1:{line_label(row)}"})
        if place not in seen:
            settings = {name: value for name, value in row.items() if name.startswith(AXIS_PREFIX)}
            settings[f"{AXIS_PREFIX}label"] = f"2:{line_label(row)}"
            kept[1].extend({**partner, **settings} for partner in partners)
        seen.add(place)
    return kept


def _both_lines(configuration: CurveLine, names: tuple[str, str]) -> list[CurveLine]:
    label, _, style, _ = configuration
    return [
        CurveLine(f"1:{label}", names[0], LineStyle(style.colour, "circle", "solid")),
        CurveLine(f"2:{label}", names[1], LineStyle(style.colour, "circle-open", "dash")),
    ]


def _figure(
    axis: CurveAxis,
    metrics: Sequence[Metric],
    configurations: Sequence[CurveLine],
    names: tuple[str, str],
    legend: str,
) -> str:
    """Return a group of panels for each metric. The panels of a group share their scale."""
    groups = []
    has_omissions = False
    lines = {line: _both_lines(line, names) for line in configurations}
    panels = [in_fitting_unit([build_panel(axis, metric)])[0] for metric in metrics]
    for metric, panel in zip(metrics, panels):
        measured = [
            line for line in lines if any(panel.has(overlaid.label) for overlaid in lines[line])
        ]
        is_anomaly = metric.is_anomaly and len(metrics) > 1
        drawn = [line for line in measured if not is_anomaly or _has_values(panel, lines[line])]
        has_omissions |= drawn != measured
        ticks = shared_value_ticks(
            [panel], [overlaid for line in drawn for overlaid in lines[line]]
        )
        svgs = ""
        for line in drawn:
            figure = Drawing(WIDTH, dict(PAGE))
            title = wrap_evenly(line.name, 24)[:2]
            for number, text in enumerate(title, 2 - len(title)):
                figure.text(
                    AREA.left + AREA.width / 2,
                    text,
                    13,
                    weight=600,
                    anchor="middle",
                    down=14 + 15 * number,
                )
            draw_curve_panel(figure, panel, lines[line], AREA, ticks)
            figure.y = AREA.top + AREA.height + room_below(panel, AREA) + 6
            svgs += figure.svg(f"{metric.title} of {line.name} in both results")
        if svgs:
            groups.append(f"<div><h2>{escape(metric.title)}</h2><div>{svgs}</div></div>")
    if not groups:
        return ""
    caption = describe_curves(
        [axis], NO_MANIFEST, [metric.column for metric in metrics], has_medians(panels)
    )
    for name, pen in trial_legend(panels, GREY):
        sample = f"<svg width=28 height=16 aria-hidden=true>{pen.sample(0, 8)}</svg>"
        legend += f"<span>{sample}{name}</span>"
    return (
        f"<figure class=curves><div class=legend>{legend}</div>"
        f"<div class=overlay>{''.join(groups)}</div><figcaption class=hint>"
        f"{escape(caption)}{ZERO_NOTE if has_omissions else ''}</figcaption></figure>"
    )


def _has_values(panel: Panel, lines: Sequence[CurveLine]) -> bool:
    return any(estimate.mean for estimate in panel.estimates(line.label for line in lines))
