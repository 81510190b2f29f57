"""Draw the figure of the study `real_servers`, which shows real values above simulated values."""

from collections.abc import Sequence
from textwrap import wrap
from typing import Any, NamedTuple

import plotly.graph_objects as go

from capray.common.theme import join_names
from capray.plotting.drawing.style import FAINT, INK, apply_common_layout, assign_line_styles
from capray.plotting.study_reports.drawing import make_panels, make_scatter
from capray.plotting.study_reports.trial_ranges import BOUND_STYLES
from capray.summaries.curves.configuration_styles import LineStyle
from capray.summaries.study_ranges import describe_trials
from capray.sweep.study_framework.measured_vs_published import (
    Answer,
)

PANELS = {
    "av_dur_min_r": "minority read availability",
    "av_dur_min_w": "minority write availability",
    "av_dur_maj_r": "majority read availability",
    "av_dur_maj_w": "majority write availability",
    "av_after_min": "minority availability after healing",
    "av_after_maj": "majority availability after healing",
    "failover_w": "write failover time (s)",
    "maj_gap_w": "longest write outage (s)",
    "min_last_ok_r": "minority's last read (s)",
    "rec_first_ok_w": "first write after healing (s)",
    "rec_last_bad": "last failure after healing (s)",
    "stale_max_s": "maximum staleness (s)",
    "stale": "stale reads",
    "lost_acked": "lost acknowledged writes",
    "info_applied": "indeterminate writes applied",
}
READING = """
<p>Each row is a system with a partition variant, and each panel is a metric. Availability is
measured during the partition unless the title says otherwise. The upper mark shows the median
and the range of the real runs. The lower mark shows the simulated median with its 95% confidence
interval.</p>
<p>A cross marks a difference, which means that the real median lies outside the range of the
simulated trials by more than the precision of the measurement. A hollow circle marks such a value
if there were too few trials, or too few exact values, to decide.</p>"""


class MarkerKind(NamedTuple):
    """A kind of marker in the figure: its legend name, the answer field that it shows, and its
    style.

    `aside` is the vertical offset from the row. `outside` selects the answers that differ
    (True), the other answers (False) or all answers (None). `undecided` does the same for the
    answers whose comparison is undecided.
    """

    name: str
    field: str
    look: LineStyle
    aside: float
    outside: bool | None = None
    undecided: bool | None = None


FITS, APART = assign_line_styles(["within", "not within"]).values()
BOUNDS = {kind: marker for kind, (_, marker) in BOUND_STYLES.items()}
BAR = "line-ns-open"
SIMULATED = MarkerKind(
    "simulated: median and 95% confidence interval", "simulated", FITS, -0.17, False, False
)
KINDS = (
    MarkerKind("real: median and range of the runs", "published", LineStyle(INK, BAR, ""), 0.17),
    MarkerKind("real: additional runs of the same version", "again", LineStyle(FAINT, BAR, ""), 0),
    SIMULATED,
    MarkerKind(
        "simulated: comparison undecided",
        "simulated",
        FITS._replace(marker="circle-open"),
        -0.17,
        undecided=True,
    ),
    MarkerKind(
        "simulated: differs from the real median",
        "simulated",
        APART._replace(marker="x"),
        -0.17,
        True,
    ),
)


def figure(answers: Sequence[Answer], across: int) -> go.Figure:
    """Draw one panel per metric and one row per system, with real values above simulated values."""
    several = len({answer["cut"] for answer in answers}) > 1
    names = list(dict.fromkeys(name_of(answer, several) for answer in answers))[::-1]
    height = 150 + -(-len(PANELS) // across) * (110 + 30 * len(names))
    titles = ["<br>".join(wrap(title, 24)) for title in PANELS.values()]
    room = {"horizontal_spacing": 0.05, "vertical_spacing": 90 / height}
    drawn, places = make_panels(titles, across, shared_yaxes=True, **room)
    lines = {"tickvals": list(range(len(names))), "ticktext": names}
    is_compared = any(answer.published is not None for answer in answers)
    kinds = KINDS if is_compared else [SIMULATED]
    for measure, at in zip(PANELS, places):
        for kind in kinds:
            plotted = [
                answer
                for answer in answers
                if answer.measure == measure
                and answer[kind.field] is not None
                and kind.outside in (None, answer.within is False)
                and kind.undecided in (None, bool(answer.undecided_because))
            ]
            y = [names.index(name_of(answer, several)) + kind.aside for answer in plotted]
            drawn.add_trace(_marks(kind, plotted, y), **at)
        share = [-0.04, 1.06] if measure.startswith("av_") else None
        drawn.update_xaxes(range=share, rangemode="tozero", **at)
        drawn.update_yaxes(**lines, range=[-0.6, len(names) - 0.4], **at)
    for kind in kinds:
        marker = _marks(kind, [], []).marker
        drawn.add_scatter(x=[None], y=[None], mode="markers", name=kind.name, marker=marker)
    cuts = join_names(list(dict.fromkeys(answer["cut"] for answer in answers)), "or")
    caption = f"A cluster of 5 nodes is partitioned for {cuts}. {describe_trials(answers)}"
    if any(
        answer.reading.kind in BOUNDS and answer.simulated is not None
        for answer in answers
        if answer.measure in PANELS
    ):
        caption += " A triangle is a bound, and points to the side of the true value."
    servers = "Real and simulated" if is_compared else "Simulated"
    apply_common_layout(drawn, f"{servers} servers in a network partition", caption, height)
    drawn.update_layout(margin_t=140)  # The legend needs five lines above the titles of the panels.
    return drawn.update_xaxes(linecolor=FAINT)


def _marks(kind: MarkerKind, plotted: Sequence[Answer], y: list[float]) -> go.Scatter:
    """Return the markers of one kind for one panel, each with its interval or range."""
    before = "" if kind.field == "simulated" else f"{kind.field}_"
    x = [
        (answer[kind.field], answer[f"{before}low"], answer[f"{before}high"]) for answer in plotted
    ]
    line, hover = {"width": 2, "color": kind.look.colour}, f"{kind.field}: %{{x:.4g}}"
    marker: dict[str, Any] = {"line": line}
    if kind.field == "simulated" and any(answer.bound for answer in plotted):
        marker["symbol"] = [BOUNDS.get(it.reading.kind, kind.look.marker) for it in plotted]
    return make_scatter(None, x, y, kind.look, marker=marker, hover=hover, showlegend=False)


def name_of(answer: Answer, several: bool) -> str:
    """Return the name of an answer's row, with the partition duration if there are `several`."""
    system = answer["system"].replace("cassandra_", "cassandra ")
    name = f"{system}, {answer['variant'].replace('_', ' ')}"
    return f"{name}, {answer['cut']}" if several else name
