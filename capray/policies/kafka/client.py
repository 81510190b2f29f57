"""The metadata handling that the producer and the consumer of Kafka's Java client share.

The sources are Metadata and NetworkClient (leastLoadedNode, DefaultMetadataUpdater).

- The client refreshes its metadata when a connection is lost, when a broker says that it is not the
  leader, and every metadata.max.age.ms.
- It prefers to ask a broker to which it has an idle connection. That is often the old leader, which
  may not know that it has been replaced. Without an open connection, the client waits for one that
  is being opened.
- A connection that is lost while a refresh is due counts as a failed refresh. The refresh then backs
  off for longer than the reconnect, so a producer first tries again to connect to an unreachable
  leader, and waits for that attempt too. A short metadata.max.age.ms can thus make an outage longer.
- The first response lists the brokers. The bootstrap connection is then closed.
- If two responses disagree, the one with the newer leader epoch wins.
"""

from collections.abc import Mapping
from functools import partial
from typing import Any, Protocol

from capray.policies.kafka.connections import (
    CLOSED,
    DIALLED,
    GREETED,
    RECONNECT_US,
    Connections,
    backoff,
)
from capray.policies.kafka.kraft.metadata import NOBODY
from capray.policies.kafka.messages import AskMetadata, ClusterMetadata
from capray.policies.kafka.settings import ClientSettings
from capray.replica import LONG_AGO_US, Replica

REFRESH_MOST_US = 1_000_000  # retry.backoff.max.ms
Leader = tuple[int, int]  # a broker, and its leader epoch


class RequestListener(Protocol):
    """The interface through which a Kafka client reports each request's broker and outcome."""

    def done(self, request: int, outcome: str, result: Any, error: str | None) -> None: ...
    def asks(self, request: int, server: int) -> None: ...


class Client:
    """The base class of the Kafka producer and consumer. `servers` is their bootstrap.servers."""

    channel = ""

    def __init__(
        self,
        owner: Replica,
        desk: RequestListener,
        servers: tuple[int, ...],
        settings: ClientSettings,
        in_flight: int,
    ) -> None:
        self.owner = owner
        self.desk = desk
        self.servers = self.nodes = servers
        self.settings = settings
        timeout = settings.request_timeout_us
        self.net = Connections(owner, self.channel, self.act, timeout, in_flight)
        self.net.lost = self._handle_disconnect
        self.leaders: dict[str, Leader] = {}
        self.names: set[str] = set()  # the topic partitions that this client uses
        self.wants_metadata = False
        self.asks_metadata = False
        self.bootstrapped = False
        self.refreshed = LONG_AGO_US
        self.failures = 0  # consecutive metadata refreshes that failed
        self.fruitless = 0  # consecutive metadata responses that brought nothing new

    @property
    def elapsed(self) -> int:
        return self.owner.elapsed

    def act(self) -> None:
        """Run one iteration of the client's network thread, and send any requests that are due."""
        raise NotImplementedError

    def _handle_disconnect(self) -> None:
        """Request a refresh, which backs off if one was already due (handleServerDisconnect)."""
        if self.names and not self.asks_metadata and self._time_to_refresh_us() <= 0:
            self._fail_refresh()
        self.wants_metadata = True

    def _fail_refresh(self) -> None:
        self.refreshed, self.failures, self.fruitless = self.elapsed, self.failures + 1, 0

    def start_with_metadata(
        self, leaders: Mapping[str, int], brokers: tuple[int, ...] = ()
    ) -> None:
        """Start as a client that has long been running: know the brokers, and connect to the leaders."""
        if not leaders:
            return
        self.bootstrapped, self.refreshed = True, self.elapsed
        self.nodes = brokers or self.nodes
        self.names.update(leaders)
        for name, node in leaders.items():
            self.hear_leader(name, node, 0)
            self.net.ready(node)

    # ---- leaders of topic partitions -------------------------------------------------------------
    def leader(self, name: str) -> Leader | None:
        """Return a topic partition's leader, or request a metadata refresh and return None."""
        self.names.add(name)
        leader = self.leaders.get(name)
        if leader is None or leader[0] == NOBODY:
            self.wants_metadata = True
            return None
        return leader

    def hear_leader(self, name: str, node: int, epoch: int) -> bool:
        """Record a topic partition's leader unless its epoch is older, and return whether it
        changed.
        """
        old = self.leaders.get(name, (NOBODY, NOBODY))
        if epoch < old[1] or (node, epoch) == old:
            return False
        self.leaders[name] = (node, epoch)
        return True

    def _time_to_refresh_us(self) -> int:
        """Return the time until a refresh is both needed and allowed (Metadata.timeToNextUpdate)."""
        age_us, settings = self.owner.elapsed - self.refreshed, self.settings
        if not self.wants_metadata and age_us < settings.metadata_max_age_us:
            return settings.metadata_max_age_us - age_us
        bounds = settings.retry_backoff_us, REFRESH_MOST_US
        return backoff(self.owner, bounds, max(1, self.failures, self.fruitless) - 1) - age_us

    def refresh(self) -> None:
        """Ask for metadata if that is due, or else sleep no longer than until it is (maybeUpdate)."""
        if self.asks_metadata or not self.names:
            return
        settings, left_us = self.settings, self._time_to_refresh_us()
        if left_us > 0:
            # A thread with a pending request wakes within the request timeout anyway.
            if self.wants_metadata or left_us < settings.request_timeout_us:
                self.net.wake_in(left_us)
            return
        node = self.least_loaded()
        if node == NOBODY:
            self.nodes = self.servers  # metadata.recovery.strategy=rebootstrap
            self.net.wake_in(settings.retry_backoff_us)
        elif self.net.can_ask(node):
            self.asks_metadata = True
            self.net.ask(node, partial(self._learn, node), AskMetadata, tuple(sorted(self.names)))
        else:
            if not self.net.is_dialling():
                self.net.ready(node)
            self.net.wake_in(RECONNECT_US[0])

    def least_loaded(self) -> int:
        """Choose a broker for a metadata request, starting at a random position in the list.

        The first choice is the open connection with the fewest requests in flight. The second is a
        connection being opened, and the third is the broker that was tried least recently.
        """
        first = self.owner.stream.below(len(self.nodes))
        nodes = self.nodes[first:] + self.nodes[:first]
        links = {node: self.net.link(node) for node in nodes}
        if able := [node for node in nodes if self.net.can_ask(node)]:
            return min(able, key=lambda node: len(links[node].pending_requests))
        if dialled := [node for node in nodes if links[node].state in (DIALLED, GREETED)]:
            return dialled[-1]
        now = self.elapsed
        closed = [node for node in nodes if links[node].state == CLOSED]
        free = [node for node in closed if links[node].not_before <= now]
        return min(free, key=lambda node: links[node].tried, default=NOBODY)

    def _learn(self, node: int, answer: ClusterMetadata | None) -> None:
        self.asks_metadata = False
        if answer is None:
            self._fail_refresh()
            return
        if self.elapsed - self.refreshed >= self.settings.metadata_max_age_us:
            self.fruitless = 0  # A periodic refresh is expected to bring nothing new.
        self.refreshed, self.failures = self.elapsed, 0
        self.nodes = answer.nodes or self.nodes
        if not self.bootstrapped:
            self.bootstrapped = True
            self.net.forget(node)
        news = [self.hear_leader(*leader) for leader in answer.leaders]
        self.fruitless = 0 if any(news) else self.fruitless + 1
        self.wants_metadata = any(self.leaders.get(n, (NOBODY,))[0] == NOBODY for n in self.names)
