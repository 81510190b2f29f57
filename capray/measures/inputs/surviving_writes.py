"""The replicas that a client could still read at the end of a trial, and so the writes that are
kept.

Decides: who serves at the end, for each key.
May not know: policies by their names.

- Where somebody leads at the end, the leaders serve. Any other replica does too if a last read of
  the key returned what is newest there: so does a standby that answers by itself.
- Where nobody leads, as in a store without leaders, every replica that is up serves.

A replica that is up and serves nobody may hold a branch of its own, which a deposed leader went on
with. A write that is in such a branch alone is lost, though a copy of it exists.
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
    """By key the writes that those who serve at the end hold, or have replaced, by their
    numbers."""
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
    """By key the values that its last reads returned."""
    answers: dict[str | None, set[Hashable]] = {}
    for position in last_reads(history):
        read = history[position]
        siblings = read.result if isinstance(read.result, (list, tuple)) else [read.result]
        answers.setdefault(read.key, set()).update(map(canonical, siblings))
    return answers


def _shown_by(
    holdings: KeyVersions, replicas: frozenset[int], answers: set[Hashable]
) -> frozenset[int]:
    """The replicas, of these, whose newest writes some client has read."""
    shown = {holdings.number[value] for value in answers if value in holdings.number}
    return frozenset(
        node
        for node in replicas
        if node in holdings.on and not shown.isdisjoint(holdings.on[node].newest)
    )
