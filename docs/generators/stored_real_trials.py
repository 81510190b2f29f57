"""Compare the stored real trials of the main experiment with its stored simulated trials."""

from functools import cache
from typing import NamedTuple

from capray.plain_data import Row
from capray.real.comparison import ComparedMetric, compare_with_simulation
from capray.sweep.results import Results
from capray.sweep.trial_replay import scenario_of_row
from generators.doc_pages import ROOT

SIMULATED, REAL = ROOT / "results/main-experiment", ROOT / "results/main-experiment-real"
TABLE_DURATION = "60s"
# The columns of the README's table that a single trial has.
COLUMNS = (
    "availability_during_minority",
    "availability_during_majority",
    "stale_share_ordered_during",
    "lost_writes",
)


class RealRow(NamedTuple):
    """The real trial of one row of the README's table, and its metrics beside the simulated ones."""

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
