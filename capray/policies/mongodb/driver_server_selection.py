"""What a driver knows of a replica set, and whom it chooses.

Decides: who is taken for the primary, when a member is unknown, which one a request goes to.
May not know: requests, retries.
Source: the drivers' specifications "Server Discovery and Monitoring", "Server Monitoring", "Server
Selection" and "Max Staleness"; PyMongo 4 (monitor.py, topology.py).

- A member speaks when it changes, and else each heartbeat_frequency. So silence is noticed only
  after that time and connect_timeout more.
- Of two primaries the one of the later election counts. What is under way to the other stays so.
Simplified: a member's distance is measured once for each connection; of those that are near enough
any is taken, not the less busy of two.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from capray.policies.mongodb.connections import CLOSED, Alarm, PeerConnections
from capray.policies.mongodb.messages import PRIMARY, SECONDARY, UNKNOWN, Greeting, Hello
from capray.policies.mongodb.settings import ClientSettings
from capray.replica import Replica

SOONEST_US = 500_000  # minHeartbeatFrequencyMS


class Monitor:
    """One member, and the thread that listens to it."""

    def __init__(self, topology: Topology, node: int) -> None:
        self.topology = topology
        self.owner, self.settings = topology.owner, topology.settings
        self.node = node
        self.line = topology.lines.to(node, "monitor")
        self.state, self.version = UNKNOWN, -1
        self.round_trip_us = 0
        self.checked = 0  # when it last answered, or failed to
        self.behind_us = 0  # that time, less the time of its last write
        self.pause = Alarm(self.owner, self.check)

    def check(self) -> None:
        wait, every = self.settings.connect_timeout_us, self.settings.heartbeat_frequency_us
        # an application has been running for a while: when a member last spoke is chance
        first = every if self.checked else 1 + self.owner.stream.below(every)
        self.line.ask(self._take_first, wait, Hello, every, first, dial_us=wait)

    def hurry(self) -> None:
        """Somebody waits: a member that has failed is asked again soon."""
        if self.pause.is_set():
            self.pause.set(max(0, self.checked + SOONEST_US - self.owner.elapsed))

    def begin_anew(self) -> None:
        """A request's connection has failed: the check under way is given up, too."""
        self.state, self.version, self.checked = UNKNOWN, -1, self.owner.elapsed
        self.line.close()
        self.pause.set(self.settings.heartbeat_frequency_us)

    def _take_first(self, greeting: Greeting | str) -> None:
        self.round_trip_us = self.owner.elapsed - self.line.since
        self._take(greeting)

    def _take(self, greeting: Greeting | str) -> None:
        settings, was_known = self.settings, self.version >= 0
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
    """`changed` is called after each news; `lost` when a member has failed, and whether by
    silence."""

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
        self.term = 0  # the latest election that it has heard of

    def watch(self, nodes: Iterable[int]) -> None:
        for node in nodes:
            if node not in self.monitors:
                self.monitors[node] = Monitor(self, node)
                self.monitors[node].check()

    def hear(self, monitor: Monitor, greeting: Greeting) -> None:
        """Each member names all others."""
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
        """A member that may take a request with this read preference; None: there is none now."""
        primary = self._all(PRIMARY)
        if primary and preference in ("primary", "primaryPreferred"):
            return primary[0].node
        able = [] if preference == "primary" else self._fresh(self._all(SECONDARY), primary)
        if preference == "nearest" or (preference == "secondaryPreferred" and not able):
            able += primary
        if not able:
            return None
        most_us = min(one.round_trip_us for one in able) + self.settings.local_threshold_us
        near = [one.node for one in able if one.round_trip_us <= most_us]
        return near[self.owner.stream.below(len(near))]

    def _fresh(self, secondaries: list[Monitor], primary: list[Monitor]) -> list[Monitor]:
        """Those that seem not too far behind the primary, or else behind the newest of them."""
        limit_us = self.settings.max_staleness_us - self.settings.heartbeat_frequency_us
        if not self.settings.max_staleness_us or not secondaries:
            return secondaries
        if primary:
            return [one for one in secondaries if one.behind_us - primary[0].behind_us <= limit_us]
        wrote = {one.node: one.checked - one.behind_us for one in secondaries}
        return [one for one in secondaries if max(wrote.values()) - wrote[one.node] <= limit_us]
