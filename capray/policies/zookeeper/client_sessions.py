"""The client sessions of one ZooKeeper server.

The sources are "ZooKeeper Sessions" and "Consistency Guarantees" in the Programmer's Guide,
NIOServerCnxn, LearnerSessionTracker and CommitProcessor of version 3.8, and kazoo 2.8.

Sessions are created and closed by transactions, except for the local sessions of read_only_mode.py.
They follow these rules:

- A session is FIFO, so a read waits for earlier writes of the same session.
- The leader closes a session whose client was silent for the session timeout. The client's server
  closes the connection when it applies that transaction.
- When a client reconnects, its server asks the leader whether the session is still alive.
- A server refuses a client that has seen a later zxid than the server has applied, so that the
  client's reads never go back in time (ZooKeeperServer.processConnectRequest). A client sees only
  the zxids of transactions, whereas a real leader also shows the zxid that begins its epoch.
- A lock request gets its response when the session is first in the lock's queue
  (policies/common/distributed_locks.py).

The client on a server's own node talks only to that server:

- Requests wait for the first connection, as in kazoo's start(). Later, a request without a
  connection fails at once, and the client reconnects every 0.1 to 0.3 s.
- If the server stops serving, a pending write has an unknown outcome (CONNECTIONLOSS), and a
  pending read fails.
- All operations of the node share one or two sessions, so `Request.session` is not used.
- The client sends no heartbeats. While it is connected, its server reports the session as alive in
  each response to the leader's ping. The difference is smaller than the rounding of expiry times.

A remote client (client_library.py) starts with a `connect` request. The response is the
session id, or 0 if the session has expired. A client that sends [session, timeout] also receives
the granted timeout (processConnectRequest). If a client sends [session, timeout, last zxid], the
value of each later response comes together with the server's zxid, as in the real ReplyHeader. A
server that is not serving closes the connection at once.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Any

from mypy_extensions import mypyc_attr

from capray.policies.common.distributed_locks import Grant
from capray.policies.zookeeper.zab_messages import (
    ACQUIRE,
    CHECK_AND_SET,
    CLOSE_SESSION,
    CREATE_SESSION,
    ERROR,
    LEADING,
    RELEASE,
    SET,
    Forward,
    Proposal,
    Revalidate,
    Sync,
)
from capray.replica import Request

if TYPE_CHECKING:
    from capray.policies.zookeeper.replica import ZooKeeper

DOWN, CONNECTING, CONNECTED = range(3)
OWN = -1  # the client number of the application on this node
NOT_SERVING = "not serving"
LOST = "connection loss"
EXPIRED = "session expired"
DIFFERS = "bad version: the value differs"
NO_SUCH = "unimplemented"  # KeeperException.Code.UNIMPLEMENTED
UPDATES = {"write": SET, "cas": CHECK_AND_SET, "release": RELEASE}


class QueuedOperation:
    """A client request in a session's FIFO queue."""

    def __init__(self, session: Session, request: Request, done: bool) -> None:
        self.session = session
        self.request = request
        self.done = done  # whether the response can be sent once it is first in the queue
        self.error = ""  # the leader's error, or an empty string


class Session:
    """A client's session and its connection to this server."""

    def __init__(self, client: int = OWN, starting: bool = False) -> None:
        self.client = client  # the client's host number, or OWN
        self.id = 0  # 0 before the session is created and after it has expired
        self.requested_timeout_us: int | None = None  # the timeout that the client requested
        self.last_zxid = 0  # the newest zxid that the client has seen
        self.wants_zxids = False  # whether responses to a remote client carry the server's zxid
        self.state = DOWN
        self.queue: deque[QueuedOperation] = deque()
        self.starting = starting  # true until the first connection
        self.waiting: list[Request] = []  # the requests that wait for the first connection


@mypyc_attr(allow_interpreted_subclasses=True)
class Clients:
    """The sessions and the unfinished requests of one server's clients."""

    def __init__(self, peer: ZooKeeper, starting: bool) -> None:
        settings = peer.settings
        self.peer = peer
        local_count = 2 if settings.sessions == "split" else 1
        self.sessions = [Session(OWN, starting) for _ in range(local_count)]
        self.remote_sessions: dict[int, Session] = {}  # by the remote client's host number
        self.syncs = settings.read_mode == "sync"
        # request id -> a request that waits for the leader
        self.entries: dict[int, QueuedOperation] = {}
        # The sessions that are connecting, by request id or, for the local client, by index.
        self.opening: dict[int, Session] = {}
        # remote sessions that were active since the leader's last ping
        self.heard: set[int] = set()
        # (session, lock) -> the id of the request that waits for the lock
        self.lock_requests: dict[tuple[int, str], int] = {}
        self.leader = -1
        self.is_read_only = False  # whether the server serves reads although it has no leader

    def on_election_start(self) -> None:
        """Do nothing, because only the read-only mode serves clients during an election."""

    def on_election_end(self) -> None:
        """Do nothing, because the clients stay disconnected until the server has synchronized."""

    # ---- operations ------------------------------------------------------------------------------
    def on_local_request(self, request: Request) -> None:
        """Handle a request from the client on this server's own node."""
        is_read = request.f == "read"
        session = self.sessions[0 if is_read else -1]
        if session.state == CONNECTED:
            self.serve(session, request, None if is_read else SET)
        elif session.starting:
            session.waiting.append(request)
        else:
            self.peer.reply(request.id, "fail", None, NOT_SERVING)

    def on_remote_request(self, client: int, request: Request) -> None:
        """Handle a request from the remote client `client`."""
        peer = self.peer
        session = self.remote_sessions.get(client)
        if not peer.serving:
            peer.close(client)
        elif request.f == "connect":
            self._on_handshake(client, request)
        elif session is None or session.state != CONNECTED:
            peer.reply(request.id, "fail", None, LOST)
        else:
            self.heard.add(session.id)
            if request.f == "acquire":
                self.lock_requests[session.id, request.key] = request.id
                update = Forward(request.id, ACQUIRE, request.key, None, session.id)
                peer.send(self.leader, update)
            elif request.f in ("read", "ping") or request.f in UPDATES:
                self.serve(session, request, UPDATES.get(request.f))
            else:
                peer.reply(request.id, "fail", None, NO_SUCH)

    def _on_handshake(self, client: int, request: Request) -> None:
        """Open or resume a remote client's session, or hang up if the client is ahead."""
        session = Session(client)
        if isinstance(request.value, int):
            session.id = request.value
        else:
            session.id, session.requested_timeout_us = request.value[:2]
            session.wants_zxids = len(request.value) > 2
            session.last_zxid = request.value[2] if session.wants_zxids else 0
        if self._is_ahead(session):
            self.peer.close(client)
        else:
            self.remote_sessions[client] = session
            self._connect(request.id, session)

    def _is_ahead(self, session: Session) -> bool:
        """Return whether a client has seen a transaction that this server has not applied."""
        return session.last_zxid > self.peer.db.last_applied_zxid()

    def serve(self, session: Session, request: Request, update: int | None) -> None:
        """Forward a session's write to the leader, or serve its read in FIFO order.

        `update` is the kind of write, such as `SET` or `CHECK_AND_SET`, or None for a read.
        """
        peer = self.peer
        if update is not None:
            forward = Forward(request.id, update, request.key, request.value, session.id)
            peer.send(self.leader, forward)
            self._await_leader(session, request)
        elif self.syncs and peer.state != LEADING and request.f == "read":
            peer.send(self.leader, Sync(request.id))
            self._await_leader(session, request)
        elif session.queue:
            session.queue.append(QueuedOperation(session, request, True))
        else:
            self._respond(QueuedOperation(session, request, True))

    def _respond(self, entry: QueuedOperation) -> None:
        request = entry.request
        value = self.peer.peek(request.key) if request.f == "read" and not entry.error else None
        self._reply(entry.session, request.id, value, entry.error)

    def _reply(self, session: Session, request: int, value: Any, error: str = "") -> None:
        """Send a response, from which the client also learns this server's zxid."""
        session.last_zxid = self.peer.db.last_applied_zxid()
        if session.wants_zxids:
            value = {"zxid": session.last_zxid, "value": value}
        self.peer.reply(request, "fail" if error else "ok", value, error or None)

    def _await_leader(self, session: Session, request: Request) -> None:
        """Queue a request in its session until the leader's result arrives."""
        entry = self.entries[request.id] = QueuedOperation(session, request, False)
        session.queue.append(entry)

    def finished(self, request: int, error: str = "") -> None:
        """Mark a write or a sync() as complete, and send the responses that it was holding up.

        A session's responses are sent in the order of its requests.
        """
        entry = self.entries.pop(request, None)
        if entry is None:
            return
        entry.done = True
        entry.error = error
        queue = entry.session.queue
        while queue and queue[0].done:
            self._respond(queue.popleft())

    # ---- sessions --------------------------------------------------------------------------------
    def start(self) -> None:
        """Make the client on this server's node try to connect after a random pause."""
        settings = self.peer.settings
        pause = self.peer.stream.between(settings.client_retry_min_us, settings.client_retry_max_us)
        self.peer.later(pause, self.try_server)

    def try_server(self) -> None:
        """Connect the sessions of this node's own client, and retry until all are connected."""
        needs_retry = False
        is_open = self.peer.serving or self.is_read_only
        for slot, session in enumerate(self.sessions):
            if session.state != CONNECTED:
                needs_retry = True
                if session.state == DOWN and is_open and not self._is_ahead(session):
                    self._connect(slot, session)
        if needs_retry:
            self.start()

    def _connect(self, request: int, session: Session) -> None:
        """Ask the leader to create a session, or to confirm that an existing session is alive."""
        session.state = CONNECTING
        self.opening[request] = session
        if session.id:
            self.peer.send(self.leader, Revalidate(session.id))
        else:
            create = Forward(request, CREATE_SESSION, "", session.requested_timeout_us, 0)
            self.peer.send(self.leader, create)

    def _respond_to_connect(self, request: int, session: Session, session_id: int) -> None:
        """Respond to a remote client's `connect` request with its session id."""
        if session.requested_timeout_us is None:
            self.peer.reply(request, "ok", session_id)
        else:
            granted = self.peer.settings.granted_session_timeout_us(session.requested_timeout_us)
            self.peer.reply(request, "ok", [session_id, granted])

    def _connected(self, request: int, session: Session) -> None:
        """Mark a session as connected, and handle the requests that waited for the connection."""
        del self.opening[request]
        session.state = CONNECTED
        if session.client != OWN:
            self.heard.add(session.id)
            self._respond_to_connect(request, session, session.id)
            return
        session.starting = False
        waiting = session.waiting
        session.waiting = []
        for queued_request in waiting:
            self.on_local_request(queued_request)

    def revalidated(self, session_id: int, valid: bool) -> None:
        """Complete a reconnection after the leader has said whether the session is still alive."""
        for request, session in list(self.opening.items()):
            if session.id != session_id:
                continue
            if valid:
                self._connected(request, session)
            elif session.client == OWN:
                session.id = 0
                self._connect(request, session)
            else:
                del self.opening[request]
                self._respond_to_connect(request, session, 0)

    def applied(self, txn: Proposal, grants: list[Grant]) -> None:
        """Notify this server's clients of an applied transaction that is not a plain write.

        Such a transaction creates or closes a session, acquires or releases a lock, or carries an
        error. `grants` lists the locks that the transaction has granted.
        """
        if txn.op == CLOSE_SESSION:
            self._close_expired_session(txn.session)
        elif txn.node == self.peer.node and txn.op == RELEASE:
            self.finished(txn.id)
        elif txn.node == self.peer.node and txn.op == ERROR:
            self._report_rejection(txn)
        elif txn.node == self.peer.node and txn.op == CREATE_SESSION and txn.id in self.opening:
            session = self.opening[txn.id]
            if not session.id:
                session.id = txn.zxid
                self._connected(txn.id, session)
        for grant in grants:
            request = self.lock_requests.pop((grant.owner, grant.key), None)
            if request is not None:
                owners = (it for it in self.remote_sessions.values() if it.id == grant.owner)
                self._reply(next(owners, Session()), request, grant.token)

    def _report_rejection(self, txn: Proposal) -> None:
        """Fail the client's request that the leader has rejected with an error transaction."""
        # A lock request waits outside the session's queue.
        if self.lock_requests.get((txn.session, txn.key)) == txn.id:
            del self.lock_requests[txn.session, txn.key]
            self.peer.reply(txn.id, "fail", None, txn.value)
        else:
            self.finished(txn.id, txn.value)

    def _close_expired_session(self, session_id: int) -> None:
        """Disconnect the client of an expired session. A local client opens a new session."""
        for slot, session in enumerate(self.sessions):
            if session.id == session_id:
                session.id = 0
                if session.state != DOWN:
                    self._disconnect_session(session, EXPIRED)
                    self._connect(slot, session)
                    self.start()
        expired = [host for host, remote in self.remote_sessions.items() if remote.id == session_id]
        for client in expired:
            self.peer.close(client)
            self.on_hang_up(client)

    def disconnect(self) -> None:
        """Close all client connections, because this server has stopped serving."""
        for session in self.sessions:
            self._disconnect_session(session, LOST)
        self.start()
        for client in list(self.remote_sessions):
            self.peer.close(client)
            self.on_hang_up(client)

    def on_hang_up(self, client: int) -> None:
        """Forget a remote client's closed connection. Its session stays alive on the leader."""
        session = self.remote_sessions.pop(client, None)
        if session is not None:
            self._disconnect_session(session, "")
            self.lock_requests = {
                lock: request
                for lock, request in self.lock_requests.items()
                if lock[0] != session.id
            }

    def _disconnect_session(self, session: Session, why: str) -> None:
        """Disconnect a session and discard its queued requests.

        If `why` is not empty, each request gets that error. A read then fails, and any other
        request has an unknown outcome.
        """
        session.state = DOWN
        self.opening = {
            request: opening for request, opening in self.opening.items() if opening is not session
        }
        queue = session.queue
        session.queue = deque()
        for entry in queue:
            self.entries.pop(entry.request.id, None)
            if why:
                outcome = "fail" if entry.request.f == "read" else "info"
                self.peer.reply(entry.request.id, outcome, None, why)

    def live(self) -> tuple[int, ...]:
        """Return the ids of the sessions that the leader should keep alive.

        These are the connected local sessions, and the remote sessions that have sent a request
        since the previous call.
        """
        heard = self.heard
        self.heard = set()
        own = [session.id for session in self.sessions if session.state == CONNECTED]
        return (*own, *sorted(heard))
