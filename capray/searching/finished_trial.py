"""A finished trial in the form that the claims of `capray search` inspect.

The record is adjusted in two ways. Late reads of a story are marked as final reads. In
`FinishedTrial.seen`, a write that some read returned is also treated as acknowledged, unless the
replicas merge values or report no versions.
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

SETTLED_US = 30_000_000  # After this quiet period, eventual properties are expected to hold.


class FinishedTrial:
    """A finished trial with its record. `noticed` holds the violations of invariants, by name."""

    def __init__(self, trial: Trial, end_us: int, noticed: dict[str, str]) -> None:
        self.trial = trial
        self.record = mark_final_reads(trial.record(end_us))
        self.noticed = noticed

    @cached_property
    def seen(self) -> TrialData:
        """The input for metrics, in which a write that was read counts as acknowledged."""
        record = self.record
        # If replicas merge values, a read does not prove that a particular write took effect.
        one_value = record.versions and not has_merge_versions(record)
        history = confirm_observed_writes(record.history) if one_value else record.history
        calendar = FaultTimeline(record.faults, record.nodes)
        return TrialData(history, calendar, record=replace(record, history=history))

    @cached_property
    def last(self) -> list[Operation]:
        """The last final read of each key on each node."""
        return list({(op.node, op.key): op for op in self.record.history if op.final}.values())


def mark_final_reads(record: Record) -> Record:
    """Return a record in which the reads after a long quiet period are marked as final reads.

    A read is final if it starts at least `SETTLED_US` after the start of the last request that is
    not a read, and after the end of the last fault (or its start, if it never ends). A poll of a
    log counts only if it starts at offset 0. A record that already has final reads, which a
    workload adds, is returned unchanged.
    """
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
    """Return the history with every write that a read returned marked as acknowledged."""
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
