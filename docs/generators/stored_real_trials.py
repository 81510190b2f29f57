"""Compare the stored real trials of the README's experiments with their stored simulated trials."""

from functools import cache
from typing import NamedTuple

from capray.plain_data import Row
from capray.real.comparison import ComparedMetric, compare_with_simulation
from capray.report.curve_axes import point_of
from capray.report.prose.curves_caption import name_real_servers
from capray.sweep.results import Results
from capray.sweep.trial_replay import scenario_of_row
from capray.theme import format_duration, percent
from generators.doc_pages import ROOT, markdown_table

SIMULATED, REAL = ROOT / "results/main-experiment", ROOT / "results/main-experiment-real"
TRADEOFF, TRADEOFF_REAL = ROOT / "results/cap-tradeoff-full", ROOT / "results/cap-tradeoff-real"
WARM, WARM_REAL = ROOT / "results/cap-tradeoff-warm", ROOT / "results/cap-tradeoff-warm-real"
TABLE_DURATION = "60s"
# The columns of the README's table that a single trial has.
COLUMNS = (
    "availability_during_minority",
    "availability_during_majority",
    "stale_share_ordered_during",
    "lost_writes",
)


class RealRow(NamedTuple):
    """A real trial, and its metrics beside the simulated ones."""

    trial: Row
    metrics: dict[str, ComparedMetric]


@cache
def compare_readme_rows() -> dict[str, RealRow]:
    """Compare each row of the first figure that has a real trial of the same scenario, by label."""
    simulated: dict[str, list[Row]] = {}
    for row in Results(SIMULATED).rows():
        simulated.setdefault(row["scenario"], []).append(row)
    real, compared = Results(REAL), {}
    for row in real.ordered():
        if row["duration"] == TABLE_DURATION and row["scenario"] in simulated:
            scenario = scenario_of_row(real.manifest(), row)
            metrics = compare_with_simulation(row, simulated[row["scenario"]], scenario, COLUMNS)
            compared[row["label"]] = RealRow(row, {metric.column: metric for metric in metrics})
    return compared


@cache
def compare_tradeoff_trials() -> list[RealRow]:
    """Compare each real trial in the figure of cap_tradeoff.py with its point's simulated trials.

    The figure's Cassandra is warm, so its trials of a warm cluster replace those of a new one.
    """
    columns = (*COLUMNS[:3], "lost_write_time_us", "convergence_us")
    compared = {}
    for real_path, simulated_path in ((TRADEOFF_REAL, TRADEOFF), (WARM_REAL, WARM)):
        real, simulated = Results(real_path), Results(simulated_path).rows()
        for row in real.ordered():
            own = [it for it in simulated if point_of(it) == point_of(row)]
            scenario = scenario_of_row(real.manifest(), row)
            metrics = compare_with_simulation(row, own, scenario, columns)
            compared[point_of(row)] = RealRow(row, {metric.column: metric for metric in metrics})
    return list(compared.values())


def tabulate_real_tradeoff() -> str:
    """Return each real trial of cap_tradeoff.py beside the range of its point's simulated trials."""
    body = [
        (
            row["label"] + " (machine too busy)" * row["machine_busy"],
            format_duration(row["duration_us"]),
            *map(_format_metric, metrics.values()),
        )
        for row, metrics in compare_tradeoff_trials()
    ]
    heads = ("Available, minority", "Available, majority", "Stale reads", "RPO", "Time to converge")
    servers = name_real_servers([row.trial for row in compare_tradeoff_trials()])
    return f"{servers}\n\n" + markdown_table(("Configuration", "Partition", *heads), body)


def _format_metric(metric: ComparedMetric) -> str:
    """Return a real value, in bold if it disagrees, with the simulated range in brackets."""
    if metric.real is None:
        return "not measured"
    real, *ends = (
        f"{value / 1e6:.1f} s" if metric.column.endswith("_us") else percent(value)
        for value in (metric.real, metric.lowest, metric.highest)
    )
    return f"{f'**{real}**' if metric.is_outside else real} ({' to '.join(dict.fromkeys(ends))})"
