"""Decide which ordinary reads show a key's final state, in a trial that has no final reads.

A read during a fault or before the replicas have converged may merely be stale, so it cannot prove
that a write is lost. A real trial does not wait until its cluster has settled, so even its final reads
can be stale, and the contents of its replicas overrule them.
"""

from functools import cached_property
from operator import attrgetter

from capray.measures.checkers.verdict import NEVER_US
from capray.measures.consistency.convergence import convergence_columns
from capray.measures.consistency.lost_writes import can_hide_losses
from capray.measures.inputs.final_reads import SETTLED_US
from capray.measures.inputs.surviving_writes import surviving_writes
from capray.measures.inputs.trial_data import TrialData
from capray.record.record import Operation


class FinalState:
    """The times from which the keys of a trial or a history are in their final state."""

    def __init__(self, seen: TrialData) -> None:
        self.seen = seen
        self.is_real = seen.has_record and seen.record.real is not None

    def is_shown_by(self, read: Operation) -> bool:
        """Return whether `read` began late enough to show the final state of its key.

        The replicas must have converged after the faults, and no replica may change the key later.
        """
        return read.invoke >= max(self._recovered_us, self._last_changes.get(read.key, 0))

    def find_winning_writes(self) -> dict[str, int]:
        """Return, for each key, when its winning write on real servers was acknowledged.

        The winning write is the newest one that the running replicas hold at the end. The result is
        empty for a simulated trial, and if the replicas' contents are unknown.
        """
        seen = self.seen
        if not self.is_real or seen.keys is None:
            return {}
        held = surviving_writes(
            seen.record, seen.history, seen.keys, seen.calendar, with_unavailable=False
        )
        completions_us = {}
        for key, versions in seen.keys.items():
            if held[key]:
                acknowledged_us = versions.acked[max(held[key], key=versions.rank.__getitem__)]
                completions_us[key] = NEVER_US if acknowledged_us is None else acknowledged_us
        return completions_us

    @cached_property
    def _recovered_us(self) -> int:
        """The time at which the replicas had converged after the faults, or `NEVER_US`.

        If replica versions are unknown, convergence is assumed `SETTLED_US` after the last fault.
        For real servers that keep no log of their writes, the time is `NEVER_US`. No ordinary read
        then shows the final state, so the number of lost writes stays unknown.
        """
        seen, calendar = self.seen, self.seen.calendar
        if self.is_real and (seen.keys is None or can_hide_losses(seen)):
            return NEVER_US
        if not calendar.faults:
            return 0
        if not seen.has_record or seen.keys is None:
            return SETTLED_US + max(fault.until or fault.at for fault in calendar.faults)
        delay_us: int | None = convergence_columns(seen)["convergence_us"]
        return NEVER_US if calendar.heals is None or delay_us is None else calendar.heals + delay_us

    @cached_property
    def _last_changes(self) -> dict[str | None, int]:
        versions = self.seen.record.versions if self.seen.has_record else None
        return {it.key: it.at for it in sorted(versions or (), key=attrgetter("at"))}
