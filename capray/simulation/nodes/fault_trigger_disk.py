"""A disk that reports completed syncs, for faults with the trigger `on = "persisted"`.

Nodes use this disk only if the scenario has such a fault, so other trials are not slowed down.
"""

from collections.abc import Iterator

from capray.scenario.fault_triggers import PERSISTED
from capray.scenario.scenario import Scenario
from capray.simulation.net.wire_interface import Wire
from capray.simulation.nodes.machine import Disk


class ReportingDisk(Disk):
    """A simulated disk that reports each completed sync, so that a sync can trigger a fault.

    The reports go to the simulated network, which runs the fault schedule.
    """

    def __init__(self, times: Iterator[int], node: int, wire: Wire) -> None:
        super().__init__(times)
        self.node = node
        self.wire = wire

    def sync(self, t: int, factor: int) -> int:
        """Request a disk sync, and return the time when it completes.

        A sync that takes no time is reported to the fault schedule at once.
        """
        done = super().sync(t, factor)
        if done == t:
            self.wire.report_role_exit_or_sync(t, self.node, PERSISTED)
        return done

    def mark_synced(self, t: int, records: int) -> None:
        """Mark the first `records` journal records as durable.

        If any of them was not durable before, the sync is reported to the fault schedule.
        """
        before = self.synced
        super().mark_synced(t, records)
        if self.synced > before:  # A sync that completed during a pause was reported then.
            self.wire.report_role_exit_or_sync(t, self.node, PERSISTED)


def wrap_disk_for_triggers(disk: Disk, scenario: Scenario, node: int, wire: Wire) -> Disk:
    """Return a `ReportingDisk` if a fault waits for a disk sync, and otherwise `disk` itself."""
    waits = any(fault.event == PERSISTED for fault in scenario.faults)
    return ReportingDisk(disk.sync_times, node, wire) if waits else disk
