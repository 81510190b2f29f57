"""How every figure looks: colours, markers, dashes, axes, titles, the menu that chooses a cluster
size.

Decides: appearance only.
May not know: what is drawn.
Each line has a marker and a dash of its own beside its colour, so that no figure depends on colour
alone. Colours are those of theme.toml.
"""

from __future__ import annotations

import html
import math
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

import plotly.graph_objects as go

from capray.errors import show_us
from capray.report.plot_series import Estimate, SymlogScale
from capray.theme import FONT, LIGHT, LINES, format_duration, percent

COLOURS = tuple(LINES.values())
MARKERS = (
    *("circle", "square", "diamond", "triangle-up", "triangle-down", "pentagon"),
    *("star", "hexagram", "cross", "x", "bowtie", "hourglass"),
)
DASHES = ("solid", "dash", "dot", "dashdot", "longdash")
INK, FAINT, GRID = LIGHT["ink"], LIGHT["faint"], LIGHT["rule"]
SHADE = f"{LIGHT['cut']}12"  # the time of a fault: its colour, hardly there

MENU = {  # at the upper right, outside the plot
    "type": "dropdown",
    "x": 1,
    "xanchor": "right",
    "y": 1,
    "yanchor": "bottom",
    "pad": {"b": 26},
    "bgcolor": "white",
    "bordercolor": LIGHT["missing"],
    "showactive": False,
}


class LineStyle(NamedTuple):
    """How one line is told from the others."""

    colour: str
    marker: str
    dash: str


def assign_line_styles(
    names: Sequence[str], results: Mapping[str, str] | None = None
) -> dict[str, LineStyle]:
    """A look for each line, by its place; the same names in the same order look the same in every
    figure. `results`: where two results are laid over one another, the one that each line is of.
    Their lines (`label [first]`, `label [second]`) share colour and marker; dashes, and a dot in
    the second's markers, tell the results apart."""
    of = results or {}
    stem_of = {name: name.replace(f" [{of[name]}]", "") if name in of else name for name in names}
    stems, both = list(dict.fromkeys(stem_of.values())), list(dict.fromkeys(of.values()))
    out = {}
    for name in names:
        i = stems.index(stem_of[name])
        marker = MARKERS[(i + i // len(COLOURS)) % len(MARKERS)]
        which = both.index(of[name]) if name in of else 0
        # those two have no such form
        dotted = "-dot" if which and marker not in ("bowtie", "hourglass") else ""
        out[name] = LineStyle(
            COLOURS[i % len(COLOURS)], marker + dotted, DASHES[(which if of else i) % len(DASHES)]
        )
    return out


def hollow_marker(marker: str) -> str:
    """The open form of a marker."""
    return marker.removesuffix("-dot") + "-open" + ("-dot" if marker.endswith("-dot") else "")


def page_layout(title: str, height: int, legend: bool = True) -> dict[str, Any]:
    """The common layout as plotly.js reads it: the title above, the legend below the plot where it
    covers nothing."""
    axis = {
        "gridcolor": GRID,
        "linecolor": FAINT,
        "ticks": "outside",
        "tickcolor": FAINT,
        "zeroline": False,
        "automargin": True,
    }
    return {
        "title": {
            "text": title,
            "x": 0,
            "xref": "paper",
            "y": 1 - 22 / height,
            "yref": "container",
            "yanchor": "top",
            "font": {"size": 16},
        },
        "height": height,
        "font": {"family": FONT, "size": 12, "color": INK},
        "paper_bgcolor": "white",
        "plot_bgcolor": "white",
        "margin": {"l": 70, "r": 24, "t": 92, "b": 60},
        "hovermode": "closest",
        "hoverlabel": {"align": "left", "font": {"family": FONT}},
        "showlegend": legend,
        "legend": {
            "orientation": "h",
            "x": 0,
            "xanchor": "left",
            "y": 0,
            "yref": "container",
            "yanchor": "bottom",
            "title": {"text": ""},
        },
        "xaxis": dict(axis),
        "yaxis": dict(axis),
    }


def scatter(x: Sequence[Any], y: Sequence[Any], **fields: Any) -> dict[str, Any]:
    """Points or lines; `fields`: what else plotly's traces take."""
    return {"type": "scatter", "x": x, "y": y, **fields}


def make_annotation(
    x: float, y: float, text: str, size: int = 11, colour: str = FAINT, **place: Any
) -> dict[str, Any]:
    """A text in a figure; `place`: what else plotly's annotations take."""
    font = {"size": size, "color": colour}
    return {"x": x, "y": y, "text": text, "font": font, "showarrow": False, **place}


def make_line_shape(
    start: tuple[float, float], end: tuple[float, float], line: Mapping[str, Any], **place: Any
) -> dict[str, Any]:
    """A line below all marks; `line`: its looks, `place`: what else plotly's shapes take."""
    ends = dict(zip(("x0", "y0", "x1", "y1"), (*start, *end)))
    return {"type": "line", **ends, "line": line, "layer": "below", **place}


def make_fault_band(left: float, right: float) -> dict[str, Any]:
    """The time of a fault, over the whole height."""
    place = {"x0": left, "x1": right, "yref": "paper", "y0": 0, "y1": 1}
    return {"type": "rect", **place, "fillcolor": SHADE, "line": {"width": 0}, "layer": "below"}


def apply_common_layout(
    figure: go.Figure, title: str, subtitle: str, height: int, legend: bool = True
) -> go.Figure:
    """Give a figure of any number of panels the common layout, with what it was drawn from below
    its title."""
    common = page_layout(format_figure_title(title, subtitle), height, legend)
    x, y = common.pop("xaxis"), common.pop("yaxis")
    figure.update_layout(width=None, template="none", **common)
    figure.update_annotations(font_size=13)  # the facets' titles
    figure.update_xaxes(**x)
    figure.update_yaxes(**y)
    return figure


def legend_room(names: Sequence[str], width: int = 1000) -> int:
    """The height in pixels that a legend of these names takes below a plot."""
    longest = max((len(name) for name in names), default=0) * 7 + 60
    per_row = max(1, width // longest)
    return 24 + 20 * -(-len(names) // per_row)


def value_ticks(scale: SymlogScale, top: float, unit: str) -> dict[str, Any]:
    """A log-like value axis to `top`, 0 shown; `unit`: `us` writes durations, anything else plain
    numbers."""
    ticks = scale.decades(top)
    texts = [show_us(int(tick)) if unit == "us" and tick else f"{tick:g}" for tick in ticks]
    return {
        "tickvals": [scale(tick) for tick in ticks],
        "ticktext": texts,
        "range": [-0.15, scale(ticks[-1]) + 0.1],
    }


def dodge(index: int, of: int) -> float:
    """How far a line's points are set aside, in steps of the axis, so that lines that coincide stay
    visible: 0.05 each, 0.4 in all at most."""
    return 0.0 if of < 2 else (index / (of - 1) - 0.5) * min(0.4, 0.05 * (of - 1))


def format_estimate(estimate: Estimate | None, how: str = "share") -> str:
    """An estimate in words: mean [low, high]; `how`: share (in percent), us (a duration), count."""
    if estimate is None:
        return "not measured"
    mean, low, high, _ = estimate
    if low is None or high is None:
        return show_value(mean, how)
    return f"{show_value(mean, how)} [{show_value(low, how)}, {show_value(high, how)}]"


def format_estimate_briefly(estimate: Estimate | None, how: str = "share") -> str:
    """As `format_estimate`, without the interval where all seeds agree."""
    return format_estimate(
        estimate
        if estimate is None or not estimate.low == estimate.high == estimate.mean
        else estimate._replace(low=None, high=None),
        how,
    )


def format_trial_coverage(estimate: Estimate, rows: Sequence[Mapping[str, Any]]) -> str:
    """`8 trials`, or `3 of 8 trials` where the others have no value (never stale, never
    converged)."""
    return (
        f"{estimate.trials} trials"
        if estimate.trials == len(rows)
        else f"{estimate.trials} of {len(rows)} trials"
    )


def format_trial_count(rows: Sequence[Mapping[str, Any]]) -> str:
    """`1 trial`, `8 trials`."""
    return f"{len(rows)} trial" + "s" * (len(rows) != 1)


def show_value(x: float, how: str) -> str:
    """One number: a share in percent, a duration in two digits with its unit, a count without
    needless digits."""
    if how == "us":
        if abs(x) >= 1000:
            return "-" * (x < 0) + format_duration(abs(x))
        return show_us(round(x)) if abs(x) >= 0.5 else "0"
    return percent(x) if how == "share" else f"{x:,.3g}" if abs(x) < 1000 else f"{x:,.0f}"


class MenuChoice(NamedTuple):
    """An entry of a figure's menu: its name, the traces that it shows, and what it changes of the
    layout."""

    name: str
    traces: Sequence[int]
    changes: Mapping[str, Any]


def add_choice_menu(
    figure: dict[str, Any], choices: Sequence[MenuChoice], active: int
) -> dict[str, Any]:
    """Show the `active` choice; where there are several, a menu at the upper right, outside the
    plot."""
    count, layout = len(figure["data"]), figure["layout"]
    # A trace that waits in the legend keeps waiting there when its choice is selected.
    states = [trace.get("visible") == "legendonly" and "legendonly" for trace in figure["data"]]
    shown = [
        [i in choice.traces and (states[i] or True) for i in range(count)] for choice in choices
    ]
    for trace, visible in zip(figure["data"], shown[active]):
        trace["visible"] = visible
    for name, value in choices[active].changes.items():
        part, _, inner = name.partition(".")
        layout[part] = {**layout.get(part, {}), inner: value} if inner else value
    if len(choices) > 1:
        entries = [
            {
                "label": choice.name,
                "method": "update",
                "args": [{"visible": visible}, dict(choice.changes)],
            }
            for choice, visible in zip(choices, shown)
        ]
        layout["updatemenus"] = [{**MENU, "buttons": entries, "active": active}]
    return figure


def escape_for_plotly(name: str) -> str:
    """A name as plotly.js draws it letter by letter: it reads `<`, `>` and `&` of HTML, and no
    other sign's name."""
    return html.escape(name, quote=False)


def with_opacity(colour: str, strength: float) -> str:
    """A colour (#rrggbb) let through by so much."""
    red, green, blue = (int(colour[i : i + 2], 16) for i in (1, 3, 5))
    return f"rgba({red},{green},{blue},{strength})"


def contrasting_text_colour(colour: str) -> str:
    """What can be read on a colour: white, or black where it is light."""
    red, green, blue = (int(colour[i : i + 2], 16) for i in (1, 3, 5))
    return "white" if 0.299 * red + 0.587 * green + 0.114 * blue < 140 else "black"


def format_figure_title(title: str, subtitle: str) -> str:
    """A title with its smaller second line, or that line alone."""
    first = f"<b>{title}</b><br>" if title else ""
    return f"{first}<span style='font-size:12px;color:{FAINT}'>{subtitle}</span>"


def make_error_bars(
    estimates: Sequence[Estimate | None],
    scale: SymlogScale | Callable[[float], float] | None = None,
    ceiling: float | None = None,
) -> dict[str, Any]:
    """Plotly's asymmetric error bars for a list of estimates, through a scale, cut off at 0 and at
    `ceiling` (a share ends at 1)."""
    place, most = scale or float, math.inf if ceiling is None else ceiling
    ends: list[tuple[float | None, float | None]] = []
    for one in estimates:
        if one is None or one.low is None or one.high is None:
            ends.append((None, None))
        else:
            up = place(min(most, one.high)) - place(one.mean)
            ends.append((max(0.0, up), max(0.0, place(one.mean) - place(max(0.0, one.low)))))
    plain = {"type": "data", "symmetric": False, "thickness": 1.2, "width": 3}
    return {**plain, "array": [up for up, _ in ends], "arrayminus": [down for _, down in ends]}
