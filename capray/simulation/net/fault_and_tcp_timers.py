"""The agenda, which schedules the network's own events, such as faults and TCP timers.

Each partition or crash scans the trial's event queue for messages in flight. To keep that queue
short, the agenda puts only its next entries there and keeps the others in a heap of its own.
"""

from __future__ import annotations

from typing import Any

from capray.simulation.events import FAULT, Entry, pop, push


class NetworkTimers:
    """The schedule of the network's own events, such as faults, SYN retries and retransmissions."""

    def __init__(self, queue: list[Entry]) -> None:
        self.queue = queue
        self.count = 0  # The sequence number of the last event that the network created.
        # The times of the entries that are in the trial's queue, with the earliest last. There are
        # several if an entry was added that is due before the queued one. -1 marks the trial's
        # start.
        self.queued_times = [-1]
        self.waiting: list[Entry] = []  # A heap of all other entries.

    def add(self, at: int, what: str, *about: Any) -> None:
        """Schedule the event `what`, a key of NETWORK_EVENT_HANDLERS in network.py, for time `at`.

        The event runs before all node events of that instant. Faults end before others begin.
        """
        self.count += 1
        ends = what == "end"
        entry = (at, -1, FAULT, -int(ends), self.count, what, *about)
        if self.queued_times and self.queued_times[-1] <= at - int(ends):
            push(self.waiting, entry)
        else:
            self._enqueue(entry)

    def _enqueue(self, entry: Entry) -> None:
        self.queued_times.append(entry[0])
        push(self.queue, entry)

    def advance(self) -> None:
        """Move the next entry into the trial's queue, after an entry has been taken from there."""
        self.queued_times.pop()
        if self.waiting and (not self.queued_times or self.waiting[0][0] < self.queued_times[-1]):
            self._enqueue(pop(self.waiting))

    def cancel(self, *words: str) -> None:
        """Replace all pending events with these names by no-ops, which preserves the event
        order.
        """
        for events in (self.waiting, self.queue):
            events[:] = [
                (*entry[:5], "nothing") if entry[1] < 0 and entry[5] in words else entry
                for entry in events
            ]
