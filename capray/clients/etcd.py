"""etcd's Go client: clientv3 3.5 (client/v3/client.go, retry.go, retry_interceptor.go, lease.go,
concurrency/session.go, concurrency/mutex.go) over gRPC's round_robin balancer.

Decides: which member is asked, what is asked again, how long a session takes itself to live.
May not know: who leads, which member is cut off from the others.
- A connection to every member; requests go round those that stand. A member that is cut off still
  takes them, and cannot answer: nothing moves the client away from it.
- A read that a member answers with an error ("leader changed", "request timed out") is asked again
  at the next one, up to 100 times, with a pause after each majority of the members
  (isSafeRetryImmutableRPC, roundRobinQuorumBackoff). A write's error is told to the user, but where
  a learner says that it takes none.
- Where a connection breaks, reads are asked again at another member, and writes that were not sent.
  Of a write that was sent nobody knows. Dials are repeated after 1 s, then ever later (gRPC's
  connection-backoff.md: factor 1.6, at most 120 s).
- An increment reads, and writes on condition, until that holds (concurrency/stm.go).
- A session is a lease, kept alive over a stream to one member, each third of its time; it counts
  the time down itself, from the last answer, and is then over (`Done()`): its locks are lost.
"""

from __future__ import annotations

from functools import partial
from typing import Any

from capray.clients.base import Library, Time
from capray.clients.messages import Answer
from capray.replica import majority
from capray.replica.messages import Request, Settings

LEASE_OVER = "lease expired"
MOST_PAUSE_US = 120_000_000
MOST_TRIES = 100  # client/v3/options.go, defaultUnaryMaxRetries
ROUND_PAUSE_US = 25_000  # defaultBackoffWaitBetween, more or less by a tenth
FOR_VOTERS = "etcdserver: rpc not supported for learner"


class EtcdClientSettings(Settings, frozen=True):
    """Settings of etcd's client.

    ttl: a session's lease; by choice 10 s (concurrency: 60 s)
    """

    ttl_us: Time = 10_000_000


class EtcdClient(Library):
    """Requests go round all members."""

    name = "etcd"
    claims = "a connection to every member, requests in turn; none is left out for its silence"
    Settings = EtcdClientSettings
    increments = True
    repeats = ("read", "acquire")
    repeats_unsent = True
    broken = "rpc error: code = Unavailable desc = transport is closing"

    def __init__(self, *given: Any) -> None:
        super().__init__(*given)
        self.turn = self.stream.below(len(self.servers))
        self.lease = 0
        self.opening = False  # a lease has been asked for
        self.stream_to = -1  # the member that hears that the session lives
        self.tries: dict[int, int] = {}  # by request: how often it was refused

    # ---- requests --------------------------------------------------------------------------------
    def choose(self, request: Request) -> None:
        """The next member that has a connection gets it."""
        server = self._next()
        if server < 0:
            self.unplaced[request.id] = request
        else:
            self.go_to(server, request)

    def go_to(self, server: int, request: Request) -> None:
        """Locks are asked for with the session's lease."""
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

    def on_answer(self, server: int, request: Request, answer: Answer) -> None:
        if request.f == "acquire" and answer.outcome != "ok":
            self.choose(request)  # its place in the line, if it has one, is its lease's
        elif answer.outcome == "fail" and self._may_repeat(request, answer):
            self._try_next(request)
        else:
            super().on_answer(server, request, answer)

    def _may_repeat(self, request: Request, answer: Answer) -> bool:
        """Whether the next member may be asked what this one refused."""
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
        """A connection broke, or was refused."""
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
        """Its time is over, as far as it knows."""
        self.lease = 0
        self.never(self._keep_alive)
        self.lose_locks(LEASE_OVER)
        for request in self.in_line():
            self.choose(request)
