"""The answers and the report of experiments/zookeeper_minority.py."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from capray.addons.builtin_studies.zookeeper.finding import (
    LEADER_SIDES,
    describe_detection,
    timeout_point_of,
)
from capray.addons.builtin_studies.zookeeper.metrics import TITLES, answers_for_point
from capray.addons.validation.range_page import RangeReport
from capray.common.plain_data import Row
from capray.sweep.grid import Sweep
from capray.sweep.study_framework.measured_vs_published import Answer, group_by
from capray.sweep.study_framework.page_content import Page


def name_row(answer: Answer) -> str:
    """Return the short name of an answer's configuration in the table and the plot."""
    side = LEADER_SIDES[answer["variant"]]
    return f"{answer['sync_limit']} x {answer['tick_time']}, {answer['cut']}, {side}"


@dataclass(frozen=True)
class Report:
    """The study's answers and report, for the constants of its script."""

    shapes: Mapping[str, str]
    plotted: Sequence[str]  # The metrics of the table and the plot.

    def answers(self, sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
        """Return an answer for each metric of each variant and partition duration."""
        groups = group_by(rows, lambda row: (str(row["label"]), str(row["duration"])))
        return [
            answer
            for (label, cut), group in groups.items()
            for answer in answers_for_point(sweep, label, cut, group, self.shapes)
        ]

    def page(self, sweep: Sweep, rows: Sequence[Row], answers: list[Answer]) -> Page:
        """Return the finding, with the table and the plot of the metrics by syncLimit x tickTime."""
        shown = [replace(it, place=name_row(it)) for it in sorted(answers, key=timeout_point_of)]
        conditions = (
            "A configuration is named by syncLimit x tickTime, the partition's duration and the leader's "
            "side. The minority's reads count only until the heal."
        )
        metrics = {metric: TITLES[metric] for metric in self.plotted}
        finding = describe_detection(answers, sweep.grids[0].nodes[0])
        return RangeReport("zookeeper_minority", "ZooKeeper", metrics, conditions).page(
            shown, answers, finding
        )
