"""This library models Cassandra's Python driver 3.29, with its default load balancing, retry and
reconnection policies.

The sources are cassandra/policies.py (TokenAwarePolicy over DCAwareRoundRobinPolicy, RetryPolicy,
ExponentialReconnectionPolicy), cassandra/cluster.py (ResponseFuture, ControlConnection) and
cassandra/connection.py (ConnectionHeartbeat).

- The driver learns all nodes and their data centres from the first node that responds, and treats
  that node's data centre as local. The driver uses remote nodes only if `used_hosts_per_remote_dc`
  allows remote nodes.
- By default, a query plan starts with the key's replicas in the local data centre, in ring order,
  so all clients of a key share one coordinator while it is up. The remaining nodes follow the
  replicas in the query plan in round-robin order, and disconnected nodes are skipped.
- If a connection breaks or a node is shutting down, the request moves to the next node of its plan
  (on_request_error). UNAVAILABLE is retried only if the request has not been retried before
  (on_unavailable). Timeouts go to the application (on_read_timeout, on_write_timeout).
- The driver reconnects to a lost node after 1 s, with exponential backoff up to 600 s.
- An idle connection gets a heartbeat, and is closed if the heartbeat times out. The seed selects
  the phase of the heartbeats.
- There is no speculative execution (NoSpeculativeExecutionPolicy).

Simplifications:

- There is one connection to each node.
- Servers push no events. The driver learns of new nodes when it connects to a node, and from
  heartbeats.
"""

from functools import partial
from typing import Annotated, Any

from msgspec import Meta
from msgspec.structs import replace

from capray.policies.cassandra.messages import PEERS, REFUSED, SHUTTING_DOWN
from capray.policies.clients.base import FIRST_PAUSE_US, Time
from capray.policies.clients.messages import Answer
from capray.policies.clients.renewed_locks import RenewedLocks, RenewedSettings
from capray.policies.common.timer_phases import time_to_next_run_us
from capray.replica.messages import Request

UNAVAILABLE = "UNAVAILABLE"
NO_HOST = "NoHostAvailable"
MOST_PAUSE_US = 600_000_000
CONNECT_TIMEOUT_US = 5_000_000  # Cluster.connect_timeout


class DriverSettings(RenewedSettings, frozen=True):
    """The settings of Cassandra's Python driver.

    local: The nodes of the client's local data centre. By default, the driver uses the data centre
        of the first node that responds, as DCAwareRoundRobinPolicy does.
    used_hosts_per_remote_dc: The number of nodes in each remote data centre that are tried after
        all local nodes. The default is 0, as in DCAwareRoundRobinPolicy.
    shuffle_replicas: Whether a key's replicas are tried in random order, as the Java driver does.
        The default is false, as in TokenAwarePolicy.
    idle_heartbeat_interval: The idle time after which a connection gets a heartbeat. The default is
        30 s, as in the driver's Cluster class.
    idle_heartbeat_timeout: How long the driver waits for a heartbeat's response before it closes
        the connection. The default is 30 s, as in the driver's Cluster class.
    """

    local: tuple[int, ...] = ()
    used_hosts_per_remote_dc: Annotated[int, Meta(ge=0)] = 0
    shuffle_replicas: bool = False
    idle_heartbeat_interval_us: Time = 30_000_000
    idle_heartbeat_timeout_us: Time = 30_000_000


class CassandraDriver(RenewedLocks):
    """Cassandra's token-aware driver, which prefers a key's replicas as coordinators."""

    name = "cassandra"
    claims = (
        "The driver sends each request to a replica of its key first. It then tries the other "
        "nodes of the local data centre in round-robin order (TokenAwarePolicy)."
    )
    Settings = DriverSettings
    broken = "ConnectionShutdown"

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.turn = self.stream.below(len(self.servers))
        self.plans: dict[int, list[int]] = {}  # the remaining query plan of each request
        # for each retried request, whether an earlier attempt may have taken effect
        self.retried: dict[int, bool] = {}
        self.centres: dict[int, int] = {}  # the data centre of each node, as a server reported it
        self.home = -1  # the local data centre
        self.heard: set[int] = set()  # servers that have sent something since the last heartbeat
        self.tested: set[int] = set()  # servers whose answer to a heartbeat is awaited

    # ---- the nodes -------------------------------------------------------------------------------
    def on_start(self) -> None:
        """Ask all contact points for the list of nodes, and schedule the first heartbeat."""
        for server in self.servers:
            self._ask_for_peers(server)
        period_us = self.settings.idle_heartbeat_interval_us
        self.later(time_to_next_run_us(self, "driver heartbeat", period_us), self._beat)

    def _ask_for_peers(self, server: int) -> None:
        self.ask(server, "read", partial(self._learn, server), key=PEERS)

    def _learn(self, server: int, outcome: str, peers: Any, error: str | None) -> None:
        """Update the list of nodes from a server's response, and connect to the new ones.

        The driver also opens a pool to each remote host that it may use (Session.add_or_renew_pool,
        and HostConnection.__init__ with the default of Cluster.connect_to_remote_hosts).
        """
        if error == REFUSED:
            self._hang_up(server)
        if outcome != "ok" or not isinstance(peers, list | tuple):
            return  # the server is unreachable or is not Cassandra
        self.centres = dict(peers)
        self.servers = tuple(sorted(self.centres))
        if self.home < 0:
            self.home = self.centres[server]
        near, far = self._by_distance()
        for node in near + far:
            if node not in self.connected and node not in self.pauses:
                self.pauses[node] = FIRST_PAUSE_US
                self.close(node)  # drop any connection that the simulation opened at the start
                self.connect(node)

    def _by_distance(self) -> tuple[list[int], list[int]]:
        """Return the nodes of the local data centre, and the remote nodes that may be used."""
        centres = self.centres
        settings = self.settings
        own = settings.local or [n for n in self.servers if centres.get(n, self.home) == self.home]
        elsewhere: dict[int, list[int]] = {}
        for node in self.servers:
            if node not in own:
                elsewhere.setdefault(centres.get(node, -1), []).append(node)
        most = settings.used_hosts_per_remote_dc
        return list(own), [node for nodes in elsewhere.values() for node in nodes[:most]]

    # ---- connections -----------------------------------------------------------------------------
    def connect(self, peer: int) -> None:
        """Start connecting to a node, and give up after the connect timeout."""
        super().connect(peer)
        self.later(CONNECT_TIMEOUT_US, self._hang_up, peer)

    def _hang_up(self, server: int) -> None:
        """Close the connection or connection attempt to a node, and mark the node as down."""
        self.close(server)
        self.on_disconnected(server)

    def on_connected(self, peer: int) -> None:
        super().on_connected(peer)
        self.cancel_later(self._hang_up, peer)
        self._ask_for_peers(peer)

    def on_message(self, src: int, message: Any) -> None:
        self.heard.add(src)
        super().on_message(src, message)

    def _beat(self) -> None:
        """Send a heartbeat on each connection that has been idle (ConnectionHeartbeat.run)."""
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
        """Close the connections whose heartbeat timed out, and schedule the next heartbeat."""
        silent = sorted(self.tested)
        self.tested = set()
        for server in silent:
            self._hang_up(server)
        settings = self.settings
        pause = settings.idle_heartbeat_interval_us - settings.idle_heartbeat_timeout_us
        self.later(max(pause, 0), self._beat)

    # ---- requests --------------------------------------------------------------------------------
    def place(self, request: Request) -> None:
        """Order the nodes to try (the query plan), and send a request to the first that is up."""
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
        """Send a request to the next connected node in its query plan, the list of nodes to try.

        If no node is left, the request ends with NoHostAvailable.
        """
        plan = self.plans[request.id]
        while plan:
            node = plan.pop(0)
            if node in self.connected:
                self.call(node, request)
                return
        self.on_answer(-1, request, Answer(request.id, "fail", None, NO_HOST))

    def on_answer(self, server: int, request: Request, answer: Answer) -> None:
        if answer.error == REFUSED:
            self.unsent.update(
                number
                for number, recipient in self.server_of_request.items()
                if recipient == server
            )
            self._hang_up(server)
        elif answer.error == SHUTTING_DOWN:
            self._next(request)
        elif answer.error == UNAVAILABLE and request.id not in self.retried:
            self.retried[request.id] = False
            self._next(request)
        else:
            doubtful = answer.outcome == "fail" and self.retried.get(request.id)
            response = replace(answer, outcome="info") if doubtful else answer
            super().on_answer(server, request, response)

    def on_lost(self, server: int, requests: list[Request]) -> None:
        """Schedule a reconnect to a lost node, and retry its pending requests on other nodes.

        Each request goes to the next node of its query plan. The driver's internal requests, such
        as heartbeats, fail instead.
        """
        self.cancel_later(self._hang_up, server)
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


LIBRARIES = (CassandraDriver,)
