"""The report of experiments/validation/raft_elections.py."""

import html
from collections.abc import Sequence
from math import inf
from typing import Any

import plotly.graph_objects as go

from capray.addons.validation.raft.answers import (
    LIMIT_US,
    PUBLISHED,
    QUANTILES,
    ROUNDS,
    TOLERANCE,
    answer_for_split_vote,
    leaderless_ms,
    rows_with_label,
)
from capray.common.plain_data import Row
from capray.plotting.drawing.style import INK, apply_common_layout, assign_line_styles
from capray.plotting.study_reports.drawing import make_scatter, plot_against_setting
from capray.summaries.curves.configuration_styles import LineStyle
from capray.sweep.grid import Sweep
from capray.sweep.study_framework.measured_vs_published import (
    PUBLICATION,
    Answer,
    describe_agreement,
    tabulate_answers,
)
from capray.sweep.study_framework.page_content import Page
from capray.sweep.study_framework.study import all_answers_section


def figure(
    names: list[str], rows: Sequence[Row], known: frozenset[str] = frozenset(PUBLISHED)
) -> go.Figure:
    """Plot the cumulative distribution of the election time, as in figure 16 of the Raft paper.

    Crosses mark the published quantiles of the ranges in `known`.
    """
    drawn = go.Figure()
    for name, look in zip(names, assign_line_styles(names).values()):
        ordered: list[Any] = leaderless_ms(rows_with_label(rows, name))
        n, never = len(ordered), ordered.count(inf)
        shares: list[Any] = [(i + 1) / n for i in range(n)]
        ended = slice(0, n - never, max(1, n // 1000))
        drawn.add_scatter(
            x=ordered[ended] or [None],
            y=shares[ended] or [None],
            mode="lines",
            showlegend=True,
            name=f"{name} ms" + (f" ({never} of {n} unfinished)" if never else ""),
            line={"color": look.colour, "dash": look.dash},
        )
        if name in known:
            y = [part / of for part, of in QUANTILES.values()]
            x = [PUBLISHED[name][measure] for measure in QUANTILES]
            drawn.add_trace(
                make_scatter(f"{name} ms, published", x, y, look._replace(marker="x"), 10)
            )
    ticks = [10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10_000, 20_000]
    drawn.update_xaxes(type="log", title="time without a leader (ms)", tickvals=ticks)
    drawn.update_yaxes(title="fraction of elections finished", range=[0, 1.02])
    source = "; crosses: Ongaro and Ousterhout 2014, figure 16" if known.intersection(names) else ""
    count = sum(row["label"] in names for row in rows)
    return apply_common_layout(
        drawn,
        "Time without a leader after a Raft leader crashes",
        f"{count} elections{source}",
        520,
    )


def split_figure(rows: Sequence[Row], shares: dict[str, float]) -> go.Figure:
    """Plot the simulated and the predicted fraction of split votes against the latency ratio.

    `shares` maps each variant's label to its ratio.
    """
    trials = [row for row in rows if row["label"] in shares]
    answers = [
        answer_for_split_vote(share, rows_with_label(trials, label))
        for label, share in shares.items()
    ]
    drawn = plot_against_setting(
        {"simulated elections": answers},
        lambda answer: shares[answer["range"]],
        {"published": ("closed form, thesis 9.2", LineStyle(INK, "line-ew-open", ""))},
    )
    title = "one-way latency as a fraction of the width of the timeout range"
    drawn.update_xaxes(title=title, rangemode="tozero")
    title = "elections that need a second round"
    drawn.update_yaxes(title=title, rangemode="tozero", tickformat=".0%")
    caption = f"{len(trials)} elections after a leader crash, {trials[0]['nodes']} servers with equal logs"
    return apply_common_layout(drawn, "Frequency of split votes in Raft", caption, 480)


READING = """
<p>An election is timed from the leader's crash until another survivor receives an append from
the new leader. A cross marks a published quantile. A result <i>agrees</i> if its 99.9%
confidence interval overlaps the tolerance around the published value. Intervals of means are
normal, and intervals of quantiles use order statistics.</p>
<p>An unfinished election counts as longer than all others. If none of a range's first elections
finished, no more were run. The results named after a latency measure split votes. They compare
the fraction of elections that needed a second round with the closed form.</p>"""


def page(sweep: Sweep, rows: Sequence[Row], answers: list[Answer]) -> Page:
    """Build the report of the study of Raft elections."""
    known = frozenset(it["range"] for it in answers if it.expected_from == PUBLICATION)
    labels = sorted({str(row["label"]) for row in rows})
    shares = {
        entry.label: float(entry.about["split"])
        for entry in sweep.variants
        if "split" in entry.about and entry.label in labels
    }
    drawn = {"elections": figure([entry for entry in labels if entry not in shares], rows, known)}
    if shares:
        drawn["splits"] = split_figure(rows, shares)
    return Page(
        answer=describe_medians(answers) + describe_agreement(answers),
        table=tabulate_answers(
            answers,
            {measure: f"{measure} (ms)" for measure in TOLERANCE},
            corner="election timeout",
            format_cell=lambda it: "unfinished" if it.simulated is None else f"{it.simulated:.0f}",
        ),
        figures=drawn,
        parts=[all_answers_section(answers)],
        reading=READING,
        trials=False,
    )


def describe_medians(answers: Sequence[Answer]) -> str:
    """Return sentences with the shortest and the longest median, and the unfinished elections."""
    medians = [answer for answer in answers if answer.measure == "median"]
    known = sorted((it for it in medians if it.simulated is not None), key=lambda it: it.simulated)
    phrases = [
        f"<b>{answer.simulated:.0f} ms</b> with timeouts of {html.escape(answer['range'])} ms"
        for answer in known
    ]
    text = ""
    if known:
        value = f"ranged from {phrases[0]} to {phrases[-1]}" if known[1:] else f"was {phrases[0]}"
        elections = sum(answer["trials"] for answer in known)
        text = f"The median time without a leader {value}, in {elections:,} elections. "
    for answer in (it for it in medians if it["unfinished"]):
        limit_s = min(LIMIT_US / 1e6, ROUNDS * float(answer["range"].partition("-")[2]) / 1000)
        text += (
            f"With timeouts of {html.escape(answer['range'])} ms, {answer['unfinished']} of "
            f"{answer['trials']} elections had no winner within {limit_s:g} s. "
        )
    return text
