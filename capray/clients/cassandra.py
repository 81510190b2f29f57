"""Cassandra's Python driver 3.29: cassandra/policies.py (TokenAwarePolicy over
DCAwareRoundRobinPolicy, RetryPolicy, ExponentialReconnectionPolicy), cassandra/cluster.py
(ResponseFuture, ControlConnection), cassandra/connection.py (ConnectionHeartbeat).

Decides: which node coordinates a request, and what is asked again.
May not know: which nodes reach each other.
- The driver reads all nodes and their data centres from the first that answers it. That one's data
  centre is its own; nodes elsewhere are asked only if `used_hosts_per_remote_dc` says so.
- A request's plan begins with the key's replicas in the ring's order, so all clients of a key share
  one coordinator while it is up. Then the plan goes round the other nodes. Nodes without a
  connection are left out.
- What had its connection broken is asked of the plan's next node, each time (on_request_error). So
  is UNAVAILABLE, if nothing was asked again before (on_unavailable). A time-out is told to the user
  (on_read_timeout, on_write_timeout).
- A node that was lost is dialled again after 1 s, then ever later, at most 600 s.
- A connection that has been silent since the last heartbeat is tested, and closed if no answer
  comes.
- Nothing is asked twice at once (NoSpeculativeExecutionPolicy).

Simplified:
- There is one connection to each node.
- The driver hears of new nodes when it connects to one, and at heartbeats; servers push it no
  events.
"""

from __future__ import annotations

from functools import partial
from typing import Annotated, Any

from msgspec import Meta
from msgspec.structs import replace

from capray.clients.base import FIRST_PAUSE_US, Time
from capray.clients.messages import Answer
from capray.clients.renewed_locks import RenewedLocks, RenewedSettings
from capray.policies.cassandra.messages import PEERS, REFUSED
from capray.replica.messages import Request

UNAVAILABLE = "UNAVAILABLE"
NO_HOST = "NoHostAvailable"
MOST_PAUSE_US = 600_000_000
CONNECT_TIMEOUT_US = 5_000_000  # Cluster.connect_timeout


class DriverSettings(RenewedSettings, frozen=True):
    """Settings of the driver.

    local: the nodes of the client's own data centre; none: those of the one whose node answers it
        first
    used_hosts_per_remote_dc: how many nodes of each other data centre are asked, after all of its
        own; DCAwareRoundRobinPolicy: 0
    shuffle_replicas: a key's replicas are asked in random order, as Java's driver does;
        TokenAwarePolicy: false
    idle_heartbeat_interval: connections that were silent for so long are tested; Cluster: 30 s
    idle_heartbeat_timeout: how long such a test waits before the connection is closed; Cluster:
        30 s
    """

    local: tuple[int, ...] = ()
    used_hosts_per_remote_dc: Annotated[int, Meta(ge=0)] = 0
    shuffle_replicas: bool = False
    idle_heartbeat_interval_us: Time = 30_000_000
    idle_heartbeat_timeout_us: Time = 30_000_000


class CassandraDriver(RenewedLocks):
    """Every node can coordinate; a key's replicas come first."""

    name = "cassandra"
    claims = "a key's replicas first, then the others of its data centre in turn (TokenAwarePolicy)"
    Settings = DriverSettings
    broken = "ConnectionShutdown"

    def __init__(self, *given: Any) -> None:
        super().__init__(*given)
        self.turn = self.stream.below(len(self.servers))
        self.plans: dict[int, list[int]] = {}  # by request: the nodes that may still be asked
        # what was asked again -> whether an earlier time may have taken effect
        self.retried: dict[int, bool] = {}
        self.centres: dict[int, int] = {}  # the data centre of each node, as a server told
        self.home = -1  # its own
        self.heard: set[int] = set()  # servers that have sent something since the last heartbeat
        self.tested: set[int] = set()  # servers whose answer to a heartbeat is awaited

    # ---- the nodes -------------------------------------------------------------------------------
    def on_start(self) -> None:
        """The program connects: all contact points are asked, and the nearest answers first."""
        for server in self.servers:
            self._ask_for_peers(server)
        self.later(self.settings.idle_heartbeat_interval_us, self._beat)

    def _ask_for_peers(self, server: int) -> None:
        self.ask(server, "read", partial(self._learn, server), key=PEERS)

    def _learn(self, server: int, outcome: str, peers: Any, error: str | None) -> None:
        """Which nodes there are; those of its own data centre get a connection."""
        if error == REFUSED:
            self._hang_up(server)
        if outcome != "ok" or not isinstance(peers, list | tuple):
            return  # it went away, or is no Cassandra
        self.centres = dict(peers)
        self.servers = tuple(sorted(self.centres))
        if self.home < 0:
            self.home = self.centres[server]
        for node in self._by_distance()[0]:
            if node not in self.connected and node not in self.pauses:
                self.pauses[node] = FIRST_PAUSE_US
                self.close(node)  # at the start a machine has connections that it knows nothing of
                self.connect(node)

    def _by_distance(self) -> tuple[list[int], list[int]]:
        """The nodes of its own data centre, and those elsewhere that may be asked."""
        centres, settings = self.centres, self.settings
        own = settings.local or [n for n in self.servers if centres.get(n, self.home) == self.home]
        elsewhere: dict[int, list[int]] = {}
        for node in self.servers:
            if node not in own:
                elsewhere.setdefault(centres.get(node, -1), []).append(node)
        most = settings.used_hosts_per_remote_dc
        return list(own), [node for nodes in elsewhere.values() for node in nodes[:most]]

    # ---- connections -----------------------------------------------------------------------------
    def connect(self, peer: int) -> None:
        """Dial it, and give the attempt up after a while."""
        super().connect(peer)
        self.later(CONNECT_TIMEOUT_US, self._hang_up, peer)

    def _hang_up(self, server: int) -> None:
        """Close the connection, or stop dialling: the node is down for the driver."""
        self.close(server)
        self.on_disconnected(server)

    def on_connected(self, peer: int) -> None:
        super().on_connected(peer)
        self.never(self._hang_up, peer)
        self._ask_for_peers(peer)

    def on_message(self, src: int, message: Any) -> None:
        self.heard.add(src)
        super().on_message(src, message)

    def _beat(self) -> None:
        """ConnectionHeartbeat.run: ask those that were silent since the last time."""
        self.tested = self.connected - self.heard
        self.heard.clear()
        for server in sorted(self.tested):
            self.ask(server, "read", partial(self._alive, server), key=PEERS)
        self.later(self.settings.idle_heartbeat_timeout_us, self._end_of_beat)

    def _alive(self, server: int, outcome: str, peers: Any, error: str | None) -> None:
        self.tested.discard(server)
        self.heard.discard(server)
        self._learn(server, outcome, peers, error)

    def _end_of_beat(self) -> None:
        """Hang up on the servers that have not answered."""
        silent, self.tested = sorted(self.tested), set()
        for server in silent:
            self._hang_up(server)
        settings = self.settings
        pause = settings.idle_heartbeat_interval_us - settings.idle_heartbeat_timeout_us
        self.later(max(pause, 0), self._beat)

    # ---- requests --------------------------------------------------------------------------------
    def place(self, request: Request) -> None:
        """Ask the first node of a new plan."""
        self.plans[request.id] = self._plan(request.key)
        self._next(request)

    def go_to(self, server: int, request: Request) -> None:
        self.plans[request.id] = []
        super().go_to(server, request)

    def _plan(self, key: str) -> list[int]:
        near, far = self._by_distance()
        replicas = [node for node in self.replicas_of(key) if node in near]
        if self.settings.shuffle_replicas:
            replicas = [replicas.pop(self.stream.below(len(replicas))) for _ in tuple(replicas)]
        self.turn += 1
        first = self.turn % max(1, len(near))
        others = [node for node in near[first:] + near[:first] if node not in replicas]
        return [*replicas, *others, *far]

    def _next(self, request: Request) -> None:
        """Ask the plan's next node that has a connection."""
        plan = self.plans[request.id]
        while plan:
            node = plan.pop(0)
            if node in self.connected:
                self.call(node, request)
                return
        self.on_answer(-1, request, Answer(request.id, "fail", None, NO_HOST))

    def on_answer(self, server: int, request: Request, answer: Answer) -> None:
        if answer.error == REFUSED:
            self.unsent.update(one for one, asked in self.asked.items() if asked == server)
            self._hang_up(server)
        elif answer.error == UNAVAILABLE and request.id not in self.retried:
            self.retried[request.id] = False
            self._next(request)
        else:
            doubtful = answer.outcome == "fail" and self.retried.get(request.id)
            said = replace(answer, outcome="info") if doubtful else answer
            super().on_answer(server, request, said)

    def on_lost(self, server: int, requests: list[Request]) -> None:
        """The node is down for the driver; what waited for it goes to the next one."""
        self.never(self._hang_up, server)
        self.dial_again(server, 2, MOST_PAUSE_US, jitter=0.15)
        for request in requests:
            if request.id < 0:
                self.tell_lost(request, self.broken)
                continue
            sent = request.f != "read" and request.id not in self.unsent
            self.retried[request.id] = sent or self.retried.get(request.id, False)
            self._next(request)

    def forget(self, request: int) -> int | None:
        self.plans.pop(request, None)
        self.retried.pop(request, None)
        return super().forget(request)
