"""This library models kazoo 2.8 to 2.11, the Python client of ZooKeeper. It follows
ConnectionHandler in kazoo/protocol/connection.py.

- The client has one session, on one server at a time. The client tries the servers in random order
  (`_expand_client_hosts`) and then pauses for 0.06 to 0.14 s. After each further failed round, the
  pause grows by a factor of 1.2 to 2.8, up to an hour (KazooRetry with delay 0.1, backoff 2 and
  max_jitter 0.4, and `_RETRY_COMPAT_DEFAULTS`).
- A connection attempt may take as long as the session timeout (`_connect`). The session handshake
  may take the session timeout divided by the number of servers (`connect_timeout`).
- The handshake carries the zxid of the last response, so that a server that lags behind refuses
  the client. The client forgets that zxid only when it learns that its session has expired
  (`_read_response` and `KazooClient._reset`), so it never gets past servers that have lost data.
- The client sends a ping after it has been idle for a third of the granted timeout, minus up to 0.4
  s. The client disconnects if the ping gets no response within another such idle interval
  (`_connect_attempt`).
- When a connection is lost, pending reads fail and pending writes have an unknown outcome
  (`_notify_pending`). New requests wait for the next connection.
- The Counter recipe uses a read and a conditional write (kazoo/recipe/counter.py, `_change`). The
  recipe retries after a version conflict and also after a connection loss, so it can add twice.
- The application sees SUSPENDED when the connection is lost, and LOST when a server reports that
  the session has expired. With `trust_suspended`, a lock holder gives its lock up on SUSPENDED, as
  the documentation advises. Without `trust_suspended`, the holder gives its lock up only on LOST.

Simplifications:

- Watches are not modelled, so acquiring a lock is a single request.
"""

from typing import Any

from msgspec.structs import replace

from capray.policies.clients.base import DIFFERS, Library, Time
from capray.policies.clients.messages import Answer
from capray.replica.messages import Request, Settings

FIRST_PAUSE_US = 100_000
MOST_PAUSE_US = 3_600_000_000
JITTER_US = 400_000
TIMEOUT_US = 10_000_000  # KazooClient(timeout=10.0)
EXPIRED = "session expired"


class KazooSettings(Settings, frozen=True):
    """The settings of a kazoo client.

    session_timeout: The session timeout that the client requests, which the server keeps within its
        limits. By default the policy's `session_timeout` applies, and the client pings at least
        as often as with kazoo's default timeout of 10 s.
    trust_suspended: Whether a lock holder gives its lock up as soon as the connection is suspended.
        The default is true, as kazoo's documentation advises.
    """

    session_timeout_us: Time | None = None
    trust_suspended: bool = True


class Kazoo(Library):
    """The kazoo client, which keeps one ZooKeeper session and moves it between servers."""

    name = "zookeeper"
    claims = (
        "The client keeps one session, on one server at a time. It moves to the next server if the "
        "current server disconnects or stops responding (kazoo)."
    )
    Settings = KazooSettings
    increments = True
    broken = "connection loss"
    begins_again_after = (DIFFERS, broken, EXPIRED)

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.round: list[int] = []  # servers still to be tried in this round
        self.server = -1  # the server to which the client is connected or connecting
        self.session = 0
        self.last_zxid = 0
        self.requested_timeout_us: int = self.settings.session_timeout_us or TIMEOUT_US
        self.granted_us = self.requested_timeout_us  # the session timeout that the server granted
        self.in_session = False
        self.pinged = False
        self.pause_us = FIRST_PAUSE_US
        self.suspended: set[str] = set()  # locks to regain if the session survives

    def on_start(self) -> None:
        self._begin_round()

    # ---- finding a server ------------------------------------------------------------------------
    def _begin_round(self) -> None:
        left = list(self.servers)
        while left:
            self.round.append(left.pop(self.stream.below(len(left))))
        for server in self.round[1:]:
            if server in self.connected:  # kazoo keeps only one of the initial connections
                self.close(server)
                self.connected.discard(server)
        self._try_next()

    def _try_next(self) -> None:
        """Connect to the next server in the client's shuffled list of servers.

        After all servers have been tried, the client backs off and starts over with a new order.
        """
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
            self.later(self.requested_timeout_us, self._on_silence)

    def _jittered(self, pause_us: int) -> int:
        """Return `pause_us` with up to 40% of random jitter, as KazooRetry does."""
        return pause_us * (600 + self.stream.below(801)) // 1000

    def on_connected(self, peer: int) -> None:
        super().on_connected(peer)
        if peer == self.server and not self.in_session:
            self._greet()

    def _greet(self) -> None:
        """Send the handshake that opens a new ZooKeeper session or resumes the existing session."""
        handshake = [self.session, self.settings.session_timeout_us or 0, self.last_zxid]
        self.ask(self.server, "connect", self._greeted, handshake)
        self.later(self.requested_timeout_us // len(self.servers), self._on_silence)

    def _leave(self) -> None:
        """Close the connection to the current server, end its requests and try the next server."""
        self.connected.discard(self.server)
        self.close(self.server)
        self._lose()

    def _lose(self) -> None:
        """End the pending requests of a lost connection, and try the next server.

        Requests to acquire a lock stay pending. With the setting `trust_suspended`, the client
        stops using its locks until the session resumes, as kazoo advises for its state SUSPENDED.
        """
        self.cancel_later(self._on_silence)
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
        """Move to the next server if the current server has closed or refused the connection."""
        if server == self.server:
            self._lose()

    # ---- a session -------------------------------------------------------------------------------
    def _greeted(self, outcome: str, granted: Any, error: str | None) -> None:
        """Handle the response to a session handshake, and send the waiting requests if it
        succeeded.

        Otherwise the client tries the next server, and asks for a new session if the old one has
        expired.
        """
        if outcome == "ok" and granted[0]:
            self.session, self.granted_us = granted
            if not self.settings.session_timeout_us:
                self.granted_us = min(self.granted_us, TIMEOUT_US)
            self.in_session = True
            self.pinged = False
            self.pause_us = FIRST_PAUSE_US
            self._watch()
            self.regain_locks(self.suspended)
            self.suspended.clear()
            # the session keeps its position in each lock's queue
            for request in [*self.in_line(), *self.take_unplaced()]:
                self.call(self.server, request)
            return
        if outcome == "ok":
            self.session = 0
            self.last_zxid = 0
            self.suspended.clear()
            self.lose_locks(EXPIRED)
            for request in self.take_unplaced():
                self.tell(request, "fail", None, EXPIRED)
        self._leave()

    def on_message(self, src: int, message: Any) -> None:
        """Note the server's zxid in a response, unless it answers a ping, and handle the response."""
        if type(message) is Answer and isinstance(message.value, dict) and "zxid" in message.value:
            if message.id > 0 and src == self.server:
                self.last_zxid = message.value["zxid"]
            message = replace(message, value=message.value["value"])
        super().on_message(src, message)

    def _watch(self) -> None:
        """Restart the idle timer, which fires after about a third of the session timeout."""
        third = self.granted_us // 3
        self.later(max(third - self.stream.below(JITTER_US), 1000), self._on_silence)

    def _on_silence(self) -> None:
        """Ping the server if the session is idle, or try the next server after a timeout.

        The timeout can be that of a ping, a session handshake or a connection attempt.
        """
        if self.in_session and not self.pinged:
            self.pinged = True
            self.ask(self.server, "ping", self._answered)
            self._watch()
        else:
            self._leave()

    def _answered(self, outcome: str, value: Any, error: str | None) -> None:
        self.pinged = False

    def go_to(self, server: int, request: Request) -> None:
        """Move the session to `server` if it is elsewhere, and send the request there."""
        if server == self.server:
            self.choose(request)
            return
        self.unplaced[request.id] = request
        self.round = [server]
        self._leave()
        self._note_release(request)

    def choose(self, request: Request) -> None:
        """Send a request to the session's server, or queue it until a session is established."""
        if self.in_session:
            self.call(self.server, request)
            self._watch()
        else:
            self.unplaced[request.id] = request
            self._note_release(request)

    def _note_release(self, request: Request) -> None:
        """Forget a lock if `request` releases it while the client is disconnected.

        Otherwise the client would consider itself the lock's holder again when its session resumes.
        """
        if request.f == "release":
            self.suspended.discard(request.key)

    # ---- updates ---------------------------------------------------------------------------------
    def begin_again(self, update: Request) -> None:
        """Retry a counter's increment (a read and a conditional write) with exponential backoff."""
        pause = self._jittered(self.adding[update.id] or FIRST_PAUSE_US)
        self.adding[update.id] = min(2 * pause, MOST_PAUSE_US)
        self.later(pause, self._read_again, update)

    def _read_again(self, update: Request) -> None:
        if update.id in self.adding:
            super().begin_again(update)


LIBRARIES = (Kazoo,)
