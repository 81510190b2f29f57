"""The answer and the figures of the study of probabilistically bounded staleness (PBS).

The figures plot the probability of a fresh read, the tail latencies and k-staleness, each beside
the published values. The axis of P(fresh) has one step per nine (0.9, 0.99, 0.999), because the
interesting values are close to 1.
"""

import html
import math
from collections.abc import Sequence
from itertools import product
from operator import itemgetter
from pathlib import Path
from typing import Any

import plotly.graph_objects as go

from capray.addons.validation.pbs.cluster_setup import VERSIONS, miss_probability
from capray.addons.validation.pbs.study import (
    LEAST_SAMPLES,
    PooledBatches,
    PublishedValue,
    SampledEstimate,
)
from capray.common.atomic_write import replace_generated_file
from capray.plotting.drawing.style import (
    FAINT,
    INK,
    SHADE,
    apply_common_layout,
    assign_line_styles,
    legend_room,
)
from capray.plotting.study_reports.drawing import make_panels, make_scatter
from capray.reports.pages.figure_html import figure_as_html
from capray.reports.pages.html import Section, figure_page_text
from capray.reports.pages.plot_page import PLOT_PAGE
from capray.summaries.curves.configuration_styles import LineStyle
from capray.summaries.points.plot_series import SymlogScale
from capray.sweep.study_framework.measured_vs_published import (
    PUBLICATION,
    Answer,
    group_by,
)

QUESTION = "How soon after a write does a read with partial quorums return it?"
NINES = (0.0, 0.5, 0.9, 0.99, 0.999, 0.9999, 0.99999)
TOP = 5.5  # The upper end of the axis, in nines.


def nines(p: float) -> float:
    """Convert a probability to its number of nines, so that 0.99 becomes 2. The maximum is TOP."""
    return min(TOP, -math.log10(1 - p)) if p < 1 else TOP


def _with_interval(value: SampledEstimate, digits: int) -> str:
    return f"{value.value:.{digits}f} [{value.low:.{digits}f}, {value.high:.{digits}f}]"


# ---- P(fresh) against time -----------------------------------------------------------------------
def plot_freshness_curves(
    pools: list[PooledBatches], anchors: list[PublishedValue], most: int = 3
) -> go.Figure | None:
    """Plot P(fresh) against the time since the commit, with one panel per latency fit.

    A row has at most `most` panels, and open diamonds mark the published values. Return None if no
    setup has a curve.
    """
    drawn = [pool for pool in pools if len(pool.fresh) > 1]
    fits = list(dict.fromkeys(pool.fit for pool in drawn))
    if not drawn:
        return None
    across = min(most, len(fits))
    lines = -(-len(fits) // across)
    room = {"horizontal_spacing": 0.04, "vertical_spacing": 0.34 / lines}
    figure, places = make_panels(fits, across, shared_yaxes=True, **room)
    look, named = assign_line_styles(list(dict.fromkeys(pool.quorums for pool in drawn))), set()
    for fit, at in zip(fits, places):
        fit_pools = [pool for pool in drawn if pool.fit == fit]
        scale = SymlogScale(min(t for pool in fit_pools for t in pool.fresh if t), 2)
        for pool in fit_pools:
            figure.add_traces(
                _curve(pool, look[pool.quorums], scale, pool.quorums not in named),
                rows=at["row"],
                cols=at["col"],
            )
            named.add(pool.quorums)
        labels = {pool.label for pool in fit_pools}
        points = [
            anchor
            for anchor in anchors
            if anchor.label in labels and "fresh" in anchor.measure and anchor.origin == PUBLICATION
        ]
        figure.add_trace(_published(points, scale, fit == fits[0]), **at)
        figure.update_xaxes(**_times(scale, fit_pools), **at)
    figure.update_xaxes(title_text="time since the commit (ms)", title_standoff=6)
    total = sum(pool.samples for pool in drawn)
    apply_common_layout(
        figure,
        "Probability of a fresh read against the time since the write committed",
        f"{total:,} keys were sampled. Bars are 95% confidence intervals, and open "
        "diamonds are published values.<br>An open triangle is the lower bound at a time "
        "when no read was stale. The time axes are roughly logarithmic.",
        180 + 330 * lines,
    )
    figure.update_layout(margin_b=66 + legend_room([*look, "published"]))
    ticks, texts = [nines(p) for p in NINES], [f"{p:g}" for p in NINES]
    figure.update_yaxes(tickvals=ticks, ticktext=texts, range=[-0.15, TOP])
    return figure.update_yaxes(title_text="P(fresh), one step per nine", col=1)


def _curve(
    pool: PooledBatches, look: LineStyle, scale: SymlogScale, legend: bool
) -> list[go.Scatter]:
    """Return the traces of one setup's freshness curve.

    At a time when no read was stale, an open triangle marks the lower end of the confidence
    interval.
    """
    shares = [(t, pool.fresh_at(t)) for t in sorted(pool.fresh)]
    with_stale = [(t, estimate) for t, estimate in shares if estimate.value < 1]
    all_fresh = [(t, estimate) for t, estimate in shares if estimate.value == 1]
    head = f"<b>{html.escape(pool.label)}</b><br>%{{customdata[0]}} after the commit<br>"
    return [
        make_scatter(
            pool.quorums,
            [scale(t) for t, _ in with_stale],
            [
                (nines(estimate.value), nines(estimate.low), nines(estimate.high))
                for _, estimate in with_stale
            ],
            look,
            7,
            legend=legend,
            line=1.6,
            customdata=[
                [f"{t / 1000:g} ms", _with_interval(estimate, 5), estimate.samples]
                for t, estimate in with_stale
            ],
            hover=f"{head}P(fresh): %{{customdata[1]}}<br>%{{customdata[2]}} reads",
        ),
        make_scatter(
            pool.quorums,
            [scale(t) for t, _ in all_fresh],
            [nines(estimate.low) for _, estimate in all_fresh],
            look._replace(marker="triangle-up-open"),
            legend=False,
            customdata=[
                [f"{t / 1000:g} ms", f"{estimate.low:.5f}", estimate.samples]
                for t, estimate in all_fresh
            ],
            hover=(
                f"{head}None of %{{customdata[2]}} reads was stale, so P(fresh) is at least "
                f"%{{customdata[1]}}."
            ),
        ),
    ]


def _published(points: list[PublishedValue], scale: SymlogScale, legend: bool) -> go.Scatter:
    return make_scatter(
        "published",
        [scale(anchor.at or 0) for anchor in points],
        [nines(anchor.value) for anchor in points],
        LineStyle(INK, "diamond-open", ""),
        15,
        legend=legend,
        marker={"line": {"width": 2}},
        legendrank=2000,
        customdata=[
            [html.escape(anchor.label), anchor.value, html.escape(anchor.source)]
            for anchor in points
        ],
        hover="<b>%{customdata[0]}</b><br>published: %{customdata[1]}<br>%{customdata[2]}",
    )


def _times(scale: SymlogScale, pools: list[PooledBatches]) -> dict[str, Any]:
    last = max(t for pool in pools for t in pool.fresh)
    units = (unit * 10.0**power for power in range(8) for unit in (1, 3))
    ticks = [0.0, *(t for t in units if scale.unit <= t <= 1.2 * last)]
    texts = [f"{t / 1000:g}" for t in ticks]
    reach = [-0.3, scale(last) + 0.3]
    return {"tickvals": [scale(t) for t in ticks], "ticktext": texts, "range": reach}


# ---- Latencies -----------------------------------------------------------------------------------
def plot_tail_latencies(
    pools: list[PooledBatches], anchors: list[PublishedValue]
) -> go.Figure | None:
    """Plot how far each simulated p99.9 latency is from the published latency, in percent.

    The shaded band is the tolerance of 3%. Return None if nothing was published for these setups.
    """
    known = {(anchor.label, anchor.measure): anchor.value for anchor in anchors}
    lines = [
        (pool.label, kind, pool.latency_ms(kind, 0.999), published)
        for pool, kind in product(pools, ("read", "write"))
        if (published := known.get((pool.label, f"{kind}_p999_ms"))) and kind in pool.latencies
    ]
    if not lines:
        return None
    names = list(dict.fromkeys(name for name, *_ in lines))
    figure, furthest = go.Figure(), 0.0
    for i, (kind, look) in enumerate(assign_line_styles(["read", "write"]).items()):
        series = [
            (name, estimate, published) for name, what, estimate, published in lines if what == kind
        ]
        off = [
            tuple(100 * (x / published - 1) for x in estimate[:3])
            for _, estimate, published in series
        ]
        furthest = max([furthest, *(abs(middle) for middle, *_ in off)])
        marks = make_scatter(
            f"{kind}, 99.9th percentile",
            off,
            [names.index(name) + 0.16 * (2 * i - 1) for name, *_ in series],
            look,
            customdata=[
                [name, f"{_with_interval(estimate, 2)} ms", f"{published:g} ms", estimate.samples]
                for name, estimate, published in series
            ],
            hover=f"<b>%{{customdata[0]}}</b>, {kind}<br>simulated: %{{customdata[1]}}<br>published: %{{customdata[2]}}<br>"
            "%{customdata[3]} operations",
        )
        figure.add_trace(marks)
    reach = min(60.0, max(6.0, 1.3 * furthest))
    figure.add_vrect(x0=-3, x1=3, fillcolor=SHADE, line_width=0, layer="below")
    figure.add_vline(x=0, line={"color": FAINT, "width": 1, "dash": "dot"})
    apply_common_layout(
        figure,
        "Simulated and published p99.9 latencies",
        "Bars are 95% confidence intervals. The shaded band is the tolerance of 3%.",
        190 + 30 * len(names),
    )
    figure.update_layout(margin_b=100)
    labels, places = [html.escape(name) for name in names], list(range(len(names)))
    figure.update_yaxes(tickvals=places, ticktext=labels, range=[len(names) - 0.4, -0.6])
    title = "difference from the published latency (%)"
    return figure.update_xaxes(title_text=title, title_standoff=8, range=[-reach, reach])


# ---- k-staleness ---------------------------------------------------------------------------------
def plot_k_staleness(pools: list[PooledBatches]) -> go.Figure | None:
    """Plot the probability that a read returns one of the newest k versions, with the closed form.

    Return None if no setup measures k-staleness.
    """
    drawn = {pool.quorums: pool for pool in pools if pool.fit == VERSIONS}
    if not drawn:
        return None
    figure = go.Figure()
    for name, look in assign_line_styles(list(drawn)).items():
        pool = drawn[name]
        ks = list(range(1, len(pool.behind)))
        exact, shares = (
            [1 - miss_probability(k, *pool.shape) for k in ks],
            [pool.within(k) for k in ks],
        )
        line = {"color": look.colour, "dash": look.dash, "width": 1.4}
        plain = {"mode": "lines", "hoverinfo": "skip", "legendgroup": name}
        figure.add_scatter(x=ks, y=exact, name=f"{name}, closed form", line=line, **plain)
        marks = make_scatter(
            f"{name}, simulated",
            ks,
            [estimate[:3] for estimate in shares],
            look,
            legendgroup=name,
            customdata=[
                [_with_interval(estimate, 4), closed, estimate.samples]
                for closed, estimate in zip(exact, shares)
            ],
            hover=f"<b>{name}</b><br>within %{{x}} versions: %{{customdata[0]}}<br>closed form: %{{customdata[1]:.4f}}<br>"
            "%{customdata[2]} reads",
        )
        figure.add_trace(marks)
    apply_common_layout(
        figure,
        "k-staleness: the probability that a read returns one of the newest k versions",
        "Each write reaches only W replicas. Points are simulated values with 95% "
        "confidence intervals.",
        430,
    )
    figure.update_layout(margin_b=120)
    figure.update_xaxes(title_text="k (versions)", dtick=1, title_standoff=8)
    return figure.update_yaxes(title_text="P(within k versions)", range=[0, 1.04])


def write_figures(
    directory: Path, pools: list[PooledBatches], anchors: list[PublishedValue]
) -> Path:
    """Write plot.html with each figure for which a setup has values, and return its path."""
    drawn = {
        "curves": (plot_freshness_curves(pools, anchors), plot_freshness_curves(pools, anchors, 1)),
        "latencies": (plot_tail_latencies(pools, anchors), None),
        "versions": (plot_k_staleness(pools), None),
    }
    parts: list[Section | str] = []
    for name, (figure, narrow) in drawn.items():
        if figure is not None:
            title, body = figure_as_html(name, figure, narrow)
            parts += [f"<h2>{html.escape(title)}</h2>", body]
    path = directory / PLOT_PAGE
    replace_generated_file(path, figure_page_text(QUESTION, *parts))
    return path


# ---- The answer ----------------------------------------------------------------------------------
def _describe_fit(fit: str) -> str:
    """Return a latency distribution in words, as HTML."""
    if fit.startswith("exp-"):
        return f"a mean write latency of {html.escape(fit.removeprefix('exp-'))} ms"
    measured = {
        "lnkd-ssd": "LinkedIn's SSDs",
        "lnkd-disk": "LinkedIn's spinning disks",
        "ymmr": "Yammer's latencies",
        "wan": "a wide-area network",
    }
    return measured.get(fit, f"the latencies of {html.escape(fit)}")


def _first_and_later_reads(answers: Sequence[Answer]) -> list[tuple[Answer, Answer]]:
    """Return each setup's probability of a fresh read at the commit and at one later time.

    That time is the last requested or published one, or else the last that was sampled.
    """
    fresh = (answer for answer in answers if answer.measure.startswith("p_fresh"))
    return [
        (own[0], max(own, key=lambda answer: (answer.measure == "p_fresh_t", answer["t_ms"])))
        for own in group_by(fresh, itemgetter("fit", "n", "r", "w")).values()
    ]


def _format_share(answer: Answer) -> str:
    """Format the fraction of fresh reads, as a count if none was stale or the reads are few."""
    reads = answer["samples"]
    if answer.simulated == 1 or reads < LEAST_SAMPLES:
        return f"{round(answer.simulated * reads):,} of {reads:,}"
    return ">99.9%" if answer.simulated >= 0.9995 else f"{answer.simulated:.1%}"


def describe_immediate_reads(answers: Sequence[Answer]) -> str:
    """Return sentences on how soon reads were fresh, for the quorums of the first setup.

    They describe the latency distributions with the most and the fewest fresh reads at the commit.
    """
    pairs = _first_and_later_reads(answers)
    if not pairs:
        return ""
    quorums = itemgetter("n", "r", "w")
    alike = [pair for pair in pairs if quorums(pair[0]) == quorums(pairs[0][0])]
    alike.sort(key=lambda pair: -pair[0].simulated)
    text = ""
    opening = "With N={}, R={}, W={} and".format(*quorums(pairs[0][0]))
    for first, later in alike[:1] + alike[1:][-1:]:
        then = f", and {_format_share(later)} after {later['t_ms']:g} ms" if later["t_ms"] else ""
        share = _format_share(first)
        reads = "of the reads" if share.endswith("%") else "reads"
        text += (
            f"{opening} {_describe_fit(first['fit'])}, <b>{share}</b> {reads} were fresh right "
            f"after the write{then}. "
        )
        opening = "With"
    return text


def tabulate_fresh_reads(answers: Sequence[Answer]) -> list[list[str]]:
    """Tabulate the fresh reads of the setups that also read at a later time."""
    heads = ["latencies and quorums", "fresh at once", "later read (ms)", "fresh by then"]
    lines = [
        [
            "{fit} N={n} R={r} W={w}".format_map(first.about),
            _format_share(first),
            f"{later['t_ms']:g}",
            _format_share(later),
        ]
        for first, later in _first_and_later_reads(answers)
        if later["t_ms"]
    ]
    return [heads, *lines] if lines else []
