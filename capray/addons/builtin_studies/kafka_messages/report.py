"""The answers and the report of experiments/kafka.py."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from statistics import fmean
from typing import Any, NamedTuple

from capray.addons.builtin_studies.kafka_messages.trial_metrics import (
    FATES,
    LOST,
    NO_ANSWER,
    read_fate,
)
from capray.addons.validation.findings import describe_worst, name_losing_settings
from capray.addons.validation.measured_outages import read_losses
from capray.common.plain_data import Row
from capray.common.theme import LIGHT, format_count, percent
from capray.measures.readings import combine
from capray.plotting.drawing.canvas import PAGE, render_responsive
from capray.plotting.study_reports.message_outcomes_by_config import MessageOutcomes, draw_messages
from capray.sweep.grid import Sweep
from capray.sweep.study_framework.measured_vs_published import (
    Answer,
    answer_from,
    group_by,
    tabulate_answers,
    word_answer,
)
from capray.sweep.study_framework.page_content import Page
from capray.sweep.study_framework.study import all_answers_section
from capray.sweep.study_framework.trial_readings import read_trial


class TopicConfig(NamedTuple):
    """A topic configuration of the study.

    `heading` identifies the configuration in the JSON output, and `exact` is the setting as an
    operator types it.
    """

    heading: str
    settings: Mapping[str, Any]
    exact: str


FATE_TITLES = dict(zip(FATES, ("arrived", "lost", "not acknowledged")))
TITLE = "When the last in-sync replica is unreachable, Kafka either waits for it or loses messages."


def answers(sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
    """Return the mean fraction of each message outcome for each configuration."""
    about = {variant.label: variant.about for variant in sweep.variants}
    return [
        answer_from(
            fate,
            [read_fate(row, fate) for row in trials],
            label,
            metric_title=f"fraction {FATE_TITLES[fate]}",
            **about[label],
        )
        for label, trials in group_by(rows, lambda row: str(row["label"])).items()
        for fate in FATES
    ]


def describe_choice(choice: TopicConfig, trials: Sequence[Row]) -> str:
    """Return a sentence with the worst outcomes among the trials of one topic configuration."""
    unanswered = max(row[NO_ANSWER] for row in trials)
    lost = combine([read_trial(row, LOST, like="lost_writes") for row in trials], max)
    count = combine([read_trial(row, "lost_writes") for row in trials], max)
    if count.low > 0:
        loss = f"{describe_worst(count)} acknowledged messages were lost in a trial"
    elif lost.low > 0:  # The rows of earlier releases have only the fraction.
        loss = f"{describe_worst(lost, percent)} were acknowledged and then lost"
    elif lost.exact == 0:
        loss = f"no acknowledged message was lost in {format_count(len(trials), 'trial')}"
    else:
        loss = "it is unknown whether acknowledged messages were lost"
    return (
        f"With {choice.exact}, up to <b>{percent(unanswered)}</b> of the messages were not "
        f"acknowledged, and {loss}."
    )


@dataclass(frozen=True)
class Report:
    """The study's answers and report, for the constants of its script."""

    configurations: Sequence[tuple[TopicConfig, object, str]]  # Each has `acks` and its name.
    figure_headings: Mapping[str, str]
    faults_s: int

    def draw_outcomes_svg(
        self,
        rows: Sequence[Row],
        wide: bool,
        colours: Mapping[str, str] = LIGHT,
        titled: bool = True,
    ) -> str:
        """Draw the message outcomes of each configuration as SVG."""
        groups: dict[str, list[MessageOutcomes]] = {}
        for choice, acks, name in self.configurations:
            exact = f"acks={acks}, {choice.exact}"
            if trials := [row for row in rows if row["label"] == exact]:
                arrived, lost = (fmean(row[fate] for row in trials) for fate in FATES[:2])
                is_open = any(read_fate(row, LOST).exact is None for row in trials)
                groups.setdefault(
                    self.figure_headings.get(choice.heading, choice.heading), []
                ).append(
                    MessageOutcomes(name + " (more may be lost)" * is_open, exact, arrived, lost)
                )
        return draw_messages(TITLE, groups, wide, colours, titled)

    def page(self, sweep: Sweep, rows: Sequence[Row], found: list[Answer]) -> Page:
        """Build the report, which compares waiting, unclean election and two in-sync replicas."""
        headings = {variant.label: variant.about["choice"] for variant in sweep.variants}
        trials = group_by(rows, lambda row: headings[row["label"]])
        choices = {
            choice.heading: choice
            for choice, _, _ in self.configurations
            if choice.heading in trials
        }
        losses = {
            choice.exact: combine([read_losses(row, LOST) for row in trials[heading]], max)
            for heading, choice in choices.items()
        }
        sentences = [
            describe_choice(choice, trials[heading]) for heading, choice in choices.items()
        ]
        return Page(
            answer=" ".join([name_losing_settings("Kafka", losses), *sentences]).strip(),
            table=tabulate_answers(
                found,
                FATE_TITLES,
                corner=f"messages in {self.faults_s} s of faults (mean)",
                format_cell=lambda answer: word_answer(answer, percent),
            ),
            drawn=render_responsive(
                lambda wide: self.draw_outcomes_svg(rows, wide, PAGE, titled=False)
            ),
            parts=[all_answers_section(found)],
        )
