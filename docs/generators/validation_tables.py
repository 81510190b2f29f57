"""Format the manual's comparisons with real servers from the stored results."""

import math
import textwrap
from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path

from capray.addons.validation.cluster_size import tabulate_real_trials
from capray.addons.validation.differential import accuracy
from capray.addons.validation.differential.limits import format_limits
from capray.addons.validation.differential.predictions import read_judged_schedules
from capray.common.plain_data import Row
from capray.common.theme import join_names
from capray.measures.reading_types import Limits
from capray.measures.readings import WRITE_OUTAGE, combine, read
from capray.measures.wording import GROWTH_MARK, IN_SENTENCE, word
from capray.policies.profiles import all_profiles
from capray.summaries.points.applicability import is_loss_measurable
from capray.sweep.results import Results
from capray.sweep.study_framework.measured_vs_published import group_by
from generators.doc_pages import ROOT, markdown_table
from generators.stored_real_trials import (
    compare_tradeoff_trials,
    describe_tradeoff_agreement,
    tabulate_real_tradeoff,
)

RESTARTS = ROOT / "results/planned-restarts"
RESTARTS_REAL = ROOT / "results/real/planned-restarts"
# These are the draws of random schedules, with the oldest first.
DRAWS = tuple(
    ROOT / "results/real" / it for it in ("accuracy", "accuracy-2", "accuracy-3", "accuracy-4")
)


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


def _bullets(items: Iterable[str]) -> str:
    lines = (
        textwrap.fill(f"- {it}", 100, subsequent_indent="  ", break_on_hyphens=False)
        for it in items
    )
    return "\n".join(lines) + "\n"


def independent_schedules() -> list[Row]:
    """Return the schedules that test the present models, from which all summaries are computed."""
    return accuracy.select_independent(newest_schedules())


def tabulate_main_errors() -> str:
    """Return the validation's main table. Its last row has only the independent trials."""
    *databases, _ = accuracy.group_by_database(newest_schedules())
    body = [
        _summarize_database(*it) for it in (*databases, (accuracy.ALL, independent_schedules()))
    ]
    heads = (
        *("Database", "Real trials", "Trials that disagree", "Outages"),
        *("Median error (s)", "p90 error (s)", "Worst error (s)"),
        "Timeout alone, median error (s)",
    )
    independence = "All these trials are [independent of the models](#evidence-and-training)."
    if changed := accuracy.changed_databases(newest_schedules()):
        independence = (
            f"The trials of {join_names(changed)} are not "
            "[independent of the model](#evidence-and-training), so the last row leaves them out."
        )
    return f"{_paragraph(independence)}\n{markdown_table(heads, body)}"


def _summarize_database(name: str, schedules: Sequence[Row]) -> tuple[str, ...]:
    trials = accuracy.last_attempts(schedules)
    outages = accuracy.counted_predictions(schedules, accuracy.OUTAGE)
    errors = ["-"] * 4
    if outages:
        model, rule = accuracy.errors_of_model_and_rule(outages)
        errors = [format_limits(it, "{:.1f}") for it in (*model, rule.median)]
    counts = len(trials), sum(it["rejects"]["right"] for it in trials), len(outages)
    return (name, *map(str, counts), *errors)


def tabulate_errors() -> str:
    """Return the output of `capray experiment differential` for the independent schedules."""
    schedules = independent_schedules()
    parts = [
        f"**{title}**\n\n{markdown_table(heads, body)}"
        for title, (heads, *body) in accuracy.tables(schedules).items()
    ]
    return "\n".join([*parts, _bullets(accuracy.remarks(schedules))])


def count_longer_outages(schedules: Sequence[Row]) -> str:
    """Return how many real outages were surely longer than predicted, as in `42 of 58`."""
    outages = accuracy.counted_predictions(schedules, accuracy.OUTAGE)
    return f"{sum(it.real.least > it.predicted.most for it in outages)} of {len(outages)}"


def divide_by_chance(schedules: Sequence[Row]) -> list[str]:
    """Return the median and the p90 error of the write outage as multiples of a perfect model's."""
    outages = accuracy.counted_predictions(schedules, accuracy.OUTAGE)
    errors = accuracy.Errors.of([it.error for it in outages])
    ratios = map(_divide, errors[:2], accuracy.errors_by_chance(outages)[:2])
    return [format_limits(it, "{:.1f}", IN_SENTENCE) for it in ratios]


def _divide(error: Limits, chance: Limits) -> Limits:
    most = error.most / chance.least if chance.least else math.inf
    return Limits(error.least / chance.most, most)


def _compare_with_chance(schedules: Sequence[Row]) -> str:
    median, p90 = divide_by_chance(schedules)
    return (
        f"The median error is {median} times that of a perfect model, and the p90 error is "
        f"{p90} times."
    )


def _describe_bias(schedules: Sequence[Row]) -> str:
    count = count_longer_outages(schedules)
    return f"Real outages tend to be longer than predicted, as {count} were."


def describe_findings_without_etcd() -> str:
    """Return the findings on the outages of the schedules that were drawn after etcd's."""
    draws = newest_draws()
    later = [it for it in independent_schedules() if draws[it["policy"]] != DRAWS[0]]
    return _paragraph(f"{_compare_with_chance(later)} {_describe_bias(later)}")


def describe_findings() -> str:
    """Return the list of findings that follows the validation's main table."""
    schedules = independent_schedules()
    availability = accuracy.counted_predictions(schedules, accuracy.AVAILABILITY)
    errors = accuracy.Errors.of([it.error for it in availability])
    middle, high, worst = (format_limits(it, "{:.1f}", IN_SENTENCE) for it in errors)
    findings = {
        "Chance": (
            "Outages vary from trial to trial, so even a perfect model has errors. "
            + _compare_with_chance(schedules)
        ),
        "Bias": _describe_bias(schedules),
        "Availability": (
            f"The median error is {middle} percentage points, the p90 error is {high} and the worst "
            f"is {worst}."
        ),
        "Lost writes": " ".join(accuracy.describe_losses(schedules)),
    }
    return _bullets(f"**{topic}:** {text}" for topic, text in findings.items())


def list_known_differences() -> str:
    """List the differences that `capray run` and `--config` name in their answers."""
    return _bullets(
        f"**{profile.title}:** {difference.text}"
        for _, profile in sorted(all_profiles().items())
        for difference in profile.known_differences
    )


def _count_losses(rows: Sequence[Row]) -> str:
    """Count the trials that lost writes, as in `3 of 5`."""
    if not all(map(is_loss_measurable, rows)):
        return "not measurable"
    losses = [read(row, "lost_writes").limits for row in rows]
    proven = sum(it.least > 0 for it in losses)
    is_open = any(it.least == 0 < it.most for it in losses)
    return f"{proven}{GROWTH_MARK * is_open} of {len(rows)}"


def _format_outages(rows: Sequence[Row]) -> str:
    """Return the range of the trials' write outages in seconds."""
    outages = [read(row, WRITE_OUTAGE) for row in rows]
    ends = (word(combine(outages, end), lambda us: f"{us / 1e6:.2f}") for end in (min, max))
    return " to ".join(dict.fromkeys(ends))


def tabulate_planned_restarts() -> str:
    """Tabulate the procedures that lost writes, or in which a real write outage did not agree."""
    simulated = group_by(Results(RESTARTS).ordered(), lambda row: row["label"])
    compared = compare_tradeoff_trials(RESTARTS_REAL, RESTARTS, (WRITE_OUTAGE,))
    body = []
    for label, own in group_by(compared, lambda row: row.trial["label"]).items():
        both = [row.trial for row in own], simulated[label]
        agreeing = sum(row.metrics[WRITE_OUTAGE].is_outside is False for row in own)
        if agreeing < len(own) or any(row["lost_writes"] for rows in both for row in rows):
            busy = sum(row.trial["machine_busy"] for row in own)
            verdict = f"{agreeing} of {len(own)}" + f" ({busy} busy)" * bool(busy)
            body.append((label, *map(_format_outages, both), verdict, *map(_count_losses, both)))
    heads = ("Procedure", "Real outage (s)", "Simulated outage (s)", "Real outages that agree")
    table = markdown_table(
        (*heads, "Real trials with a loss", "Simulated trials with a loss"), body
    )
    verdicts = Counter(row.metrics[WRITE_OUTAGE].is_outside for row in compared)
    summary = (
        f"Of {len(compared)} real outages, {verdicts[False]} agree with the simulated range and "
        f"{verdicts[True]} disagree."
    )
    if verdicts[None]:
        summary += f" A bound leaves the other {verdicts[None]} undecided."
    return f"{table}\n{_paragraph(summary)}"


def tabulate_real_cluster_sizes() -> str:
    """Compare each real trial of the experiment on cluster sizes with its simulations."""
    lines = read_judged_schedules(ROOT / "results/real/cluster-size")
    heads, *body = tabulate_real_trials(lines)
    return markdown_table(heads, body)


TABLES = {
    "trade-off on real servers": tabulate_real_tradeoff,
    "cluster sizes on real servers": tabulate_real_cluster_sizes,
    "planned restarts on real servers": tabulate_planned_restarts,
    "agreement of the trade-off": lambda: _paragraph(describe_tradeoff_agreement()),
    "errors of the write outage": tabulate_main_errors,
    "findings of the validation": describe_findings,
    "findings without etcd": describe_findings_without_etcd,
    "errors by database": tabulate_errors,
    "known differences": list_known_differences,
}
