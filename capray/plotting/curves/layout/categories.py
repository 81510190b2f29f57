"""Position the points of the curves figure on a horizontal axis that has names, not numbers.

These functions run just before drawing, and change only positions. The caption and the CSV file
therefore use the panels as `panels.py` built them.
"""

from collections.abc import Callable, Mapping, Sequence

from capray.summaries.curves.axes import CONFIGURATION, Tick
from capray.summaries.curves.panels import CensoredPoint, CurvePoint, Curves, Panel
from capray.summaries.points.curve_dimensions import find_dimensions

WIDEST_STEP = 0.18  # The distance between the points of one category, relative to its width.
WIDEST_GROUP = 0.7


def put_configurations_on_axis(curves: Curves) -> Curves:
    """Return the figure with the configurations as its horizontal axis, if each has one point.

    Any other figure is returned unchanged.
    """
    if not curves.compares_configurations:
        return curves
    ticks = {it.label: Tick(number, it.name) for number, it in enumerate(curves.printed_lines, 1)}
    [panels] = curves.panels
    former = panels[0].axis
    dimension = next(it for it in find_dimensions(former.rows) if it.name == former.name)
    axis = former._replace(
        name=CONFIGURATION,
        title="Configuration",
        fixed=(*dimension.phrases.values(), *former.fixed),
        is_log=False,
        is_numeric=False,
        trials={label: {tick: former.restricted_to([label]).rows} for label, tick in ticks.items()},
    )

    def move(panel: Panel) -> Panel:
        moved = _move_points(panel, lambda label, tick: ticks.get(label, tick))
        return moved._replace(axis=axis, sides=list(map(move, panel.sides)))

    # The axis names each configuration, so none needs a marker of its own.
    lines = [it._replace(style=it.style._replace(marker="circle")) for it in curves.lines]
    return curves._replace(lines=lines, panels=[list(map(move, panels))], marks={}, is_overlay=True)


def spread_within_categories(panel: Panel, labels: Sequence[str]) -> Panel:
    """Return the panel with the points in each category moved apart horizontally.

    The error bars of the lines in `labels` then do not hide each other. A panel with a numeric axis
    is returned unchanged.
    """
    if panel.axis.is_numeric:
        return panel

    def shift(label: str, tick: Tick) -> Tick:
        group = [it for it in labels if tick in panel.axis.trials.get(it, ())]
        if label not in group:
            return tick
        step = min(WIDEST_STEP, WIDEST_GROUP / len(group))
        offset = step * (group.index(label) - (len(group) - 1) / 2)
        return tick._replace(position=round(tick.position + offset, 3))

    return _move_points(panel, shift)


def _move_points(panel: Panel, move: Callable[[str, Tick], Tick]) -> Panel:
    def moved[Point: (CurvePoint, CensoredPoint)](
        lines: Mapping[str, Sequence[Point]],
    ) -> dict[str, list[Point]]:
        return {
            label: [point._replace(tick=move(label, point.tick)) for point in points]
            for label, points in lines.items()
        }

    return panel._replace(
        points=moved(panel.points),
        real_points=moved(panel.real_points),
        censored=moved(panel.censored),
        singles=moved(panel.singles),
    )
