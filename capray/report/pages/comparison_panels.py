"""Draw two results on top of each other, for the page and for the option `--figure`.

Each configuration that changed has a row, with one small panel for each metric.

Both lines of a panel have the colour that the configuration has in the report. The first result is
a solid line with filled markers, and the second result is a dashed line with open markers.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from html import escape
from pathlib import Path
from typing import NamedTuple

from capray.errors import InputError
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
    describe_overwriting,
    has_medians,
    in_fitting_unit,
    metric_for,
)
from capray.report.figures.files import resolve_file_format, write_svg_or_html
from capray.report.figures.interactive.style import LineStyle
from capray.report.figures.static.canvas import PAGE, Drawing, wrap_evenly
from capray.report.figures.static.curve_sheet import CurveSheet
from capray.report.figures.static.curves_svg import draw_curve_panel, room_below, shared_value_ticks
from capray.report.figures.static.plot_frame import MARGIN, Pen, PlotArea, draw_legend, trial_legend
from capray.report.pages.html import collapsible_section, page_text
from capray.report.pages.sweep_page import add_display_names, variants_of
from capray.report.plot_series import normalize_rows, sort_rows
from capray.report.prose.absent_anomalies import describe_absent_anomaly
from capray.report.prose.comparison import NarratedComparison
from capray.report.prose.curves_caption import describe_curves
from capray.report.summary_by_database import default_size_and_duration
from capray.sweep.comparison.point_matching import group_by_point, match_points
from capray.sweep.stats import verdict_to_bool
from capray.sweep.storage.manifest import NO_MANIFEST, Manifest
from capray.sweep.user_measures import AXIS_PREFIX
from capray.theme import DARK, LIGHT

WIDTH = 240  # pixels of a panel
AREA = PlotArea(left=56, top=44, width=174, height=112)
MOST_ACROSS = 5  # panels in a row of a picture


class _Overlay(NamedTuple):
    """Both results along one axis. `rows` has each configuration's name and its drawn panels."""

    axis: CurveAxis
    rows: list[tuple[str, list[tuple[str, Drawing]]]]
    legend: list[tuple[str, Pen]]
    caption: str


def rows_for_plotting(rows: Sequence[Row], manifest: Manifest) -> list[Row]:
    """Return one result's rows in the order of its sweep, with display names and Boolean verdicts."""
    named = add_display_names(sort_rows(rows, variants_of(manifest)), manifest)
    return normalize_rows(
        {**row, "linearizable": verdict_to_bool(row.get("linearizable"))} for row in named
    )


def render_comparison_panels(
    results: tuple[Sequence[Row], Sequence[Row]],
    names: tuple[str, str],
    pairs: Mapping[str, str],
    columns: Sequence[str] = (),
    changed: Sequence[str] = (),
    largest: tuple[str, int, str] | None = None,
    labels: Sequence[str] = (),
) -> str:
    """Return the section that overlays two results, or nothing if no point can be plotted.

    Args:
        results: The normalized rows of the first and of the second result.
        names: The names of the two results.
        pairs: The label in the second result for each label that is different there.
        columns: The metrics to plot. The default is those of a sweep's own figure.
        changed: The metrics of the page's headline, which are always plotted and come first.
        largest: The point that changed most. The axis through it comes first, and others are folded.
        labels: The configurations to plot, in this order. By default, all are plotted.
    """
    overlays, note = _build_overlays(results, names, pairs, columns, changed, largest, labels, PAGE)
    return _as_section(overlays, note) if overlays else ""


def write_comparison_figure(
    results: tuple[Sequence[Row], Sequence[Row]],
    narration: NarratedComparison,
    pairs: Mapping[str, str],
    columns: Sequence[str],
    path: Path,
    dark: bool,
) -> None:
    """Write the panels of the comparison's page to a file of their own. Raises InputError."""
    is_page = resolve_file_format(path, drawn_here=True) == "html"
    colours = DARK if dark else LIGHT
    overlays, note = _build_overlays(
        results,
        narration.names,
        pairs,
        columns,
        narration.headline_metrics,
        narration.points[0].place if narration.points else None,
        [configuration.label for configuration in narration.configurations],
        PAGE if is_page else colours,
    )
    if not overlays:
        raise InputError("figure: the results share no plotted metric, so name one with --measure")
    note = " ".join(filter(None, (narration.settings, narration.unchanged, note)))
    if is_page:
        text = page_text(narration.headline, "", (), [_as_section(overlays, note)])
    else:
        text = _as_picture(overlays, narration.headline, note, colours)
    write_svg_or_html(text, path)


def _build_overlays(
    results: tuple[Sequence[Row], Sequence[Row]],
    names: tuple[str, str],
    pairs: Mapping[str, str],
    columns: Sequence[str],
    changed: Sequence[str],
    largest: tuple[str, int, str] | None,
    labels: Sequence[str],
    colours: Mapping[str, str],
) -> tuple[list[_Overlay], str]:
    """Draw the panels along each axis, and return them with a note on the axes that do not fit."""
    configurations = build_lines(results[0])
    if labels:
        # A label such as "old -> new" stands for two points that the user has paired.
        line_labels = {row["label"]: line_label(row) for row in results[0]}
        wanted = [line_labels.get(label.partition(" -> ")[0], label) for label in labels]
        configurations = [
            it for label in dict.fromkeys(wanted) for it in configurations if it.label == label
        ]
    plotted = {configuration.label for configuration in configurations}
    first, second = _matching_rows(results, pairs, plotted)
    if not first:
        return [], ""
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
    overlays = (_draw_overlay(axis, metrics, configurations, names, colours) for axis in axes)
    note = f"{len(left_out):,} further plots are omitted for lack of room." if left_out else ""
    return [overlay for overlay in overlays if overlay.rows], note


def _matching_rows(
    results: tuple[Sequence[Row], Sequence[Row]], pairs: Mapping[str, str], plotted: set[str]
) -> tuple[list[Row], list[Row]]:
    """Keep the common points of the `plotted` configurations, with a line for each result."""
    first, second = results
    matches = dict(match_points(group_by_point(first, ()), group_by_point(second, ()), pairs))
    in_second: dict[tuple[str, int, str], list[Row]] = {}
    for row in second:
        in_second.setdefault((row["label"], row["nodes"], row["duration"]), []).append(row)
    kept: tuple[list[Row], list[Row]] = ([], [])
    seen = set()
    for row in first:
        place = row["label"], row["nodes"], row["duration"]
        if place not in matches or line_label(row) not in plotted:
            continue
        partners = in_second[matches[place]]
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


def _draw_overlay(
    axis: CurveAxis,
    metrics: Sequence[Metric],
    configurations: Sequence[CurveLine],
    names: tuple[str, str],
    colours: Mapping[str, str],
) -> _Overlay:
    """Draw a row of panels for each configuration. The panels of a metric share their scale."""
    lines = {line: _both_lines(line, names) for line in configurations}
    every_line = [line for both in lines.values() for line in both]
    built = (in_fitting_unit([build_panel(axis, metric)])[0] for metric in metrics)
    measured = [panel for panel in built if any(panel.has(line.label) for line in every_line)]
    panels = [
        panel
        for panel in measured
        if not panel.metric.is_anomaly or len(metrics) == 1 or _has_values(panel, every_line)
    ]
    rows = [
        (
            configuration.name,
            [
                (panel.metric.title, _draw_panel(panel, both, every_line, colours))
                for panel in panels
            ],
        )
        for configuration, both in lines.items()
        if any(panel.has(line.label) for panel in panels for line in both)
    ]
    samples = _both_lines(CurveLine("", "", LineStyle(GREY, "circle", "")), names)
    legend = [(line.name, Pen(line.style)) for line in samples] + trial_legend(panels, GREY)
    columns = [metric.column for metric in metrics]
    caption = describe_curves([axis], NO_MANIFEST, columns, has_medians(panels))
    shown = {panel.metric for panel in panels}
    absent = (panel.metric.column for panel in measured if panel.metric not in shown)
    notes = list(dict.fromkeys(describe_absent_anomaly(axis.rows, column) for column in absent))
    if any(metric.is_loss for metric in metrics):
        named = [line._replace(name=own.name) for own, both in lines.items() for line in both]
        notes += describe_overwriting(named, axis.rows)
    return _Overlay(axis, rows, legend, " ".join([*caption.standalone, *notes]))


def _draw_panel(
    panel: Panel,
    lines: Sequence[CurveLine],
    on_same_scale: Sequence[CurveLine],
    colours: Mapping[str, str],
) -> Drawing:
    figure = CurveSheet(WIDTH, dict(colours))
    centre = AREA.left + AREA.width / 2
    title = wrap_evenly(panel.metric.title, 27)[:2]
    for number, text in enumerate(title, 2 - len(title)):
        figure.text(centre, text, 13, anchor="middle", down=14 + 15 * number)
    if any(panel.has(line.label) for line in lines):
        draw_curve_panel(figure, panel, lines, AREA, shared_value_ticks([panel], on_same_scale))
    else:
        figure.text(centre, "not measured", 12, "faint", anchor="middle", down=AREA.height)
    figure.y = AREA.top + AREA.height + room_below(panel, AREA) + 6
    return figure


def _as_section(overlays: Sequence[_Overlay], note: str) -> str:
    """Return HTML that shows the first overlay, and folds the others."""
    html = f"<section id=overlay>{_as_html_figure(overlays[0])}</section>"
    for number, overlay in enumerate(overlays[1:], 1):
        title = f"Both results by {overlay.axis.noun} ({', '.join(overlay.axis.fixed)})"
        html += collapsible_section(f"overlay-{number}", title, _as_html_figure(overlay))
    return html + (f"<p>{escape(note)}</p>" if note else "")


def _as_html_figure(overlay: _Overlay) -> str:
    legend = "".join(
        f"<span><svg width=28 height=16 aria-hidden=true>{pen.sample(0, 8)}</svg>{escape(name)}</span>"
        for name, pen in overlay.legend
    )
    rows = ""
    for name, panels in overlay.rows:
        svgs = "".join(panel.svg(f"{title} of {name} in both results") for title, panel in panels)
        rows += f"<div><h2>{escape(name)}</h2><div>{svgs}</div></div>"
    return (
        f"<figure class=curves><div class=legend>{legend}</div><div class=overlay>{rows}</div>"
        f"<figcaption class=hint>{escape(overlay.caption)}</figcaption></figure>"
    )


def _as_picture(
    overlays: Sequence[_Overlay], title: str, note: str, colours: Mapping[str, str]
) -> str:
    """Return one SVG with all overlays below each other."""
    across = min(MOST_ACROSS, max(len(panels) for it in overlays for _, panels in it.rows))
    figure = Drawing(max(across, 2) * WIDTH + 2 * MARGIN, dict(colours))
    figure.parts.append(f'<rect width="100%" height="100%" fill="{colours["paper"]}"/>')

    def write(text: str, size: int, colour: str = "ink", weight: int = 700) -> None:
        figure.y += 6
        letter = size * (0.66 if weight > 400 else 0.56)
        for line in wrap_evenly(text, int((figure.width - 2 * MARGIN) / letter)):
            figure.y += size * 1.35
            figure.text(MARGIN, line, size, colour, weight)

    write(title, 18)
    if note:
        write(note, 12, weight=400)
    draw_legend(figure, list(dict(entry for it in overlays for entry in it.legend).items()))
    for overlay in overlays:
        for name, panels in overlay.rows:
            write(name, 15)
            for number, (_, panel) in enumerate(panels):
                place = f"translate({MARGIN + number % across * WIDTH:g} {figure.y:g})"
                figure.parts.append(f'<g transform="{place}">{"".join(panel.parts)}</g>')
                if (number + 1) % across == 0 or number + 1 == len(panels):
                    figure.y += panel.y
        write(overlay.caption, 12, "faint", 400)
        figure.y += MARGIN
    return figure.svg(title)


def _has_values(panel: Panel, lines: Sequence[CurveLine]) -> bool:
    return any(estimate.mean for estimate in panel.estimates(line.label for line in lines))
