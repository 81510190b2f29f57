"""The report of experiments/validation/kafka_cuts.py."""

from collections.abc import Sequence
from dataclasses import dataclass

from capray.addons.validation.findings import describe_costs, name_losing_settings, worst_of
from capray.addons.validation.kafka_cuts.real_data import EVENTS, REAL, SETTINGS
from capray.addons.validation.kafka_cuts.trial_metrics import read_metric
from capray.addons.validation.range_page import RangeReport
from capray.common.plain_data import Row
from capray.summaries.study_ranges import summarize_range
from capray.sweep.grid import Sweep
from capray.sweep.study_framework.measured_vs_published import Answer, group_by
from capray.sweep.study_framework.page_content import Page

PLOTTED_FAULTS = 5  # With more faults, the first rows would be several screens above the axes.
HEADINGS = {
    "new_leader": "new leader after (s)",
    "gap_out": "write outage (s)",
    "lost": "lost writes",
}
OUTAGE = (
    "The write outage is the longest time without a durable write, as seen by a producer that is "
    "not partitioned together with a broker."
)


def _name_fault(event: str) -> str:
    return EVENTS[event].description.replace("cut off", "partitioned")


def _name_acks(setting: str) -> str:
    return f"acks={SETTINGS[setting].client.get('acks', 'all')}"


def _name_setting(setting: str) -> str:
    """Name a configuration by the settings that an operator types."""
    config = SETTINGS[setting]
    others = {**config.topic, **config.client}
    others.pop("acks", None)
    typed = [f"{key.replace('_', '.')}={value}".lower() for key, value in others.items()]
    return " ".join([_name_acks(setting), *typed])


@dataclass(frozen=True)
class Report:
    """The study's report."""

    featured: str  # The fault with which the table and the plot begin.

    def _summarize_main_metrics(self, rows: Sequence[Row], found: Sequence[Answer]) -> list[Answer]:
        """Return the metrics in `HEADINGS`, also if the real run lacks them. `featured` comes first."""
        medians = {(answer.place, answer.measure): answer.published for answer in found}
        groups = group_by(rows, lambda row: str(row["label"]))
        return [
            summarize_range(
                metric,
                [read_metric(row, metric) for row in groups[real.name]],
                f"{_name_fault(real.event)}; {_name_setting(real.setting)}",
                published=medians.get((real.name, metric)),
                event=real.event,
                setting=real.setting,
            )
            for real in sorted(REAL, key=lambda real: real.event != self.featured)
            if real.name in groups
            for metric in HEADINGS
        ]

    def page(self, sweep: Sweep, rows: Sequence[Row], found: list[Answer]) -> Page:
        """Build the report, which shows the outages and losses beside those of the real cluster."""
        marks = self._summarize_main_metrics(rows, found)
        first = list(dict.fromkeys(mark["event"] for mark in marks))[:PLOTTED_FAULTS]
        plotted = [mark for mark in marks if mark["event"] in first]
        losses = [mark for mark in marks if mark.measure == "lost"]
        by_acks = group_by(losses, lambda mark: _name_acks(mark["setting"]))
        conclusion = name_losing_settings(
            "Kafka", {it: worst_of(own) for it, own in by_acks.items()}
        )
        costs = describe_costs(
            "It" if conclusion else "Kafka", marks, "gap_out", "The write outage"
        )
        finding = f"{conclusion} {costs}".strip()
        return RangeReport("kafka_cuts", "Kafka", HEADINGS, OUTAGE).page(
            marks, found, finding, plotted
        )
