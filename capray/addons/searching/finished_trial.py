"""A finished trial in the form that the claims of `capray search` inspect.

The record is adjusted in two ways. Late reads of a story are marked as final reads. In
`FinishedTrial.seen`, a write that some read returned is also treated as acknowledged, unless the
replicas merge values or report no versions.
"""

from collections.abc import Collection, Sequence
from functools import cached_property
from typing import Self

from msgspec.structs import replace

from capray.addons.guarantees.trial_levels import has_merge_versions
from capray.measures.checkers.value_equality import canonical
from capray.measures.inputs.final_reads import mark_final_reads
from capray.measures.inputs.phases import FaultTimeline
from capray.measures.inputs.trial_data import TrialData
from capray.record.lasting_writes import record_without_lasting_ttls
from capray.record.record import Operation
from capray.simulation.trial import Trial


class Undecided(str):
    """The result of a claim that a trial neither violates nor confirms.

    It equals "", like the result of a claim that holds, because there is no violation to describe.
    `reason` is a clause such as "no node answered a final read of x". `is_vacuous` means that the
    claim is true, but only because the trial never put it to the test.
    """

    reason: str
    is_vacuous: bool

    def __new__(cls, reason: str, is_vacuous: bool = False) -> Self:
        result = super().__new__(cls)
        result.reason, result.is_vacuous = reason, is_vacuous
        return result


class FinishedTrial:
    """A finished trial with its record. `noticed` holds the violations of invariants, by name."""

    def __init__(self, trial: Trial, end_us: int, noticed: dict[str, str]) -> None:
        self.trial = trial
        self.record = mark_final_reads(trial.build_record(end_us))
        self.noticed = noticed
        self.ignored_nodes: Collection[int] = ()

    def without(self, nodes: Collection[int]) -> FinishedTrial:
        """Return a view of the trial in which the final state of `nodes` does not count."""
        view = FinishedTrial(self.trial, self.record.end, self.noticed)
        history = [op for op in self.record.history if not (op.final and op.node in nodes)]
        view.record = replace(self.record, history=history)
        view.ignored_nodes = nodes
        return view

    @cached_property
    def seen(self) -> TrialData:
        """The input for metrics, in which a write that was read counts as acknowledged."""
        record = record_without_lasting_ttls(self.record)
        # If replicas merge values, a read does not prove that a particular write took effect.
        one_value = record.versions and not has_merge_versions(record)
        history = confirm_observed_writes(record.history) if one_value else record.history
        calendar = FaultTimeline.of(record)
        return TrialData(history, calendar, record=replace(record, history=history))

    @cached_property
    def last(self) -> list[Operation]:
        """The last final read of each key on each node."""
        return list({(op.node, op.key): op for op in self.record.history if op.final}.values())

    @property
    def load_us(self) -> int:
        """The time at which the workload ended, after any extension of the trial."""
        return self.trial.scenario.load_us + self.record.extension_us

    @property
    def quiet_us(self) -> int:
        """The time from the end of the workload to the final reads, which a search may send early."""
        scenario = self.trial.scenario
        return self.last[0].invoke - self.load_us if self.last else scenario.quiet_us


def reason_of_failure(op: Operation) -> str:
    """Return why a request did not succeed. A client that gives up always records an error."""
    return op.error or ("rejected" if op.type == "fail" else "outcome unknown")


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
