"""Redis' clients with Sentinel: redis-py 5 to 8, redis/sentinel.py (master_for, slave_for),
redis/client.py and redis/lock.py.

Decides: which server a command goes to, and when its connection is given up.
May not know: who is primary; it asks the Sentinels, one after another, for each new connection.

- Commands go to the primary. With `reads = "replica"` reads go to one replica, for as long as that
  answers: then to the next that Sentinel does not hold for down, or to the primary if none is left.
- A connection is closed when an answer is overdue (`socket_timeout`), also where its user has given
  the command up before. A command is not sent again: of a write that was sent nobody knows.
- A Sentinel that holds the primary for down is passed over. If all do, the command fails.
- Since version 6 a silent Sentinel is asked again and again before the next one's turn.
- Simplified: the commands of one client share a connection, for they rarely overlap.
"""

from __future__ import annotations

from typing import Any, Literal, NamedTuple

from capray.clients.base import Time
from capray.clients.messages import Answer
from capray.clients.renewed_locks import RenewedLocks, RenewedSettings
from capray.policies.redis.messages import REFUSED
from capray.replica import LONG_AGO_US
from capray.replica.messages import Request

NOBODY = -1
READ_ONLY = "READONLY"
OVERDUE = "timeout reading from socket"
NO_PRIMARY = "no master found: no Sentinel that answers has one that is up"


class SentinelRetrySchedule(NamedTuple):
    """How a version asks a Sentinel: redis/client.py, Redis.__init__, and redis/_defaults.py."""

    repeats: int  # after a first failure
    first_us: int  # the pause before them: a random share of this, and of twice as much each time
    most_us: int  # but no more than this
    dial_us: int  # socket_connect_timeout; 0: as long as socket_timeout

    def failures(self, stands: bool) -> list[int]:
        """The failures before each repetition, as its pause counts them: of a dial, or of a command
        on a connection that `stands`, each repetition of which is a dial with repetitions of its
        own."""
        dial = list(range(1, self.repeats + 1))
        return [each for command in dial for each in (command, *dial)] if stands else dial


PATIENCE = {
    "5": SentinelRetrySchedule(0, 0, 0, 0),
    "6": SentinelRetrySchedule(3, 1_000_000, 10_000_000, 0),
    "7": SentinelRetrySchedule(3, 1_000_000, 10_000_000, 0),
    "8": SentinelRetrySchedule(10, 10_000, 1_000_000, 5_000_000),
}


class SentinelSettings(RenewedSettings, frozen=True):
    """Settings of redis-py with Sentinel.

    reads: who answers reads: master_for or slave_for
    socket_timeout: for how long an answer is awaited; microseconds; redis-py: no limit, since
        version 8 5 s; by choice 1 s
    version: redis-py's. A silent Sentinel costs `socket_timeout` in 5, some 10 s in 6 and 7, and a
        minute in 8, or 45 s and 10 min where it was connected; by choice 5
    """

    reads: Literal["primary", "replica"] = "primary"
    socket_timeout_us: Time = 1_000_000
    version: Literal["5", "6", "7", "8"] = "5"


class Pool:
    """The connection that master_for or slave_for has, and the search for its next server."""

    def __init__(self, wanted: str) -> None:
        self.wanted = wanted  # what a Sentinel is asked for: `masters` or `replicas`
        self.server = NOBODY
        self.others: list[int] = []  # the servers to dial if that one refuses
        self.question = (
            wanted  # what is being asked now: a search for replicas may end with masters
        )
        self.left = 0  # the Sentinels that this search may still ask, with the present one
        self.turn = 0  # the present one
        self.failures: list[int] = []  # before the repetitions that it has left
        self.asked = 0  # the newest question's number


class SentinelClient(RenewedLocks):
    """Finds a server by Sentinel, and stays with it while it answers."""

    name = "redis"
    claims = "asks Sentinel for the primary at each new connection (redis-py)"
    Settings = SentinelSettings
    broken = "connection closed by server"

    def __init__(self, *given: Any) -> None:
        super().__init__(*given)
        self.patience = PATIENCE[self.settings.version]
        self.first = self.stream.below(len(self.servers))  # the Sentinel that is asked first
        self.pools = {name: Pool(name) for name in ("masters", "replicas")}
        self.replica = self.node  # slave_rr_counter
        self.linked: set[int] = set()  # the Sentinels that have answered, and still may
        self.sent: dict[int, tuple[int, int]] = {}  # a command's number -> its server, when
        # when a server was last heard, or its connection given up
        self.renewed = dict.fromkeys(self.servers, LONG_AGO_US)

    # ---- commands --------------------------------------------------------------------------------
    def _pool(self, request: Request) -> Pool:
        reads = request.f == "read" and self.settings.reads == "replica"
        return self.pools["replicas" if reads else "masters"]

    def place(self, request: Request) -> None:
        """Send a command on its pool's connection, or look for a server first."""
        pool = self._pool(request)
        if pool.server == NOBODY:
            self.unplaced[request.id] = request
            if not pool.left:
                self._search(pool, pool.wanted)
            return
        patience = self._patience(pool.server in self.connected)
        self.sent[request.id] = pool.server, self.elapsed
        self.call(pool.server, request)
        self.later(patience, self._overdue, request.id)

    def _patience(self, stands: bool) -> int:
        """For how long an answer is awaited, or first a connection."""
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
        """The connection was reset, or refused: then the next of the servers that were named."""
        for pool in self.pools.values():
            if pool.server == server:
                pool.server = pool.others.pop(0) if pool.others else NOBODY
        for request in requests:
            refused = request.id > 0 and request.id in self.unsent
            if refused and self._pool(request).server != NOBODY:
                self._forget_command(request.id)
                self.place(request)
            else:
                self._lose(request, self.broken)

    def on_connected(self, peer: int) -> None:
        super().on_connected(peer)
        for pool in self.pools.values():
            if pool.server == peer:
                pool.others = []

    def _overdue(self, number: int) -> None:
        """No answer came. If nothing else did since, the connection is closed."""
        server, at = self.sent.pop(number)
        if self.renewed[server] <= at:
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
        self.never(self._overdue, number)

    def _lose(self, request: Request, why: str) -> None:
        self._forget_command(request.id)
        if request.f == "acquire" and request.id not in self.then:
            self.ask_again(request)
        else:
            self.tell_lost(request, why)

    # ---- Sentinels -------------------------------------------------------------------------------
    def _search(self, pool: Pool, question: str) -> None:
        """discover_master, discover_slaves: ask one Sentinel after another."""
        pool.question, pool.left, pool.turn = question, len(self.servers), self.first
        self._ask(pool)

    def _ask(self, pool: Pool) -> None:
        """The next Sentinel's turn."""
        pool.failures = self.patience.failures(self.servers[pool.turn] in self.linked)
        self._ask_once(pool.wanted)

    def _ask_once(self, wanted: str) -> None:
        pool = self.pools[wanted]
        sentinel = self.servers[pool.turn]
        patience = self._patience(sentinel in self.linked)
        pool.asked = self.ask(sentinel, pool.question, lambda *said: self._said(pool, *said))
        self.later(patience, self._silent, wanted)

    def _silent(self, wanted: str) -> None:
        """A Sentinel has not answered: its connection is closed."""
        pool = self.pools[wanted]
        self.forget(pool.asked)
        self._hang_up(self.servers[pool.turn])
        self._ask_again(pool)

    def _ask_again(self, pool: Pool) -> None:
        """Repeat the question after a pause (retry.py, ExponentialWithJitterBackoff), or go on."""
        self.linked.discard(self.servers[pool.turn])
        if not pool.failures:
            self._pass_over(pool)
            return
        longest = self.patience.first_us << pool.failures.pop(0)
        pause = min(self.stream.below(longest), self.patience.most_us)
        self.later(pause, self._ask_once, pool.wanted)

    def _said(self, pool: Pool, outcome: str, servers: list[int], error: str | None) -> None:
        """A Sentinel has answered with the servers that are up, or its connection broke."""
        self.never(self._silent, pool.wanted)
        if outcome != "ok":
            self._ask_again(pool)
            return
        self.linked.add(self.servers[pool.turn])
        if servers:
            self._choose_server(pool, servers)
        else:
            self._pass_over(pool)

    def _choose_server(self, pool: Pool, servers: list[int]) -> None:
        """rotate_slaves: the one after that of the last connection, and the others behind it."""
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

    def _pass_over(self, pool: Pool) -> None:
        """Go on to the next Sentinel: this one is silent, or knows no server that is up."""
        pool.left -= 1
        pool.turn = (pool.turn + 1) % len(self.servers)
        if pool.left:
            self._ask(pool)
        elif pool.question == "replicas":
            self._search(pool, "masters")  # "Fallback to the master connection"
        else:
            for request in [one for one in self.unplaced.values() if self._pool(one) is pool]:
                del self.unplaced[request.id]
                if request.f == "acquire":
                    self.waiting[request.id] = request
                    self.asked[request.id] = self.servers[self.first]
                    self.ask_again(request)
                else:
                    self.tell(request, "fail", None, NO_PRIMARY)
