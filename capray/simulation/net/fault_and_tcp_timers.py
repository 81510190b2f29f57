"""The network's own agenda: faults, dials, retransmissions, each at its time.

Decides: which of its entries are in the trial's queue. Each fault looks through that for messages in
flight, so most entries wait here.
"""

from __future__ import annotations

from typing import Any

from capray.simulation.events import FAULT, Entry, pop, push


class Agenda:
    """What the network does, whatever nodes do."""

    def __init__(self, queue: list[Entry]) -> None:
        self.queue = queue
        self.count = 0  # of what the network has put into the queue, or will
        # When its entries that are in the queue are due, the soonest last. It is one, and those that were
        # added later and are due before it. -1 stands for the trial's beginning
        self.due = [-1]
        self.waiting: list[Entry] = []  # all others, a heap

    def add(self, at: int, what: str, *about: Any) -> None:
        """Something happens at `at`, before all nodes' events of that instant: a word of AGENDA
        (network.py), and what that takes. Faults end before others begin."""
        self.count += 1
        ends = what == "end"
        entry = (at, -1, FAULT, -int(ends), self.count, what, *about)
        if self.due and self.due[-1] <= at - int(ends):
            push(self.waiting, entry)
        else:
            self._enter(entry)

    def _enter(self, entry: Entry) -> None:
        self.due.append(entry[0])
        push(self.queue, entry)

    def go_on(self) -> None:
        """An entry has been taken from the queue: see to the one after it."""
        self.due.pop()
        if self.waiting and (not self.due or self.waiting[0][0] < self.due[-1]):
            self._enter(pop(self.waiting))

    def call_off(self, *words: str) -> None:
        """What is to happen by these words does not; each entry keeps its place in the order."""
        for events in (self.waiting, self.queue):
            events[:] = [
                (*entry[:5], "nothing") if entry[1] < 0 and entry[5] in words else entry
                for entry in events
            ]
