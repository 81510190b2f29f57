"""Add a drop-down menu to a Plotly figure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from capray.common.theme import LIGHT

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


class MenuChoice(NamedTuple):
    """An entry in a figure's menu, with the traces that it shows and its changes to the layout."""

    name: str
    traces: Sequence[int]
    changes: Mapping[str, Any]


def add_choice_menu(
    figure: dict[str, Any], choices: Sequence[MenuChoice], active: int
) -> dict[str, Any]:
    """Apply the choice `active` to `figure` in place, and add a menu if there are several
    choices.
    """
    count, layout = len(figure["data"]), figure["layout"]
    # A trace that is shown only in the legend stays hidden when its choice is selected.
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
