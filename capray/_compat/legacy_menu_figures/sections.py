"""Build the section of a report that holds one of these figures, with its heading and caption."""

from __future__ import annotations

from collections.abc import Mapping
from html import escape
from typing import Any

from capray.plotting.pages.figure_html import adapt_for_phone, figure_as_html
from capray.plotting.pages.html import collapsible_section, embed_plot
from capray.plotting.pages.report_sections.labels_and_captions import CAPTIONS, OUTAGES, Caption
from capray.plotting.pages.sections import render_caption

POINT_RULE = (
    "Each point is a mean over seeds with its 95% confidence interval. An arrow marks a bound, and "
    "points to where the true value can be."
)
METRICS = ("availability_during", "stale_share_ordered_during", "lost_writes", "convergence_us")
RELEASED_CAPTIONS = CAPTIONS | {
    "times": Caption("Failover time by timeout", POINT_RULE, OUTAGES),
    "lengths": Caption("Further metrics by duration", POINT_RULE, METRICS),
    "sizes": Caption("Further metrics by cluster size", POINT_RULE, METRICS),
    "signature": Caption(
        "Consistency and availability",
        "Each configuration is a path through its partition durations.",
        ("stale_share_ordered_during", "availability_worst_node_during", "linearizable"),
    ),
}


def figure_section(name: str, figure: Mapping[str, Any], fold: bool = False) -> str:
    """Return an HTML section with a figure, its heading and its caption. `fold` collapses it."""
    if figure["layout"]["title"]["text"]:
        _, drawn = figure_as_html(name, figure)
    else:
        drawn = embed_plot(name, figure, adapt_for_phone(figure))
    body = drawn + caption(name)
    heading = RELEASED_CAPTIONS[name].heading
    if fold:
        return collapsible_section(name, heading, body)
    return f"<section id={name}><h2>{escape(heading)}</h2>{body}</section>"


def caption(name: str) -> str:
    """Return the HTML caption of the figure `name`."""
    return render_caption(RELEASED_CAPTIONS[name])
