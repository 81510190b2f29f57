"""This library models a Redis client that finds its server through Sentinel. It follows redis-py 5
to 8 (redis/sentinel.py, redis/client.py and redis/lock.py).

For each new connection, the client asks one Sentinel after another for a server. The client then
keeps that connection for as long as the server responds, even if another server has become the
primary. A READONLY error makes the client ask Sentinel again.

- Commands go to the primary. With `reads = "replica"`, reads go to one replica for as long as it
  responds. When that replica stops responding, reads go to the next replica that Sentinel does not
  consider down, or to the primary if no replica is left.
- The client closes a connection when the server sends nothing for `socket_timeout` after a command,
  even if the application has already given up on the command. The command is not retried, so the
  outcome of a write that was sent is unknown.
- The client skips a Sentinel that considers the primary down. If every Sentinel considers the
  primary down, the command fails.
- From version 6 on, the client retries an unresponsive Sentinel several times before it asks the
  next Sentinel.

Simplifications:

- All commands of one client to one server share a connection, because they rarely overlap.
"""

from typing import Any, Literal, NamedTuple

from capray.policies.clients.base import Time
from capray.policies.clients.messages import Answer
from capray.policies.clients.renewed_locks import RenewedLocks, RenewedSettings
from capray.policies.redis.client_redlock import Redlock
from capray.policies.redis.messages import REFUSED
from capray.replica import LONG_AGO_US
from capray.replica.messages import Request

NOBODY = -1
READ_ONLY = "READONLY"
OVERDUE = "timeout reading from socket"
NO_PRIMARY = "no master found: no Sentinel that answers has one that is up"


class SentinelRetrySchedule(NamedTuple):
    """How one version of redis-py retries an unresponsive Sentinel.

    The values come from `Redis.__init__` in redis/client.py and from redis/_defaults.py.
    """

    repeats: int  # the number of retries after the first failure
    first_us: int  # the base of the random backoff, which doubles with each failure
    most_us: int  # the longest backoff
    dial_us: int  # socket_connect_timeout, or 0 to use socket_timeout

    def failures(self, stands: bool) -> list[int]:
        """Return the failure count that determines the backoff before each retry.

        `stands` says whether the connection was already open. In that case the command is retried,
        and each of its retries is a connection attempt that has retries of its own.
        """
        dial = list(range(1, self.repeats + 1))
        return [count for command in dial for count in (command, *dial)] if stands else dial


PATIENCE = {
    "5": SentinelRetrySchedule(0, 0, 0, 0),
    "6": SentinelRetrySchedule(3, 1_000_000, 10_000_000, 0),
    "7": SentinelRetrySchedule(3, 1_000_000, 10_000_000, 0),
    "8": SentinelRetrySchedule(10, 10_000, 1_000_000, 5_000_000),
}


class SentinelSettings(RenewedSettings, frozen=True):
    """The options of a redis-py client that uses Sentinel.

    reads: Whether reads go to the primary or to a replica. redis-py calls these `master_for` and
        `slave_for`. The default is `primary`.
    socket_timeout: How long the client waits for a response before it closes the connection.
        redis-py has the same option, with no limit up to version 7 and 5 s from version 8 on. The
        default is 1 s, chosen for capray.
    version: The major version of redis-py, which decides how long an unresponsive Sentinel delays
        the client. The delay is `socket_timeout` in version 5, about 10 s in versions 6 and 7, and
        about 1 min in version 8. If the client was already connected to that Sentinel, it is about
        45 s in versions 6 and 7 and about 10 min in version 8. The default is 5, chosen for capray.
    """

    reads: Literal["primary", "replica"] = "primary"
    socket_timeout_us: Time = 1_000_000
    version: Literal["5", "6", "7", "8"] = "5"


class Pool:
    """The current server of `master_for` or `slave_for`, and the search for the next server."""

    def __init__(self, wanted: str) -> None:
        self.wanted = wanted  # what a Sentinel is asked for: `masters` or `replicas`
        self.server = NOBODY
        self.others: list[int] = []  # the servers to try next if `server` refuses
        self.question = wanted  # the current query, which can fall back from replicas to masters
        self.left = 0  # how many Sentinels are left to ask, including the current Sentinel
        self.turn = 0  # the index of the Sentinel that is being asked
        self.failures: list[int] = []  # the failure count before each remaining retry
        self.has_silent_sentinel = False  # whether a Sentinel has timed out in this search
        self.query_id = 0  # the request id of the latest query


class SentinelClient(RenewedLocks):
    """A redis-py client that asks Sentinel for a server and uses it for as long as it responds."""

    name = "redis"
    timeout_errors = (OVERDUE,)
    claims = (
        "The client asks Sentinel for the current primary whenever it opens a connection. It then "
        "uses that connection until the connection fails (redis-py)."
    )
    Settings = SentinelSettings
    broken = "connection closed by server"

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.patience = PATIENCE[self.settings.version]
        self.first = self.stream.below(len(self.servers))  # the Sentinel that is asked first
        self.pools = {name: Pool(name) for name in ("masters", "replicas")}
        self.replica = self.node  # slave_rr_counter
        self.linked: set[int] = set()  # the Sentinels with a working connection
        self.sent: dict[int, tuple[int, int]] = {}  # request id -> (server, time sent)
        # For each server, when it last sent a message or when its connection was last closed.
        self.renewed: dict[int, int] = {}

    # ---- commands --------------------------------------------------------------------------------
    def _pool(self, request: Request) -> Pool:
        reads = request.f == "read" and self.settings.reads == "replica"
        return self.pools["replicas" if reads else "masters"]

    def place(self, request: Request) -> None:
        """Send a command to its pool's server, or queue it while the pool searches for a server."""
        pool = self._pool(request)
        if pool.server == NOBODY:
            self.unplaced[request.id] = request
            if not pool.left:
                self._search(pool, pool.wanted)
            return
        timeout_us = self._timeout_us(pool.server in self.connected)
        self.sent[request.id] = pool.server, self.elapsed
        self.call(pool.server, request)
        self.later(timeout_us, self._overdue, request.id)

    def _timeout_us(self, stands: bool) -> int:
        """Return the timeout for a response if the connection is open (`stands`), or for
        connecting.
        """
        dial = 0 if stands else self.patience.dial_us
        return dial or int(self.settings.socket_timeout_us)

    def on_message(self, src: int, message: Any) -> None:
        self.renewed[src] = self.elapsed
        super().on_message(src, message)

    def on_answer(self, server: int, request: Request, answer: Answer) -> None:
        self._forget_command(request.id)
        if answer.error is not None and answer.error.startswith(READ_ONLY):
            self.pools["masters"].server = NOBODY
        elif answer.error == REFUSED:  # Redis is dead, but the node's Sentinel may still answer
            for pool in self.pools.values():
                if pool.server == server:
                    pool.server = NOBODY
        super().on_answer(server, request, answer)

    def on_lost(self, server: int, requests: list[Request]) -> None:
        """Handle a reset or refused connection by moving on to the next server that Sentinel named.

        Commands that were never sent go to that next server, if there is one. All other commands
        end with an error, except that the application's request for a lock is repeated. The outcome
        of a write that was sent is unknown.
        """
        for pool in self.pools.values():
            if pool.server == server:
                pool.server = pool.others.pop(0) if pool.others else NOBODY
        for request in requests:
            refused = request.id > 0 and request.id in self.unsent
            if refused and self._pool(request).server != NOBODY:
                self._forget_command(request.id)
                self.place(request)
            else:
                self._lose(request, REFUSED if refused else self.broken)

    def on_connected(self, peer: int) -> None:
        super().on_connected(peer)
        for pool in self.pools.values():
            if pool.server == peer:
                pool.others = []

    def _overdue(self, number: int) -> None:
        """Time out a command, and close its connection if the server has been silent since the
        command was sent.
        """
        server, at = self.sent.pop(number)
        if self.renewed.get(server, LONG_AGO_US) <= at:
            self._hang_up(server)
        request = self.waiting.get(number)
        if request is not None:
            self._lose(request, OVERDUE)

    def _hang_up(self, server: int) -> None:
        self.close(server)
        self.connected.discard(server)
        self.renewed[server] = self.elapsed
        for pool in self.pools.values():
            if pool.server == server:
                pool.server = NOBODY

    def _forget_command(self, number: int) -> None:
        self.sent.pop(number, None)
        self.cancel_later(self._overdue, number)

    def _lose(self, request: Request, why: str) -> None:
        self._forget_command(request.id)
        if request.f == "acquire" and request.id not in self.then:
            self.ask_again(request)
        else:
            self.tell_lost(request, why)

    # ---- Sentinels -------------------------------------------------------------------------------
    def _search(self, pool: Pool, question: str) -> None:
        """Start asking the Sentinels in turn for a server (discover_master, discover_slaves)."""
        pool.question, pool.left, pool.turn = question, len(self.servers), self.first
        pool.has_silent_sentinel = False
        self._ask(pool)

    def _ask(self, pool: Pool) -> None:
        """Send the pool's query to the current Sentinel, with a fresh budget of retries."""
        pool.failures = self.patience.failures(self.servers[pool.turn] in self.linked)
        self._ask_once(pool.wanted)

    def _ask_once(self, wanted: str) -> None:
        pool = self.pools[wanted]
        sentinel = self.servers[pool.turn]
        timeout_us = self._timeout_us(sentinel in self.linked)
        pool.query_id = self.ask(
            sentinel, pool.question, lambda *response: self._on_sentinel_response(pool, *response)
        )
        self.later(timeout_us, self._on_sentinel_timeout, wanted)

    def _on_sentinel_timeout(self, wanted: str) -> None:
        """Close the connection to a Sentinel that has not responded in time, and retry the
        query.
        """
        pool = self.pools[wanted]
        pool.has_silent_sentinel = True
        self.forget(pool.query_id)
        self._hang_up(self.servers[pool.turn])
        self._ask_again(pool)

    def _ask_again(self, pool: Pool) -> None:
        """Retry the query after a backoff, or ask the next Sentinel if no retries are left.

        The backoff follows ExponentialWithJitterBackoff, as used by retry.py.
        """
        self.linked.discard(self.servers[pool.turn])
        if not pool.failures:
            self._ask_next_sentinel(pool)
            return
        longest = self.patience.first_us << pool.failures.pop(0)
        pause = min(self.stream.below(longest), self.patience.most_us)
        self.later(pause, self._ask_once, pool.wanted)

    def _on_sentinel_response(
        self, pool: Pool, outcome: str, servers: list[int], error: str | None
    ) -> None:
        """Handle a Sentinel's list of the servers that are up, or the failure of its connection."""
        self.cancel_later(self._on_sentinel_timeout, pool.wanted)
        if outcome != "ok":
            self._ask_again(pool)
            return
        self.linked.add(self.servers[pool.turn])
        if servers:
            self._choose_server(pool, servers)
        else:
            self._ask_next_sentinel(pool)

    def _choose_server(self, pool: Pool, servers: list[int]) -> None:
        """Pick the pool's server from a Sentinel's list, and send the queued commands.

        Replicas are used in round-robin order, and the rest of the list is the fallback
        (rotate_slaves).
        """
        if pool.question == "masters":
            self.first = pool.turn
        else:
            self.replica += 1
        at = self.replica % len(servers)
        pool.left = 0
        pool.server, *others = servers[at:] + servers[:at]
        pool.others = [] if pool.server in self.connected else others
        for request in self.take_unplaced():
            self.place(request)

    def _ask_next_sentinel(self, pool: Pool) -> None:
        """Ask the next Sentinel, because the current one is unresponsive or knows no usable server.

        After the last Sentinel, a search for a replica falls back to the primary, and a search for
        the primary fails the queued commands. Requests to acquire a lock are repeated later
        instead.
        """
        pool.left -= 1
        pool.turn = (pool.turn + 1) % len(self.servers)
        if pool.left:
            self._ask(pool)
        elif pool.question == "replicas":
            self._search(pool, "masters")  # redis-py falls back to the primary
        else:
            for request in [
                queued for queued in self.unplaced.values() if self._pool(queued) is pool
            ]:
                del self.unplaced[request.id]
                if request.f == "acquire":
                    self.waiting[request.id] = request
                    self.server_of_request[request.id] = self.servers[self.first]
                    self.ask_again(request)
                else:
                    self.tell(request, "fail", None, NO_PRIMARY, pool.has_silent_sentinel)


LIBRARIES = (SentinelClient, Redlock)
