"""The delay that a silent member causes in XCom, because nobody uses that member's log slots.

XCom's log consists of rounds, and every member owns one slot in each round. A message is delivered
only after all earlier slots are decided, so the other members must fill a silent member's slots with
no-ops. They do so after a timeout that grows with the median time of their recent proposals. Until
then, no proposal may be more than ten rounds (the event horizon) ahead of the last delivery.

Under light load, the timeout is 0.24 s. If proposals have to wait for the event horizon, the median
rises, the timeout grows, and the next proposals wait longer still. If every remaining member is
that busy, as with `group_replication_consistency = BEFORE`, the timeout reaches tens of seconds and
also delays the expulsion.

Every member also proposes its flow control statistics once a second (Certifier_broadcast_thread in
certifier.cc). If the group has no majority for ten seconds, these proposals alone raise every
member's median. A member that is still silent afterwards then blocks the group for a long time.

The model orders messages with one Paxos leader (xcom.py). This module therefore only decides when
that leader may append a message, and has no influence on safety.

Sources: proposer_task, get_xcom_message, find_value, wakeup_delay and getstart in xcom_base.cc, median_time in
xcom_statistics.cc, and xcom_profile.h.
"""

from collections import defaultdict, deque
from collections.abc import Callable
from statistics import median_low
from typing import NamedTuple

from capray.policies.mysql.messages import is_expulsion
from capray.policies.mysql.thread import XcomThread
from capray.policies.omnipaxos.messages import Entry

EVENT_HORIZON = 10  # EVENT_HORIZON_MIN, in rounds
PROPOSERS = 10  # the number of undecided proposals that each member can have
MEDIAN_OF = 19  # M_F_SZ, the number of recent proposals whose median time sets the timeout
STATISTICS_US = 1_000_000  # group_replication_flow_control_period
LEAST_WAIT_US, MOST_WAIT_US = 100_000, 20_000_000  # the thresholds in wakeup_delay


class Proposal(NamedTuple):
    """Messages of `node` that have waited since `began_us` for its slot in `round`."""

    round: int
    node: int
    began_us: int
    entries: list[Entry]


class Slots:
    """The messages that the Paxos leader holds back until a silent member's slots are filled.

    `fillers` returns each member that fills slots, with the number of its waits before it does so.
    The result is empty if no slots need to be filled. `release` receives the held messages once
    they may be delivered.
    """

    def __init__(
        self,
        thread: XcomThread,
        fillers: Callable[[], dict[int, int]],
        release: Callable[[list[Entry]], None],
    ) -> None:
        self.thread, self.owner, self.fillers, self.release = thread, thread.owner, fillers, release
        self.held: dict[tuple[object, ...], Entry] = {}  # all waiting messages, in arrival order
        self.queued: dict[int, list[Entry]] = defaultdict(list)  # waiting for a proposer, by node
        self.blocked: list[Proposal] = []  # waiting for the event horizon
        self.decided: list[Entry] = []  # waiting for the silent member's slots
        self.changes: list[Entry] = []  # expulsions that wait for one more event horizon
        self.next_round: dict[int, int] = defaultdict(int)
        self.newest = (0, 0)  # the round and the owner of the highest decided slot
        self.horizon = 0  # the first round that must not be used yet
        self.has_stalled = False  # whether `note_stall` has raised the timeouts
        self.times_us: dict[int, deque[int]] = defaultdict(
            lambda: deque([0] * MEDIAN_OF, MEDIAN_OF)
        )

    def add(self, entries: tuple[Entry, ...]) -> tuple[Entry, ...]:
        """Return the messages if they need not wait. Otherwise hold them, and return none."""
        if not self.held:
            if not (fillers := self.fillers()):
                self.times_us.clear()
                self.has_stalled = False
                return entries
            self._begin_wait(fillers)
        for entry in entries:
            if _identity(entry) not in self.held:  # Members repeat their undelivered messages.
                self.held[_identity(entry)] = entry
                self.queued[entry.node].append(entry)
        self.owner.later(1, self._propose)  # Messages of the same instant share a slot (AUTOBATCH).
        return ()

    def note_stall(self, length_us: int) -> None:
        """Record the times of the statistics that each member proposed while no majority answered."""
        waits_us = range(length_us, 0, -STATISTICS_US)[:PROPOSERS]
        for node in self.fillers():
            self.times_us[node].extend(waits_us)
            self.has_stalled = True

    def end_wait_after_stall(self) -> None:
        """Release the messages at once if the last silent member is back, and uses its own slots."""
        if self.has_stalled and self.held and not self.fillers():
            self.owner.cancel_later(self.thread.run, self._fill)
            self._fill()

    def _propose(self) -> None:
        """Give each member's queued messages one slot, and decide the slots within the horizon."""
        self._decide()
        for node, entries in self.queued.items():
            if entries and sum(other.node == node for other in self.blocked) < PROPOSERS:
                # A member gives up its unused slots below the highest decided slot.
                slot = max(self.next_round[node], self.newest[0] + (node <= self.newest[1]))
                self.next_round[node], self.queued[node] = slot + 1, []
                self.blocked.append(Proposal(slot, node, self.owner.elapsed, entries))
        self._decide()

    def _decide(self) -> None:
        for proposal in [other for other in self.blocked if other.round < self.horizon]:
            self.blocked.remove(proposal)
            self.newest = max(self.newest, (proposal.round, proposal.node))
            self.times_us[proposal.node].append(self.owner.elapsed - proposal.began_us)
            self.decided += proposal.entries

    def _begin_wait(self, fillers: dict[int, int]) -> None:
        """Move the event horizon, and schedule the next no-ops for the earliest member's timeout."""
        self.horizon = self.newest[0] + 1 + EVENT_HORIZON
        timeouts_us = [self._timeout_us(node, waits) for node, waits in fillers.items()]
        self.owner.later(min(timeouts_us), self.thread.run, self._fill)

    def _timeout_us(self, node: int, waits: int) -> int:
        stream, median_us = self.owner.stream, median_low(self.times_us[node])
        if 5 * median_us > MOST_WAIT_US:
            median_us = MOST_WAIT_US // 10
        total_us, wait_us = 0, LEAST_WAIT_US + 5 * median_us + stream.below(median_us + 1)
        for _ in range(waits):
            if wait_us > MOST_WAIT_US:
                wait_us = MOST_WAIT_US - stream.below(MOST_WAIT_US // 2)
            total_us, wait_us = total_us + wait_us, wait_us * 1414 // 1000
        return total_us

    def _fill(self) -> None:
        """Release the decided messages, or all messages if no member is silent any more."""
        fillers = self.fillers()
        if fillers:
            # A new membership takes effect one event horizon after its message (getstart).
            changes = [entry for entry in self.decided if is_expulsion(entry)]
            released = [entry for entry in self.decided if entry not in changes] + self.changes
            self.changes = changes
        else:
            released, self.changes = list(self.held.values()), []
        self.decided = []
        for entry in released:
            del self.held[_identity(entry)]
        if self.held:
            self._begin_wait(fillers)
            self._propose()
        elif not fillers:
            for waiting in (self.queued, self.blocked, self.next_round):
                waiting.clear()
        self.release(released)


def _identity(entry: Entry) -> tuple[object, ...]:
    return entry.node, entry.request, entry.reads and (entry.key, entry.value)
