"""Draw the curves figure with plotly.

`CurvesFigure.to_plotly` returns this form, so that a user can change any part of the figure. The
configurations are overlaid, and one legend entry switches a configuration in every panel.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any

from capray.plain_data import Row
from capray.report.curve_axes import CurveAxis, Tick, point_of
from capray.report.curves import CurveLine, Curves, Panel, axis_range, is_log_scale, readable_ticks
from capray.report.figures.interactive.restylable import (
    layout_with_template,
    linear_range,
    make_panel_title,
)
from capray.report.figures.interactive.style import (
    escape_for_plotly,
    format_trial_coverage,
    hollow_marker,
    legend_room,
    make_error_bars,
    scatter,
)
from capray.report.figures.static.curves_svg import shared_value_ticks
from capray.report.figures.static.plot_frame import (
    BUSY_TRIAL,
    REAL_TRIAL,
    format_point,
    wrap_axis_title,
)
from capray.report.plot_series import describe_missing

PLOT_HEIGHT, ABOVE, BELOW = 165, 28, 48  # pixels: a plot area, its title and its axis
NAME_HEIGHT = 18  # pixels for a configuration's name above a panel's title
DESKTOP_WIDTH, PHONE_WIDTH = 780, 366  # pixels: the least width that each layout is used at
TOP = 48  # pixels for the title
LEFT = 62  # pixels for the ticks and the title of a vertical axis


def plot_curves_figure(curves: Curves, narrow: bool = False) -> dict[str, Any]:
    """Return the figure as plotly.js reads it. With `narrow`, the panels form a single column."""
    by_axis = [[side for panel in row for side in panel.drawn] for row in curves.printed_panels]
    panels = [panel for row in by_axis for panel in row]
    drawn = {line for panel in panels for line in curves.lines_on(panel.axis)}
    lines = [line for line in (*curves.series, *curves.printed_lines) if line in drawn]
    across, width = (1, PHONE_WIDTH) if narrow else (len(by_axis[0]), DESKTOP_WIDTH)
    titles = [wrap_axis_title(it.axis._replace(configuration=""), width / across) for it in panels]
    above = ABOVE + (NAME_HEIGHT if any(panel.axis.configuration for panel in panels) else 0)
    plot_height = PLOT_HEIGHT if narrow or len(curves.panels) > 1 else 2 * PLOT_HEIGHT
    row_height = above + plot_height + BELOW + 15 * (max(map(len, titles)) - 1)
    height, below = row_height * -(-len(panels) // across), legend_room([x.name for x in lines])
    layout = layout_with_template(escape_for_plotly(curves.title), TOP + height + below)
    layout |= {"margin": {"l": LEFT, "r": 8, "t": TOP, "b": below}, "annotations": []}
    gap = (LEFT + 10) / (width - LEFT)
    cell = (1 + gap) / across
    data = []
    for number, panel in enumerate(panels):
        row, column = divmod(number, across)
        suffix = str(number + 1) if number else ""
        left, right = column * cell, min(1.0, (column + 1) * cell - gap)
        top = 1 - (row * row_height + above) / height
        ticks = shared_value_ticks(
            [other for other in panels if other.metric == panel.metric], lines
        )
        layout[f"xaxis{suffix}"] = {
            **_scalable_horizontal_axis(panel.axis, (right - left) * (width - LEFT)),
            "title": _axis_title(*titles[number]),
            "domain": [left, right],
            "anchor": f"y{suffix}",
            "automargin": False,
        }
        layout[f"yaxis{suffix}"] = {
            **_scalable_vertical_axis(panel, ticks),
            "domain": [top - plot_height / height, top],
            "anchor": f"x{suffix}",
            "automargin": False,
        }
        title = _panel_title(curves, panel)
        layout["annotations"].append(make_panel_title(title, (left + right) / 2, top))
        for rank, line in enumerate(lines, 1):
            if panel.has(line.label):
                place = {"xaxis": f"x{suffix}", "yaxis": f"y{suffix}", "legendrank": rank}
                traces = line_traces(panel, line, ticks)
                data += [{**_with_one_colour(trace, line), **place} for trace in traces]
    first_traces = {trace["legendgroup"]: trace for trace in reversed(data)}
    for trace in data:
        trace["showlegend"] = trace is first_traces[trace["legendgroup"]]
    return {"data": data, "layout": layout}


def _panel_title(curves: Curves, panel: Panel) -> str:
    """Return the metric's title, after the configuration's name if the panel has only one."""
    name = curves.name_of(panel.axis.configuration) if panel.axis.configuration else ""
    title = f"<b>{escape_for_plotly(panel.metric.title)}</b>"
    return f"{escape_for_plotly(name)}<br>{title}" if name else title


def _with_one_colour(trace: dict[str, Any], line: CurveLine) -> dict[str, Any]:
    """Return a trace whose markers and error bars follow `line.color`, and its text the layout."""
    plain: dict[str, Any] = {
        part: {name: value for name, value in trace[part].items() if name != "color"}
        for part in ("marker", "error_y", "textfont")
        if part in trace
    }
    return {"line": {"color": line.style.colour}, **trace, **plain}


def _scalable_horizontal_axis(axis: CurveAxis, width_px: float) -> dict[str, Any]:
    """Return a horizontal axis without a fixed range, which would break on a change of its type."""
    scale = horizontal_axis(axis, width_px)
    lowest, _ = scale.pop("range")
    del scale["showgrid"]
    ends = [axis.ticks[0].position, axis.ticks[-1].position]
    starts_at_zero = lowest == 0 and not axis.is_log
    mode = "tozero" if starts_at_zero else "normal"
    return {**scale, "rangemode": mode, "autorangeoptions": {"include": ends}}


def _scalable_vertical_axis(panel: Panel, ticks: Sequence[Tick]) -> dict[str, Any]:
    """Return a vertical axis that includes `ticks`, and whose type a user can change.

    Plotly chooses the ticks, so that they suit any type of axis, unless one of them reads `never`.
    """
    scale = vertical_axis(panel, ticks)
    ends = scale.pop("range")
    if is_log_scale(ticks):
        scale["autorangeoptions"] = {"include": [10**end for end in ends]}
    else:
        scale |= linear_range(*ends)
    if not panel.censored:
        del scale["tickvals"], scale["ticktext"]
        scale["tickformat"] = ".3~%" if panel.metric.how == "share" else ",~g"
    return scale


def horizontal_axis(axis: CurveAxis, width_px: float) -> dict[str, Any]:
    """Return the scale of a horizontal axis, with the ticks that fit into its width."""
    ticks = readable_ticks(axis, width_px)
    return {
        "type": "log" if axis.is_log else "linear",
        "range": axis_range(axis),
        "tickvals": [tick.position for tick in ticks],
        "ticktext": [escape_for_plotly(tick.text) for tick in ticks],
        "tickangle": 0,
        "showgrid": False,
    }


def vertical_axis(panel: Panel, ticks: Sequence[Tick]) -> dict[str, Any]:
    """Return the vertical axis, with a further tick at the top if there are censored trials."""
    if panel.censored:
        ticks = [*ticks, Tick(_never(ticks), "never")]
    ends = [tick.position for tick in (ticks[0], ticks[-1])]
    low, high = map(math.log10, ends) if is_log_scale(ticks) else ends
    return {
        "title": _axis_title(panel.metric.unit),
        "type": "log" if is_log_scale(ticks) else "linear",
        "range": [low - 0.05 * (high - low), high + 0.05 * (high - low)],
        "tickvals": [tick.position for tick in ticks],
        "ticktext": [tick.text for tick in ticks],
    }


def _never(ticks: Sequence[Tick]) -> float:
    """Return the height at which censored trials are drawn, one step above the highest tick."""
    last = ticks[-1].position
    return 10 * last if is_log_scale(ticks) else 2 * last - ticks[-2].position


def _axis_title(*lines: str) -> dict[str, Any]:
    return {"text": "<br>".join(map(escape_for_plotly, lines)), "standoff": 4, "font": {"size": 12}}


def line_traces(panel: Panel, line: CurveLine, value_ticks: Sequence[Tick]) -> list[dict[str, Any]]:
    """Return the trace of a line's centres, and a trace of the trials that are drawn on their own.

    A point that omits trials has the number of the remaining ones beside it, such as `2/3`.
    """
    metric, (colour, marker, dash) = panel.metric, line.style
    by_tick = {point.tick: point for point in panel.points.get(line.label, ())}
    trials_at = panel.axis.trials[line.label]
    ticks = sorted(trials_at)
    points = [by_tick.get(tick) for tick in ticks]  # A tick without a mean interrupts the line.
    estimates = [point.estimate if point else None for point in points]
    shared = {
        "name": escape_for_plotly(line.name),
        "legendgroup": line.label,
        "textposition": "top center",
        "textfont": {"size": 10, "color": colour},
        "cliponaxis": False,
        "hovertemplate": "<b>%{fullData.name}</b><br>%{hovertext}<extra></extra>",
    }
    means = scatter(
        [tick.position for tick in ticks],
        [estimate and estimate.mean / metric.divisor for estimate in estimates],
        mode="lines+markers+text",
        text=[
            f"{it.growth_mark(metric)} {_count(it.estimate.trials, it.trials)}".strip()
            if it
            else ""
            for it in points
        ],
        customdata=[list(point_of(trials_at[tick][0])) for tick in ticks],
        line={"color": colour, "dash": dash, "width": 2},
        marker={"symbol": marker, "size": 8, "color": colour},
        error_y={**make_error_bars(estimates, lambda y: y / metric.divisor), "color": colour},
        hovertext=[
            point
            and f"{escape_for_plotly(panel.axis.title)}: {escape_for_plotly(point.tick.text)}<br>"
            f"{format_point(point, metric)}, "
            f"{format_trial_coverage(point.estimate, point.trials)}"
            for point in points
        ],
        **shared,
    )
    others = [
        (tick.position, estimate.mean / metric.divisor, _name_trial(trial), "", trial)
        for group in (panel.singles, panel.real_points)
        for tick, estimate, [trial], _ in group.get(line.label, ())
    ]
    for tick, censored, trials in panel.censored.get(line.label, ()):
        texts = describe_missing(trials, metric.column), f"{censored}/{len(trials)}"
        others.append((tick.position, _never(value_ticks), *texts, trials[0]))
    if not others:
        return [means]
    x, y, tooltips, counts, rows = map(list, zip(*others))
    look = {"symbol": hollow_marker(marker), "size": 7, "color": colour}
    places = [list(point_of(row)) for row in rows]
    singles = scatter(x, y, mode="markers+text", marker=look, text=counts, **shared)
    return [means, {**singles, "hovertext": tooltips, "customdata": places}]


def _name_trial(trial: Row) -> str:
    seed = f"seed {trial['seed']}"
    if not trial.get("real_server"):
        return seed
    return f"{BUSY_TRIAL if trial.get('machine_busy') else REAL_TRIAL}, {seed}"


def _count(known: int, trials: Sequence[Row]) -> str:
    return "" if known == len(trials) else f"{known}/{len(trials)}"
