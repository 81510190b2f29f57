"""The clients of one ZooKeeper server: ZooKeeper Programmer's Guide 3.8, "ZooKeeper Sessions" and
"Consistency Guarantees"; kazoo 2.8; of 3.8, NIOServerCnxn, LearnerSessionTracker, CommitProcessor.

Decides: what clients are told: answered, refused, or connection lost.
May not know: quorums, leaders; how a client elsewhere chooses its server
(capray/clients/zookeeper.py).

A session is created and closed by a transaction.
- It is first in, first out: a read waits for the writes before it on its session, not for another
  session's.
- The leader closes it when nothing was heard of its client for its time-out. Its server closes the
  connection as soon as it has applied that.
- A session that comes back is shown to the leader, which knows whether it lives.
- A lock is asked for once, and answered when the session is first in its line
  (policies/common/distributed_locks.py).

A node's own application has a client library beside its server, and speaks to that server only.
- Before the first connection it waits, as kazoo's start() does. Later, what is asked without a
  connection fails at once, and the library tries again each 0.1 to 0.3 s.
- When its server stops serving, a write on its way is of unknown outcome (CONNECTIONLOSS) and a
  read has failed.
- The measured clients had one session for reads and one for writes, or one for both. All operations
  of a node share them, so `Request.session` plays no part.
- Simplified, and why: its heart-beats are not messages of their own. A connected client's session
  counts as heard of in each of its server's answers to the leader's ping, which differs from a
  third of its time-out by less than expiry is rounded to.

A client on another machine begins its connection with `connect`, and is told its session, or 0
where that has expired. One that asks with [session, time-out] is told the time-out that it is
granted, too (processConnectRequest); 0 asks for the settings'. A server that does not serve
closes the connection at once.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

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
OWN = -1  # this node's own application
NOT_SERVING = "not serving"
LOST = "connection loss"
EXPIRED = "session expired"
DIFFERS = "bad version: the value differs"
NO_SUCH = "unimplemented"  # KeeperException.Code.UNIMPLEMENTED
UPDATES = {"write": SET, "cas": CHECK_AND_SET, "release": RELEASE}


class QueuedOperation:
    """An operation that waits on its session."""

    def __init__(self, session: Session, request: Request, done: bool) -> None:
        self.session = session
        self.request = request
        self.done = done  # it may be answered as soon as it is first in line
        self.error = ""  # why the leader refused it; "": it did not


class Session:
    """A client's connection to this server."""

    def __init__(self, client: int = OWN, starting: bool = False) -> None:
        self.client = client  # its machine
        self.id = 0  # 0: none yet, or expired
        self.asked_us: int | None = None  # the time-out that its client has named
        self.state = DOWN
        self.queue: deque[QueuedOperation] = deque()
        self.starting = starting  # before the first connection
        self.waiting: list[Request] = []  # for that


@mypyc_attr(allow_interpreted_subclasses=True)
class Clients:
    """The requests that this server's clients have under way."""

    def __init__(self, peer: ZooKeeper, starting: bool) -> None:
        settings = peer.settings
        self.peer = peer
        own = 2 if settings.sessions == "split" else 1
        self.sessions = [Session(OWN, starting) for _ in range(own)]
        self.visitors: dict[int, Session] = {}  # by the client's machine
        self.syncs = settings.read_mode == "sync"
        # request -> the entry of one that waits for the ensemble
        self.entries: dict[int, QueuedOperation] = {}
        self.opening: dict[int, Session] = {}  # by the request for it; an own one by its place
        self.heard: set[int] = set()  # visitors' sessions heard of since the leader last asked
        self.in_line: dict[tuple[int, str], int] = {}  # session, lock -> the request that waits
        self.leader = -1

    # ---- operations ------------------------------------------------------------------------------
    def ask(self, request: Request) -> None:
        """Take a request of the application on this node."""
        reads = request.f == "read"
        session = self.sessions[0 if reads else -1]
        if session.state == CONNECTED:
            self.serve(session, request, None if reads else SET)
        elif session.starting:
            session.waiting.append(request)
        else:
            self.peer.reply(request.id, "fail", None, NOT_SERVING)

    def call(self, client: int, request: Request) -> None:
        """The next packet of a connection from another machine."""
        peer, session = self.peer, self.visitors.get(client)
        if not peer.serving:
            peer.close(client)
        elif request.f == "connect":
            session = self.visitors[client] = Session(client)
            if isinstance(request.value, int):
                session.id = request.value
            else:
                session.id, session.asked_us = request.value
            self._connect(request.id, session)
        elif session is None or session.state != CONNECTED:
            peer.reply(request.id, "fail", None, LOST)
        else:
            self.heard.add(session.id)
            if request.f == "acquire":
                self.in_line[session.id, request.key] = request.id
                update = Forward(request.id, ACQUIRE, request.key, None, session.id)
                peer.send(self.leader, update)
            elif request.f in ("read", "ping") or request.f in UPDATES:
                self.serve(session, request, UPDATES.get(request.f))
            else:
                peer.reply(request.id, "fail", None, NO_SUCH)

    def serve(self, session: Session, request: Request, update: int | None) -> None:
        """Take what a connected session asks: an update of that kind, or (None) a read."""
        peer = self.peer
        if update is not None:
            peer.send(
                self.leader, Forward(request.id, update, request.key, request.value, session.id)
            )
            self._wait(session, request)
        elif self.syncs and peer.state != LEADING and request.f == "read":
            peer.send(self.leader, Sync(request.id))
            self._wait(session, request)
        elif session.queue:
            session.queue.append(QueuedOperation(session, request, True))
        else:
            self._answer(QueuedOperation(session, request, True))

    def _answer(self, entry: QueuedOperation) -> None:
        request = entry.request
        if entry.error:
            self.peer.reply(request.id, "fail", None, entry.error)
        else:
            value = self.peer.peek(request.key) if request.f == "read" else None
            self.peer.reply(request.id, "ok", value)

    def _wait(self, session: Session, request: Request) -> None:
        """Put a request behind those of its session until the ensemble has answered."""
        entry = self.entries[request.id] = QueuedOperation(session, request, False)
        session.queue.append(entry)

    def finished(self, request: int, error: str = "") -> None:
        """A write has been applied here, or refused (`error`), or a sync has come back: answer it,
        and what waited behind it."""
        entry = self.entries.pop(request, None)
        if entry is None:
            return
        entry.done, entry.error = True, error
        queue = entry.session.queue
        while queue and queue[0].done:
            self._answer(queue.popleft())

    # ---- sessions --------------------------------------------------------------------------------
    def start(self) -> None:
        """Try to connect this node's application, again and again."""
        settings = self.peer.settings
        pause = self.peer.stream.between(settings.client_retry_min_us, settings.client_retry_max_us)
        self.peer.later(pause, self.try_server)

    def try_server(self) -> None:
        """The library tries its server."""
        waiting = False
        for slot, session in enumerate(self.sessions):
            if session.state != CONNECTED:
                waiting = True
                if session.state == DOWN and self.peer.serving:
                    self._connect(slot, session)
        if waiting:
            self.start()

    def _connect(self, request: int, session: Session) -> None:
        """Ask the leader for a new session, or whether the old one is alive."""
        session.state = CONNECTING
        self.opening[request] = session
        if session.id:
            self.peer.send(self.leader, Revalidate(session.id))
        else:
            self.peer.send(self.leader, Forward(request, CREATE_SESSION, "", session.asked_us, 0))

    def _greet(self, request: int, session: Session, session_id: int) -> None:
        """Answer another machine's `connect`."""
        if session.asked_us is None:
            self.peer.reply(request, "ok", session_id)
        else:
            granted = self.peer.settings.granted_session_timeout_us(session.asked_us)
            self.peer.reply(request, "ok", [session_id, granted])

    def _connected(self, request: int, session: Session) -> None:
        del self.opening[request]
        session.state = CONNECTED
        if session.client != OWN:
            self.heard.add(session.id)
            self._greet(request, session, session.id)
            return
        session.starting = False
        waiting, session.waiting = session.waiting, []
        for one in waiting:
            self.ask(one)

    def revalidated(self, session_id: int, valid: bool) -> None:
        """The leader knows a session that has come back, or has closed it."""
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
                self._greet(request, session, 0)

    def applied(self, txn: Proposal, grants: list[Grant]) -> None:
        """A transaction about a lock or a session has been applied here."""
        if txn.op == CLOSE_SESSION:
            self._expired(txn.session)
        elif txn.node == self.peer.node and txn.op == RELEASE:
            self.finished(txn.id)
        elif txn.node == self.peer.node and txn.op == ERROR:
            self._refused(txn)
        elif txn.node == self.peer.node and txn.op == CREATE_SESSION and txn.id in self.opening:
            session = self.opening[txn.id]
            if not session.id:
                session.id = txn.zxid
                self._connected(txn.id, session)
        for grant in grants:
            request = self.in_line.pop((grant.owner, grant.key), None)
            if request is not None:
                self.peer.reply(request, "ok", grant.token)

    def _refused(self, txn: Proposal) -> None:
        """A request came to nothing; one for a lock waits in no session's queue."""
        if self.in_line.get((txn.session, txn.key)) == txn.id:
            del self.in_line[txn.session, txn.key]
            self.peer.reply(txn.id, "fail", None, txn.value)
        else:
            self.finished(txn.id, txn.value)

    def _expired(self, session_id: int) -> None:
        for slot, session in enumerate(self.sessions):
            if session.id == session_id:
                session.id = 0
                if session.state != DOWN:
                    self._drop(session, EXPIRED)
                    self._connect(slot, session)
                    self.start()
        for client in [at for at, one in self.visitors.items() if one.id == session_id]:
            self.peer.close(client)
            self.left(client)

    def disconnect(self) -> None:
        """The server stops serving: every connection is closed."""
        for session in self.sessions:
            self._drop(session, LOST)
        self.start()
        for client in list(self.visitors):
            self.peer.close(client)
            self.left(client)

    def left(self, client: int) -> None:
        """The connection with another machine is gone; its session lives on at the leader."""
        session = self.visitors.pop(client, None)
        if session is not None:
            self._drop(session, "")
            self.in_line = {at: one for at, one in self.in_line.items() if at[0] != session.id}

    def _drop(self, session: Session, why: str) -> None:
        """A connection is gone, with what waited on it; an own client is told why."""
        session.state = DOWN
        self.opening = {at: one for at, one in self.opening.items() if one is not session}
        queue, session.queue = session.queue, deque()
        for entry in queue:
            self.entries.pop(entry.request.id, None)
            if why:
                outcome = "fail" if entry.request.f == "read" else "info"
                self.peer.reply(entry.request.id, outcome, None, why)

    def live(self) -> tuple[int, ...]:
        """The own sessions that are connected, and the others that were heard of since this was
        last asked (the touch table)."""
        heard, self.heard = self.heard, set()
        own = [session.id for session in self.sessions if session.state == CONNECTED]
        return (*own, *sorted(heard))
