"""Plotly building blocks for the figures of studies.

The module provides panels and scatter traces with confidence intervals. It also draws two complete
figures: simulated values beside published values, and a table of coloured cells.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

import plotly.graph_objects as go
from plotly.subplots import make_subplots

from capray.plotting.drawing.style import INK, apply_common_layout, assign_line_styles
from capray.summaries.curves.configuration_styles import LineStyle
from capray.sweep.study_framework.measured_vs_published import Answer, error_bars

Panel = dict[str, int]  # The keyword arguments `row` and `col` that select a plotly subplot.
EDGE = 0.46  # The distance from the middle of a table row to the edge of its cells, in rows.


def make_panels(titles: Sequence[str], across: int, **more: Any) -> tuple[go.Figure, list[Panel]]:
    """Create a Plotly figure with a panel for each title, in a grid that is `across` panels wide.

    Returns the figure and each panel's position, such as `{"row": 1, "col": 2}`. Further keyword
    arguments go to Plotly's `make_subplots`.
    """
    down = -(-len(titles) // across) or 1
    figure = make_subplots(rows=down, cols=across, subplot_titles=titles, **more)
    return figure, [{"row": i // across + 1, "col": i % across + 1} for i in range(len(titles))]


def make_scatter(
    name: str | None,
    x: Iterable[Any],
    y: Iterable[Any],
    look: LineStyle,
    size: int = 8,
    **more: Any,
) -> go.Scatter:
    """Return a Plotly scatter trace in the style `look`.

    If the items of `x` or `y` are (middle, low, high) tuples, the points get error bars. Further
    keyword arguments are passed to Plotly, except for these three. `line` is the width of a line
    through the points, which is drawn without markers if `size` is 0. `hover` is the hover text.
    `legend` says whether the trace appears in the legend.
    """
    for axis, places in (("x", list(x)), ("y", list(y))):
        if places and isinstance(places[0], tuple):
            more[f"error_{axis}"] = error_bars(places)
            places = [middle for middle, *_ in places]
        more[axis] = places
    if width := more.pop("line", 0):
        more["line"] = {"color": look.colour, "dash": look.dash, "width": width}
    if hover := more.pop("hover", ""):
        more["hovertemplate"] = f"{hover}<extra></extra>"
    if (legend := more.pop("legend", None)) is not None:
        more |= {"legendgroup": name, "showlegend": legend}
    if size:
        marker = {"symbol": look.marker, "size": size, "color": look.colour}
        more["marker"] = marker | more.get("marker", {})
    mode = "+".join(name for name, drawn in (("lines", width), ("markers", size)) if drawn)
    return go.Scatter(name=name, mode=mode, **more)


def describe_trial_count(trials: Iterable[int], mark: str = "point") -> str:
    """Return the caption that says how many trials each point or cell of a figure summarizes.

    >>> describe_trial_count([8, 8]), describe_trial_count([1], "cell")
    ('8 trials per point, mean and 95% confidence interval', '1 trial per cell')
    """
    most = max(trials, default=0)
    caption = f"{most} {'trial' if most == 1 else 'trials'} per {mark}"
    return caption if mark == "cell" else f"{caption}, mean and 95% confidence interval"


def plot_against_setting(
    lines: Mapping[str, Sequence[Answer]],
    place: Callable[[Answer], float],
    beside: Mapping[str, tuple[str, LineStyle]],
    aside: float = 0,
    **more: Any,
) -> go.Figure:
    """Return a plot of a study's simulated values against a setting, with reference values.

    `lines` maps the name of each series to its `Answer` objects, and `place` returns an answer's x
    coordinate. `aside` is the horizontal offset between series. `more` is passed to `make_scatter`
    for the simulated values.

    `beside` selects the reference values. It maps a field of the answers, such as `published`, to a
    legend name and a style. A style without a colour takes the colour of the series.
    """
    figure, thick = go.Figure(), {"marker": {"line": {"width": 2}}}
    for i, (name, look) in enumerate(assign_line_styles(list(lines)).items()):
        series = lines[name]
        x = [place(answer) + aside * (i - (len(lines) - 1) / 2) for answer in series]
        marks = [(answer.simulated, answer.low, answer.high) for answer in series]
        figure.add_trace(make_scatter(name, x, marks, look, **more))
        for field, (legend_name, reference_style) in beside.items():
            mark = reference_style._replace(colour=reference_style.colour or look.colour)
            hover_options = {"showlegend": False, "hover": f"{name}, {legend_name}: %{{y:,.4g}}"}
            figure.add_trace(
                make_scatter(
                    None,
                    x,
                    [answer[field] for answer in series],
                    mark,
                    13,
                    **thick,
                    **hover_options,
                )
            )
    for legend_name, reference_style in beside.values():
        mark = reference_style._replace(colour=reference_style.colour or INK)
        figure.add_trace(make_scatter(legend_name, [None], [None], mark, 13, **thick))
    return figure


class ColouredCell(NamedTuple):
    """A cell of a figure's table, at column `x` and row `y`.

    The text is black, so the colour must be light.
    """

    x: float
    y: int
    colour: str
    text: str


def plot_cell_table(
    title: str,
    subtitle: str,
    boxes: Sequence[ColouredCell],
    meaning: Mapping[str, str],
    heads: Mapping[float, str],
    names: Sequence[str],
    height: int,
    size: int = 12,
    top: float = EDGE,
) -> go.Figure:
    """Draw a table of coloured cells, with `subtitle` as its subtitle.

    `meaning` maps each colour to its legend text, and the legend lists only the colours in use.
    `heads` maps column positions to headings, and `names` labels the rows. `size` is the font size,
    and `top` is how far a cell extends above the middle of its row.
    """
    # Pass all shapes at once, because plotly copies all earlier shapes each time one is added.
    shapes, texts = [], []
    for x, y, colour, text in boxes:
        corners = {"x0": x - 0.48, "x1": x + 0.48, "y0": y - top, "y1": y + EDGE}
        shapes.append({"type": "rect", "fillcolor": colour, "line": {"width": 0}, **corners})
        place = {"x": x, "y": y + (EDGE - top) / 2, "showarrow": False}
        texts.append({**place, "text": text, "font": {"color": "black"}})
    figure = go.Figure(layout={"shapes": shapes, "annotations": texts})
    for colour, text in meaning.items():
        if any(box.colour == colour for box in boxes):
            figure.add_trace(
                make_scatter(text, [None], [None], LineStyle(colour, "square", ""), 12)
            )
    apply_common_layout(figure, title, subtitle, height).update_annotations(font_size=size)
    plain = {"tickmode": "array", "showgrid": False, "showline": False, "ticks": ""}
    across = {"tickvals": list(heads), "ticktext": list(heads.values()), "tickangle": 0}
    ends = [min(heads) - 0.55, max(heads) + 0.55]
    figure.update_xaxes(**plain, **across, tickfont_size=size, side="top", range=ends)
    down = {"tickvals": list(range(len(names))), "ticktext": list(names)}
    return figure.update_yaxes(**plain, **down, range=[len(names) - 0.5, -0.5])
