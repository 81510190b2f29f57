"""Determine which writes survive a trial, from the replicas that still serve reads at its end.

- If there are live leaders at the end, those leaders serve. Another replica also serves a key if a
  last read of the key returned that replica's newest value, as with a standby that answers reads.
- If there is no leader, as in a leaderless database, every live replica serves.

A live replica that serves no client may hold a diverged branch that a deposed leader wrote. A write
that exists only in such a branch is lost, although a replica still stores it.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping

from capray.checkers.value_equality import canonical
from capray.measures.consistency.staleness import last_reads
from capray.measures.inputs.history_columns import HistoryColumns
from capray.measures.inputs.leadership_spans import leaders_at
from capray.measures.inputs.phases import FaultTimeline
from capray.measures.inputs.replica_version_intervals import KeyVersions
from capray.record.record import Record


def surviving_writes(
    record: Record,
    history: HistoryColumns,
    keys: Mapping[str, KeyVersions],
    calendar: FaultTimeline,
) -> dict[str, set[int]]:
    """Return, for each key, the numbers of the writes that the serving replicas hold or have
    replaced at the end of the trial.
    """
    up = calendar.up_at(record.end)
    leaders = up.intersection(leaders_at(record, record.end - 1))
    if not leaders:
        return {key: holdings.kept(up) for key, holdings in keys.items()}
    answers = _last_answers(history)
    return {
        key: holdings.kept(leaders | _shown_by(holdings, up - leaders, answers.get(key, set())))
        for key, holdings in keys.items()
    }


def _last_answers(history: HistoryColumns) -> dict[str | None, set[Hashable]]:
    """Return the values that the last reads of each key returned."""
    answers: dict[str | None, set[Hashable]] = {}
    for position in last_reads(history):
        read = history[position]
        siblings = read.result if isinstance(read.result, (list, tuple)) else [read.result]
        answers.setdefault(read.key, set()).update(map(canonical, siblings))
    return answers


def _shown_by(
    holdings: KeyVersions, replicas: frozenset[int], answers: set[Hashable]
) -> frozenset[int]:
    """Return those `replicas` that have one of the values in `answers` as a newest version."""
    shown = {holdings.number[value] for value in answers if value in holdings.number}
    return frozenset(
        node
        for node in replicas
        if node in holdings.on and not shown.isdisjoint(holdings.on[node].newest)
    )
