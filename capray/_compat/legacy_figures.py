"""The figure functions of released versions, for programs that still call them.

Each function draws the same metrics as in the release, but with today's plotting code.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache, partial
from pathlib import Path
from typing import Any

import plotly.graph_objects as go

from capray._compat.legacy_cap_plane import STILL, frame_of, plot_cap_plane
from capray._compat.legacy_menu_figures.measure_vs_axis import plot_measures_vs_axis
from capray._compat.legacy_menu_figures.menus import MenuChoice, add_choice_menu
from capray._compat.legacy_menu_figures.row_lookups import main_size
from capray._compat.legacy_menu_figures.sweep_figures import length_axis, plot_detail_figures
from capray._compat.legacy_triangle_figure import triangle
from capray.common.atomic_write import clear_links
from capray.common.plain_data import Row
from capray.explaining.trial.story_formatting import NarratedStory
from capray.plotting.drawing.style import (
    escape_for_plotly,
    format_figure_title,
    format_trial_coverage,
    page_layout,
    show_value,
)
from capray.plotting.export.files import SCALE, to_static_dict, write_pictures
from capray.plotting.pages.report_sections.labels_and_captions import MeasureColumn
from capray.plotting.points.plot_series import (
    DEFAULT_DEADLINE_US,
    Estimate,
    Point,
    SymlogScale,
    estimate,
    expand_columns,
    normalize_rows,
    sort_rows,
)
from capray.plotting.single_trial.timeline import timeline
from capray.record.record import Record

__all__ = ["SCALE", "to_static_dict", "triangle"]
Plain = dict[str, Any]
ALL = MeasureColumn("answered, all clients", "availability_during", "share")
SIDES = (
    MeasureColumn("answered, majority side", "availability_during_majority", "share"),
    MeasureColumn("answered, minority side", "availability_during_minority", "share"),
    MeasureColumn("answered, largest side", "availability_during_largest", "share"),
    MeasureColumn("answered, worst-served node", "availability_worst_node_during", "share"),
)
WRONG = (
    MeasureColumn("stale reads", "stale_share", "share"),
    MeasureColumn("oldest stale read", "staleness_max_us", "us"),
    MeasureColumn("divergence of replicas", "divergence_area", "count"),
    MeasureColumn("acknowledged writes lost", "lost_writes", "count"),
    MeasureColumn("conflicting writes", "conflicts", "count"),
    MeasureColumn("convergence after heal", "convergence_us", "us"),
)
ALLOWED = (
    MeasureColumn("reads, measured", "availability_during_read", "share"),
    MeasureColumn("reads, allowed by ring and cut", "allowed_availability_read", "share"),
    MeasureColumn("writes, measured", "availability_during_write", "share"),
    MeasureColumn("writes, allowed by ring and cut", "allowed_availability_write", "share"),
)
with_menu = add_choice_menu
ROOM = 50  # pixels above a figure's menu for its title


# ---- Metrics against the partition duration ------------------------------------------------------
def _by_length(rows: Sequence[Row], measures: Sequence[MeasureColumn], title: str) -> Plain | None:
    """Plot `measures` against the partition duration, for the cluster size with most durations."""
    nodes = main_size(rows)
    own = [row for row in rows if row["nodes"] == nodes]
    figure = plot_measures_vs_axis(own, length_axis(own), measures)
    if figure is not None:
        layout = figure["layout"]
        layout["title"]["text"] = format_figure_title(title, f"{nodes} nodes, {len(own)} trials")
        layout["margin"]["t"] += ROOM
        layout["height"] += ROOM
    return figure


def plain_availability(rows: Sequence[Row], deadline_us: int = 0) -> Plain | None:
    """Plot the availability of all clients and of each side against the partition duration."""
    return _by_length(rows, (ALL, *SIDES), "Availability against the length of the cut")


def plain_inconsistency(rows: Sequence[Row], deadline_us: int = 0) -> Plain | None:
    """Plot stale reads, lost writes, conflicts and divergence against the partition duration."""
    return _by_length(rows, WRONG, "Inconsistency against the length of the cut")


def plain_allowed(rows: Sequence[Row], deadline_us: int = 0) -> Plain | None:
    """Plot the measured availability beside the upper bound that the replica placement allows."""
    held = {row["label"] for row in rows if row.get("allowed_availability_read") is not None}
    title = "Availability that ring and cut allow, beside the measured one"
    return _by_length([row for row in rows if row["label"] in held], ALLOWED, title)


def sides_figure(rows: Sequence[Row], form: Any = None, title: str = "") -> Plain | None:
    """Plot the availability of each side of the partition. `form` is accepted but has no effect."""
    return _by_length(rows, SIDES, title)


def plain_heatmap(rows: Sequence[Row], deadline_us: int = 0) -> Plain | None:
    """Plot a heatmap of configurations by partition duration, in which brighter cells are
    better.
    """
    axis, choices = length_axis(rows), []
    traces: list[Plain] = []
    of_line: dict[str, list[Row]] = {}
    for row in rows:
        of_line.setdefault(f"{escape_for_plotly(row['label'])}, {row['nodes']} nodes", []).append(
            row
        )
    for title, column, _ in (ALL, *SIDES, WRONG[0]):
        cells = [
            [estimate([row for row in own if axis.of(row) == at], column) for at in axis.values]
            for own in of_line.values()
        ]
        if any(map(any, cells)):
            z = [[cell and cell.mean for cell in line] for line in cells]
            scale = {"zmin": 0, "zmax": 1, "reversescale": column.startswith("stale")}
            texts = {"colorscale": "Cividis", "texttemplate": "%{z:.2f}"}
            place = {"type": "heatmap", "x": list(axis.values), "y": list(of_line), "z": z}
            words = format_figure_title(
                f"Nodes against the length of the cut: {title}", f"{len(rows)} trials"
            )
            choices.append(MenuChoice(title, [len(traces)], {"title.text": words}))
            traces.append({**place, **scale, **texts})
    layout = page_layout("", 190 + 26 * len(of_line), legend=False)
    layout["yaxis"]["autorange"] = "reversed"
    return add_choice_menu({"data": traces, "layout": layout}, choices, 0) if traces else None


# ---- The same figures as plotly objects ----------------------------------------------------------
def _as_figure(draw: Callable[..., Plain | None]) -> Callable[..., go.Figure | None]:
    def figure(rows: Sequence[Row], deadline_us: int = 0) -> go.Figure | None:
        plain = draw(rows, deadline_us)
        return plain and go.Figure(plain)

    return figure


availability, inconsistency = _as_figure(plain_availability), _as_figure(plain_inconsistency)
heatmap, allowed = _as_figure(plain_heatmap), _as_figure(plain_allowed)


# ---- axes, menus, files --------------------------------------------------------------------------
def show_duration(point: Point) -> str:
    """Return the axis label of a point's duration, with the mean if the duration was sampled."""
    if point.duration[:1].isdigit():
        return point.duration
    return f"{escape_for_plotly(point.duration)}<br>(mean {show_value(point.duration_us, 'us')})"


def duration_ticks(points: Sequence[Point], scale: SymlogScale, gap: float) -> Plain:
    """Return the ticks of a duration axis, with one tick per point unless ticks would crowd."""
    places = {
        (scale(point.duration_us), show_duration(point) if point.duration_us else "no cut")
        for point in points
    }
    ticks = thin_ticks(sorted(places), gap)
    right = max((place for place, _ in places), default=1.0)
    places_and_words = {
        "tickvals": [at for at, _ in ticks],
        "ticktext": [label for _, label in ticks],
    }
    return {**places_and_words, "range": [-0.45, right + 0.45]}


def chooser(
    figure: go.Figure, buttons: list[tuple[str, list[bool], str]], active: int
) -> go.Figure:
    """Add a menu of (name, visible traces, title) choices to a figure, and show choice `active`."""
    plain = [
        MenuChoice(name, [i for i, shown in enumerate(visible) if shown], {"title.text": title})
        for name, visible, title in buttons
    ]
    drawn = add_choice_menu(figure.to_plotly_json(), plain, active)
    for target, trace in zip(figure.data, drawn["data"]):
        target.visible = trace["visible"]
    return figure.update_layout(drawn["layout"])


def write_pngs(
    drawn: Mapping[str, go.Figure], folder: str | Path, width: int = 1200
) -> tuple[list[Path], str]:
    """Write each figure to `<name>.png` in `folder`. Return the files, or no files and the
    reason.
    """
    files = {
        clear_links(Path(folder), f"{name}.png"): go.Figure(figure).update_layout(
            width=figure.layout.width or width
        )
        for name, figure in drawn.items()
    }
    why = write_pictures(files)
    return ([], f"no PNG files: {why}") if why else (list(files), "")


def story_figure(
    told: NarratedStory, record: Record, names: Sequence[str], title: str = ""
) -> go.Figure:
    """Plot the responses of each node of a scripted scenario over time."""
    return timeline(record, title, names=names)


def narrow_story(wide: go.Figure) -> go.Figure:
    """Return the figure unchanged, because today's timeline also fits a phone's screen."""
    return wide


def thin_ticks(ticks: Sequence[tuple[float, str]], gap: float) -> list[tuple[float, str]]:
    """Return the (position, text) ticks that are at least `gap` apart, keeping the first and
    last.
    """
    kept: list[tuple[float, str]] = []
    for tick in sorted(ticks):
        if not kept or tick[0] - kept[-1][0] >= gap:
            kept.append(tick)
        elif tick == max(ticks) and len(kept) > 1:
            kept[-1] = tick
    return kept


def format_coverage_note(value: Estimate, rows: Sequence[Row]) -> str:
    """Return a note such as ` (in 3 of 8 trials)` if some trials lack the metric, and else ""."""
    return "" if value.trials == len(rows) else f" (in {format_trial_coverage(value, rows)})"


def spread_marks(
    places: Sequence[tuple[float, float]], group: Sequence[int], size: float
) -> dict[int, tuple[float, float]]:
    """Return positions that put the markers of a group side by side, each at its own height."""
    middle = sum(places[i][0] for i in group) / len(group)
    return {
        i: (middle + (at - (len(group) - 1) / 2) * size, places[i][1]) for at, i in enumerate(group)
    }


side_by_side, some_of = spread_marks, format_coverage_note


def project_columns(rows: Iterable[Row], columns: Iterable[str]) -> list[Row]:
    """Reduce result rows to their values in `columns` and in those that `expand_columns` adds."""
    kept = cache(partial(expand_columns, tuple(columns)))
    return [
        {name: row[name] for name in kept(tuple(row)) if row.get(name) is not None} for row in rows
    ]


def plot_sweep_figures(
    rows: Sequence[Row],
    deadline_us: int = DEFAULT_DEADLINE_US,
    names: Sequence[str] = (),
    width: int = 0,
) -> dict[str, go.Figure]:
    """Return the figures `signature` (the CAP plane), `lengths` and `sizes` of a sweep, by name.

    A figure is omitted if the rows have no data for it. `names` orders the configurations, which
    are otherwise sorted alphabetically. `width` is the width of the CAP plane in pixels.
    """
    tidied = normalize_rows(sort_rows(rows, names))
    if not tidied:
        return {}
    drawn = {
        "signature": plot_cap_plane(tidied, deadline_us, frame_of(width) if width else STILL),
        **{name: go.Figure(figure) for name, figure in plot_detail_figures(tidied).items()},
    }
    return SweepFigures(
        {name: figure for name, figure in drawn.items() if figure is not None}, tidied, deadline_us
    )


class SweepFigures(dict[str, go.Figure]):
    """A sweep's figures by name, with the rows and the client timeout that they were drawn from."""

    def __init__(self, drawn: dict[str, go.Figure], rows: Sequence[Row], deadline_us: int) -> None:
        super().__init__(drawn)
        self.rows, self.deadline_us = rows, deadline_us

    def __missing__(self, name: str) -> Any:
        """Draw a figure that only the first releases returned."""
        if name not in ("availability", "inconsistency", "heatmap", "allowed", "triangle"):
            raise KeyError(name)
        return globals()[name](self.rows, self.deadline_us)
