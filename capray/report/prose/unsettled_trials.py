"""Warn that trials of a sweep ended before their cluster had settled."""

from __future__ import annotations

from collections.abc import Sequence

from capray.plain_data import Row
from capray.report.plot_series import names_by_label
from capray.theme import bracket_qualifier, format_count, join_names

UNSETTLED_COLUMNS = ("unsettled", "unsettled_loss", "unsettled_remedy")
LONGER_TRIALS = "raise the sweep's `after`"
MOST_NAMED = 3  # More configurations than this are only counted.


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
