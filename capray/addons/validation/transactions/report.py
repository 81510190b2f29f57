"""The answers and the report of experiments/validation/transactions.py."""

from collections.abc import Sequence

from capray.addons.validation.findings import conclude_agreement
from capray.addons.validation.real_comparison import (
    compare_if_measured,
    describe_real_agreement,
    tabulate_verdicts,
)
from capray.addons.validation.transactions.real_data import MEASUREMENTS, MEASURES
from capray.addons.validation.transactions.trial_metrics import read_metric
from capray.common.plain_data import Row
from capray.sweep.grid import Sweep
from capray.sweep.study_framework.measured_vs_published import Answer, group_by, render_html_table
from capray.sweep.study_framework.page_content import Page
from capray.sweep.study_framework.study import all_answers_section, build_mismatch_section


def answers(sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
    """Compare each median of the real server with the simulated trials."""
    groups = group_by(rows, lambda row: row["label"])
    results = []
    for real in MEASUREMENTS.measurements:
        label = real.scenario["configuration"]
        for measure in real.values if label in groups else ():
            simulated = [read_metric(row, measure) for row in groups[label]]
            about = {"setting": label, "trials": len(simulated)}
            results.append(
                compare_if_measured(MEASUREMENTS, real, measure, groups[label], simulated, **about)
            )
    return results


def page(sweep: Sweep, rows: Sequence[Row], answers: list[Answer]) -> Page:
    """Build the report, which counts the matching medians and explains the others."""
    differs = build_mismatch_section(
        "a real server", answers, MEASURES, lambda answer: answer["measurement"], 4
    )
    table = tabulate_verdicts(answers)
    return Page(
        answer=f"{conclude_agreement(answers)} {describe_real_agreement(answers)}".strip(),
        table=table,
        drawn=render_html_table(table[0], table[1:]),
        parts=[differs, all_answers_section(answers)],
    )
