"""This library models a client application that runs transactions on one libpq connection. It
follows the PostgreSQL 15 manual, 34.1.

The application opens a session, sends the statements of each transaction, records the outcome of
each attempt, and retries according to its settings. The application runs one transaction at a time.
Later transactions wait for the connection until the workload's deadline. Hosts are tried in order,
as by the `libpq` library.

If the connection ends during an attempt, the attempt has failed, unless COMMIT was already sent. If
COMMIT was already sent, the transaction's outcome is unknown.

Simplifications:

- Single reads and writes use a separate connection.
- BEGIN is sent together with a transaction's first statement.
- A cancel request travels on the session's own connection, and not on a new connection.
"""

from collections import deque
from typing import Any

from capray.policies.clients.libpq import NO_HOST, Libpq
from capray.policies.clients.transactions.programs import (
    PROGRAMS,
    THINK,
    Program,
    TransactionRequest,
    parse_transaction_request,
)
from capray.policies.clients.transactions.settings import ApplicationSettings
from capray.policies.common.transactions import messages as sql
from capray.policies.common.transactions.session_timeouts import CLOSED, TIMED_OUT, Kernel, Socket
from capray.replica.messages import Request
from capray.replica.tcp import ORPHAN_US

TIMEOUT = "timeout"
MOST_CLIENTS = 1 << 20  # a transaction's number is its client's host plus a multiple of this


class TransactionAttempt:
    """One attempt to execute a requested transaction. A retry is a new attempt."""

    def __init__(
        self, request: int, order: TransactionRequest, number: int, to: int, tries: int = 1
    ) -> None:
        """Create an attempt to run the transaction `order`.

        `to` is the server that the request names, or -1. `tries` counts the attempts so far,
        including this attempt.
        """
        self.request, self.order, self.number, self.to, self.tries = (
            request,
            order,
            number,
            to,
            tries,
        )
        self.server: int | None = None
        self.steps: list[sql.Step] = []
        self.awaits = ""  # the kind of statement whose response is pending, if any
        self.sent_at = self.waited_us = 0
        self.again: TransactionAttempt | None = None  # the retry of this attempt

    def history_value(self, now: int) -> dict[str, Any]:
        """Return the `value` of this attempt in the history, given that the attempt ends `now`."""
        waits = now - self.sent_at if self.awaits in sql.LOCKING else 0
        return {
            "do": self.order.do,
            "rows": list(self.order.rows),
            "amount": self.order.amount,
            "id": self.number,
            "first_try": self.order.number,
            "waited_us": self.waited_us + waits,
            "ended_us": now,
        }

    @property
    def may_be_done(self) -> bool:
        """Whether COMMIT was sent and has no response yet, so that the outcome is unknown."""
        return self.awaits == sql.COMMIT


class Application(Libpq):
    """A client that runs transactions in addition to libpq's single reads and writes."""

    name = "transactions"
    claims = (
        "The application runs one transaction at a time. It connects to the database through libpq."
    )
    Settings = ApplicationSettings  # type: ignore[assignment]
    settings: ApplicationSettings
    timeout_errors = (*sql.LOCK_TIMEOUTS, CLOSED, TIMED_OUT)

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.deadline_us = 0  # the workload's deadline
        self.kernel = Kernel(self, self.settings.patience)
        # by request number, until written to the history
        self.tries: dict[int, TransactionAttempt] = {}
        self.queue: deque[TransactionAttempt] = deque()  # the first attempt is running
        self.program: Program | None = None  # the running attempt's statements
        self.socket: Socket | None = None
        self.is_open = False  # whether a suitable server has accepted the session
        self.named = -1  # the server that the request named when the session was opened
        self.hosts: list[int] = []  # the hosts that remain to be tried
        self.has_skipped_silent_host = False  # whether a host that was tried has timed out
        self.begun = self.sessions = 0
        self.rests_until = 0  # the earliest time for the next connection attempt

    # ---- attempts --------------------------------------------------------------------------------
    def on_request(self, request: Request) -> None:
        if request.f not in PROGRAMS:
            super().on_request(request)
            return
        number = self._next_number()
        order = parse_transaction_request(request.f, request.key, request.value, number)
        attempt = self.tries[request.id] = TransactionAttempt(request.id, order, number, request.to)
        self.queue.append(attempt)
        if len(self.queue) > 1 or not self.settings.patient:
            self.later(self.deadline_us, self._overdue, attempt)
        if len(self.queue) == 1:
            self._begin()

    def _next_number(self) -> int:
        self.begun += 1
        return self.begun * MOST_CLIENTS + self.node

    def _begin(self) -> None:
        """Start the first attempt in the queue, after opening a session if necessary."""
        attempt = self.queue[0]
        if self.socket is not None and attempt.to != self.named:
            self._close()
        if self.socket is None:
            self.named, self.hosts = (
                attempt.to,
                [attempt.to] if attempt.to >= 0 else self._session_hosts(),
            )
            self.has_skipped_silent_host = False
            self.later(max(0, self.rests_until - self.now), self._try_host)
        else:
            attempt.server = self.socket.peer
            self.program = PROGRAMS[attempt.order.do](attempt.order, self.settings)
            self._proceed(None)

    def _proceed(self, values: Any = None) -> None:
        """Resume the program with the `values` it read, and send its next statement or wait."""
        if self.program is None or self.socket is None:
            return
        try:
            step = self.program.send(values)
        except StopIteration:
            self._end("ok")
            return
        if isinstance(step, str):
            settings = self.settings
            think_us = settings.think_us + self.stream.below(settings.jitter_us + 1)
            self.later(think_us if step == THINK else settings.pause_us, self._proceed)
            return
        attempt, socket = self.queue[0], self.socket
        attempt.awaits, attempt.sent_at, socket.watched = step.does, self.now, True
        self.server_of_request[attempt.request] = socket.peer
        rows = {row: self.settings.opening(row) for row in step.rows}
        socket.send(sql.Statement(socket.name, attempt.number, step.does, rows, *step[2:]))
        if self.settings.cancel_after_us:
            self.later(self.settings.cancel_after_us, self._cancel)

    def _cancel(self) -> None:
        if self.socket is not None and self.program is not None and self.queue[0].awaits:
            self.socket.send(sql.Interrupt(self.socket.name))

    def _on_outcome(self, socket: Socket, outcome: sql.Outcome) -> None:
        if outcome.error in sql.ENDS_SESSION:
            self._close()
        if self.program is None:
            return
        attempt = self.queue[0]
        attempt.awaits, socket.watched = "", False
        attempt.steps += outcome.steps
        attempt.waited_us += outcome.waited_us
        if outcome.error in sql.NEEDS_ROLLBACK:
            socket.send(sql.Statement(socket.name, attempt.number, sql.ROLLBACK, {}))
        if outcome.error or outcome.warning:
            self._end("fail" if outcome.error else "ok", outcome.error or outcome.warning)
        else:
            self._proceed([step[2] for step in outcome.steps])

    def _overdue(self, attempt: TransactionAttempt) -> None:
        """Time out a transaction attempt at its deadline.

        With the setting `patient`, only an attempt that is still queued times out.
        """
        if attempt not in self.queue:
            return
        if attempt is not self.queue[0]:
            self.queue.remove(attempt)
            self.reply(attempt.request, "fail", None, TIMEOUT)
        elif not self.settings.patient:
            self._close()
            self._broke_off(TIMEOUT)

    def _broke_off(self, why: str) -> None:
        self.rests_until = self.now + self.settings.reconnect_after_us
        self._end("info" if self.queue[0].may_be_done else "fail", why)

    def _end(self, outcome: str, error: str | None = None) -> None:
        """Report the outcome of the running attempt, and start its retry or the next
        transaction.
        """
        attempt, settings, self.program = self.queue.popleft(), self.settings, None
        self.cancel_later(self._proceed)
        retries = {
            "fail": settings.retry != "never",
            "info": settings.retry in ("blindly", "with_key"),
        }
        if retries.get(outcome) and error not in sql.DUPLICATES and attempt.tries < settings.tries:
            attempt.again = TransactionAttempt(
                0, attempt.order, self._next_number(), attempt.to, attempt.tries + 1
            )
            self.queue.appendleft(attempt.again)
            if not settings.patient:
                self.later(self.deadline_us, self._overdue, attempt.again)
        self.reply(attempt.request, outcome, None, error)
        if self.queue:
            self._begin()

    # ---- the session -----------------------------------------------------------------------------
    def _session_hosts(self) -> list[int]:
        """Return the hosts to try for a new session, in order."""
        known = [host for host in self.servers if host in self.replicas_of("")]
        return known or [self.servers[0]]

    def _try_host(self) -> None:
        """Connect to the next host. If no host is left, fail the attempt."""
        self._close()
        if not self.hosts:
            if self.has_skipped_silent_host:
                self.unanswered.add(self.queue[0].request)
            self._broke_off(NO_HOST)
            return
        host = self.queue[0].server = self.hosts.pop(0)
        self._open_session(host)

    def _open_session(self, host: int) -> None:
        """Connect to `host`, send the startup packet, and start the timer that ends the attempt."""
        self.sessions += 1
        self.socket = self.kernel.open(host, f"session{self.node}.{self.sessions}", self._lost)
        self.socket.send(sql.Open(self.socket.name, self.settings.isolation or ""))
        self.later(self.settings.connect_timeout_us, self._on_connect_timeout)

    def _on_connect_timeout(self) -> None:
        self.has_skipped_silent_host = True
        self._skip_host()

    def _skip_host(self) -> None:
        """Go on to the next host, because this host is unreachable or is not the primary."""
        self._try_host()

    def _on_opened(self, opened: sql.Opened) -> None:
        if opened.standby and self.named < 0 and self.target != "any":
            self._skip_host()
        else:
            self.is_open = True
            self.cancel_later(self._on_connect_timeout)
            self._begin()

    def _close(self) -> None:
        """Close the session. The kernel keeps retransmitting unsent data for `ORPHAN_US`."""
        socket, self.socket = self.socket, None
        self.cancel_later(self._try_host)
        self.cancel_later(self._on_connect_timeout)
        if socket is not None and self.is_open:
            socket.send(sql.Terminate(socket.name))
            socket.forget()
            self.later(ORPHAN_US, socket.close)
        elif socket is not None:
            socket.close()
        self.is_open = False

    def _lost(self, why: str) -> None:
        """Handle a session's connection that ended or was refused."""
        was_open, self.is_open, self.socket = self.is_open, False, None
        if not was_open:
            self._skip_host()
        elif self.program is not None:
            self._broke_off(why)

    def on_message(self, src: int, message: Any) -> None:
        if isinstance(message, sql.Terminate):  # an earlier Outcome gave the reason
            return
        if not isinstance(message, (sql.Opened, sql.Outcome)):
            super().on_message(src, message)
        elif self.socket is None or self.socket.name != message.session:
            self.kernel.reset(src, message.session)
        else:
            self.socket.heard()
            if isinstance(message, sql.Opened):
                self._on_opened(message)
            else:
                self._on_outcome(self.socket, message)

    def on_connected(self, peer: int, name: str = "") -> None:
        if name:
            self.kernel.connected(name)
        else:
            super().on_connected(peer)

    def on_disconnected(self, peer: int, name: str = "") -> None:
        socket = self.socket
        if not name:
            super().on_disconnected(peer)
        elif socket is not None and socket.name == name:
            socket.forgotten = True
            if not socket.is_overdue():
                socket.close()
                self._lost(CLOSED)
