"""libpq with all servers in its connection string: PostgreSQL manual 34.1.1.3 (several hosts),
34.1.2 (target_session_attrs, connect_timeout); fe-connect.c of version 15.

Decides: which server a connection goes to, and when one is given up.
May not know: who is the primary.
- For each new connection the hosts are tried in their order, each for connect_timeout. A host says
  in its answer to the startup packet whether it takes writes (`in_hot_standby`, since version 14).
  Where none does, the waiting requests fail, and the next one begins anew.
- A connection that stands is kept. An application with time-outs of its own closes it where an
  answer is overdue. (`patient`: it has none, and waits for as long as TCP does, which can be long
  after another server has taken over.)
- Simplified: requests of one client share a connection, for they rarely overlap.
"""

from __future__ import annotations

from typing import Annotated, Any, Literal

from msgspec import Meta

from capray.clients.base import Library
from capray.clients.messages import Answer
from capray.replica.messages import Request, Settings

NOBODY = -1
NO_HOST = "could not connect: no host takes writes"
OVERDUE = "query timed out"
# what a server says that did not carry out a query: it is a standby, or down
NOT_DONE = ("cannot execute in a read-only transaction", "connection refused")


class LibpqSettings(Settings, frozen=True):
    """Settings of libpq, and of the application above it.

    target_session_attrs: which servers will do; libpq: any; by choice read-write, as applications
        have it that name several hosts
    connect_timeout: how long one host may take to connect; microseconds; libpq: no limit, and 2 s
        where a lower one is asked for; by choice 2 s
    locks: what locks a key: pg_advisory_lock, or SELECT ... FOR UPDATE
    patient: the application has no time-out of its own, and stays on a silent connection; by
        choice: no
    """

    target_session_attrs: Literal["read-write", "any"] = "read-write"
    connect_timeout_us: Annotated[int, Meta(ge=2_000_000)] = 2_000_000
    locks: Literal["advisory", "row"] = "advisory"
    patient: bool = False


class Libpq(Library):
    """One application's connection."""

    name = "libpq"
    claims = (
        "tries all hosts in their order until one takes writes, and stays there "
        "(target_session_attrs=read-write)"
    )
    Settings = LibpqSettings
    settings: LibpqSettings
    broken = "server closed the connection unexpectedly"

    def __init__(self, *given: Any) -> None:
        super().__init__(*given)
        self.server = NOBODY  # where the connection goes
        self.round = self.servers  # the hosts that a new connection is tried with
        self.turn = NOBODY  # which of them is being tried
        self.question = 0  # the startup packet's number
        self.due: dict[int, int] = {}  # what was sent -> when its user gives up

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
                self._try(0)
        else:
            self._query(request)

    def patience_us(self, request: Request) -> int:
        """After how long without its answer the connection is closed; 0: never."""
        return 0 if self.settings.patient or request.f == "acquire" else request.timeout_us

    def _query(self, request: Request) -> None:
        if patience := self.patience_us(request):
            if not self.due:
                self.later(patience, self._look_for_overdue)
            self.due[request.id] = self.elapsed + patience
        locks = request.f in ("acquire", "release") and self.settings.locks == "row"
        self.call(self.server, request, "row" if locks else None)

    def on_answer(self, server: int, request: Request, answer: Answer) -> None:
        """What a server did not carry out, being no primary any more, is asked again on a new
        connection."""
        self.due.pop(request.id, None)
        moved = self.target == "read-write" and answer.error in NOT_DONE
        if answer.outcome == "fail" and moved:
            if server == self.server:
                self.server = NOBODY
            self.choose(request)
        else:
            super().on_answer(server, request, answer)

    def on_lost(self, server: int, requests: list[Request]) -> None:
        """The connection was reset, or refused."""
        for request in requests:
            self.due.pop(request.id, None)
        if server == self.server:
            self._leave(self.broken)
        elif self.turn != NOBODY and server == self.round[self.turn]:
            self.pass_over()
        super().on_lost(server, requests)

    def _look_for_overdue(self) -> None:
        """Close the connection where an answer is overdue."""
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
        """The connection is gone, and the locks that hung on it."""
        self.server = NOBODY
        self.lose_locks(why)

    def _hang_up(self, server: int) -> None:
        """A silent connection, or a dial, is given up."""
        self.close(server)
        self.connected.discard(server)

    # ---- a new connection ------------------------------------------------------------------------
    def candidates(self) -> tuple[int, ...]:
        """The hosts for a new connection, in their order."""
        return self.servers

    def pass_over(self) -> None:
        """The host whose turn it is will not do."""
        self._try(self.turn + 1)

    def _try(self, turn: int) -> None:
        """The next host's turn; after the last one nobody waits any longer."""
        if turn == len(self.round):
            self.turn = NOBODY
            for request in self.take_unplaced():
                self.tell(request, "fail", None, NO_HOST)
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
        """This host took too long."""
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
        """Will this host do?  Then what has waited goes out."""
        if self.turn == NOBODY or error == self.broken:
            return
        if outcome != "ok":
            self.pass_over()
            return
        self.never(self._try_next)
        self.server, self.turn = self.round[self.turn], NOBODY
        for request in self.take_unplaced():
            self._query(request)
