"""Which mechanisms make Cassandra's replicas converge after a network partition?

The study turns hinted handoff, read repair and anti-entropy repair on and off in all combinations.
It also tries hint windows that are too short.

Both sides of the partition accept writes at ONE. Reads use QUORUM, because a read at ONE contacts
one replica and finds no mismatch to repair. Five nodes hold three replicas of each of 60 keys. Key
popularity is Zipfian, so hot keys are read and written again after the heal but cold keys are not.
Clients continue for 20 s after the heal. After a quiet period, every node reads every key.

A trial has converged if every replica had the newest write that was acknowledged before the heal,
or a newer write, before those final reads. The final reads do not count, because they trigger read
repair. `divergence_final` is the fraction of (key, replica pair) combinations that differ even
after the final reads, and `stale_reads_final` counts the stale final reads. Anti-entropy repair
converges in about one interval. The study runs it every 20 s, whereas operators usually run it
weekly.

    python experiments/repair_ablation.py --scale ci --engine local
"""

from __future__ import annotations

import html
from argparse import ArgumentParser, Namespace
from collections.abc import Mapping, Sequence
from itertools import product
from math import ceil
from typing import Any

import plotly.graph_objects as go
from msgspec.structs import replace

from capray.common.plain_data import Row
from capray.common.theme import LINES, format_count, join_names
from capray.errors import duration_us, invalid_value
from capray.plotting.data.plot_series import SymlogScale
from capray.plotting.figures.interactive.style import (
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
from capray.sweep.grid import Grid, Sweep, Variant
from capray.sweep.study_framework.measured_vs_published import FIRST, Answer, answer_from, group_by
from capray.sweep.study_framework.page_content import Page
from capray.sweep.study_framework.study import Study, all_answers_section, only_value

NOTHING = "nothing"
HINTS = "hints"
READ_REPAIR = "read repair"
ANTI_ENTROPY = "anti-entropy"
PARTS = (HINTS, READ_REPAIR, ANTI_ENTROPY)
REPLICAS = 3
CUTS = {
    "ci": ("20s", "60s"),
    "default": ("2s", "10s", "20s", "60s", "120s"),
    "full": ("1s", "2s", "5s", "10s", "20s", "43s", "60s", "90s", "120s", "300s"),
}
WINDOWS = {
    "ci": ("10s", "3h"),
    "default": ("5s", "15s", "30s", "60s", "3h"),
    "full": ("2s", "5s", "10s", "15s", "30s", "60s", "120s", "300s", "3h"),
}
TOGETHER, APART = LINES["green"], LINES["orange"]  # The colours of converged and diverged replicas.
AFTER_US, QUIET_US = 20_000_000, 60_000_000
WATCHED_S = (AFTER_US + QUIET_US) // 1_000_000  # The time from the heal to the final reads.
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


def options(parser: ArgumentParser) -> None:
    """Add the options for the hint windows and the repair interval."""
    help_text = (
        "A hint window to test. Repeat the option for several values. The default depends on "
        "--scale."
    )
    parser.add_argument("--window", action="append", default=[], help=help_text)
    parser.add_argument(
        "--repair-every",
        default="20s",
        help="The interval of anti-entropy repair in the variants that use it.",
    )


def sweep_of(
    given: Namespace, *, durations: Sequence[str] = (), nodes: Sequence[int] = (5,)
) -> Sweep:
    """Build a sweep of all combinations of the mechanisms, and of hints alone with each window.

    Raise InputError for an invalid duration or size.
    """
    size = only_value("nodes", nodes, "the figures compare the mechanisms in one cluster")
    if size < REPLICAS:
        raise invalid_value("nodes", size, f"at least {REPLICAS}, which is the replication factor")
    cuts = tuple(durations) or CUTS[given.scale]
    windows = tuple(given.window) or WINDOWS[given.scale]
    every = given.repair_every
    for field, lengths in (("durations", cuts), ("window", windows), ("repair_every", (every,))):
        for length in lengths:
            if not duration_us(length, field):
                raise invalid_value(field, length, "a duration above 0")
    combinations = (
        tuple(part for part, on in zip(PARTS, switches) if on)
        for switches in product((False, True), repeat=3)
    )
    return Sweep(
        name="repair-ablation",
        variants=(
            *(variant(" + ".join(parts) or NOTHING, parts, every) for parts in combinations),
            *(
                replace(
                    variant(f"hint window {length}", (HINTS,), every, max_hint_window=length),
                    about={"window": length},
                )
                for length in windows
            ),
        ),
        grids=(Grid(nodes=(size,), durations=cuts),),
        after_us=AFTER_US,
        base={
            "quiet_us": QUIET_US,
            "workload": {"rate": 4, "keys": 60, "key_distribution": "zipfian", "read_share": 0.7},
        },
    )


def variant(label: str, parts: Sequence[str], repair_every: str, **more: Any) -> Variant:
    """Build a Cassandra variant in which only the repair mechanisms in `parts` are enabled."""
    settings = {
        "write_consistency": "ONE",
        "read_consistency": "QUORUM",
        "replication_factor": REPLICAS,
        "hinted_handoff": HINTS in parts,
        "read_repair": "blocking" if READ_REPAIR in parts else "none",
        "anti_entropy_interval": repair_every if ANTI_ENTROPY in parts else "0s",
    }
    return Variant(label=label, policy="cassandra", settings={**settings, **more})


def answers(sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
    """Return each metric by configuration and partition duration, without published values."""
    answers: list[Answer] = []
    for configuration in sweep.variants:
        for cut in sorted(sweep.grids[0].durations, key=duration_us):
            trials = [
                row for row in rows if (row["label"], row["duration"]) == (configuration.label, cut)
            ]
            answers += [
                _answer(measure, scale, trials, configuration, cut)
                for measure, scale in MEASURES
                if trials
            ]
    return answers


def _answer(measure: str, scale: float, trials: list[Row], of: Variant, cut: str) -> Answer:
    values = [value_of(row, measure) for row in trials]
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
    if measure == "convergence_s" and (never := values.count(None)):
        note = f"{never} of {len(trials)} trials did not converge within {WATCHED_S} s"
        return replace(answer, left_out=note)
    return answer


def value_of(row: Row, measure: str) -> Any:
    """Return a trial's metric. Convergence counts only if it happened before the final reads."""
    at = row["convergence_us"]
    settled = at is not None and at < AFTER_US + QUIET_US
    if measure == "converged_share":
        return settled
    if measure == "convergence_s":
        return at if settled else None
    return row[measure]


# ---- The report ----------------------------------------------------------------------------------
PANELS = (
    ("convergence time of converged trials", "convergence_s", "time after healing (s)"),
    (f"trials that converged within {WATCHED_S} s", "converged_share", "fraction of trials"),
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


def _count_converged(trials: Sequence[Row]) -> int:
    return sum(value_of(row, "converged_share") for row in trials)


def summarize_mechanisms(cut: str, trials: Mapping[str, Sequence[Row]]) -> str:
    """Return the main finding, from each configuration's trials with a partition of length `cut`."""
    enough = {
        label: set(label.split(" + ")) - {NOTHING}
        for label, rows in trials.items()
        if _count_converged(rows) == len(rows)
    }
    always = []
    others = []
    for label, rows in trials.items():
        name = "no mechanism" if label == NOTHING else html.escape(label)
        if label not in enough:
            count = f"{_count_converged(rows)} of {format_count(len(rows), 'trial')}"
            others.append(f"in {count} with {name}")
        elif not any(parts < enough[label] for parts in enough.values()):
            slowest_s = ceil(max(row["convergence_us"] for row in rows) / 1e6)
            always.append(f"within {slowest_s} s with <b>{name}</b>")
    outcome = (
        f"the replicas converged in every trial {join_names(always)}"
        if always
        else "no configuration's replicas converged in every trial"
    )
    finding = f"After a network partition of {duration_us(cut) / 1e6:g} s, {outcome}."
    if others:
        finding += f" In the {WATCHED_S} s after the heal, they converged {join_names(others)}."
    return finding


def tabulate_mechanisms(cut: str, trials: Mapping[str, Sequence[Row]]) -> list[list[str]]:
    """Tabulate how often and how fast each configuration converged after a partition of `cut`."""
    lines = [[f"partition of {cut}", "converged trials", "slowest trial (s)"]]
    for label, rows in trials.items():
        times = [value_of(row, "convergence_s") for row in rows]
        slowest = f"over {WATCHED_S}" if None in times else f"{max(times) / 1e6:.1f}"
        lines.append([label, f"{_count_converged(rows)} of {len(rows)}", slowest])
    return lines


def page(sweep: Sweep, rows: Sequence[Row], answers: list[Answer]) -> Page:
    """Build the report, which shows the mechanisms and hint windows that suffice for convergence."""
    cut = max((row["duration"] for row in rows), key=duration_us)
    by_label = group_by((row for row in rows if row["duration"] == cut), lambda row: row["label"])
    trials = {it.label: by_label[it.label] for it in sweep.variants if it.label in by_label}
    windows = {answer["label"] for answer in answers if answer["window"]}
    combinations = {label: own for label, own in trials.items() if label not in windows}
    figures = {}
    narrow = {}
    if combinations:
        figures["combinations"] = combinations_figure(answers, 2)
        narrow["combinations"] = combinations_figure(answers, 1)
    if windows:
        figures["windows"] = windows_figure(answers)
    return Page(
        answer=summarize_mechanisms(cut, combinations or trials),
        table=tabulate_mechanisms(cut, trials),
        figures=figures,
        narrow=narrow,
        parts=[all_answers_section(answers)],
        reading=READING,
    )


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
                "<br>%{customdata[1]} trials",
            )
            figure.add_trace(line, **at)
        figure.update_yaxes(title_text=axis, rangemode="tozero", **at)
        title = "partition duration (roughly logarithmic)"
        figure.update_xaxes(**ticks, title_text=title, title_standoff=8, **at)
    below = legend_room(names, 500 * across)
    caption = "trials per point, mean and 95% confidence interval; points are offset horizontally"
    trials = max(answer["trials"] for answer in answers)
    height = (790 if across == 2 else 1400) + below
    apply_common_layout(
        figure,
        "Convergence with each combination of repair mechanisms",
        f"{trials} {caption}",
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


STUDY = Study(
    question="Which mechanisms make Cassandra's replicas converge after a network partition?",
    sweep=sweep_of,
    options=options,
    spellings={"--cut": "durations"},
    answers=answers,
    page=page,
    seeds={"ci": 6, "default": 5, "full": 30},
    columns=(*FIRST, "label", "cut", "trials"),
)


if __name__ == "__main__":
    from capray import run_sweep_script

    run_sweep_script(STUDY, __doc__)
