"""The finding, the table and the figure of experiments/members.py."""

import html
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import product
from operator import itemgetter
from textwrap import wrap
from typing import Any, NamedTuple

import plotly.graph_objects as go
from msgspec.structs import replace

from capray.addons.builtin_studies.member_replacement.outcomes import (
    ADD,
    GOES_ON,
    NEXT_LOSS,
    ORDERS,
    OUTCOMES,
    PAUSE_S,
    REFUSED,
    REMOVE,
    STOPS,
    UNKNOWN,
    ReplacementCase,
    case_of,
    outcome_of,
    read_pause,
)
from capray.common.plain_data import Row
from capray.common.theme import bracket_qualifier, format_count, join_names
from capray.measures.readings import combine, word
from capray.plotting.study_reports.drawing import (
    ColouredCell,
    describe_trial_count,
    plot_cell_table,
)
from capray.replica import majority
from capray.sweep.grid import Sweep
from capray.sweep.study_framework.measured_vs_published import (
    IN_ANSWER,
    Answer,
    group_by,
    render_html_table,
    tabulate_answers,
)
from capray.sweep.study_framework.page_content import Page, Part
from capray.sweep.study_framework.text_table import TextTable

# The text of a table cell, for the outcomes that show no number.
_CELL_TEXTS = {
    GOES_ON.name: "available",
    REFUSED.name: "rejected",
    NEXT_LOSS.name: "no spare left",
    UNKNOWN.name: "unknown",
}
_OUTAGE_WORDS = IN_ANSWER._replace(never_after_wait="over {waited}", never_in_some="{text}")


def _format_outage(answers: Sequence[Answer]) -> str:
    """Return the longest write outage among the trials of these results."""
    longest = combine((pause for answer in answers for pause in answer.readings), max)
    return word(longest, lambda seconds: f"{int(seconds + 0.5)} s", _OUTAGE_WORDS)


def format_case_cell(answer: Answer) -> str:
    """Return the text of the table cell that shows one result of the study."""
    text = _CELL_TEXTS.get(answer.simulated) or f"{_format_outage([answer])} outage"
    if answer["alike"] < answer["trials"]:
        return f"{text} ({answer['alike']}/{answer['trials']})"
    return text


QUESTION = "Should you add a replacement server first, or remove the failed server first?"
IN_A_SENTENCE = {
    "etcd, unchecked": "etcd without strict-reconfig-check",
    "ZooKeeper, restarts": "ZooKeeper with rolling restarts",
}
VERDICTS = {  # By the orders that had an outage which the other order avoided.
    (ADD,): "Remove the failed server first.",
    (REMOVE,): "Add the new server first.",
    (ADD, REMOVE): "The safer order depends on the configuration.",
    (): "These trials do not show that one order is safer.",
}
FIRST_STEPS = {ADD: "the new server was added first", REMOVE: "a failed server was removed first"}


def summarize_orders(answers: Sequence[Answer]) -> str:
    """Return the main finding: the safer order, and the write outages of both orders."""
    harmful = set()
    avoidable: list[Answer] = []
    exceptions = []
    by_case = group_by(answers, lambda answer: (answer["store"], case_of(answer)))
    for (name, case), pair in by_case.items():
        stopped = [answer["order"] for answer in pair if answer.simulated == STOPS.name]
        if len(stopped) == len(ORDERS):
            exceptions.append(f"{_name_in_bold(name)} with {bracket_qualifier(case.description)}")
            continue
        if any(answer.simulated == UNKNOWN.name for answer in pair):
            avoidable += [answer for answer in pair if answer.simulated == STOPS.name]
            continue
        avoidable += pair
        if len(stopped) < len(pair):
            harmful.update(stopped)
    sentences = [VERDICTS[tuple(order for order in ORDERS if order in harmful)]]
    for order, own in group_by(avoidable, itemgetter("order")).items():
        sentences.append(f"If {FIRST_STEPS[order]}, {_describe_outages(own)}.")
    if undecided := [answer for answer in answers if answer.simulated == UNKNOWN.name]:
        cases = format_count(len(answers), "case")
        sentences.append(f"In {len(undecided)} of {cases}, the writes were too sparse to tell.")
    if exceptions:
        opening = "That excludes" if avoidable else "They cover only"
        sentences.append(f"{opening} {join_names(exceptions)}, where both orders had an outage.")
    return " ".join(sentences)


def _name_in_bold(name: str) -> str:
    return f"<b>{html.escape(IN_A_SENTENCE.get(name) or bracket_qualifier(name))}</b>"


def _describe_outages(answers: Sequence[Answer]) -> str:
    """Return a clause with each configuration's longest outage among the results of one order."""
    stopped = [answer for answer in answers if answer.simulated == STOPS.name]
    phrases = []
    for name, own in group_by(stopped, itemgetter("store")).items():
        phrases.append(f"{_format_outage(own)} in {_name_in_bold(name)}")
    if phrases:
        return f"the longest write outage was {join_names(phrases)}"
    trials = format_count(sum(answer["trials"] for answer in answers), "trial")
    return f"no write outage during the replacement exceeded {PAUSE_S} s in {trials}"


def tabulate_first_case(answers: Sequence[Answer]) -> TextTable:
    """Tabulate both orders for the smallest cluster, because all cases exceed a screen."""
    case = min(map(case_of, answers))
    cells = [replace(it, measure=it["order"]) for it in answers if case_of(it) == case]
    headings = dict(zip(ORDERS, ORDERS))
    return tabulate_answers(
        cells, headings, itemgetter("store"), case.description, format_case_cell
    )


def figure(
    answers: Sequence[Answer],
    cases: Sequence[ReplacementCase],
    narrow: bool = False,
    starts_s: int = 20,
) -> go.Figure:
    """Draw the outcome of each configuration, case and order as a table of coloured cells.

    The caption says that the new server starts `starts_s` seconds after it is added.
    """
    names = list(dict.fromkeys(answer["store"] for answer in answers))
    columns = [(case, order) for case in cases for order in ORDERS]
    # Leave a gap between cases.
    places = [column + 0.25 * (column // 2) for column in range(len(columns))]
    answers = [answer for answer in answers if case_of(answer) in cases]
    boxes = [
        ColouredCell(
            places[columns.index((case_of(answer), answer["order"]))],
            names.index(answer["store"]),
            OUTCOMES[answer.simulated].colour,
            "<br>".join(wrap(format_case_cell(answer), 10 if narrow else 14)),
        )
        for answer in answers
    ]
    heads = [
        (f"<b>{case.description.replace(', ', '<br>')}</b><br>" if order == ADD else "<br><br>")
        + (order.replace(" ", "<br>") if narrow else order)
        for case, order in columns
    ]
    trials = describe_trial_count((answer["trials"] for answer in answers), "cell")
    below = 130 if narrow else 60
    drawn = plot_cell_table(
        QUESTION,
        f"{trials}; the new server starts {starts_s} s after it is added",
        boxes,
        {outcome.colour: outcome.text for outcome in OUTCOMES.values()},
        dict(zip(places, heads)),
        [name.replace(", ", "<br>") for name in names],
        150 + below + 40 * len(names),
        size=10 if narrow else 12,
    )
    return drawn.update_layout(margin={"t": 150, "l": 74 if narrow else 130, "r": 10, "b": below})


_BOTH_DEAD = (
    " The other failed member blocks the addition (mayAddMember), so remove both failed "
    "members first."
)


class StoreConfig(NamedTuple):
    """A database configuration, which is one row of the table of member replacements.

    `added` is the rule that decides the outcome if the new server is added first. `removed` is the
    rule for the other order, and is empty if the same rule applies. With `asks_again`, the
    administrator repeats the addition after the second step, because the first attempt may be
    rejected. `both_dead` is added to both rules if two servers have failed. The times are in
    seconds. They default to those of the script, and `note` explains other values.
    """

    name: str
    policy: str
    settings: dict[str, Any]
    added: str
    removed: str = ""
    asks_again: bool = False
    both_dead: str = ""
    second_step: int | None = None
    last_loss: int | None = None
    base: Mapping[str, Any] = {}
    note: str = ""

    @property
    def checks_quorum(self) -> bool:
        """Whether this is etcd with its check that refuses an addition while a member is down."""
        return self.policy == "etcd" and self.settings.get("strict_reconfig_check", True)


def answer_of(
    configuration: StoreConfig, case: ReplacementCase, order: str, label: str, rows: Sequence[Row]
) -> Answer:
    """Return the worst outcome among the trials of one configuration, case and order."""
    outcomes = [outcome_of(row) for row in rows]
    outcome = max(outcomes, key=list(OUTCOMES.values()).index)
    refused = next((row["beside_refused"] for row in rows if row["beside_refused"]), "")
    spares = [row["failures_tolerated"] for row in rows if row["failures_tolerated"] is not None]
    about = {
        "store": configuration.name,
        "servers": case.nodes,
        "dead": case.dead,
        "order": order,
        "longest_pause_s": round(max(row["beside_pause_s"] for row in rows), 1),
        "pause_ended": all(row.get("beside_pause_ended", True) for row in rows),
        "failures_tolerated": min(spares, default=None),
        "refused": refused,
        "rule": rule_of(configuration, case, order),
        "trials": len(rows),
        "alike": outcomes.count(outcome),
    }
    pauses = tuple(read_pause(row) for row, own in zip(rows, outcomes) if own is outcome)
    return Answer(
        measure="outcome", simulated=outcome.name, place=label, about=about, readings=pauses
    )


def rule_of(configuration: StoreConfig, case: ReplacementCase, order: str) -> str:
    """Return the text of the real database's rule that decides the outcome of this case and order."""
    nodes, dead = case
    size = nodes + 1 if order == ADD else nodes - 1
    text = configuration.added if order == ADD else configuration.removed or configuration.added
    numbers = {"size": size, "needed": majority(size), "etcds": nodes, "quorum": majority(nodes)}
    text += configuration.both_dead if dead > 1 else ""
    if configuration.checks_quorum and order == REMOVE and dead > 1:
        text += _BOTH_DEAD
    return text.format(run=nodes - dead, **numbers)


@dataclass(frozen=True)
class Report:
    """The study's answers and report, for the constants of its script."""

    stores: Sequence[StoreConfig]
    cases: Sequence[ReplacementCase]
    starts_s: int  # The time from adding the new server until its process starts.
    reading: str

    def answers(self, sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
        """Return one result for each configuration, case and order, in the order of the table."""
        by_label = group_by(rows, lambda row: str(row["label"]))
        place_of = itemgetter("store", "case", "order")
        labels = {place_of(variant.about): variant.label for variant in sweep.variants}
        return [
            answer_of(configuration, case, order, label, by_label[label])
            for configuration, case, order in product(self.stores, self.cases, ORDERS)
            if (label := labels.get((configuration.name, case.description, order), "")) in by_label
        ]

    def page(self, sweep: Sweep, rows: Sequence[Row], answers: Sequence[Answer]) -> Page:
        """Build the report, with the table of outcomes and the rule that decides each outcome."""
        notes = dict.fromkeys(variant.note for variant in sweep.variants if variant.note)
        heads = ("configuration", "case", "order", "outcome", "deciding rule")
        lines = [
            (
                answer["store"],
                case_of(answer).description,
                answer["order"],
                format_case_cell(answer),
                answer["rule"],
            )
            for answer in answers
        ]
        return Page(
            answer=summarize_orders(answers),
            table=tabulate_first_case(answers),
            figures={"table": figure(answers, self.cases, starts_s=self.starts_s)},
            narrow={
                "table": figure(
                    answers, (self.cases[0], self.cases[-1]), narrow=True, starts_s=self.starts_s
                )
            },
            parts=[Part("Rules that decide each outcome", render_html_table(heads, lines))],
            reading=self.reading + "".join(f"<p>{html.escape(note)}</p>" for note in notes),
        )
