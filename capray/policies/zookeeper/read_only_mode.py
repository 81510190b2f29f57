"""ZooKeeper's read-only mode, in which a server without a quorum serves reads, and local sessions.

The sources are QuorumPeer.run, ReadOnlyZooKeeperServer, ReadOnlyRequestProcessor,
LearnerSessionTracker and ZooKeeperServer of version 3.8, and ConnectionHandler of kazoo 2.11. With
the setting `read_only_mode`, the two classes of this module replace their base classes.

- A voter or an observer becomes read-only after it has looked for a leader for one tick, and at
  least 2 s. When the election ends, it closes every connection before it synchronizes
  (QuorumPeer.run).
- Writes and sync() fail with NOTREADONLY (ReadOnlyRequestProcessor.run).
- Reads return the server's whole log, which includes uncommitted writes. A server applies its log
  whenever it leaves a role or starts (ZooKeeperServer.shutdown, ZKDatabase.fastForwardDataBase and
  loadDataBase). A later leader can roll those writes back.
- A read-only server can neither create nor renew a global session, so all sessions are local
  (ReadOnlyZooKeeperServer.validateSession). A server creates a local session without the leader,
  which accepts the session's writes without knowing it (FollowerRequestProcessor.run,
  LeaderSessionTracker.checkSession).
- Each role has a session tracker of its own, so local sessions end with the role
  (createSessionTracker). The client's first handshake reports the expiry, and its next attempt
  opens a new session (kazoo's `_connect_attempt`).
- The server compares zxids before it looks at the session (ZooKeeperServer.processConnectRequest).
  A client that has seen a rolled-back write is therefore refused until its server has applied a
  write of the new leader.

A local session never times out here, because its client runs on the server's own node.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from capray.policies.zookeeper.client_sessions import DOWN, Clients, Session
from capray.policies.zookeeper.zab_log import Applied, Database, Discarded
from capray.policies.zookeeper.zab_messages import LOCAL_SESSION, SET, Proposal, Snap
from capray.replica import Request

if TYPE_CHECKING:
    from capray.policies.zookeeper.replica import ZooKeeper

NOT_READ_ONLY = "not a read-only call"  # KeeperException.Code.NOTREADONLY


class FastForwardDatabase(Database):
    """A database that can show the logged writes before they are known to be committed.

    Those writes are kept apart from the tree, so Zab works on committed transactions as usual. The
    trial's record gets each write once, and learns of its rollback.
    """

    def __init__(self, keep: int, applied: Applied, discarded: Discarded, on_disk: bool) -> None:
        super().__init__(keep, self._report_commit, discarded, on_disk)
        self.report_applied = applied
        self.early_writes: dict[str, list[Proposal]] = {}  # by key, oldest first
        self.early_zxid = 0  # the end of the log at the last fast-forward, or 0 after a rollback

    def fast_forward(self) -> None:
        """Show every write of the log to readers."""
        self.early_zxid = self.last_zxid()
        for txn in self.log[self.done :]:
            if txn.op != SET:
                continue
            shown = self.entry(txn.key)
            if shown is None or shown[0] < txn.zxid:
                self.early_writes.setdefault(txn.key, []).append(txn)
                self.report_applied(txn.key, txn.value, (txn.zxid,), shown[1:] if shown else ())

    def entry(self, key: str) -> tuple[int, Any] | None:
        writes = self.early_writes.get(key)
        return (writes[-1].zxid, writes[-1].value) if writes else super().entry(key)

    def last_applied_zxid(self) -> int:
        return max(super().last_applied_zxid(), self.early_zxid)

    def truncate(self, zxid: int) -> None:
        self._roll_back_after(zxid)
        super().truncate(zxid)

    def replace(self, snap: Snap) -> None:
        self._roll_back_after(snap.zxid)
        super().replace(snap)
        self._roll_back_after(0)  # The snapshot neither has nor overwrites the remaining writes.

    def recover(self, journal: list[Any]) -> dict[str, Any]:
        stored = super().recover(journal)
        self.fast_forward()
        return stored

    def _roll_back_after(self, zxid: int) -> None:
        """Hide the early writes after `zxid`, and report them as discarded."""
        self.early_zxid = 0
        for writes in self.early_writes.values():
            while writes and writes[-1].zxid > zxid:
                txn = writes.pop()
                self.on_discarded(txn.key, txn.value, (txn.zxid,))

    def _report_commit(
        self, key: str, value: Any, order: tuple[int, ...], superseded: tuple[Any, ...]
    ) -> None:
        """Report a write that has reached the tree, unless a fast-forward has reported it."""
        writes = self.early_writes.pop(key, [])
        if any(txn.zxid == order[0] for txn in writes):
            self.early_writes[key] = [txn for txn in writes if txn.zxid > order[0]]
        else:
            self.report_applied(key, value, order, (writes[-1].value,) if writes else superseded)


class ReadOnlyClients(Clients):
    """The local sessions of the client on a server's own node, which accepts a read-only server."""

    def __init__(self, peer: ZooKeeper, starting: bool, db: FastForwardDatabase) -> None:
        super().__init__(peer, starting)
        self.db = db

    def on_election_start(self) -> None:
        self.on_election_end()  # A restart for a new configuration interrupts an election.
        self.peer.later(self.peer.settings.read_only_delay_us(), self._become_read_only)

    def on_election_end(self) -> None:
        self.peer.cancel_later(self._become_read_only)
        if self.is_read_only:
            self.is_read_only = False
            self.disconnect()

    def _become_read_only(self) -> None:
        self.db.fast_forward()
        self.is_read_only = True

    def serve(self, session: Session, request: Request, update: int | None) -> None:
        if self.is_read_only and (update is not None or self.syncs):
            self._reply(session, request.id, None, NOT_READ_ONLY)
        else:
            super().serve(session, request, update)

    def _connect(self, request: int, session: Session) -> None:
        """Open a local session, or let the client find out that its previous session has ended."""
        if not session.id:
            session.id = LOCAL_SESSION
            self.opening[request] = session
            self._connected(request, session)
        elif self.is_read_only:
            self._expire(session)
        else:  # The session could be a global one (LearnerZooKeeperServer.revalidateSession).
            super()._connect(request, session)

    def revalidated(self, session_id: int, valid: bool) -> None:
        """Expire the reconnecting sessions, because the leader knows no local session."""
        for session in self.opening.values():
            self._expire(session)
        self.opening.clear()

    def _expire(self, session: Session) -> None:
        """Make the client forget its session and its last zxid, as KazooClient._reset does."""
        session.state = DOWN
        session.id = 0
        session.last_zxid = 0
