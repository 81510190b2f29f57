"""A node's disk where a fault waits for what it persists (scenario/fault_triggers.py).

Decides: nothing; it tells the network when it has what a handler persisted, and is a disk as any
other (machine.py). Trials without such a fault have none, and pay nothing.
"""

from __future__ import annotations

from collections.abc import Iterator

from capray.scenario.fault_triggers import PERSISTED
from capray.scenario.scenario import Scenario
from capray.simulation.net.wire_interface import Wire
from capray.simulation.nodes.machine import Disk


class ReportingDisk(Disk):
    """A disk that reports each sync."""

    def __init__(self, times: Iterator[int], node: int, wire: Wire) -> None:
        super().__init__(times)
        self.node = node
        self.wire = wire

    def sync(self, t: int, factor: int) -> int:
        """When a sync asked for at `t` is complete."""
        done = super().sync(t, factor)
        if done == t:
            self.wire.announce(t, self.node, PERSISTED)
        return done

    def completed(self, t: int, records: int) -> None:
        """At `t`, the first `records` of the journal are synced; 0: nothing was written for this."""
        before = self.synced
        super().completed(t, records)
        if self.synced > before:  # else it was told as the disk was done, during a pause
            self.wire.announce(t, self.node, PERSISTED)


def wrap_disk_for_triggers(disk: Disk, scenario: Scenario, node: int, wire: Wire) -> Disk:
    """A node's new disk, as one that says what it has where a fault of the schedule waits for that."""
    waits = any(fault.event == PERSISTED for fault in scenario.faults)
    return ReportingDisk(disk.times, node, wire) if waits else disk
