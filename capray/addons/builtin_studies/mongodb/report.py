"""The answers and the report of experiments/mongodb.py."""

from collections.abc import Sequence
from dataclasses import dataclass
from html import escape
from typing import NamedTuple

from capray.addons.builtin_studies.mongodb.concern_report import (
    TITLES,
    count_linearizable,
    describe_classes,
    format_losses,
    format_mean_share,
    format_outages,
    plot_concerns,
    size_and_duration,
)
from capray.addons.builtin_studies.mongodb.real_data import REAL, SOURCES
from capray.addons.builtin_studies.mongodb.real_runs import (
    compare_with_real,
    tabulate_real_vs_simulated,
)
from capray.addons.builtin_studies.mongodb.trial_metrics import COMPARED_METRICS, SHARES
from capray.addons.validation.real_comparison import (
    describe_real_agreement,
    plot_real_comparison,
    tabulate_verdicts,
)
from capray.common.plain_data import Row
from capray.sweep.grid import Sweep
from capray.sweep.study_framework.measured_vs_published import (
    Answer,
    answer_from,
    group_by,
    render_html_table,
)
from capray.sweep.study_framework.page_content import Page, Part
from capray.sweep.study_framework.partition_options import describe_partitions, partition_seconds
from capray.sweep.study_framework.study import all_answers_section
from capray.sweep.study_framework.text_table import TextTable
from capray.sweep.study_framework.trial_readings import read_trial


class ConcernConfig(NamedTuple):
    """A combination of write concern, read concern and read preference, with its CAP
    classification.
    """

    w: int | str
    read_concern: str
    read_preference: str
    verdict: str

    @property
    def name(self) -> str:
        where = "" if self.read_preference == "primary" else ", from any member"
        return f"w: {self.w}, read {self.read_concern}{where}"


# An election begins after 10 s, so a shorter partition sees hardly any request after the failover.
SHORTEST_CONCLUSIVE_S = 20


@dataclass(frozen=True)
class Report:
    """The study's answers and report, for the constants of its script."""

    choices: Sequence[ConcernConfig]
    partition_text: str

    def _group_concern_trials(self, rows: Sequence[Row]) -> dict[str, list[Row]]:
        """Group the trials of the concerns by a name that includes any size or duration that varies."""
        trials = [row for choice in self.choices for row in rows if row["label"] == choice.name]
        trials.sort(key=size_and_duration)
        varies = {axis: len({row[axis] for row in trials}) > 1 for axis in ("nodes", "duration")}

        def name_point(row: Row) -> str:
            size = f", {row['nodes']} nodes" if varies["nodes"] else ""
            length = f", {partition_seconds(row['duration']):g} s" if varies["duration"] else ""
            return f"{row['label']}{size}{length}"

        return group_by(trials, name_point)

    def answers(self, sweep: Sweep | None, rows: Sequence[Row]) -> list[Answer]:
        """Return the metrics of each combination of concerns, followed by the real comparisons."""
        groups = group_by(rows, lambda row: str(row["label"]))
        measured = [
            answer_from(
                measure,
                [read_trial(row, measure) for row in trials],
                name,
                metric_title=TITLES[measure],
            )
            for name, trials in self._group_concern_trials(rows).items()
            for measure in COMPARED_METRICS
        ]
        return measured + [
            compare_with_real(real, measure, groups[real.name])
            for real in REAL
            if real.name in groups
            for measure in real.measured
        ]

    def tabulate_concerns(self, rows: Sequence[Row]) -> tuple[Sequence[str], list[Sequence[str]]]:
        """Return the headings and rows of the table that compares the write and read concerns."""
        heads = ["configuration", "class by design", "linearizable", "lost writes", "stale reads"]
        heads += ["minority writes served", "minority reads served", "write outage (s)"]
        classes = {choice.name: choice.verdict for choice in self.choices}
        return heads, [
            (
                name,
                classes[trials[0]["label"]],
                count_linearizable(trials),
                format_losses(trials),
                *(format_mean_share(trials, share) for share in SHARES),
                format_outages(trials),
            )
            for name, trials in self._group_concern_trials(rows).items()
        ]

    def page(self, sweep: Sweep, rows: Sequence[Row], found: list[Answer]) -> Page:
        """Build the report: the concerns, followed by the comparisons with real servers."""
        parts = []
        for name, source in SOURCES.items():
            (heads, lines), (whose, _, how) = (
                tabulate_real_vs_simulated(found, name),
                source.description.partition(": "),
            )
            if lines:
                parts.append(Part(whose, f"<p>{escape(how)}.</p>{render_html_table(heads, lines)}"))
        table: TextTable
        if groups := self._group_concern_trials(rows):
            scenarios = [size_and_duration(trials[0]) for trials in groups.values()]
            conditions = f"{self.partition_text} ({describe_partitions(scenarios)})."
            conclusive = {
                name: trials
                for name, trials in groups.items()
                if size_and_duration(trials[0])[1] >= SHORTEST_CONCLUSIVE_S
            }
            finding = describe_classes(conclusive)
            if len(conclusive) < len(groups):
                finding += (
                    f" A partition of less than {SHORTEST_CONCLUSIVE_S} s is too short to tell, "
                    "because a failover and enough requests after it take that long."
                )
            heads, lines = self.tabulate_concerns(rows)
            parts.insert(0, Part("Write and read concerns", render_html_table(heads, lines)))
            table = [(name, *measured) for name, _, *measured in (heads, *lines)]
            plot = plot_concerns(groups, conditions)
        else:
            finding = conditions = ""
            table = tabulate_verdicts(found)
            plot = plot_real_comparison(found, "MongoDB")
        details = f"{conditions} {describe_real_agreement(found)}"
        return Page(
            answer="<br>".join(filter(None, (finding.strip(), details.strip()))),
            table=table,
            figures={"mongodb": plot.draw()},
            narrow={"mongodb": plot.draw(narrow=True)},
            parts=[*parts, all_answers_section(found)],
        )
