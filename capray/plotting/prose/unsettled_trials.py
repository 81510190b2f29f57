"""Say what it means for a sweep's results that trials ended before their cluster had settled.

A summary marks each number that is a lower bound, and explains the mark in one sentence. It warns
at length only if a configuration that never lost a write could still have lost one. The count of
all unsettled trials belongs to the details, because most of them affect no number of a summary.
"""

from __future__ import annotations

from collections.abc import Sequence

from capray.common.plain_data import Row
from capray.common.theme import bracket_qualifier, format_count, join_names
from capray.measures.conditions import (
    LOWER_BOUND,
    UNAVAILABLE,
    UNCHECKED,
    Metrics,
    is_lower_bound,
    never_ended,
    why_unsettled,
)
from capray.plotting.data.plot_series import history_only_column, names_by_label
from capray.sweep.anomalous_trials import has_lost_writes

UNSETTLED_COLUMNS = (
    *("unsettled", "unsettled_loss", "unsettled_outage", "unsettled_remedy"),
    *("leader_changes", "divergence_final", UNAVAILABLE, UNCHECKED, LOWER_BOUND),  # for `can_grow`
)
GROWTH_MARK = "+"
GROWTH_NOTE = (
    f"A value with {GROWTH_MARK} is a lower bound, because a trial had not settled or could not be "
    "fully checked."
)
LONGER_TRIALS = "raise the sweep's `after`"
MOST_NAMED = 3  # More configurations than this are only counted.


def can_grow(rows: Sequence[Metrics], column: str) -> bool:
    """Return whether a value of the metric `column` over these trials is only a lower bound.

    Tables, figures and sentences all mark their values by this rule. A configuration that has no
    value in any trial has nothing to mark.
    """
    fallback = history_only_column(column)
    with_value = {
        row.get("label") for row in rows if (row.get(column), row.get(fallback)) != (None, None)
    }
    return any(row.get("label") in with_value and _may_be_higher(row, column) for row in rows)


def _may_be_higher(row: Metrics, column: str) -> bool:
    if why_unsettled(row, column) or is_lower_bound(row, column):
        return True
    if row.get(column) is not None:
        return never_ended(row, column)
    # Without the order of writes, summaries show the stale reads that the history alone proves.
    return row.get(history_only_column(column)) is not None and row.get("linearizable") != "valid"


def mark_growth(text: str, is_growing: bool) -> str:
    """Put `GROWTH_MARK` between a number and its unit if the number could still grow.

    >>> mark_growth("312", True), mark_growth("61 s", True), mark_growth("61 s", False)
    ('312+', '61+ s', '61 s')
    """
    number, space, unit = text.partition(" ")
    return f"{number}{GROWTH_MARK}{space}{unit}" if is_growing else text


def may_hide_first_loss(rows: Sequence[Row]) -> bool:
    """Return whether a configuration that lost no write in any trial could still have lost one."""
    at_risk = {row["label"] for row in rows if row.get("unsettled_loss")}
    return bool(at_risk - {row["label"] for row in filter(has_lost_writes, rows)})


def describe_unsettled_trials(rows: Sequence[Row], with_example: bool = True) -> str:
    """Count the trials that ended unsettled, or return "" if there are none.

    The example says what was still under way in one trial, and what an operator must do about it.
    """
    unsettled = [row for row in rows if row.get("unsettled")]
    if not unsettled:
        return ""
    at_risk = [row for row in unsettled if row.get("unsettled_loss")]
    count = f"{len(unsettled):,} of {format_count(len(rows), 'trial')}"
    text = f"The cluster had not settled at the end of {count}"
    if at_risk:
        text += f", and {_name_configurations(at_risk)} could still have lost further writes"
    if not with_example:
        return f"{text}."
    example = (at_risk or unsettled)[0]
    text += f". In one trial of {_name_configurations([example])}, {example['unsettled']}."
    if remedy := example.get("unsettled_remedy"):
        text += f" An operator must {remedy}."
    if _can_settle(unsettled):
        text += f" To let trials settle, {LONGER_TRIALS}."
    return text


def summarize_unsettled_trials(rows: Sequence[Row]) -> str:
    """Count the trials that ended unsettled and name the remedy in one sentence, or return ""."""
    unsettled = [row for row in rows if row.get("unsettled")]
    if not unsettled:
        return ""
    remedy = f"for longer trials, {LONGER_TRIALS}"
    if stuck := [row for row in unsettled if row.get("unsettled_remedy")]:
        operator = f"{len(stuck):,} needed an operator"
        remedy = f"{operator}; {remedy}" if _can_settle(unsettled) else operator
    return f"{describe_unsettled_trials(rows, with_example=False).removesuffix('.')} ({remedy})."


def _can_settle(unsettled: Sequence[Row]) -> bool:
    return not all(row.get("unsettled_remedy") for row in unsettled)


def _name_configurations(rows: Sequence[Row]) -> str:
    names = [bracket_qualifier(name) for name in names_by_label(rows).values()]
    return join_names(names) if len(names) <= MOST_NAMED else f"{len(names)} configurations"
