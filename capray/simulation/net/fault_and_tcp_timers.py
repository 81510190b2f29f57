"""The timers for the network's own events, such as faults and TCP timers.

Each partition or crash scans the trial's event queue for messages in flight. To keep that queue
short, `NetworkTimers` puts only its next events there and keeps the others in a heap of its own.
"""

from typing import Any

from capray.simulation.events import FAULT, FIELD_NODE, FIELD_TAG, FIELD_TIME, Entry, pop, push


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
        # The end of a fault gets the source -1 and therefore sorts first. Otherwise a fault that
        # begins just as another ends would overlap it for an instant.
        is_fault_end = what == "end"
        entry = (at, -1, FAULT, -int(is_fault_end), self.count, what, *about)
        if self.queued_times and self.queued_times[-1] <= at - int(is_fault_end):
            push(self.waiting, entry)
        else:
            self._enqueue(entry)

    def _enqueue(self, entry: Entry) -> None:
        self.queued_times.append(entry[FIELD_TIME])
        push(self.queue, entry)

    def advance(self) -> None:
        """Move the next network timer into the trial's event queue, after a timer has fired."""
        self.queued_times.pop()
        if self.waiting and (
            not self.queued_times or self.waiting[0][FIELD_TIME] < self.queued_times[-1]
        ):
            self._enqueue(pop(self.waiting))

    def cancel(self, *words: str) -> None:
        """Cancel all pending network timers with these names, such as `begin`.

        The timers become no-ops instead of being removed, which preserves the order of events.
        """
        for events in (self.waiting, self.queue):
            events[:] = [
                (*entry[:5], "nothing")
                if entry[FIELD_NODE] < 0 and entry[FIELD_TAG] in words
                else entry
                for entry in events
            ]
