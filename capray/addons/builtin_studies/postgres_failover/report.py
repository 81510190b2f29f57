"""The report of experiments/postgres_failover.py."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from capray.addons.validation.findings import describe_costs
from capray.addons.validation.range_page import RangeReport
from capray.common.plain_data import Row
from capray.errors import duration_us
from capray.sweep.grid import Sweep, Variant
from capray.sweep.study_framework.measured_vs_published import Answer
from capray.sweep.study_framework.page_content import Page


@dataclass(frozen=True)
class Report:
    """The study's report, for the constants of its script."""

    nodes: int
    partition: str
    after_s: int
    headings: Mapping[str, str]

    def describe_conditions(self, systems: Sequence[Variant]) -> str:
        """Describe the partition, the operator and the trials' end, as the stored sweep has them."""
        sentences = [
            f"The {self.nodes} hosts are partitioned as {self.partition}, and host 0 is the first primary.",
            "A row's name ends with the partition's duration.",
        ]
        if any(it.settings.get("rejoin") == "rewind" for it in systems):
            sentences.append(
                "With repmgr, the old primary runs until an operator rewinds it after the heal."
            )
        if not all(it.base.get("until_settled") for it in systems):
            sentences.append(f"The metrics count until {self.after_s} s after the heal.")
        return " ".join(sentences)

    def page(self, sweep: Sweep, rows: Sequence[Row], answers: list[Answer]) -> Page:
        """Return the table and the plot of the configurations, beginning with the longest partition."""
        systems = [variant for variant in sweep.variants if "real" not in variant.about]
        compared = [answer for it in systems for answer in answers if answer["system"] == it.label]
        compared.sort(key=lambda answer: -duration_us(answer["cut"]))
        finding = describe_costs(
            "PostgreSQL", compared, "gap_majority", "The write outage on the majority side"
        )
        report = RangeReport(
            "postgres_failover", "PostgreSQL", self.headings, self.describe_conditions(systems)
        )
        return report.page(compared, answers, finding)
