"""This library models a client that uses libpq 15 and lists all servers in its connection string.
It follows the PostgreSQL manual, 34.1.1.3 (several hosts) and 34.1.2 (target_session_attrs,
connect_timeout), and fe-connect.c.

For each new connection, the client tries the hosts in order and gives each host `connect_timeout`.
A host's response to the startup packet says whether the host accepts writes (`in_hot_standby`,
since version 14). If no host accepts writes, the waiting requests fail and the next request starts
over.

An open connection is kept. An application with its own timeout closes the connection when a
response is overdue. A `patient` application waits for as long as TCP does, so it can stay with a
partitioned primary long after a failover.

Simplifications:

- All requests of a client share one connection, because they rarely overlap.
"""

from typing import Annotated, Any, Literal

from msgspec import Meta

from capray.policies.clients.base import Library
from capray.policies.clients.messages import Answer
from capray.policies.common.transactions.messages import NOT_DONE
from capray.replica.messages import Request, Settings

NOBODY = -1
NO_HOST = "could not connect: no host takes writes"
OVERDUE = "query timed out"


class LibpqSettings(Settings, frozen=True):
    """Settings of libpq and of the application that uses it.

    target_session_attrs: Which servers the client accepts. libpq's default is `any`. The default
        here, `read-write`, was chosen for capray because it is usual for applications that list
        several hosts.
    connect_timeout: How long the client waits for each host to connect. libpq has no limit by
        default, and never uses less than 2 s. The default here, 2 s, was chosen for capray.
    locks: Whether the client locks a key with pg_advisory_lock (`advisory`) or with SELECT ... FOR
        UPDATE (`row`). The default, `advisory`, was chosen for capray.
    patient: Whether the application has no timeout of its own, and so stays on an unresponsive
        connection. The default, false, was chosen for capray.
    """

    target_session_attrs: Literal["read-write", "any"] = "read-write"
    connect_timeout_us: Annotated[int, Meta(ge=2_000_000)] = 2_000_000
    locks: Literal["advisory", "row"] = "advisory"
    patient: bool = False


class Libpq(Library):
    """The libpq connection of one application to a list of PostgreSQL servers."""

    name = "libpq"
    claims = (
        "The client tries the hosts in order until it finds one that accepts writes. It then stays "
        "connected to that host (target_session_attrs=read-write)."
    )
    Settings = LibpqSettings
    settings: LibpqSettings
    broken = "server closed the connection unexpectedly"

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.server = NOBODY  # the server of the open connection
        self.round = self.servers  # the hosts to try for the new connection
        self.turn = NOBODY  # the index in `round` of the host that is being tried
        self.has_silent_host = False  # whether a host of this round has timed out
        self.question = 0  # the request number of the startup packet
        self.due: dict[int, int] = {}  # request number -> when the application times out

    @property
    def target(self) -> str:
        """The kind of server that this client accepts, as a value of target_session_attrs."""
        return self.settings.target_session_attrs

    # ---- requests --------------------------------------------------------------------------------
    def choose(self, request: Request) -> None:
        if self.server == NOBODY:
            self.unplaced[request.id] = request
            if self.turn == NOBODY:
                self.round = self.candidates()
                self.has_silent_host = False
                self._try(0)
        else:
            self._query(request)

    def patience_us(self, request: Request) -> int:
        """Return the microseconds that `request` may wait before its connection is closed.

        A result of 0 means no limit.
        """
        return 0 if self.settings.patient or request.f == "acquire" else request.timeout_us

    def _query(self, request: Request) -> None:
        if patience := self.patience_us(request):
            if not self.due:
                self.later(patience, self._look_for_overdue)
            self.due[request.id] = self.elapsed + patience
        locks = request.f in ("acquire", "release") and self.settings.locks == "row"
        self.call(self.server, request, "row" if locks else None)

    def on_answer(self, server: int, request: Request, answer: Answer) -> None:
        """Report the response, or retry on a new connection if the server is no longer primary.

        Only a client whose `target` is `read-write` retries.
        """
        self.due.pop(request.id, None)
        moved = self.target == "read-write" and answer.error in NOT_DONE
        if answer.outcome == "fail" and moved:
            if server == self.server:
                self.server = NOBODY
            self.choose(request)
        else:
            super().on_answer(server, request, answer)

    def on_lost(self, server: int, requests: list[Request]) -> None:
        """Handle a connection that was reset or refused."""
        for request in requests:
            self.due.pop(request.id, None)
        if server == self.server:
            self._leave(self.broken)
        elif self.turn != NOBODY and server == self.round[self.turn]:
            self.pass_over()
        super().on_lost(server, requests)

    def _look_for_overdue(self) -> None:
        """Close the connection if a response is overdue, and resend the pending lock requests."""
        if not self.due:
            return
        left = min(self.due.values()) - self.elapsed
        if left > 0:
            self.later(left, self._look_for_overdue)
            return
        self.due.clear()
        if self.server != NOBODY:
            self._hang_up(self.server)
            self._leave(OVERDUE)
            for request in self.in_line():
                self.choose(request)

    def _leave(self, why: str) -> None:
        """Forget the connection, and tell the application that its locks are lost."""
        self.server = NOBODY
        self.lose_locks(why)

    def _hang_up(self, server: int) -> None:
        """Close an unresponsive connection, or abandon a connection attempt."""
        self.close(server)
        self.connected.discard(server)

    # ---- a new connection ------------------------------------------------------------------------
    def candidates(self) -> tuple[int, ...]:
        """Return the hosts to try for a new connection, in order."""
        return self.servers

    def pass_over(self) -> None:
        """Skip the current host and try the next host."""
        self.cancel_later(self._try_next)
        self._try(self.turn + 1)

    def _try(self, turn: int) -> None:
        """Try the host at index `turn`. If no host is left, fail all waiting requests."""
        if turn == len(self.round):
            self.turn = NOBODY
            for request in self.take_unplaced():
                self.tell(request, "fail", None, NO_HOST, self.has_silent_host)
            return
        self.turn = turn
        self._dial(self.round[turn])

    def _dial(self, host: int) -> None:
        """Start to connect to `host`, and start the timer that ends the attempt."""
        self.later(self.settings.connect_timeout_us, self._try_next)
        if host in self.connected:
            self._ask_host(host)
        else:
            self.close(host)
            self.connect(host)

    def _try_next(self) -> None:
        """Abandon the current host because its connect timeout has expired."""
        self.has_silent_host = True
        self._hang_up(self.round[self.turn])
        self.pass_over()

    def _ask_host(self, host: int) -> None:
        self.forget(self.question)
        self.question = self.ask(host, "read", self._judge, level=self.target)

    def on_connected(self, peer: int) -> None:
        super().on_connected(peer)
        if self.turn != NOBODY and peer == self.round[self.turn]:
            self._ask_host(peer)

    def _judge(self, outcome: str, value: Any, error: str | None) -> None:
        """Handle the response to the startup packet. If the host is suitable, send the waiting
        requests.
        """
        if self.turn == NOBODY or error == self.broken:
            return
        if outcome != "ok":
            self.pass_over()
            return
        self.cancel_later(self._try_next)
        self.server, self.turn = self.round[self.turn], NOBODY
        for request in self.take_unplaced():
            self._query(request)
