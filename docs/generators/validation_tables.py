"""Format the manual's comparisons with real servers from the stored results."""

import math
import textwrap
from collections.abc import Callable
from pathlib import Path
from statistics import median

from capray.addons.builtin_studies.differential import accuracy
from capray.addons.builtin_studies.differential.limits import distance, format_limits, summarize
from capray.addons.builtin_studies.differential.predictions import read_judged_schedules
from capray.common.plain_data import Row
from capray.measures.readings import GROWTH_MARK, WRITE_OUTAGE, Limits, read
from capray.plotting.points.applicability import is_loss_measurable
from capray.policies.profiles import all_profiles
from capray.sweep.results import Results
from capray.sweep.study_framework.measured_vs_published import group_by
from capray.sweep.study_framework.scripts import load_script
from generators.doc_pages import ROOT, markdown_table
from generators.stored_real_trials import (
    describe_tradeoff_agreement,
    tabulate_real_tradeoff,
)

# These are the draws of random schedules, with the oldest first.
DRAWS = tuple(ROOT / "results/real" / it for it in ("accuracy", "accuracy-2", "accuracy-3"))
MARKS = {True: "", False: " (missed)", None: " (undecided)"}  # These follow a goal's value.


def newest_draws() -> dict[str, Path]:
    """Return the directory with the newest schedules of each policy."""
    return {line["policy"]: draw for draw in DRAWS for line in read_judged_schedules(draw)}


def newest_schedules() -> list[Row]:
    """Return the schedules from which the manual and the README compute the models' errors."""
    newest = newest_draws()
    return [
        line
        for draw in DRAWS
        for line in read_judged_schedules(draw)
        if newest[line["policy"]] == draw
    ]


def _paragraph(text: str) -> str:
    return textwrap.fill(text, 100, break_on_hyphens=False) + "\n"


def tabulate_errors() -> str:
    """Return the output of `capray experiment differential` for the newest schedules."""
    schedules = newest_schedules()
    parts = [
        f"**{title}**\n\n{markdown_table(heads, body)}"
        for title, (heads, *body) in accuracy.tables(schedules).items()
    ]
    return "\n".join([*parts, _paragraph(" ".join(accuracy.remarks(schedules)))])


def judge_goals(schedules: list[Row]) -> tuple[int, list[tuple[str, bool | None]]]:
    """Return the number of outages, and each goal's value with whether it meets that goal.

    The verdict is None if bounds allow both outcomes.
    """
    own = [*filter(accuracy.OUTAGE.counts, accuracy.predictions(schedules, accuracy.OUTAGE))]
    errors = accuracy.Errors.of([it.error for it in own])
    chance = accuracy.errors_by_chance(own)
    ratios = map(_divide, errors[:2], chance[:2])
    share = accuracy.count_in_range(own, 1 / len(own))
    cells = [
        (format_limits(it, "{:.2f}"), _judge(it.most <= 1.15, it.least <= 1.15)) for it in ratios
    ]
    best_share = sum(it.is_in_range is not False for it in own) / len(own)
    in_range = format_limits(share, "{:.1%}"), _judge(share.least >= 0.84, best_share >= 0.84)
    return len(own), [*cells, in_range]


def _judge(at_worst: bool, at_best: bool) -> bool | None:
    return at_worst if at_worst == at_best else None


def _divide(error: Limits, chance: Limits) -> Limits:
    most = error.most / chance.least if chance.least else math.inf
    return Limits(error.least / chance.most, most)


def schedules_with_goals() -> dict[str, list[Row]]:
    """Return the sets of schedules to which the goals apply, by their names."""
    return {
        "All eight databases": newest_schedules(),
        "The second draw alone": read_judged_schedules(DRAWS[1]),
    }


def tabulate_goals() -> str:
    """Compare the errors of the write outage with those of chance, and mark the missed goals."""
    body: list[tuple[str, ...]] = [("Goal", "", "at most 1.15", "at most 1.15", "at least 84%")]
    for name, schedules in schedules_with_goals().items():
        outages, cells = judge_goals(schedules)
        body.append((name, str(outages), *(it + MARKS[met] for it, met in cells)))
    heads = ("Schedules", "Outages", "Median error / chance", "p90 / chance", "In range")
    return markdown_table(heads, body)


def count_missed_goals() -> str:
    """Return how many values of `tabulate_goals` missed their goal, as in `5 of our 6`."""
    met = [met for each in schedules_with_goals().values() for _, met in judge_goals(each)[1]]
    undecided = f" and may have missed {met.count(None)}" if None in met else ""
    return f"{met.count(False)}{undecided} of our {len(met)}"


def describe_verdict() -> str:
    """Return the validation's opening paragraph."""
    goals = f"Under random faults, the models missed {count_missed_goals()} accuracy goals."
    return _paragraph(f"{describe_tradeoff_agreement()} {goals}")


def list_known_differences() -> str:
    """List the differences that `capray run` and `--config` name in their answers."""
    items = (
        textwrap.fill(f"- **{profile.title}:** {difference.text}", 100, subsequent_indent="  ")
        for _, profile in sorted(all_profiles().items())
        for difference in profile.known_differences
    )
    return "\n".join(items) + "\n"


def _compare_procedure(simulated: list[Row], real: list[Row]) -> tuple[str, ...]:
    """Return the cells of one procedure. The simulated outage is bold unless it surely is close."""

    def count_losses(rows: list[Row]) -> str:
        if not all(map(is_loss_measurable, rows)):
            return "not measurable"
        losses = [read(row, "lost_writes").limits for row in rows]
        proven = sum(it.least > 0 for it in losses)
        is_open = any(it.least == 0 < it.most for it in losses)
        return f"{proven}{GROWTH_MARK * is_open} of {len(rows)}"

    def summarize_outages(statistic: Callable[[list[float]], float], rows: list[Row]) -> Limits:
        outages_us = (read(row, WRITE_OUTAGE).limits for row in rows)
        return Limits(*(it / 1e6 for it in summarize(statistic, outages_us)))

    outages_s = [summarize_outages(statistic, real) for statistic in (median, min, max)]
    predicted_s = summarize_outages(median, simulated)
    is_close = distance(predicted_s, outages_s[0]).most <= max(0.5, outages_s[0].least / 5)
    predicted, typical, shortest, longest = (
        format_limits(it, "{:.2f}") for it in (predicted_s, *outages_s)
    )
    busy = sum(row["machine_busy"] for row in real)
    return (
        f"{len(real)}" + f" ({busy} busy)" * bool(busy),
        typical + f" ({shortest} to {longest})" * (len(real) > 1),
        predicted if is_close else f"**{predicted}**",
        *map(count_losses, (real, simulated)),
    )


def tabulate_planned_restarts() -> str:
    """Tabulate the procedures that lost writes or whose real outage the simulation missed."""
    simulated, real = (
        group_by(Results(ROOT / "results" / name).ordered(), lambda row: row["label"])
        for name in ("planned-restarts", "real/planned-restarts")
    )
    cells = {label: _compare_procedure(simulated[label], real[label]) for label in real}
    missed = [label for label in real if cells[label][2].startswith("**")]
    lossy = [it for it in real if any(row["lost_writes"] for row in real[it] + simulated[it])]
    body = [(label, *cells[label]) for label in real if label in missed + lossy]
    heads = ("Procedure", "Real trials", "Real outage (s)", "Simulated outage (s)")
    table = markdown_table(
        (*heads, "Real trials with a loss", "Simulated trials with a loss"), body
    )
    summary = (
        f"In {len(real) - len(missed)} of {len(real)} procedures, the simulated median is within "
        "0.5 s or 20% of the real one. The others are bold."
    )
    return f"{table}\n{_paragraph(summary)}"


def tabulate_real_cluster_sizes() -> str:
    """Compare each real trial of the experiment on cluster sizes with its simulations."""
    lines = read_judged_schedules(ROOT / "results/real/cluster-size")
    heads, *body = load_script("by_cluster_size").tabulate_real_trials(lines)
    return markdown_table(heads, body)


TABLES = {
    "trade-off on real servers": tabulate_real_tradeoff,
    "cluster sizes on real servers": tabulate_real_cluster_sizes,
    "planned restarts on real servers": tabulate_planned_restarts,
    "verdict": describe_verdict,
    "errors by database": tabulate_errors,
    "errors relative to chance": tabulate_goals,
    "known differences": list_known_differences,
}
