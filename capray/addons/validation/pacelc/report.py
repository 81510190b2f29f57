"""The finding, the tables and the figures of experiments/validation/pacelc.py."""

import html
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import product
from textwrap import wrap
from typing import NamedTuple

import plotly.graph_objects as go

from capray.addons.validation.pacelc.trials import (
    HEALTHY,
    KINDS,
    MEASURED,
    PATTERNS,
    PLACES,
    ROLES,
    TOLERANCE,
    WORST_AVAILABLE,
    MessagePattern,
    PacelcPoint,
    Slope,
    build_pacelc_points,
    pattern_rows,
    slopes,
)
from capray.common.plain_data import Row
from capray.common.theme import LINES, format_count, join_names
from capray.measures.wording import IN_SENTENCE, word
from capray.plotting.drawing.style import COLOURS as COLOUR_RING
from capray.plotting.drawing.style import INK, apply_common_layout, hollow_marker
from capray.plotting.study_reports.drawing import make_panels, make_scatter
from capray.policies.display_names import spell_out_policy
from capray.summaries.curves.configuration_styles import MARKERS, LineStyle
from capray.sweep.grid import Sweep
from capray.sweep.stats import Summary, summarize
from capray.sweep.study_framework.measured_vs_published import (
    IN_ANSWER,
    Answer,
    describe_agreement,
    group_by,
    render_html_table,
)
from capray.sweep.study_framework.page_content import Page, Part

COLOURS = {"read": LINES["blue"], "write": LINES["red"]}
SYMBOLS = {"leader": "diamond", "other": "circle"}
DASHES = {"leader": "dash", "other": "solid"}
LOOKS = {
    (kind, role): LineStyle(COLOURS[kind], SYMBOLS[role], DASHES[role])
    for kind, role in product(KINDS, ROLES)
}
COLUMNS = 5


class PlaneSetup(NamedTuple):
    """The links and the partition of the trials that assign the PACELC classes.

    A message takes `floor_ms` plus an exponential time with the mean `jitter_ms`.
    """

    floor_ms: float
    jitter_ms: float
    topology: str
    partition_s: float

    @property
    def links(self) -> str:
        """The links in words, with their mean delay."""
        return f"links of about {self.floor_ms + self.jitter_ms:g} ms"


# The setup that the captions name by default.
USUAL = PlaneSetup(10, 1, "leader-minority", 20)


def slope_figure(lines: Sequence[Slope]) -> go.Figure:
    """Plot the measured slope of latency against delay, beside the slope that the protocol implies."""
    names = list(dict.fromkeys(line.pattern.name for line in lines))
    aside = dict(zip(LOOKS, (-0.24, -0.08, 0.08, 0.24)))
    y = [names.index(line.pattern.name) + aside[line.kind, line.role] for line in lines]
    expected, bar = [line.expected for line in lines], LineStyle(INK, "line-ns-open", "")
    figure = go.Figure(
        make_scatter(
            "expected", expected, y, bar, 13, marker={"line": {"width": 2}}, hoverinfo="skip"
        )
    )
    for (kind, role), look in LOOKS.items():
        series = [
            (line, at) for line, at in zip(lines, y) if (line.kind, line.role) == (kind, role)
        ]
        marks = make_scatter(
            f"{kind}s at {PLACES[role]}",
            [line.found[:3] for line, _ in series],
            [at for _, at in series],
            look,
            customdata=[
                [line.pattern.name, line.expected, line.found.trials] for line, _ in series
            ],
            hover="<b>%{customdata[0]}</b><br>slope %{x:.3f} d, expected %{customdata[1]} d"
            "<br>%{customdata[2]} seeds",
        )
        figure.add_trace(marks)
    caption = (
        f"Black bars are the expected slopes. Points are means over {_seeds(lines)} seeds "
        "with 95% confidence intervals.<br>In a protocol without a leader, all nodes count "
        "as other nodes."
    )
    title = "Slope of the median latency against the one-way network delay"
    apply_common_layout(figure, title, caption, 200 + 34 * len(names))
    reach, places = [-0.3, max(expected, default=1) + 0.6], list(range(len(names)))
    figure.update_xaxes(title_text="slope (multiples of the one-way delay d)", dtick=1, range=reach)
    figure.update_yaxes(tickvals=places, ticktext=names, range=[len(names) - 0.5, -0.5])
    return figure.update_layout(margin={"l": 210, "b": 110})


def delay_figure(
    rows: Sequence[Row], most: int = COLUMNS, patterns: Sequence[MessagePattern] = PATTERNS
) -> go.Figure:
    """Plot each configuration's median latency against the delay, with the fitted lines.

    A row of the figure has at most `most` panels.
    """
    shown = [pattern for pattern in patterns if pattern_rows(rows, pattern)]
    across = min(most, max(1, len(shown)))
    down = -(-len(shown) // across) or 1
    titles = ["<br>".join(wrap(pattern.name, 14)) for pattern in shown]
    room = {"horizontal_spacing": 0.1 / across, "vertical_spacing": 0.4 / (down + 1)}
    figure, at = make_panels(titles, across, shared_xaxes=True, shared_yaxes="all", **room)
    lines = slopes(rows, patterns)
    for line in lines:
        if line.found.mean is not None:
            panel = at[shown.index(line.pattern)]
            for trace in _delays(pattern_rows(rows, line.pattern), line, panel == at[0]):
                figure.add_trace(trace, **panel)
    caption = (
        f"Points are means over {_seeds(lines)} seeds. Lines are fitted for each seed and "
        "then averaged."
    )
    apply_common_layout(
        figure, "Median latency (ms) against the one-way delay", caption, 160 + 190 * down
    )
    for column in range(1, across + 1):  # Label the x axis of the lowest panel in each column.
        lowest = (len(shown) - column) // across + 1
        figure.update_xaxes(title_text="delay (ms)", showticklabels=True, row=lowest, col=column)
    figure.update_yaxes(title_text="latency (ms)", col=1)
    return figure.update_layout(margin_b=90)


def _delays(rows: Sequence[Row], line: Slope, legend: bool) -> tuple[go.Scatter, go.Scatter]:
    """Plot the median latency against the network delay, and return the points and their fitted
    line.
    """
    by_delay = group_by(rows, lambda row: row["delay_us"])
    delays, column = sorted(by_delay), f"latency_{line.kind}_{line.role}_us"
    medians = [summarize([row[column] for row in by_delay[delay]]).mean for delay in delays]
    name = f"{line.kind}s, {'leader' if line.role == 'leader' else 'others'}"
    look, ends = LOOKS[line.kind, line.role], [0.0, delays[-1] / 1000]
    is_read = line.kind == "read"  # Reads are drawn larger, because writes often cover them.
    points = make_scatter(
        name,
        [delay / 1000 for delay in delays],
        [None if median is None else median / 1000 for median in medians],
        look,
        10 if is_read else 5,
        legend=False,
        hovertemplate=f"d %{{x}} ms: %{{y:.2f}} ms<extra>{name}</extra>",
    )
    fitted = [(line.base_us or 0) / 1000 + (line.found.mean or 0) * x for x in ends]
    return points, make_scatter(
        name, ends, fitted, look, 0, legend=legend, line=3.5 if is_read else 1.4, hoverinfo="skip"
    )


def plane_figure(
    plane: Sequence[PacelcPoint], across: int = 2, setup: PlaneSetup = USUAL
) -> go.Figure:
    """Plot availability during the partition against the median latency of the healthy cluster.

    A marker is hollow if reads were stale or acknowledged writes were lost.
    """
    spacing = {"horizontal_spacing": 0.04, "vertical_spacing": 0.16}
    figure, at = make_panels(["reads", "writes"], across, shared_yaxes=True, **spacing)
    for i, place in enumerate(plane):
        answered = (place.read_us, place.answered_read), (place.write_us, place.answered_write)
        for panel, (x, y) in zip(at, answered):
            if x.mean is not None and y.mean is not None:
                figure.add_trace(_mark(i, place, x, y, panel == at[0]), **panel)
    or_open = ", or could not rule them out" * any(place.may_hide_anomalies for place in plane)
    caption = (
        f"Links take {setup.floor_ms:g} ms + Exp({setup.jitter_ms:g} ms). The partition "
        f"({setup.topology}) lasts {setup.partition_s:g} s. "
        "All nodes are counted.<br>Hollow markers had stale reads or lost "
        f"writes{or_open}. Points are means over "
        f"{max((place.worst.trials for place in plane), default=0)} seeds with 95% "
        "confidence intervals."
    )
    title = "PACELC: availability in a network partition against latency without a partition"
    apply_common_layout(figure, title, caption, 640)
    medians = [latency.mean or 0 for place in plane for latency in (place.read_us, place.write_us)]
    longest = max(medians, default=1000) / 1000
    reach = [-0.04 * longest, 1.06 * longest]
    figure.update_xaxes(title_text="median latency without a partition (ms)", range=reach)
    figure.update_yaxes(range=[-0.04, 1.05])
    figure.update_yaxes(title_text="availability during the partition", row=1, col=1)
    return figure.update_layout(margin={"t": 120, "b": 160})


def _mark(i: int, place: PacelcPoint, x: Summary, y: Summary, legend: bool) -> go.Scatter:
    """Return one configuration's marker for the panel of reads or of writes."""
    name, colour = place.pattern.name, COLOUR_RING[i % len(COLOUR_RING)]
    marker = MARKERS[(i + 3 * (i // len(COLOUR_RING))) % len(MARKERS)]
    is_hollow = place.stale.mean or place.lost.mean or place.may_hide_anomalies
    stale = word(place.reading("stale"), "{:.3f}".format, IN_ANSWER)
    lost = word(place.reading("lost"), "{:.1f}".format, IN_ANSWER)
    return make_scatter(
        name,
        [tuple(None if end is None else end / 1000 for end in x[:3])],
        [y[:3]],
        LineStyle(colour, hollow_marker(marker) if is_hollow else marker, ""),
        12,
        legend=legend,
        marker={"line": {"width": 2, "color": colour}},
        hover=(
            f"<b>{html.escape(name)}</b> {place.measured}<br>healthy median %{{x:.1f}} ms, "
            f"availability in the partition %{{y:.3f}}<br>fraction of stale reads "
            f"{stale}, lost writes {lost}"
        ),
    )


def _seeds(lines: Sequence[Slope]) -> int:
    return max((line.found.trials for line in lines), default=0)


READING = """
<p>In the sweep of delays, every link has the same constant one-way delay d, and disks take no
time. A request's latency is therefore d times the number of consecutive messages that it needs.
For each seed, a line is fitted to the median latencies by least squares. The report shows the
mean slope and its 95% confidence interval beside the slope that the protocol implies.</p>
<p>Lipton and Sandberg (1988) proved that a read and a write together take at least one delay in
a sequentially consistent database, so a faster configuration cannot be sequentially consistent.
Attiya and Welch (1994) proved that linearizable reads cannot all be instantaneous if delays
vary. A leader lease makes reads at the leader instantaneous by relying on clocks instead.</p>
<p>PACELC (Abadi 2012) classifies databases as follows: in a <b>P</b>artition, a database chooses
<b>A</b>vailability or <b>C</b>onsistency, and <b>E</b>lse it chooses <b>L</b>atency or
<b>C</b>onsistency. This study assigns A if the least available node served at least {worst} of
its requests during the partition. It assigns L if a trial without a partition was not
linearizable, and ? if such a trial has no verdict. A measured PC only says that some node was unavailable, so check the stale reads
and lost writes beside it.</p>"""


BOUND = """
<p class=caption>Values are means over seeds, with 95% confidence intervals in brackets. A
database in which a read and a write together take less than one delay cannot be sequentially
consistent. Of the {below} such configurations, {broken} were not linearizable even without a
partition.</p>"""


def summarize_pacelc(
    lines: Sequence[Slope], plane: Sequence[PacelcPoint], setup: PlaneSetup = USUAL
) -> str:
    """Return the main finding: the latency that the network adds, and who avoids it at what cost."""
    if not lines:
        return "The trials cannot show how latency grows, because that needs two delays."
    added = []
    for kind, own in group_by(lines, lambda line: line.kind).items():
        ms = [10 * (line.found.mean or 0) for line in own]
        added.append(f"{_format_range_ms(ms)} to the median {kind}")
    finding = f"Every 10 ms of one-way delay added {join_names(added)}."
    linearizable = [it for it in plane if not it.broken and not it.undecided]
    if writes := [it.write_us.mean / 1000 for it in linearizable if it.write_us.mean]:
        finding = (
            f"On healthy {setup.links}, the median write took {_format_range_ms(writes)} in "
            f"the {format_count(len(writes), 'configuration')} that showed no violation of "
            f"linearizability. {finding}"
        )
    has_waited = all(
        it.together is not None and not it.below_bound for it in plane if not it.broken
    )
    if linearizable and has_waited:
        finding = f"No configuration stayed linearizable without waiting for the network. {finding}"
    if local := [it.pattern.name for it in plane if it.below_bound and it.broken]:
        names = join_names([f"<b>{spell_out_policy(name)}</b>" for name in local])
        finding += (
            f" With {names}, the median read and write wait for no other node, but linearizability "
            "was violated even without a partition."
        )
    return finding


def _format_range_ms(values_ms: Sequence[float]) -> str:
    ends = dict.fromkeys((round(min(values_ms)), round(max(values_ms))))
    return f"<b>{' to '.join(map(str, ends))} ms</b>"


def tabulate_latencies(
    plane: Sequence[PacelcPoint], rows: Sequence[Row], setup: PlaneSetup = USUAL
) -> list[list[str]]:
    """Tabulate each configuration's median latencies and violations in the healthy cluster."""
    heads = [f"medians on {setup.links}", "read (ms)", "write (ms)", "not linearizable in"]
    lines = []
    for place in plane:
        medians = (place.read_us.mean, place.write_us.mean)
        cells = ["n/a" if us is None else f"{us / 1000:.1f}" for us in medians]
        trials = format_count(len(pattern_rows(rows, place.pattern, HEALTHY)), "trial")
        unknown = f" ({place.undecided} unknown)" if place.undecided else ""
        lines.append([place.pattern.name, *cells, f"{place.broken} of {trials}{unknown}"])
    return [heads, *lines] if lines else []


def slope_table(lines: Sequence[Slope]) -> str:
    """Render a table of the measured slopes beside the slopes that the protocols imply."""
    rows = []
    for pattern in dict.fromkeys(line.pattern.name for line in lines):
        by_column = {(line.kind, line.role): line for line in lines if line.pattern.name == pattern}
        why = next(iter(by_column.values())).pattern.why
        rows.append((pattern, *(_slope_cell(by_column.get(column)) for column in LOOKS), why))
    close = sum(line.within is True for line in lines)
    heads = ("configuration", "reads, leader", "reads, others", "writes, leader", "writes, others")
    caption = (
        "Each cell gives the expected slope and then the measured slope with its 95% "
        f"confidence interval, in units of d. {close} of {len(lines)} slopes are within "
        f"{TOLERANCE} d of the expected slope."
    )
    return f"{render_html_table([*heads, 'reason for the expected slope'], rows)}<p class=caption>{caption}</p>"


def _slope_cell(line: Slope | None) -> str:
    if line is None or line.found.mean is None:
        return "-"
    verdict = "" if line.within else " OUTSIDE the tolerance"
    return f"{line.expected}; {_show(line.found, 1, 3)}{verdict}"


def plane_table(plane: Sequence[PacelcPoint]) -> str:
    """Render the table of PACELC classes, or nothing if there are no points."""
    if not plane:
        return ""
    heads = ["configuration", "measured class", "class in Abadi 2012", "slowest read + write"]
    rows = [
        (
            place.pattern.name,
            place.measured or "-",
            place.pattern.published or "-",
            "-" if place.together is None else f"{place.together:.2f} d",
            *(_show_field(place, name, *how[4:]) for name, how in MEASURED.items()),
        )
        for place in plane
    ]
    below = [place for place in plane if place.below_bound]
    bound = "at least " if any(place.undecided and not place.broken for place in below) else ""
    broken = sum(place.broken > 0 for place in below)
    caption = BOUND.format(below=len(below), broken=f"{bound}{broken}")
    return (
        render_html_table([*heads, *(head for *_, head, _, _ in MEASURED.values())], rows) + caption
    )


def _show_field(place: PacelcPoint, name: str, scale: float, digits: int) -> str:
    """Format a field of `MEASURED`. A value that is not exact gets words and no interval."""
    reading = place.reading(name)
    if not reading.doubts:
        return _show(getattr(place, name), scale, digits)
    return word(reading, lambda mean: f"{mean / scale:.{digits}f}", IN_SENTENCE)


def _show(summary: Summary, scale: float, digits: int) -> str:
    if summary.mean is None:
        return "-"
    ends = [f"{x / scale:.{digits}f}" for x in (summary.low, summary.high) if x is not None]
    return f"{summary.mean / scale:.{digits}f}" + (f" [{', '.join(ends)}]" if ends else "")


@dataclass(frozen=True)
class Report:
    """The study's report, for the constants of its script."""

    patterns: Sequence[MessagePattern]
    setup: PlaneSetup

    def page(self, sweep: Sweep, rows: Sequence[Row], answers: Sequence[Answer]) -> Page:
        """Build the report of the PACELC study."""
        lines, plane = slopes(rows, self.patterns), build_pacelc_points(rows, self.patterns)
        figures = (
            {"slopes": slope_figure(lines), "delay": delay_figure(rows, patterns=self.patterns)}
            if lines
            else {}
        )
        narrow = {"delay": delay_figure(rows, 2, self.patterns)} if lines else {}
        if plane:
            figures["plane"] = plane_figure(plane, setup=self.setup)
            narrow["plane"] = plane_figure(plane, 1, self.setup).update_layout(
                height=960, margin_b=60
            )
        agreement = f"<span class='faint caption'>{describe_agreement(answers)}</span>"
        return Page(
            answer=f"{summarize_pacelc(lines, plane, self.setup)}<br>{agreement}",
            table=tabulate_latencies(plane, rows, self.setup),
            main_figure="delay" if lines else "",
            figures=figures,
            narrow=narrow,
            parts=[
                Part("Slopes", slope_table(lines)),
                Part("PACELC classes", plane_table(plane)),
            ],
            reading=READING.format(worst=f"{WORST_AVAILABLE:.0%}"),
        )
