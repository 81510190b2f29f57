"""What happens to Kafka's messages when the last in-sync replica becomes unreachable?

Three brokers replicate one topic partition. Both followers are isolated for 20 s, so the leader is
the only in-sync replica (ISR). The followers then return, and the leader is isolated for 80 s. A
producer that can reach every broker that is not isolated sends one message per second.

- With `unclean.leader.election.enable=false`, the default, there is no leader until the last
  in-sync replica returns. No acknowledged message is lost.
- With `unclean.leader.election.enable=true`, a follower becomes the leader. Acknowledged messages
  that only the old leader had are lost.
- With `min.insync.replicas=2`, Kafka acknowledges no message that only one replica has. A former
  in-sync replica can therefore become the leader, and no acknowledged message is lost.

A message counts as `no answer` if it is not acknowledged within 1 s. docs/kafka.md describes the
settings.

    python experiments/kafka.py --scale ci --engine local
"""

from __future__ import annotations

from argparse import Namespace
from collections.abc import Mapping, Sequence
from statistics import fmean
from typing import Any, NamedTuple

from capray.common.plain_data import Row
from capray.common.theme import LIGHT, format_count, percent
from capray.measures.consistency.list_anomalous_operations import wrong_answers
from capray.measures.inputs.phases import intended_start_us, is_ok
from capray.plotting.figures.static.canvas import PAGE, render_responsive
from capray.plotting.figures.static.message_outcomes_by_config import MessageOutcomes, draw_messages
from capray.record.record import Operation, Record
from capray.replica import SECOND
from capray.scenario.scenario import Scenario
from capray.sweep.grid import Grid, Sweep, Variant
from capray.sweep.study_framework.measured_vs_published import (
    Answer,
    answer_from,
    group_by,
    tabulate_answers,
)
from capray.sweep.study_framework.page_content import Page
from capray.sweep.study_framework.study import Study, all_answers_section

AT_S, ALONE_S, GONE_S = 10, 20, 80
ARRIVED = "arrived"
LOST = "lost"
NO_ANSWER = "no answer"
FATES = (ARRIVED, LOST, NO_ANSWER)
FATE_TITLES = dict(zip(FATES, ("arrived", "lost", "not acknowledged")))
TITLE = "When the last in-sync replica is unreachable, Kafka either waits for it or loses messages."


class TopicConfig(NamedTuple):
    """A topic configuration of the study.

    `heading` identifies the configuration in the JSON output, and `exact` is the setting as an
    operator types it.
    """

    heading: str
    settings: Mapping[str, Any]
    exact: str


WAIT = TopicConfig("Wait for it", {}, "unclean.leader.election.enable=false")
GO_ON = TopicConfig(
    "Go on without it",
    {"unclean_leader_election_enable": True},
    "unclean.leader.election.enable=true",
)
TWO = TopicConfig(
    "Confirm nothing that one copy alone has", {"min_insync_replicas": 2}, "min.insync.replicas=2"
)
# The heading that the figure shows for each topic configuration.
_FIGURE_HEADINGS = {
    WAIT.heading: "Wait for the last in-sync replica",
    GO_ON.heading: "Unclean leader election",
    TWO.heading: "Require two in-sync replicas",
}
# The producer's `acks` setting and its description in the figure.
LEADER, ALL = (1, "The leader acknowledges"), ("all", "The ISR acknowledges")
ROWS = (
    (WAIT, *LEADER),
    (WAIT, *ALL),
    (GO_ON, *LEADER),
    (GO_ON, *ALL),
    (TWO, "all", "Two replicas acknowledge"),
)


def sweep_of(given: Namespace) -> Sweep:
    """Build a sweep with one variant per row of the figure. The controllers have their own nodes."""
    last = AT_S + ALONE_S
    faults = [
        {"shape": "unplug", "nodes": [1, 2], "at": f"{AT_S}s", "for": f"{ALONE_S}s"},
        {"shape": "unplug", "nodes": [0], "at": f"{last}s", "for": f"{GONE_S}s"},
    ]
    return Sweep(
        name="kafka",
        variants=tuple(
            Variant(
                label=f"acks={acks}, {choice.exact}",
                policy="kafka",
                settings={"controllers": [3, 4, 5], **choice.settings},
                shape="none",
                base={
                    "faults": faults,
                    "clients": [{"name": "sender", "settings": {"acks": acks}}],
                    "workload": {"keys": 1, "rate": 1.0, "read_share": 0.0, "arrivals": "even"},
                },
                about={"acks": str(acks), "choice": choice.heading},
            )
            for choice, acks, _ in ROWS
        ),
        grids=(Grid(nodes=(6,), durations=(f"{ALONE_S + GONE_S}s",)),),
        at_us=AT_S * SECOND,
        after_us=30 * SECOND,
    )


def _fate(append: Operation, is_lost: bool) -> str:
    """Return the entry of `FATES` for the message that `append` sent."""
    if is_lost:
        return LOST
    return ARRIVED if is_ok(append) else NO_ANSWER


def row_of(scenario: Scenario, record: Record) -> Row:
    """Compute the fractions of messages during the faults that arrived, were lost or got no ack."""
    wrong, began = wrong_answers(record), AT_S * SECOND
    ended = began + (ALONE_S + GONE_S) * SECOND
    fates = [
        _fate(op, is_lost=i in wrong)
        for i, op in enumerate(record.history)
        if op.f == "append" and began <= intended_start_us(op) < ended
    ]
    shares = {fate: fates.count(fate) / len(fates) for fate in FATES}
    return {"record": record.digest(), "messages": len(fates), **shares}


def answers(sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
    """Return the mean fraction of each message outcome for each configuration."""
    about = {variant.label: variant.about for variant in sweep.variants}
    return [
        answer_from(
            fate,
            [row[fate] for row in trials],
            label,
            metric_title=f"fraction {FATE_TITLES[fate]}",
            **about[label],
        )
        for label, trials in group_by(rows, lambda row: str(row["label"])).items()
        for fate in FATES
    ]


# ---- The report ----------------------------------------------------------------------------------
def draw_outcomes_svg(
    rows: Sequence[Row], wide: bool, colours: Mapping[str, str] = LIGHT, titled: bool = True
) -> str:
    """Draw the message outcomes of each configuration as SVG."""
    groups: dict[str, list[MessageOutcomes]] = {}
    for choice, acks, name in ROWS:
        exact = f"acks={acks}, {choice.exact}"
        if trials := [row for row in rows if row["label"] == exact]:
            arrived, lost = (fmean(row[fate] for row in trials) for fate in FATES[:2])
            groups.setdefault(_FIGURE_HEADINGS[choice.heading], []).append(
                MessageOutcomes(name, exact, arrived, lost)
            )
    return draw_messages(TITLE, groups, wide, colours, titled)


def describe_choice(choice: TopicConfig, trials: Sequence[Row]) -> str:
    """Return a sentence with the worst outcomes among the trials of one topic configuration."""
    unanswered = max(row[NO_ANSWER] for row in trials)
    loss = f"no acknowledged message was lost in {format_count(len(trials), 'trial')}"
    if lost := max(row[LOST] for row in trials):
        loss = f"up to <b>{percent(lost)}</b> were acknowledged and then lost"
    return (
        f"With {choice.exact}, up to <b>{percent(unanswered)}</b> of the messages were not "
        f"acknowledged, and {loss}."
    )


def page(sweep: Sweep, rows: Sequence[Row], found: list[Answer]) -> Page:
    """Build the report, which compares waiting, unclean election and two in-sync replicas."""
    headings = {variant.label: variant.about["choice"] for variant in sweep.variants}
    trials = group_by(rows, lambda row: headings[row["label"]])
    choices = [choice for choice in (WAIT, GO_ON, TWO) if choice.heading in trials]
    return Page(
        answer=" ".join(describe_choice(choice, trials[choice.heading]) for choice in choices),
        table=tabulate_answers(
            found,
            FATE_TITLES,
            corner=f"messages in {ALONE_S + GONE_S} s of faults (mean)",
            format_cell=lambda answer: percent(answer.simulated),
        ),
        drawn=render_responsive(lambda wide: draw_outcomes_svg(rows, wide, PAGE, titled=False)),
        parts=[all_answers_section(found)],
    )


STUDY = Study(
    question="What happens to Kafka's messages when the last in-sync replica is unreachable?",
    sweep=sweep_of,
    fixed={
        "durations": "two successive partitions are timed to leave one in-sync replica",
        "nodes": "the faults isolate particular ones of three brokers beside three controllers",
    },
    row_of=row_of,
    answers=answers,
    page=page,
    seeds={"ci": 2, "default": 8, "full": 40},
    columns=("acks", "choice", "measure", "simulated", "low", "high", "trials"),
)


if __name__ == "__main__":
    from capray import run_sweep_script

    run_sweep_script(STUDY, __doc__)
