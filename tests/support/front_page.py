"""Generate the sentences, tables and figures of the README and of the main experiment's page."""

from __future__ import annotations

import re
import runpy
from collections.abc import Callable, Mapping, Sequence
from functools import cache, partial
from textwrap import fill
from typing import Any

from msgspec.structs import replace

import capray
from capray.rendering.curves_file import load_curves
from capray.report.applicability import overwrites_conflicting_writes
from capray.report.curves import MAJORITY, MINORITY, Curves, Panel, add_real_trials
from capray.report.figures.static.canvas import render_svg_versions
from capray.report.figures.static.curves_svg import NARROW, WIDE, draw_curves_svg
from capray.report.figures.static.headline_bars import (
    draw_headline_bars,
    format_lost_writes,
    format_stale_reads,
    format_verdict,
)
from capray.report.outcomes import typical_value
from capray.report.pages.sweep_page import summarize_default_partition
from capray.report.plot_series import normalize_rows
from capray.report.prose.headline import format_mean_count, format_partition_duration
from capray.report.prose.spread import describe_hidden_results, format_range, format_share_range
from capray.report.summary_by_database import GROUPS, DatabaseSummary, PartitionSummary
from capray.studies.differential import accuracy
from capray.studies.differential.predictions import read_judged_schedules
from capray.studies.partition_sweep import build_partition_sweep
from capray.sweep.grid import build_trial_scenario, points
from capray.sweep.ran_on import DEFAULT_ENGINE
from capray.sweep.results import Results
from capray.theme import format_duration, join_names, percent
from support.doc_pages import ROOT, markdown_table
from support.stored_real_trials import COLUMNS, REAL, SIMULATED, compare_readme_rows
from support.validation_tables import ACCURACY

LOSSES, LOSS_SCRIPT = ROOT / "results/loss-probability", ROOT / "experiments/loss_probability.py"
DASH, NO_BREAK = "\N{EN DASH}", "\N{NO-BREAK SPACE}"
HEADINGS = ("Available, minority", "Available, majority", "Stale reads", "Writes lost")
PLACED = ("kafka, leader confirms", "mongodb, w=1")  # Their large clusters depend on placement.
PLOTTED = (  # The README's curves. More than six lines in a panel cannot be told apart.
    *("redis", "mysql, semisync", "mongodb, w=1", "patroni, primary in minority"),
    *("cassandra ONE, RF n", "etcd"),
)
README_WIDTH, PHONE_WIDTH = 830, 358  # GitHub's column of text, in pixels
OTHER_MINORITY = "leader,1,7,8|rest"  # As on 5 nodes, it has two of the nodes that matter.


@cache
def summary(is_real: bool = False) -> PartitionSummary:
    """Return the stored results of the partition that the first figure shows."""
    results = Results(REAL if is_real else SIMULATED)
    return summarize_default_partition(results.ordered(), results.manifest())


@cache
def full_curves() -> Curves:
    return add_real_trials(load_curves(SIMULATED), normalize_rows(Results(REAL).ordered()))


@cache
def loss_experiment() -> Mapping[str, Any]:
    return runpy.run_path(str(LOSS_SCRIPT))


# ---- sentences -----------------------------------------------------------------------------------
def bracketed(name: str) -> str:
    """Put a name's qualifier into brackets, so that a list of names can be read."""
    return re.sub(r", (.*)", r" (\1)", name)


def list_names(stores: Sequence[DatabaseSummary]) -> str:
    return join_names([bracketed(store.name) for store in stores])


def worse_side(store: DatabaseSummary) -> float:
    return min(typical_value(side.values, True) for side in store.sides)


def describe_finding() -> str:
    cut = summary()
    lossy = [store for store in cut.stores if store.lost_writes]
    consistent = [store for store in cut.stores if store.truth]
    [available] = [store for store in cut.stores if store.answers_all]
    assert available.overwrites and cut.shows_theorem, "the sentences no longer fit the results"
    return (
        f"**In a simulated {format_partition_duration(cut.length)} partition, {list_names(lossy)} lost "
        f"acknowledged writes.** Only {bracketed(available.name)} stayed available on both sides, "
        f"with {format_stale_reads(available)} stale reads and overwritten writes, while the "
        f"{len(consistent)} linearizable configurations, such as {consistent[0].name}, failed at "
        f"least {percent(1 - max(map(worse_side, consistent)))} of the requests on one side."
    )


def describe_accuracy() -> str:
    headline = accuracy.headline(read_judged_schedules(ACCURACY))
    return (
        f"**How accurate is this?** {headline} See [the plot of predicted against real values]"
        "(docs/accuracy.svg) and [the errors of each database](docs/validation.md)."
    )


@cache
def loss_fractions() -> dict[str, dict[int, float]]:
    """Return the fraction of trials that lost a write, by configuration name and duration."""
    lost: dict[str, dict[int, list[bool]]] = {}
    for row in sorted(Results(LOSSES).rows(), key=lambda row: row["duration_us"]):
        own = lost.setdefault(loss_experiment()["CONFIGURATIONS"][row["label"]].name, {})
        own.setdefault(row["duration_us"], []).append(row["lost_writes"] > 0)
    return {
        name: {duration_us: sum(each) / len(each) for duration_us, each in own.items()}
        for name, own in lost.items()
    }


def first_duration(fractions: Mapping[int, float], is_reached: Callable[[float], bool]) -> str:
    reached = (us for us, fraction in fractions.items() if is_reached(fraction))
    return next(map(format_duration, reached), "not reached")


def describe_first_losses() -> str:
    firsts = [
        f"{first_duration(fractions, bool)} for {bracketed(name)}"
        for name, fractions in loss_fractions().items()
    ]
    return (
        f"Among {Results(LOSSES).manifest()['spec']['seeds']} seeds, [the shortest partition that "
        "lost a write](docs/main-experiment.md#the-shortest-partition-that-loses-a-write) lasted "
        f"{join_names(firsts)}."
    )


def describe_engine() -> str:
    return DEFAULT_ENGINE.partition(" The option")[0]


def list_distinct_outcomes() -> str:
    sentences = describe_hidden_results(summary().stores)
    return "".join(f"{fill(f'- {each}', 100, subsequent_indent='  ')}\n" for each in sentences)


# ---- tables --------------------------------------------------------------------------------------
def numeric_table(heading: Sequence[str], body: Sequence[Sequence[str]]) -> str:
    """Return a table whose columns after the first are aligned to the right."""
    table = markdown_table(heading, body)
    table = table.replace("|---" * len(heading), "|---" + "|---:" * (len(heading) - 1))
    return f"\n{table}\n"  # A table needs empty lines between itself and an HTML comment.


def format_cells(store: DatabaseSummary) -> list[str]:
    sides = (percent(typical_value(side.values, True)) for side in store.sides)
    return [*sides, format_stale_reads(store), format_lost_writes(store)]


def tabulate_simulated_trials() -> str:
    body: list[Sequence[str]] = []
    for group in GROUPS:
        members = [store for store in summary().stores if store.group == group]
        body += [(f"**{group}**", *[""] * 5)] if members else []
        for store in members:
            shares = (*(side.values for side in store.sides), store.stale_shares)
            counts = store.lost_counts if store.lost_writes else store.discarded_counts
            ranges = [format_share_range(values, DASH) for values in shares]
            ranges.append(format_range(counts, format_mean_count, DASH))
            cells = [*format_cells(store), format_verdict(store)]
            ranges.append(f"{store.linearizable} of {store.checked}" if store.checked else "")
            pairs = zip(cells, ranges, strict=True)
            body.append((store.name, *(f"{a}<br><sub>{b}</sub>" if b else a for a, b in pairs)))
    return numeric_table(("Configuration", *HEADINGS, "Linearizable"), body)


def tabulate_real_trials() -> str:
    real = {store.label: store for store in summary(is_real=True).stores}
    body = []
    for store in summary().stores:
        metrics = compare_readme_rows()[store.label].metrics
        cells = [
            f"**{cell}**" if metrics[column].is_outside else cell
            for column, cell in zip(COLUMNS, format_cells(real[store.label]), strict=True)
        ]
        body.append((store.name, *cells, format_verdict(real[store.label])))
    return numeric_table(("Configuration", *HEADINGS, "Linearizable"), body)


def tabulate_first_losses() -> str:
    levels = (bool, lambda fraction: fraction >= 0.5, lambda fraction: fraction == 1)
    body = [
        (
            name,
            format_range(list(fractions), format_duration, DASH),
            *(first_duration(fractions, level) for level in levels),
        )
        for name, fractions in loss_fractions().items()
    ]
    losses = ("First loss in any trial", "In half of the trials", "In every trial")
    return numeric_table(("Configuration", "Durations tried", *losses), body)


@cache
def placement_trials() -> list[tuple[str, str, float, float]]:
    """Return the name, the minority and each side's availability of the trials on placement."""
    sweep, trials = build_partition_sweep("default"), []
    planned = {(it.variant.label, it.nodes): it for it in points(sweep) if it.duration == "40s"}
    for label in PLACED:
        for nodes, shape, minority in (
            (5, "leader-minority", "0 and 1 of 5"),
            (9, "leader-minority", "0, 1, 2 and 3 of 9"),
            (9, OTHER_MINORITY, "0, 1, 7 and 8 of 9"),
        ):
            point = planned[label, nodes]
            point = replace(point, variant=replace(point.variant, shape=shape))
            row = capray.measure(capray.simulate(build_trial_scenario(sweep, point, 0), seed=0))
            trials.append((point.variant.name, minority, row[COLUMNS[0]], row[COLUMNS[1]]))
    return trials


def tabulate_placements() -> str:
    body = [(name, nodes, *map(percent, sides)) for name, nodes, *sides in placement_trials()]
    return numeric_table(("Configuration", "Nodes in the minority", *HEADINGS[:2]), body)


# ---- figures -------------------------------------------------------------------------------------
def readme_curves(axis: str) -> Curves:
    """Return four large panels against the partition's `duration` or the number of `nodes`."""
    labels = [label for label in PLOTTED if axis == "duration" or label not in PLACED]
    curves = load_curves(SIMULATED, COLUMNS, labels, overlay=True)
    [[minority, majority, stale, lost]] = [row for row in curves.panels if row[0].axis.name == axis]
    lost, omitted = without_overwriting(lost)
    names = {store.label: store.name for store in summary().stores if axis == "duration"}
    lines = [line._replace(name=names.get(line.label, line.name)) for line in curves.lines]
    unplotted = join_names([bracketed(line.name) for line in lines if line.label in omitted])
    caption = (
        f"{describe_seeds(lost)} The cluster receives the same workload as in the first figure. "
        f"{unplotted} has no line for lost writes, because it overwrites conflicting writes instead."
    )
    panels = [minority._replace(metric=MINORITY), majority._replace(metric=MAJORITY), stale, lost]
    return curves._replace(title="", lines=lines, panels=[panels], caption=caption, across=2)


def describe_seeds(panel: Panel) -> str:
    [(*others, last)] = {
        tuple(len(rows) for _, rows in sorted(own.items())) for own in panel.axis.trials.values()
    }
    assert set(others) == {1}, "the caption no longer fits the results"
    if last == 1:
        return "Each point is one simulated trial."
    return (
        f"Each point is one simulated trial, but the last is the mean of {last} trials with its 95% "
        "confidence interval, or their median and range if their outcomes are distinct."
    )


def without_overwriting(panel: Panel) -> tuple[Panel, list[str]]:
    """Remove the lines of databases that overwrite writes, and also return their labels."""
    labels = [
        label
        for label, own in panel.axis.trials.items()
        if any(overwrites_conflicting_writes(row) for rows in own.values() for row in rows)
    ]
    kept = {label: own for label, own in panel.points.items() if label not in labels}
    return panel._replace(points=kept), labels


@cache
def pictures() -> dict[str, str]:
    """Return every figure by its file name: wide and narrow, light and dark."""

    def versions(name: str, curves: Curves, widths: tuple[int, int]) -> dict[str, str]:
        return render_svg_versions(
            name, lambda is_wide, colours: draw_curves_svg(curves, widths[is_wide], colours)
        )

    widths = PHONE_WIDTH, README_WIDTH
    return {
        **render_svg_versions(
            "headline", lambda *look: draw_headline_bars(summary(), *look, real=summary(True))
        ),
        **versions("by-duration", readme_curves("duration"), widths),
        **versions("by-size", readme_curves("nodes"), widths),
        **versions("loss-probability", loss_experiment()["loss_curves"](Results(LOSSES)), widths),
        **versions("curves", full_curves(), (NARROW, WIDE)),
    }


# ---- pages ---------------------------------------------------------------------------------------
def _as_paragraph(describe: Callable[[], str]) -> str:
    text = re.sub(r"(\d) s\b", rf"\1{NO_BREAK}s", describe())
    wrapped = fill(text, 100, break_long_words=False, break_on_hyphens=False)
    return wrapped.replace(NO_BREAK, "&nbsp;") + "\n"


SENTENCES = {
    "finding": describe_finding,
    "accuracy": describe_accuracy,
    "first losses": describe_first_losses,
    "engine": describe_engine,
}
PARTS: dict[str, Callable[[], str]] = {
    **{name: partial(_as_paragraph, describe) for name, describe in SENTENCES.items()},
    "simulated table": tabulate_simulated_trials,
    "real table": tabulate_real_trials,
    "loss table": tabulate_first_losses,
    "placement table": tabulate_placements,
    "outcomes": list_distinct_outcomes,
}
GENERATED = re.compile(r"(?s)<!-- ([a-z ]+) -->\n.*?<!-- end of \1 -->")


def fill_generated_parts(page: str) -> str:
    """Return a page with the current text between each `<!-- NAME -->` and its closing comment."""
    return GENERATED.sub(
        lambda part: f"<!-- {part[1]} -->\n{PARTS[part[1]]()}<!-- end of {part[1]} -->", page
    )
