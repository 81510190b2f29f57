"""The answers and the report of experiments/mysql.py."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass

from capray.addons.builtin_studies.mysql.real_data import MEASUREMENTS, REAL
from capray.addons.builtin_studies.mysql.trial_metrics import read_metric, read_mode_metric
from capray.addons.validation.findings import describe_costs
from capray.addons.validation.range_page import RangeReport
from capray.addons.validation.real_comparison import compare_if_measured, summarize_trials
from capray.common.plain_data import Row
from capray.measures.readings import Reading
from capray.sweep.grid import Point, Sweep, points
from capray.sweep.study_framework.measured_vs_published import Answer, group_by
from capray.sweep.study_framework.page_content import Page
from capray.sweep.study_framework.partition_options import describe_partitions, partition_seconds


@dataclass(frozen=True)
class Report:
    """The study's answers and report, for the constants of its script."""

    modes: Collection[str]
    columns: Mapping[str, str]  # The compared metrics, with their headings.
    fault_text: str
    conditions: str
    watched_s: int

    def collect_answers(self, sweep: Sweep | None, rows: Sequence[Row]) -> list[Answer]:
        """Return the metrics of each mode, and then each real median with its simulated range."""
        trials = group_by(rows, lambda row: str(row["label"]))

        def values(
            label: str, metric: str, read: Callable[[Row, str], Reading] = read_metric
        ) -> list[Reading]:
            return [read(row, metric) for row in trials[label]]

        measured = {run.name for run in REAL}
        labels = [variant.label for variant in sweep.variants] if sweep else self.modes
        modes = [
            summarize_trials(MEASUREMENTS, metric, values(mode, metric, read_mode_metric), mode)
            for mode in labels
            if mode in trials and mode not in measured
            for metric in self.columns
        ]
        return modes + [
            compare_if_measured(
                MEASUREMENTS, real, metric, trials[real.name], values(real.name, metric)
            )
            for real in MEASUREMENTS.measurements
            if real.name in trials
            for metric in real.values
        ]

    def describe_conditions(self, modes: Sequence[Point]) -> str:
        """Describe the partitions, the operator and the trials' end, as the stored sweep has them."""
        partitions = [
            (it.nodes, partition_seconds(it.variant.base["faults"][0]["for"])) for it in modes
        ]
        sentences = [f"{self.fault_text} ({describe_partitions(partitions)}).", self.conditions]
        if any(it.variant.settings.get("errant_transactions") == "discard" for it in modes):
            sentences.append(
                "The old primary can lose writes until the operator rebuilds it after the heal."
            )
        if not all(it.variant.base.get("until_settled") for it in modes):
            sentences.append(f"Clients run until the heal, and for at least {self.watched_s} s.")
        return " ".join(sentences)

    def build_page(self, sweep: Sweep, rows: Sequence[Row], answers: list[Answer]) -> Page:
        """Return the table and the plot of the modes, followed by the comparison with real servers."""
        measured = {run.name for run in REAL}
        modes = [answer for answer in answers if answer.place not in measured]
        shown = {answer.place for answer in modes}
        own = [point for point in points(sweep) if point.variant.label in shown]
        conditions = self.describe_conditions(own) if own else ""
        finding = describe_costs("MySQL", modes, "write_gap_s", "The longest write outage")
        return RangeReport("mysql", "MySQL", self.columns, conditions).page(modes, answers, finding)
