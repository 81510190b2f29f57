"""A trial that has ended, as claims look at it.

Decides: which reads are its last ones, and which writes count as done.
May not know: what is claimed.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property

from msgspec.structs import replace

from capray.checkers.value_equality import canonical
from capray.guarantees.trial_levels import has_merge_versions
from capray.measures.inputs.phases import FaultTimeline, kind_of
from capray.measures.inputs.trial_data import TrialData
from capray.record.record import Operation, Record
from capray.simulation.trial import Trial

SETTLED_US = 30_000_000  # of rest, after which what is to hold in the end shows


class FinishedTrial:
    """A trial that has ended, as claims look at it. `noticed`: what claims about its replicas'
    states had to say while it ran."""

    def __init__(self, trial: Trial, end_us: int, noticed: dict[str, str]) -> None:
        self.trial = trial
        self.record = mark_final_reads(trial.record(end_us))
        self.noticed = noticed

    @cached_property
    def seen(self) -> TrialData:
        """Its measures' input. A write that somebody has read counts as done, whatever its own
        client was told."""
        record = self.record
        one_value = record.versions and not has_merge_versions(
            record
        )  # else a read proves no write
        history = confirm_observed_writes(record.history) if one_value else record.history
        calendar = FaultTimeline(record.faults, record.nodes)
        return TrialData(history, calendar, record=replace(record, history=history))

    @cached_property
    def last(self) -> list[Operation]:
        """What every node read in the end."""
        return list({(op.node, op.key): op for op in self.record.history if op.final}.values())


def mark_final_reads(record: Record) -> Record:
    """The record of a story with last reads: those that it asks once all has been still for
    SETTLED_US. A load has its own."""
    history = record.history
    if any(op.final for op in history):
        return record
    changes = [op.invoke for op in history if kind_of(op) != "read"]
    since = SETTLED_US + max([*changes, *(it.until or it.at for it in record.faults)], default=0)
    marked = [
        replace(op, final=True) if op.invoke >= since and (op.f != "poll" or op.value == 0) else op
        for op in history
    ]
    return replace(record, history=marked)


def confirm_observed_writes(history: Sequence[Operation]) -> list[Operation]:
    """The history, with a write that was read as done."""
    read_at = {
        (op.key, canonical(op.result)): op.complete
        for op in history
        if op.f == "read" and op.type == "ok"
    }
    return [
        replace(op, type="ok", complete=max(at, op.invoke))
        if op.f == "write"
        and op.type != "ok"
        and (at := read_at.get((op.key, canonical(op.value)))) is not None
        else op
        for op in history
    ]
