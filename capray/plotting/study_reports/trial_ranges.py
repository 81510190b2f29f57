"""Show the range of a metric over the trials of each configuration, as text and as a figure.

A sentence that gives a range stays true for every trial, whereas a rounded mean can hide a rare
loss. An `Answer` is a study's summary of one metric. The answers here come from `summarize_range`,
which adds the minimum and the maximum as the fields `least` and `most`.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from decimal import Decimal
from textwrap import wrap
from typing import Any, NamedTuple

import plotly.graph_objects as go

from capray.common.theme import format_count
from capray.measures.readings import Kind, Reading, combine, mark_bound, word
from capray.plotting.drawing.style import (
    COLOURS,
    INK,
    LineStyle,
    apply_common_layout,
    with_opacity,
)
from capray.plotting.study_reports.drawing import make_panels, make_scatter
from capray.sweep.stats import summarize
from capray.sweep.study_framework.measured_vs_published import (
    IN_ANSWER,
    Answer,
    answer_from_summary,
    clamp_summary_interval,
    group_by,
    with_readings,
)
from capray.sweep.study_framework.trial_readings import number_of

Values = Sequence[Reading | float | None]  # One value for each simulated trial.
MEAN_STYLE = LineStyle(COLOURS[0], "circle", "solid")
RANGE_STYLE = LineStyle(with_opacity(COLOURS[0], 0.25), "", "solid")
# A mean that is only a bound points to the side on which the true value lies.
BOUND_STYLES = {
    Kind.AT_LEAST: ("lower bound of the mean", "triangle-right-open"),
    Kind.NEVER_ENDED: ("lower bound of the mean", "triangle-right-open"),
    Kind.AT_MOST: ("upper bound of the mean", "triangle-left-open"),
}
REAL_STYLE = LineStyle(INK, "line-ns-open", "")


def summarize_range(metric: str, simulated: Values, place: str = "", **about: Any) -> Answer:
    """Return the mean, the minimum and the maximum of a metric over several trials."""
    numbers = [number_of(value) for value in simulated]
    known = [float(value) for value in numbers if value is not None]
    least = min(known, default=None)
    summary = summarize(numbers)
    if least is None or least >= 0:  # Only a few metrics, such as a balance, can be negative.
        summary = clamp_summary_interval(summary)
    answer = answer_from_summary(
        metric, summary, place, **about, least=least, most=max(known, default=None)
    )
    return with_readings(answer, simulated)


def format_rounded(value: float) -> str:
    """Format a number with at most one decimal, or with two significant digits if it is below 1.

    >>> [format_rounded(value) for value in (1204.0, 10.26, 0.00004)]
    ['1,204', '10.3', '0.00004']
    """
    return f"{Decimal(f'{value:.2g}'):f}" if abs(value) < 1 else f"{value:,.1f}".removesuffix(".0")


def format_range(answer: Answer, unit: str = "") -> str:
    """Return the minimum and maximum of a metric as text, with a count of any missing values.

    >>> format_range(summarize_range("outage", [3, 7.25, None]), "s")
    '3 to 7.2 s (1 of 3 trials had no value)'
    """
    if answer["least"] is None and not answer.bound:
        return "not observed"
    return answer.with_left_out(word_range(answer, unit))


def word_range(answer: Answer, unit: str = "", show: Callable[[Any], str] = format_rounded) -> str:
    """Format an answer's range over the trials that have a value, such as `3 to 7 s`.

    An end of the range that is only a bound gets words such as "at least".

    >>> from capray.measures.readings import read
    >>> rows = [{"lost_writes": 3}, {"lost_writes": 7, "unsettled_loss": True}]
    >>> word_range(summarize_range("lost", [read(row, "lost_writes") for row in rows]))
    '3 to at least 7'
    """

    def with_unit(value: float) -> str:
        return f"{show(value)} {unit}".rstrip()

    if not answer.bound:
        ends = dict.fromkeys(show(answer[end]) for end in ("least", "most"))
        return f"{' to '.join(ends)} {unit}".rstrip()
    least, most = (combine(answer.readings, statistic) for statistic in (min, max))
    if least.never_ended or least.position is None:
        return word(least, with_unit, IN_ANSWER)
    if most.position is None:
        return (
            f"{word(least, with_unit, IN_ANSWER)} or more, and {word(most, with_unit, IN_ANSWER)}"
        )
    ends = dict.fromkeys([show(least.position), show(most.position)])
    if len(ends) == 1 or most.kind is Kind.EXACT or least.kind is most.kind:
        # The mean's bound holds for the range too, if the range's own ends do not show it.
        return mark_bound(f"{' to '.join(ends)} {unit}".rstrip(), answer.reading.kind, IN_ANSWER)
    return f"{word(least, show, IN_ANSWER)} to {word(most, with_unit, IN_ANSWER)}"


def describe_trials(answers: Iterable[Answer]) -> str:
    """Return a sentence such as `The numbers cover 8 simulated trials of each configuration.`

    The number is the largest trial count among `answers`.
    """
    trials = format_count(max(answer["trials"] for answer in answers), "simulated trial")
    return f"The numbers cover {trials} of each configuration."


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
