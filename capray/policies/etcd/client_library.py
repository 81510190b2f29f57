"""This library models etcd's Go client, clientv3 3.5, with gRPC's round_robin balancer.

The sources are client.go, retry.go, retry_interceptor.go, lease.go, concurrency/session.go and
concurrency/mutex.go in client/v3.

- The client connects to every member, and rotates requests among the open connections. A member
  that is partitioned from its peers keeps receiving its share of requests, although it cannot serve
  them.
- A read that fails, for example with "leader changed", is retried on the next member for up to 100
  attempts. The client pauses each time it has tried a majority of the members
  (isSafeRetryImmutableRPC, roundRobinQuorumBackoff). A failed write is retried only if a learner
  rejected it.
- If a connection breaks, reads and unsent writes are retried on another member. A write that was
  sent has an unknown outcome. The client reconnects after 1 s, with a backoff factor of 1.6 up to
  120 s (gRPC's connection-backoff.md).
- An increment is a read and a compare-and-set, which are repeated if the comparison fails
  (concurrency/stm.go).
- A session is a lease that the client renews through one member, three times per TTL. If a renewal
  fails with an error from the member, or no renewal is confirmed for one TTL, the session ends
  (`Done()`) and its locks are lost.

Simplifications:

- Acquiring a lock is a single request. The real client writes a key and watches the key ahead of
  its own in the lock's queue.
- The client learns that a stopping member has closed its connection from the next request to that
  member, which it then sends to another member.
- A key with a TTL is written with one request. The real client requests a lease first.
"""

from functools import partial
from typing import Any

from capray.policies.clients.base import Library, Time
from capray.policies.clients.messages import Answer
from capray.replica import majority
from capray.replica.messages import Request, Settings

LEASE_OVER = "lease expired"
MOST_PAUSE_US = 120_000_000
MOST_TRIES = 100  # client/v3/options.go, defaultUnaryMaxRetries
ROUND_PAUSE_US = 25_000  # defaultBackoffWaitBetween, used with 10% jitter
FOR_VOTERS = "etcdserver: rpc not supported for learner"
REFUSED = "connection refused"


class EtcdClientSettings(Settings, frozen=True):
    """The settings of etcd's Go client.

    ttl: The time to live of a session's lease. The default of 10 s is chosen for capray, and the
        default of etcd's concurrency package is 60 s.
    """

    ttl_us: Time = 10_000_000


class EtcdClient(Library):
    """etcd's Go client, which rotates requests among all connected members."""

    name = "etcd"
    claims = (
        "The client connects to every member and sends requests in round-robin order. It keeps "
        "using an unresponsive member as long as the connection stays open (clientv3)."
    )
    Settings = EtcdClientSettings
    increments = True
    repeats = ("read", "acquire")
    repeats_unsent = True
    broken = "rpc error: code = Unavailable desc = transport is closing"

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.turn = self.stream.below(len(self.servers))
        self.lease = 0
        self.opening = False  # whether a request for a lease is pending
        self.stream_to = -1  # the member that receives the session's keepalives
        self.tries: dict[int, int] = {}  # the number of failed attempts of each request

    # ---- requests --------------------------------------------------------------------------------
    def choose(self, request: Request) -> None:
        """Send a request to the next connected etcd member, or queue it until one is connected."""
        server = self._next()
        if server < 0:
            self.unplaced[request.id] = request
        else:
            self.go_to(server, request)

    def go_to(self, server: int, request: Request) -> None:
        """Send a request to `server`. A lock request first waits for the session to have a
        lease.
        """
        if request.f not in ("acquire", "release"):
            self.call(server, request)
        elif self.lease:
            self.call(server, request, self.lease)
        else:
            self.unplaced[request.id] = request
            if not self.opening:
                self._open_session()

    def _next(self) -> int:
        for _ in self.servers:
            self.turn = (self.turn + 1) % len(self.servers)
            if self.servers[self.turn] in self.connected:
                return self.servers[self.turn]
        return -1

    def on_message(self, src: int, message: Any) -> None:
        """Handle a response, or give up the connection to a member that has closed its port."""
        if type(message) is Answer and message.error == REFUSED and src in self.connected:
            if self.server_of_request.get(message.id) == src:
                self.unsent.add(message.id)
            self.close(src)
            self.on_disconnected(src)
        else:
            super().on_message(src, message)

    def on_answer(self, server: int, request: Request, answer: Answer) -> None:
        if request.f == "acquire" and answer.outcome != "ok":
            self.choose(request)  # the lease keeps any position in the lock's queue
        elif answer.outcome == "fail" and self._may_repeat(request, answer):
            self._try_next(request)
        else:
            super().on_answer(server, request, answer)

    def _may_repeat(self, request: Request, answer: Answer) -> bool:
        """Return whether a request that one etcd member rejected may be retried on the next
        member.
        """
        if self.tries.get(request.id, 0) + 1 == MOST_TRIES:
            return False
        return request.f == "read" or (answer.error == FOR_VOTERS and len(self.servers) > 1)

    def _try_next(self, request: Request) -> None:
        tries = self.tries[request.id] = self.tries.get(request.id, 0) + 1
        if tries % majority(len(self.servers)):
            self.on_request(request)
        else:
            tenth = ROUND_PAUSE_US // 10
            pause = ROUND_PAUSE_US - tenth + self.stream.below(2 * tenth)
            self.later(pause, self._try_again, request.id)

    def forget(self, request: int) -> int | None:
        self.tries.pop(request, None)
        return super().forget(request)

    def on_lost(self, server: int, requests: list[Request]) -> None:
        """Schedule a reconnect to a lost member, and move its keepalives to another member.

        The application's reads, requests to acquire a lock and unsent requests are retried. All
        other requests end with an error.
        """
        self.dial_again(server, 1.6, MOST_PAUSE_US, jitter=0.2)
        super().on_lost(server, requests)
        if server == self.stream_to:
            self.stream_to = self._next()

    def on_connected(self, peer: int) -> None:
        super().on_connected(peer)
        for request in self.take_unplaced():
            self.choose(request)

    # ---- the session of locks --------------------------------------------------------------------
    def _open_session(self) -> None:
        server = self._next()
        self.opening = server >= 0
        if self.opening:
            self.stream_to = server
            self.ask(server, "grant", self._granted, self.settings.ttl_us)

    def _granted(self, outcome: str, lease: int, error: str | None) -> None:
        if outcome != "ok":
            self._open_session()
            return
        self.lease, self.opening = lease, False
        self.later(self.settings.ttl_us, self._end_session)
        self.later(self.settings.ttl_us // 3, self._keep_alive)
        for request in self.take_unplaced():
            self.on_request(request)

    def _keep_alive(self) -> None:
        self.later(self.settings.ttl_us // 3, self._keep_alive)
        if self.stream_to in self.connected:
            then = partial(self._kept_alive, self.lease)
            self.ask(self.stream_to, "keepalive", then, self.lease)

    def _kept_alive(self, lease: int, outcome: str, lives: Any, error: str | None) -> None:
        if lease != self.lease or error == self.broken:
            return
        if outcome == "ok" and lives:
            self.later(self.settings.ttl_us, self._end_session)
        else:
            self._end_session()

    def _end_session(self) -> None:
        """End the session because its lease has expired, and report its locks as lost.

        Pending lock requests are repeated in a new session.
        """
        self.lease = 0
        self.cancel_later(self._keep_alive)
        self.lose_locks(LEASE_OVER)
        for request in self.in_line():
            self.choose(request)


LIBRARIES = (EtcdClient,)
