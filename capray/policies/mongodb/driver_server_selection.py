"""A MongoDB driver's view of the replica set, and its choice of a member for each request.

The driver has one `Monitor` per member. A member reports whenever its state changes, and otherwise
once per `heartbeat_frequency`. So the driver notices an unreachable member only when
`heartbeat_frequency` plus `connect_timeout` have passed since the last report.

If two members claim to be the primary, the driver uses the one from the later election. Requests
that were already sent to the other primary are not cancelled.

In this model a member's round-trip time is measured once per connection. The driver picks one of
the nearest members at random, and not the less busy of two.

Sources: PyMongo 4 (monitor.py, topology.py) and the drivers' specifications "Server Discovery and
Monitoring", "Server Monitoring", "Server Selection" and "Max Staleness".
"""

from collections.abc import Callable, Iterable

from capray.policies.mongodb.connections import CLOSED, Alarm, PeerConnections
from capray.policies.mongodb.messages import PRIMARY, QUIESCING, SECONDARY, UNKNOWN, Greeting, Hello
from capray.policies.mongodb.settings import ClientSettings
from capray.replica import Replica

SOONEST_US = 500_000  # minHeartbeatFrequencyMS


class Monitor:
    """The driver's monitoring thread for one member, with that member's last reported state."""

    def __init__(self, topology: Topology, node: int) -> None:
        self.topology = topology
        self.owner, self.settings = topology.owner, topology.settings
        self.node = node
        self.line = topology.lines.to(node, "monitor")
        self.state, self.version = UNKNOWN, -1
        self.round_trip_us = 0
        self.checked = 0  # when the last check succeeded or failed
        self.behind_us = 0  # the age of the member's last write at its last report
        self.pause = Alarm(self.owner, self.check)

    def check(self) -> None:
        """Send a streaming hello command to the member."""
        wait, every = self.settings.connect_timeout_us, self.settings.heartbeat_frequency_us
        # The first periodic report comes at a random time, as if the application had been running
        # for a while.
        first = every if self.checked else 1 + self.owner.stream.below(every)
        self.line.ask(self._take_first, wait, Hello, every, first, dial_us=wait)

    def hurry(self) -> None:
        """Check a failed member again 500 ms after its last check, because a request is waiting."""
        if self.pause.is_set():
            self.pause.set(max(0, self.checked + SOONEST_US - self.owner.elapsed))

    def begin_anew(self) -> None:
        """Mark the member as unknown, cancel the running check and schedule a new check."""
        self.state, self.version, self.checked = UNKNOWN, -1, self.owner.elapsed
        self.line.close()
        self.pause.set(self.settings.heartbeat_frequency_us)

    def _take_first(self, greeting: Greeting | str) -> None:
        self.round_trip_us = self.owner.elapsed - self.line.since
        self._take(greeting)

    def _take(self, greeting: Greeting | str) -> None:
        settings, was_known = self.settings, self.version >= 0
        if isinstance(greeting, Greeting) and greeting.state == QUIESCING:
            greeting = CLOSED  # PyMongo treats an error response to hello like a closed connection.
        if isinstance(greeting, Greeting):
            self.line.listen(
                self._take, settings.heartbeat_frequency_us + settings.connect_timeout_us
            )
            self.checked = self.owner.elapsed
            self.version, self.behind_us = greeting.version, self.checked - greeting.last_write
            self.topology.hear(self, greeting)
        else:
            self.begin_anew()
            if was_known and greeting == CLOSED:
                self.pause.set(0)
            self.topology.lost(self.node, greeting != CLOSED)
        self.topology.changed()


class Topology:
    """A driver's monitors for all members of a replica set.

    It calls `changed()` after every report or failure. It calls `lost(node, timed_out)` when a
    member's monitor fails, where `timed_out` is false if the connection was closed.
    """

    def __init__(
        self,
        owner: Replica,
        lines: PeerConnections,
        settings: ClientSettings,
        changed: Callable[[], None],
        lost: Callable[[int, bool], None],
    ) -> None:
        self.owner, self.lines, self.settings = owner, lines, settings
        self.changed, self.lost = changed, lost
        self.monitors: dict[int, Monitor] = {}
        self.term = 0  # the highest term that any primary has reported

    def watch(self, nodes: Iterable[int]) -> None:
        for node in nodes:
            if node not in self.monitors:
                self.monitors[node] = Monitor(self, node)
                self.monitors[node].check()

    def hear(self, monitor: Monitor, greeting: Greeting) -> None:
        """Update a member's state from its hello response, and ignore a primary of an older term.

        Every response lists all members, so the driver also starts to monitor the remaining
        members.
        """
        self.watch(range(self.owner.nodes))
        if greeting.state == PRIMARY and greeting.term < self.term:
            monitor.state = UNKNOWN
            return
        if greeting.state == PRIMARY:
            self.term = greeting.term
            for other in self._all(PRIMARY):
                other.state = UNKNOWN
        monitor.state = greeting.state

    def _all(self, state: str) -> list[Monitor]:
        return [monitor for monitor in self.monitors.values() if monitor.state == state]

    def choose(self, preference: str) -> int | None:
        """Return a member that matches the read preference, or None if no such member is known."""
        primary = self._all(PRIMARY)
        if primary and preference in ("primary", "primaryPreferred"):
            return primary[0].node
        suitable = [] if preference == "primary" else self._fresh(self._all(SECONDARY), primary)
        if preference == "nearest" or (preference == "secondaryPreferred" and not suitable):
            suitable += primary
        if not suitable:
            return None
        most_us = (
            min(monitor.round_trip_us for monitor in suitable) + self.settings.local_threshold_us
        )
        near = [monitor.node for monitor in suitable if monitor.round_trip_us <= most_us]
        return near[self.owner.stream.below(len(near))]

    def _fresh(self, secondaries: list[Monitor], primary: list[Monitor]) -> list[Monitor]:
        """Return the secondaries whose estimated lag is within `max_staleness`.

        The lag is measured against the primary, or against the most recent secondary if no primary
        is known.
        """
        limit_us = self.settings.max_staleness_us - self.settings.heartbeat_frequency_us
        if not self.settings.max_staleness_us or not secondaries:
            return secondaries
        if primary:
            return [
                monitor
                for monitor in secondaries
                if monitor.behind_us - primary[0].behind_us <= limit_us
            ]
        wrote = {monitor.node: monitor.checked - monitor.behind_us for monitor in secondaries}
        return [
            monitor
            for monitor in secondaries
            if max(wrote.values()) - wrote[monitor.node] <= limit_us
        ]
