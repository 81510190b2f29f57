"""Plot the range of a metric over the trials of each configuration of a study."""

from collections.abc import Mapping, Sequence
from textwrap import wrap
from typing import NamedTuple

import plotly.graph_objects as go

from capray.measures.reading_types import Kind
from capray.plotting.drawing.style import COLOURS, INK, apply_common_layout, with_opacity
from capray.plotting.study_reports.drawing import make_panels, make_scatter
from capray.summaries.curves.configuration_styles import LineStyle
from capray.summaries.study_ranges import describe_trials, format_range
from capray.sweep.study_framework.measured_vs_published import (
    Answer,
    group_by,
)

MEAN_STYLE = LineStyle(COLOURS[0], "circle", "solid")
RANGE_STYLE = LineStyle(with_opacity(COLOURS[0], 0.25), "", "solid")
# A mean that is only a bound points to the side on which the true value lies.
BOUND_STYLES = {
    Kind.AT_LEAST: ("lower bound of the mean", "triangle-right-open"),
    Kind.NEVER_ENDED: ("lower bound of the mean", "triangle-right-open"),
    Kind.AT_MOST: ("upper bound of the mean", "triangle-left-open"),
}
REAL_STYLE = LineStyle(INK, "line-ns-open", "")


class RangePlot(NamedTuple):
    """A figure with a row for each `place` of the answers, and a panel for each metric.

    `headings` maps the metrics to their axis titles. An expected value is drawn as a real median.
    """

    answers: Sequence[Answer]
    headings: Mapping[str, str]
    title: str
    caption: str

    def draw(self, narrow: bool = False) -> go.Figure:
        """Return the figure with its panels side by side, or stacked if `narrow` is true."""
        shown = [answer for answer in self.answers if answer.measure in self.headings]
        places = list(dict.fromkeys(answer.place for answer in shown))
        letters = 24 if narrow or len(self.headings) > 3 else 40
        names = [wrap(place, letters, break_long_words=narrow) for place in places]
        across = 1 if narrow else len(self.headings)
        panel_px = len(places) * (20 + 16 * max(map(len, names))) + 90
        height = 110 + panel_px * len(self.headings) // across
        figure, panels = make_panels(
            [""] * len(self.headings),
            across,
            shared_yaxes=True,
            horizontal_spacing=0.06,
            vertical_spacing=110 / height,
        )
        in_legend = set()
        for (metric, heading), panel in zip(self.headings.items(), panels):
            marked = {
                places.index(answer.place): answer for answer in shown if answer.measure == metric
            }
            for trace in _draw_marks(marked):
                trace.update(legendgroup=trace.name, showlegend=trace.name not in in_legend)
                in_legend.add(trace.name)
                figure.add_trace(trace, **panel)
            title = {"text": "<br>".join(wrap(heading, 17)), "font": {"size": 12}}
            figure.update_xaxes(title=title, rangemode="tozero", nticks=4, tickangle=0, **panel)
        figure.update_yaxes(
            tickvals=list(range(len(places))),
            ticktext=list(map("<br>".join, names)),
            range=[len(places) - 0.5, -0.5],
        )
        caption = f"{self.caption} {describe_trials(shown)}"
        if any(answer.left_out for answer in shown):
            caption += " Trials without a value are not drawn, and the report's tables count them."
        if any(it.never_ended and not it.waited_us for answer in shown for it in answer.readings):
            caption += " An event that had not happened when its trial ended is not drawn."
        return apply_common_layout(figure, self.title, caption, height)


def _draw_marks(by_row: Mapping[int, Answer]) -> list[go.Scatter]:
    """Return the Plotly traces of a panel, which has a row for each configuration.

    `by_row` maps a row's number to its summary of the metric. Each row shows the range and the mean
    of the simulated trials, and the median of the real trials if there are any.
    """
    ends = [x for answer in by_row.values() for x in (answer["least"], answer["most"], None)]
    rows = [y for row in by_row for y in (row, row, None)]
    traces = [
        make_scatter("range of the trials", ends, rows, RANGE_STYLE, 0, line=14, hoverinfo="skip"),
    ]
    exact = ("mean, 95% confidence interval", MEAN_STYLE.marker)
    marks = group_by(by_row, lambda row: BOUND_STYLES.get(by_row[row].reading.kind, exact))
    for (name, marker), marked in marks.items():
        answers = [by_row[row] for row in marked]
        traces.append(
            make_scatter(
                name,
                [(answer.simulated, answer.low, answer.high) for answer in answers],
                marked,
                MEAN_STYLE._replace(marker=marker),
                text=[f"{answer.place}<br>range: {format_range(answer)}" for answer in answers],
                hover=f"%{{text}}<br>{name.partition(',')[0]}: %{{x:.4g}}",
                cliponaxis=False,
            )
        )
    if real := {
        row: answer.published
        for row, answer in by_row.items()
        if isinstance(answer.published, float)
    }:
        traces.append(
            make_scatter(
                "real servers",
                real.values(),
                real,
                REAL_STYLE,
                14,
                marker={"line": {"width": 2}},
                hover="real servers: %{x:.4g}",
                cliponaxis=False,
            )
        )
    return traces
