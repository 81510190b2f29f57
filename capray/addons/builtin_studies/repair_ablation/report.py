"""The finding, the table and the figures of experiments/repair_ablation.py."""

import html
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from math import ceil
from typing import Any

import plotly.graph_objects as go
from msgspec.structs import replace

from capray.common.plain_data import Row
from capray.common.theme import LINES, format_count, join_names
from capray.errors import duration_us
from capray.measures.readings import read
from capray.plotting.drawing.style import (
    apply_common_layout,
    assign_line_styles,
    dodge,
    legend_room,
)
from capray.plotting.study_reports.drawing import (
    ColouredCell,
    describe_trial_count,
    make_panels,
    make_scatter,
    plot_cell_table,
)
from capray.replica import SECOND
from capray.summaries.points.plot_series import SymlogScale
from capray.sweep.grid import Sweep, Variant
from capray.sweep.study_framework.measured_vs_published import Answer, answer_from, group_by
from capray.sweep.study_framework.page_content import Page
from capray.sweep.study_framework.study import all_answers_section

NOTHING = "nothing"  # The label of the configuration without any repair mechanism.
# For each configuration, the microseconds that each trial took to converge, or None if it did not.
Times = Mapping[str, Sequence[int | None]]
TOGETHER, APART = LINES["green"], LINES["orange"]  # The colours of converged and diverged replicas.


PANELS = (
    ("convergence time of converged trials", "convergence_s", "time after healing (s)"),
    ("trials that converged before the final reads", "converged_share", "fraction of trials"),
    ("replicas that differ at the end", "divergence_final", "fraction of (key, replica pair)"),
    ("stale final reads", "stale_reads_final", "stale reads per trial"),
)
READING = """
<p>Both sides accept writes during a network partition, so each side misses the other side's
writes. Cassandra has three mechanisms that repair this divergence, and the study turns each of
them on and off. With hinted handoff (hints), a coordinator stores a write that an unreachable
replica missed and delivers it later. With read repair, a read that finds different values writes
the newest value back. With anti-entropy repair, replicas compare all their data.</p>
<p>A hint is stored 2 s after the missed write, or immediately if the failure detector has marked
the replica down. The hint window is counted from the time the replica was marked down, and from
the creation of the oldest hint file.</p>"""


def _count_converged(times: Sequence[int | None]) -> int:
    return len(times) - times.count(None)


def summarize_mechanisms(
    cut: str, trials: Times, mechanisms: Mapping[str, Sequence[str]], watched_s: int
) -> str:
    """Return the main finding for a partition of length `cut`, after which `watched_s` followed.

    `mechanisms` has the repair mechanisms that each configuration enables, by label.
    """
    enough = {label: set(mechanisms[label]) for label, times in trials.items() if None not in times}
    minimal = []
    always = []
    others = []
    for label, times in trials.items():
        name = "no mechanism" if label == NOTHING else html.escape(label)
        if label not in enough:
            count = f"{_count_converged(times)} of {format_count(len(times), 'trial')}"
            others.append(f"in {count} with {name}")
        elif not any(parts < enough[label] for parts in enough.values()):
            slowest_s = ceil(max(us or 0 for us in times) / 1e6)
            minimal.append(name)
            always.append(f"within {slowest_s} s with <b>{name}</b>")
    outcome = (
        f"the replicas converged in every trial {join_names(always)}"
        if always
        else "no configuration's replicas converged in every trial"
    )
    finding = f"After a network partition of {duration_us(cut) / 1e6:g} s, {outcome}."
    if others:
        finding += f" In the {watched_s} s after the heal, they converged {join_names(others)}."
    if minimal and others and NOTHING not in enough:
        needed = join_names(minimal, "or")
        finding = f"Of the mechanisms tried, reliable convergence required {needed}. {finding}"
    return finding


def tabulate_mechanisms(cut: str, trials: Times, watched_s: int) -> list[list[str]]:
    """Tabulate how often and how fast each configuration converged after a partition of `cut`."""
    lines = [[f"partition of {cut}", "converged trials", "slowest trial (s)"]]
    for label, times in trials.items():
        slowest = (
            f"over {watched_s}" if None in times else f"{max(us or 0 for us in times) / 1e6:.1f}"
        )
        lines.append([label, f"{_count_converged(times)} of {len(times)}", slowest])
    return lines


def combinations_figure(answers: Sequence[Answer], across: int = 2) -> go.Figure:
    """Plot the metrics of each combination of repair mechanisms against the partition's duration."""
    names = list(dict.fromkeys(answer["label"] for answer in answers if not answer["window"]))
    cuts = sorted({answer["cut"] for answer in answers}, key=duration_us)
    scale = SymlogScale.of_durations(duration_us(cut) for cut in cuts)
    room = {"horizontal_spacing": 0.09, "vertical_spacing": 0.34 / (4 // across)}
    figure, places = make_panels([title for title, *_ in PANELS], across, **room)
    ticks = {"tickvals": [scale(duration_us(cut)) for cut in cuts], "ticktext": cuts}
    for (_, measure, axis), at in zip(PANELS, places):
        panel_answers = [
            answer
            for answer in answers
            if answer.measure == measure and answer.simulated is not None
        ]
        for i, (name, look) in enumerate(assign_line_styles(names).items()):
            series = [answer for answer in panel_answers if answer["label"] == name]
            line = make_scatter(
                name,
                [scale(duration_us(answer["cut"])) + dodge(i, len(names)) for answer in series],
                [(answer.simulated, answer.low, answer.high) for answer in series],
                look,
                legend=at == places[1],
                line=1.6,
                customdata=[[answer["cut"], answer["trials"]] for answer in series],
                hover=f"<b>{name}</b><br>partition: %{{customdata[0]}}<br>{axis}: %{{y:.4g}}"
                "<br>trials: %{customdata[1]}",
            )
            figure.add_trace(line, **at)
        figure.update_yaxes(title_text=axis, rangemode="tozero", **at)
        title = "partition duration (roughly logarithmic)"
        figure.update_xaxes(**ticks, title_text=title, title_standoff=8, **at)
    below = legend_room(names, 500 * across)
    caption = "per point, mean and 95% confidence interval; points are offset horizontally"
    trials = max(answer["trials"] for answer in answers)
    height = (790 if across == 2 else 1400) + below
    apply_common_layout(
        figure,
        "Convergence with each combination of repair mechanisms",
        f"{format_count(trials, 'trial')} {caption}",
        height,
    )
    return figure.update_layout(margin_b=66 + below)


def windows_figure(answers: Sequence[Answer]) -> go.Figure:
    """Draw a table of the final divergence with hints alone, by hint window and partition duration."""
    series = [
        answer for answer in answers if answer.measure == "divergence_final" and answer["window"]
    ]
    windows, cuts = (
        list(dict.fromkeys(answer[name] for answer in series)) for name in ("window", "cut")
    )
    boxes = [
        ColouredCell(
            cuts.index(answer["cut"]),
            windows.index(answer["window"]),
            APART if answer.simulated else TOGETHER,
            "<0.1%" if 0 < answer.simulated < 0.001 else f"{100 * answer.simulated:.1f}%",
        )
        for answer in series
        if answer.simulated is not None
    ]
    trials = describe_trial_count((answer["trials"] for answer in series), "cell")
    return plot_cell_table(
        "Divergence with hinted handoff alone, by hint window",
        f"{trials}; percentage of (key, replica pair) that differ after the final reads",
        boxes,
        {TOGETHER: "all replicas agree at the end", APART: "some replicas differ at the end"},
        {x: f"{cut}<br>partition" for x, cut in enumerate(cuts)},
        [f"window {window}" for window in windows],
        230 + 46 * len(windows),
    ).update_layout(margin_t=110)


# The metrics, each with the factor that converts it to the unit of its title.
MEASURES = (
    ("converged_share", 1.0),
    ("convergence_s", 1e-6),
    ("divergence_final", 1.0),
    ("divergence_area", 1.0),
    ("stale_reads_final", 1.0),
)
TITLES = {
    "converged_share": "fraction of trials that converged",
    "convergence_s": "time to converge (s)",
    "divergence_final": "fraction of replica pairs that differ",
    "divergence_area": "divergence over time (s)",
    "stale_reads_final": "stale final reads",
}


@dataclass(frozen=True)
class Report:
    """The study's answers and report, for the constants of its script."""

    watched_s: int  # The time from the heal to the final reads.

    def answers(self, sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
        """Return each metric by configuration and partition duration, without published values."""
        answers: list[Answer] = []
        for configuration in sweep.variants:
            for cut in sorted(sweep.grids[0].durations, key=duration_us):
                trials = [
                    row
                    for row in rows
                    if (row["label"], row["duration"]) == (configuration.label, cut)
                ]
                answers += [
                    self._answer(measure, scale, trials, configuration, cut)
                    for measure, scale in MEASURES
                    if trials
                ]
        return answers

    def _answer(
        self, measure: str, scale: float, trials: list[Row], of: Variant, cut: str
    ) -> Answer:
        values = [self.value_of(row, measure) for row in trials]
        about: dict[str, Any] = {"label": of.label, "cut": cut, "window": of.about.get("window")}
        place = f"{of.label}, partition {cut}"
        answer = answer_from(
            measure,
            values,
            place,
            scale=scale,
            metric_title=TITLES[measure],
            **about,
            trials=len(trials),
        )
        if measure == "convergence_s" and (
            never := [self.has_converged(it) for it in trials].count(False)
        ):
            note = f"{never} of {format_count(len(trials), 'trial')} did not converge within {self.watched_s} s"
            return replace(answer, left_out=note)
        return answer

    def has_converged(self, row: Row) -> bool | None:
        """Return whether a trial converged before the final reads, or None if it could not tell."""
        time_us = read(row, "convergence_us").rank
        return None if time_us is None else time_us < self.watched_s * SECOND

    def value_of(self, row: Row, measure: str) -> Any:
        """Return a trial's metric. Convergence counts only if it happened before the final reads."""
        if measure == "converged_share":
            return self.has_converged(row)
        if measure == "convergence_s":
            return row["convergence_us"] if self.has_converged(row) else None
        return row[measure]

    def page(self, sweep: Sweep, rows: Sequence[Row], answers: list[Answer]) -> Page:
        """Build the report, which shows the mechanisms and hint windows that suffice for convergence."""
        cut = max((row["duration"] for row in rows), key=duration_us)
        longest = [row for row in rows if row["duration"] == cut]
        if any(self.has_converged(row) is None for row in longest):
            finding = "It is unknown which mechanisms suffice, because some trials could not tell."
            return Page(answer=finding, parts=[all_answers_section(answers)], reading=READING)
        by_label = group_by(longest, lambda row: row["label"])
        trials = {
            it.label: [self.value_of(row, "convergence_s") for row in by_label[it.label]]
            for it in sweep.variants
            if it.label in by_label
        }
        windows = {answer["label"] for answer in answers if answer["window"]}
        combinations = {label: own for label, own in trials.items() if label not in windows}
        mechanisms = {it.label: it.about["mechanisms"] for it in sweep.variants}
        figures = {}
        narrow = {}
        if combinations:
            figures["combinations"] = combinations_figure(answers, 2)
            narrow["combinations"] = combinations_figure(answers, 1)
        if windows:
            figures["windows"] = windows_figure(answers)
        return Page(
            answer=summarize_mechanisms(cut, combinations or trials, mechanisms, self.watched_s),
            table=tabulate_mechanisms(cut, trials, self.watched_s),
            figures=figures,
            narrow=narrow,
            parts=[
                all_answers_section(answers),
            ],
            reading=READING,
        )
