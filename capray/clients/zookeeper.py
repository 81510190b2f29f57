"""ZooKeeper's Python client: kazoo 2.8 to 2.11 (kazoo/protocol/connection.py, ConnectionHandler).

Decides: which server the session is with, when it is given up, what its user is told.
May not know: who leads, which server is in step.
- One session on one server. Each round tries the servers in random order (`_expand_client_hosts`),
  then pauses: 0.06 to 0.14 s, and after each further round that reached none 1.2 to 2.8 times as
  long as before, at most an hour (KazooRetry: delay 0.1, backoff 2, max_jitter 0.4; the client's
  own max_delay, `_RETRY_COMPAT_DEFAULTS`).
- A dial may take as long as the session (`_connect`: `timeout=session_timeout`); the answer to the
  session's greeting a part of that, by the number of servers (`connect_timeout`).
- When for a third of the time-out that the server has granted, less up to 0.4 s, nothing was asked,
  a ping goes out; if it has no answer after another such time, the connection is dropped
  (`_connect_attempt`).
- What waited is then lost: reads have failed, of writes nobody knows (`_notify_pending`). What is
  asked without a connection waits for the next one.
- Its Counter reads, and writes on condition (kazoo/recipe/counter.py, `_change`), again after a
  pause where the version differs, and also where the connection was lost: so it may add twice.
- Its user is told SUSPENDED when the connection is gone, and LOST when a server says that the
  session has expired. With `trust_suspended` a lock's holder takes SUSPENDED for its end, as the
  documentation advises; without it only LOST.
"""

from __future__ import annotations

from typing import Any

from capray.clients.base import DIFFERS, Library, Time
from capray.replica.messages import Request, Settings

FIRST_PAUSE_US = 100_000
MOST_PAUSE_US = 3_600_000_000
JITTER_US = 400_000
TIMEOUT_US = 10_000_000  # KazooClient(timeout=10.0)
EXPIRED = "session expired"


class KazooSettings(Settings, frozen=True):
    """Settings of a kazoo client.

    session_timeout: session time-out asked for; the server grants 2 to 20 ticks; none: the
        policy's `session_timeout`, and it pings at least as often as KazooClient(timeout=10.0)
    trust_suspended: a lock's holder gives it up when the connection is suspended
    """

    session_timeout_us: Time | None = None
    trust_suspended: bool = True


class Kazoo(Library):
    """One session that goes from server to server."""

    name = "zookeeper"
    claims = "one session on one server; the next one when that is silent or gone (kazoo)"
    Settings = KazooSettings
    increments = True
    broken = "connection loss"
    begins_again_after = (DIFFERS, broken, EXPIRED)

    def __init__(self, *given: Any) -> None:
        super().__init__(*given)
        self.round: list[int] = []  # servers still to be tried in this round
        self.server = -1  # with which it has, or wants, its connection
        self.session = 0
        self.asked_us: int = self.settings.session_timeout_us or TIMEOUT_US
        self.granted_us = self.asked_us  # the session's time-out, once a server has told it
        self.in_session = False
        self.pinged = False
        self.pause_us = FIRST_PAUSE_US
        self.suspended: set[str] = set()  # locks that are its session's, if that lives

    def on_start(self) -> None:
        self._begin_round()

    # ---- finding a server ------------------------------------------------------------------------
    def _begin_round(self) -> None:
        left = list(self.servers)
        while left:
            self.round.append(left.pop(self.stream.below(len(left))))
        for server in self.round[1:]:
            if server in self.connected:  # at the start: it has one connection at a time
                self.close(server)
                self.connected.discard(server)
        self._try_next()

    def _try_next(self) -> None:
        """Dial the round's next server; after the last one pause."""
        self.in_session = False
        if not self.round:
            pause = self._jittered(self.pause_us)
            self.pause_us = min(2 * pause, MOST_PAUSE_US)
            self.later(pause, self._begin_round)
            return
        self.server = self.round.pop(0)
        if self.server in self.connected:
            self._greet()
        else:
            self.connect(self.server)
            self.later(self.asked_us, self._on_silence)

    def _jittered(self, pause_us: int) -> int:
        """A pause before the next try (KazooRetry)."""
        return pause_us * (600 + self.stream.below(801)) // 1000

    def on_connected(self, peer: int) -> None:
        super().on_connected(peer)
        if peer == self.server and not self.in_session:
            self._greet()

    def _greet(self) -> None:
        """Ask for a new session, or for the old one."""
        asks = [self.session, self.settings.session_timeout_us or 0]
        self.ask(self.server, "connect", self._greeted, asks)
        self.later(self.asked_us // len(self.servers), self._on_silence)

    def _leave(self) -> None:
        """Give the connection up, and try the next server."""
        self.connected.discard(self.server)
        self.close(self.server)
        self._lose()

    def _lose(self) -> None:
        """The connection is gone: so is what waited on it."""
        self.never(self._on_silence)
        for request in list(self.waiting.values()):
            if request.id < 0:
                self.forget(request.id)
            elif request.f != "acquire":
                self.tell_lost(request, self.broken)
        if self.in_session and self.settings.trust_suspended:
            self.suspended = set(self.held)
            self.lose_locks("suspended")
        self._try_next()

    def on_lost(self, server: int, requests: list[Request]) -> None:
        """The server closed the connection, or refused it."""
        if server == self.server:
            self._lose()

    # ---- a session -------------------------------------------------------------------------------
    def _greeted(self, outcome: str, told: Any, error: str | None) -> None:
        """A server has taken the session, or said that it has expired: the next one gives a new
        one."""
        if outcome == "ok" and told[0]:
            self.session, self.granted_us = told
            if not self.settings.session_timeout_us:
                self.granted_us = min(self.granted_us, TIMEOUT_US)
            self.in_session, self.pinged = True, False
            self.pause_us = FIRST_PAUSE_US
            self._watch()
            self.regain_locks(self.suspended)
            self.suspended.clear()
            # a lock's place in the line is its session's
            for request in [*self.in_line(), *self.take_unplaced()]:
                self.call(self.server, request)
            return
        if outcome == "ok":
            self.session = 0
            self.suspended.clear()
            self.lose_locks(EXPIRED)
            for request in self.take_unplaced():
                self.tell(request, "fail", None, EXPIRED)
        self._leave()

    def _watch(self) -> None:
        """Something was asked: the next ping is due a while from now."""
        third = self.granted_us // 3
        self.later(max(third - self.stream.below(JITTER_US), 1000), self._on_silence)

    def _on_silence(self) -> None:
        """Ping; where that, a greeting or a dial had no answer, leave."""
        if self.in_session and not self.pinged:
            self.pinged = True
            self.ask(self.server, "ping", self._answered)
            self._watch()
        else:
            self._leave()

    def _answered(self, outcome: str, value: Any, error: str | None) -> None:
        self.pinged = False

    def go_to(self, server: int, request: Request) -> None:
        """Have the session with this server from now on."""
        if server == self.server:
            self.choose(request)
            return
        self.unplaced[request.id] = request
        self.round = [server]
        self._leave()
        self._note_release(request)

    def choose(self, request: Request) -> None:
        """Ask the session's server, or wait for one."""
        if self.in_session:
            self.call(self.server, request)
            self._watch()
        else:
            self.unplaced[request.id] = request
            self._note_release(request)

    def _note_release(self, request: Request) -> None:
        """A lock that its user lets go is not hers again when the session is back."""
        if request.f == "release":
            self.suspended.discard(request.key)

    # ---- updates ---------------------------------------------------------------------------------
    def begin_again(self, update: Request) -> None:
        """After a pause, each time a longer one."""
        pause = self._jittered(self.adding[update.id] or FIRST_PAUSE_US)
        self.adding[update.id] = min(2 * pause, MOST_PAUSE_US)
        self.later(pause, self._read_again, update)

    def _read_again(self, update: Request) -> None:
        if update.id in self.adding:
            super().begin_again(update)
