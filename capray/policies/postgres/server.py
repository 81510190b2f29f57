"""A PostgreSQL 15 server: its role, its WAL, and what promotion, rewind and recovery do to both.

The `postgres` and `patroni` policies forward messages to a `Server` and decide when to promote it.
The server has four parts: `sessions` executes queries and commits, `senders` streams WAL to
standbys, `receiver` streams WAL from the upstream server, and `replay` applies that WAL.

A fast shutdown ends all sessions at once. A primary then writes a checkpoint, and waits until each
connected standby has flushed all of the WAL or has been silent for wal_sender_timeout (walsender.c,
WalSndDone and WalSndCheckTimeOut). An immediate shutdown waits for nothing.

As simplifications, LSNs count records, and `Server.rewind` takes no time. A node has one journal, so
with `fsync = off` a sync by an etcd member on the same node also syncs the WAL.
Sources: PostgreSQL manual 27.2 (log shipping), 27.3 (failover), 26.3.5 (timelines), and pg_rewind.
"""

from collections.abc import Callable
from typing import Any

from capray.policies.common.sql_driver import READ_ONLY, REFUSED, TERMINATED
from capray.policies.common.sql_messages import Cancel, Ready, Result, Select, Startup, Update
from capray.policies.common.timer_phases import time_to_writeback_us
from capray.policies.postgres import wal
from capray.policies.postgres.advisory import AdvisoryLocks
from capray.policies.postgres.commit_path import CALLER, Sessions
from capray.policies.postgres.receiver import IDLE, STREAMS, Receiver
from capray.policies.postgres.replay import Replay
from capray.policies.postgres.row_locks import Write
from capray.policies.postgres.senders import Obstacle, Senders
from capray.policies.postgres.server_settings import ServerSettings
from capray.policies.postgres.standby_names import Names
from capray.policies.postgres.wal import (
    CHECKPOINT,
    NO_ROW,
    VACUUM,
    Entry,
    Fork,
    Keepalive,
    Log,
    StartReplication,
    Status,
    Wal,
    wal_connection_name,
)
from capray.replica import Message, Replica, Request, messages_in
from capray.replica.validation import call_connection_handler

PRIMARY, STANDBY, PROMOTING = "leader", "follower", "promoting"
STOPPING, STOPPED = "stopping", "stopped"
SHUT_DOWN = "terminating connection due to administrator command"
WAL_FULL = "PANIC: could not write to the WAL: No space left on device"
READ_WRITE = "read-write"  # the `level` of a request whose client needs a primary
ROW = "row"  # the value of an `acquire` that uses SELECT ... FOR UPDATE and no advisory lock
# The time from a start to the first query, in four restarts of an almost empty PostgreSQL 15.18.
START_US = 100_000
MESSAGES = (*messages_in("capray.policies.common.sql_messages"), *wal.MESSAGES)


class Server:
    """The state and message handlers of one PostgreSQL server."""

    def __init__(self, owner: Replica, settings: ServerSettings, began: Callable[[], None]) -> None:
        """`began` is called each time that the server starts to act in a role."""
        self.owner = owner
        self.began = began
        self.settings = settings
        self.state = ""
        self.process = ""  # STOPPING or STOPPED from a shutdown on, while `state` is empty
        self.was_primary = False  # whether the server was the primary when it was stopped
        self.on_stopped: Callable[[], None] = lambda: None  # called when a shutdown is complete
        self.clients: set[int] = set()  # the remote clients that are connected
        self.upstream = -1  # the server that this standby follows
        # whether this server was promoted and no standby has connected since
        self.alone = False
        self.names: Names | None = settings.names  # the configured synchronous_standby_names
        self.log = Log()
        self.flushed = 0  # the last LSN that is on disk
        self.is_writeback_due = False
        self.is_empty = False  # the server has no data and is not running
        self.is_new = False  # no WAL has arrived since the base backup
        # the connections of client pools, as (node, name), some of which may be closed by now
        self.pooled: dict[tuple[int, str], None] = {}
        self.senders = Senders(self)
        self.sessions = Sessions(self)
        self.advisory = AdvisoryLocks(owner)
        self.receiver = Receiver(self)
        self.replay = Replay(self)
        self.handlers: dict[type[Message], Callable[[int, Any], None]] = {
            Select: self._on_query,
            Update: self._on_query,
            Cancel: self.sessions.cancel,
            Startup: self._on_startup,
            StartReplication: self._on_start_replication,
            Wal: self._on_wal,
            Status: self._on_status,
            Keepalive: self._on_keepalive,
            **self.sessions.database.handlers,
        }

    # ---- roles and recovery ----------------------------------------------------------------------
    @property
    def is_primary(self) -> bool:
        """Whether this server accepts writes."""
        return self.state == PRIMARY

    def peek(self, key: str) -> Any:
        """Return the visible value of a single key or of a row in the transactions' table."""
        value = self.log.value(key)
        return self.sessions.database.peek(key) if value is None else value

    def take_first_role(self) -> None:
        """Set the role that the settings give this server at the start of the trial."""
        first = self.settings.server
        leads = self.owner.node == first
        self.state, self.upstream = (PRIMARY, -1) if leads else (STANDBY, first)
        if leads:
            self.pooled = {(node, ""): None for node in range(self.owner.nodes)}

    def begin(self) -> None:
        """Announce the current role, and start to act as a primary or as a standby."""
        self.owner.role(self.state)
        self.senders.rejections.clear()
        if self.state == PRIMARY:
            self._serve()
        else:
            self.receiver.follow()
        self.began()

    def _serve(self) -> None:
        """Apply synchronous_standby_names on a new primary, and schedule its VACUUM."""
        excused = self.alone and not self.settings.keeps_names
        self.senders.require(None if excused else self.names)
        until_vacuum = self.settings.vacuum_at_us - self.owner.elapsed
        if until_vacuum > 0:
            self.owner.later(until_vacuum, self._vacuum)

    def promote(self) -> None:
        """Promote a standby (pg_promote).

        A new timeline begins. Once that is on disk, the received WAL is replayed and the server
        becomes the primary.
        """
        if self.state == STANDBY:
            self.receiver.stop()
            self.state, self.alone = PROMOTING, True
            timeline = self.log.fork()
            self.persist(("promoted", timeline, None))
            self.owner.when_synced(self.on_disk, timeline, self.log.lsn)

    def _promoted(self) -> None:
        self.replay.finish()
        self.state = PRIMARY
        self.begin()

    def rewind(self, timeline: int, forks: tuple[Fork, ...], upstream: int) -> None:
        """Run pg_rewind and follow `upstream`. All sessions end, and diverged records are
        dropped.
        """
        self.end_sessions()  # pg_rewind needs a stopped server.
        if self.is_primary:
            self._disconnect_remote_clients()
        # unwritten records were never sent, so the new primary has none of them
        self.sessions.unwritten = 0
        shared = min(fork for later, fork in forks if later > self.log.timeline)
        # Show the commits that reached the standby although its acknowledgement never arrived.
        self.sessions.show_up_to(shared)
        for key, value, order in self.log.rewind(timeline, forks, self.log.lsn):
            self.owner.discarded(key, value, order)
        self.state, self.alone, self.upstream = STANDBY, False, upstream
        self._all_is_applied()
        self.persist(("follows", timeline, (forks, upstream)))
        self.begin()

    def copy_branch(
        self, timeline: int, forks: tuple[Fork, ...], records: tuple[Entry, ...] | None = None
    ) -> None:
        """Run pg_rewind against a primary with this timeline, history and WAL.

        The records after the last common ancestor are dropped. The real pg_rewind cannot always
        go back to an older timeline, but here it always succeeds. Without `records`,
        the primary must be on a later timeline, because only its forks are compared.
        """
        if records is None:
            keep = min(self.log.lsn, *(lsn for later, lsn in forks if later > self.log.timeline))
        else:
            keep = self.log.common_ancestor(forks, records)
        for key, value, order in self.log.cut(keep, self.log.lsn):
            self.owner.discarded(key, value, order)
        self.log.timeline, self.log.forks = timeline, forks
        self._all_is_applied()
        self.owner.persist(("rewound", timeline, (forks, keep)))

    def follow(self, upstream: int) -> None:
        """Point a standby's primary_conninfo at `upstream` (-1: no server), and reload."""
        if self.state == STANDBY and upstream != self.upstream:
            self._change("role", 0, (STANDBY, upstream), sync=False)
            self.receiver.follow()

    def lose_data(self) -> None:
        """Mark the server as empty, because its host has booted with an empty disk."""
        self._change("empty", 0, None)

    def take_copy(self, timeline: int, forks: tuple[Fork, ...], records: tuple[Entry, ...]) -> None:
        """Replace this server's data with a base backup."""
        self._change("copy", timeline, (forks, records))
        self._show_all()
        self.is_new = True

    def stand_by(self, upstream: int) -> None:
        """Start as a standby of `upstream`."""
        self._change("role", 0, (STANDBY, upstream))
        self.begin()

    def _all_is_applied(self) -> None:
        self.flushed = self.replay.applied = self.log.lsn
        self.replay.busy = False

    def restart(self, journal: list[Any]) -> None:
        """Recover from the journal. Commits that were waiting for a standby become visible."""
        for record in journal:
            self.recover(*record)
        self._show_all()

    def _show_all(self) -> None:
        """Make the whole WAL visible, and report the resulting values to the trial's record."""
        last: dict[str, tuple[Any, ...]] = {}
        for lsn in range(1, self.log.lsn + 1):
            if self.log.entries[lsn - 1][1] != NO_ROW:
                last[self.log.entries[lsn - 1][1]] = self.log.show(lsn)[1]
        for key, (timeline, lsn, value) in self.log.rows.items():
            self.owner.applied(key, value, (timeline, lsn), last[key])
        self.sessions.show_transactions(self.log.lsn)
        self._all_is_applied()

    def _change(self, what: str, timeline: int, body: Any, sync: bool = True) -> None:
        """Apply a change of the role or the data, and write the change to the journal."""
        self.recover(what, timeline, body)
        self.persist((what, timeline, body), sync)

    def recover(self, what: str, timeline: int, body: Any) -> None:
        """Apply one journal record to the server's state."""
        if what == "wal":
            self.log.entries.append(body)
        elif what == "promoted":
            self.log.fork()
            self.state, self.alone = PRIMARY, True
        elif what == "writeback":
            pass
        elif what == "joined":
            self.alone = False
        elif what == "role":
            self.state, self.upstream = body
        elif what == "empty":
            self.state, self.upstream, self.is_empty = "", -1, True
        elif what == "copy":
            self.is_empty = False
            self.log.copy(timeline, *body)
        elif what == "rewound":
            forks, keep = body
            self.log.copy(timeline, forks, self.log.entries[:keep])
            self.state, self.alone, self.upstream = STANDBY, False, -1
        else:
            forks, self.upstream = body
            self.log.rewind(timeline, forks, 0)
            self.state, self.alone = STANDBY, False

    # ---- shutdown --------------------------------------------------------------------------------
    def stop(self, fast: bool, error: str = TERMINATED) -> None:
        """Begin a fast or an immediate shutdown (pg_ctl stop), unless the server is not running.

        Open queries get `error`. Until `on_stopped` is called, the owner must call
        `look_whether_stopped` after each message, timer and lost connection.
        """
        if self.process:
            return
        self.was_primary = self.state == PRIMARY
        self.end_sessions(error)
        self._disconnect_remote_clients()
        self.sessions.show_up_to(self.log.lsn)
        self.receiver.stop()
        self.replay.busy = False
        self.owner.cancel_later(self.replay.advance)
        self.process, self.state, self.upstream = STOPPING, "", -1
        self.owner.role("down")
        if fast and self.was_primary:
            self.sessions.note(CHECKPOINT)
        else:
            self.sessions.lose_unwritten()
            self._stopped()

    def crash(self, error: str = TERMINATED) -> None:
        """Kill the postmaster of a running server, which ends all its sessions with `error`."""
        if not self.is_primary:  # The next start replays all WAL that the standby has written.
            for lsn in range(self.replay.applied + 1, self.log.lsn + 1):
                self.sessions.show(lsn)
            self.replay.applied = self.log.lsn
        self.stop(False, error)

    def _disconnect_remote_clients(self) -> None:
        for client in self.clients:
            self.owner.close(client)
        self.clients.clear()
        self.advisory = AdvisoryLocks(self.owner)

    def look_whether_stopped(self) -> None:
        """Complete a fast shutdown once this server and all connected standbys have flushed the
        final checkpoint.
        """
        if self.process != STOPPING:
            return
        end = self.log.lsn
        for sender in self.senders.connected.values():
            if sender.flush < end:
                return
        if self.flushed >= end:
            self._stopped()

    def _stopped(self) -> None:
        for node in list(self.senders.connected):
            self.senders.hang_up(node)
        self.process = STOPPED
        self.on_stopped()

    def start_again(self, state: str, upstream: int) -> None:
        """Start a stopped server as a PRIMARY, or as a STANDBY of `upstream` (-1: no server)."""
        self.process = ""
        self._all_is_applied()
        self._change("role", 0, (state, upstream))
        self.begin()

    @property
    def has_caught_up(self) -> bool:
        """Whether this server is a primary, or streams and has replayed the WAL that it had missed."""
        receiver = self.receiver
        return self.state == PRIMARY or (
            receiver.state == STREAMS and 0 <= receiver.backlog_end <= self.replay.applied
        )

    # ---- queries ---------------------------------------------------------------------------------
    def call(self, request: Request, client: int = -1) -> None:
        """Handle a request that a remote client sends directly to this server."""
        owner = self.owner
        if not self.state:
            owner.reply(request.id, "fail", None, REFUSED)
        elif self.state == PRIMARY and request.f == "release" and request.value == ROW:
            owner.reply(request.id, "ok")
            self.sessions.end_transaction(client, request.key)
        elif self.state == PRIMARY and request.f in ("acquire", "release") and not request.value:
            self.advisory.ask(client, request)
        elif self.state == PRIMARY and request.f != "read":
            write = Write(CALLER, request.id, request.key, request.value, client=client)
            write.adds = request.f == "increment"
            write.keeps = request.f == "acquire"
            self.sessions.ask_for_row(write)
        elif self.state == PRIMARY or (request.f == "read" and request.level != READ_WRITE):
            owner.reply(request.id, "ok", self.log.value(request.key))
        else:
            owner.reply(request.id, "fail", None, READ_ONLY)

    def end_sessions(self, error: str = TERMINATED) -> None:
        """End all sessions, including idle sessions, and close their connections."""
        self.sessions.terminate(error)
        owner, pooled, self.pooled = self.owner, self.pooled, {}
        for node, name in pooled:
            if node == owner.node:
                owner.later(0, self._tell_own_pool, name)  # after the final responses
            else:
                owner.close_named(node, name)

    def _tell_own_pool(self, name: str) -> None:
        call_connection_handler(self.owner.on_disconnected, self.owner.node, name)

    def hung_up(self, client: int) -> None:
        """End the session of a remote client whose connection has closed, releasing its locks."""
        self.advisory.left(client)
        self.sessions.end_transaction(client)

    def _on_startup(self, src: int, message: Startup) -> None:
        if serves := self.state == PRIMARY:
            self.pooled[src, message.connection] = None
        self.owner.send_named(src, message.connection, Ready(message.id, not serves))

    def _on_query(self, src: int, message: Select | Update) -> None:
        """Execute a query from a node's driver. A standby rejects reads as well as writes."""
        if isinstance(message, Update) and self.state == PRIMARY:
            about = message.id, message.key, message.value
            self.sessions.ask_for_row(Write(src, *about, connection=message.connection))
            return
        if self.state == PRIMARY:
            result = Result(message.id, "ok", self.log.value(message.key))
        else:
            result = Result(message.id, "fail", None, READ_ONLY)
        self.owner.send_named(src, message.connection, result)

    def _vacuum(self) -> None:
        if self.state == PRIMARY:
            self.sessions.note(VACUUM)

    # ---- the log ---------------------------------------------------------------------------------
    def persist(self, record: tuple[str, int, Any], sync: bool = True) -> None:
        """Write a journal record. With `fsync = off`, only the kernel's writeback syncs it."""
        self.owner.persist(record, sync and self.settings.fsync)
        if not (self.settings.fsync or self.is_writeback_due):
            self.is_writeback_due = True
            delay_us = time_to_writeback_us(self.owner, self.settings.writeback_seed)
            self.owner.later(delay_us, self._write_back)

    def refuses_wal(self) -> bool:
        """React to a commit while the disk is full, and return whether the commit must be dropped.

        By default, the simulator ends the process when the commit is written.
        """
        return False

    def _write_back(self) -> None:
        self.is_writeback_due = False
        self.owner.persist(("writeback", 0, None))

    def on_disk(self, timeline: int, lsn: int) -> None:
        """Continue the work that was waiting for the WAL up to `lsn` to be flushed."""
        if timeline != self.log.timeline:
            return  # the server has changed its timeline since the flush began
        before, self.flushed = self.flushed, max(self.flushed, lsn)
        if self.sends_log:
            self.senders.send_on(before)
            self.sessions.flushed(before + 1, self.flushed)
            if self.process:
                self.look_whether_stopped()
        elif self.state == PROMOTING:
            self._promoted()
        elif self.state == STANDBY:
            self.replay.wake()
            self.receiver.report()

    def replayed(self) -> None:
        """Report the replay position at once if commits wait for `remote_apply`.

        This follows xact_redo_commit and XLogRequestWalReceiverReply.
        """
        if self.state == STANDBY and self.settings.synchronous_commit == "remote_apply":
            self.receiver.report()

    def _on_wal(self, src: int, message: Wal) -> None:
        log, had = self.log, len(self.log.entries)
        self.receiver.heard = self.owner.now
        if self.receiver.state == IDLE:  # a late message reopened a connection that was closed
            self.owner.close_named(src, self.receiver.name)
        if message.timeline < log.timeline or self.receiver.state != STREAMS:
            return
        if message.first > had + 1:
            self.receiver.dial()  # a record was lost on the way
            return
        if not log.agrees(message):  # "record with incorrect prev-link"
            self.receiver.is_on_other_branch = True
            self.receiver.lost()
            return
        self.receiver.is_on_other_branch = self.receiver.is_rejected = False
        if message.timeline > log.timeline:
            log.rewind(message.timeline, message.forks, self.replay.applied)
            forks = (message.forks, self.upstream)
            self.persist(("follows", message.timeline, forks), sync=False)
            had = log.lsn
        fresh = message.records[had + 1 - message.first :]
        log.entries.extend(fresh)
        if self.receiver.backlog_end < 0:
            self.receiver.backlog_end = log.lsn
        if fresh:
            # Report the records as written before they are flushed (walreceiver.c: "Let the primary
            # know that we received some data").
            self.receiver.report()
        for entry in fresh:
            self.persist(("wal", log.timeline, entry), sync=entry is fresh[-1])
        self.owner.when_synced(self.on_disk, log.timeline, had + len(fresh))
        if self.is_new:
            self.is_new = False
            self.owner.caught_up()

    # ---- replication -----------------------------------------------------------------------------
    def _on_start_replication(self, src: int, message: StartReplication) -> None:
        if self.state == STANDBY:
            self.senders.note_rejection(src, Obstacle.NOT_PRIMARY)
        if self.state != PRIMARY or not self.senders.start_replication(src, message):
            self.senders.hang_up(src)
            return
        if len(self.senders.connected) == 1:
            self.owner.later(self.settings.wal_sender_timeout_us // 2, self._look_at_standbys)
        if self.alone and self.settings.regains_names:
            self._change("joined", self.log.timeline, None)
            self.senders.require(self.names)

    @property
    def sends_log(self) -> bool:
        """Whether this server streams WAL to its standbys."""
        return self.state == PRIMARY or self.process == STOPPING

    def _on_status(self, src: int, message: Status) -> None:
        self.senders.heard(src)
        if self.sends_log:
            self.senders.status(src, message)

    def _on_keepalive(self, src: int, message: Keepalive) -> None:
        self.receiver.heard = self.owner.now
        self.receiver.keepalive(message)

    def _look_at_standbys(self) -> None:
        if self.sends_log:
            self.owner.later(self.senders.check_silence(), self._look_at_standbys)

    # ---- connections -----------------------------------------------------------------------------
    def connected(self, name: str) -> None:
        """Route the event that connection `name` has opened to the part that owns the
        connection.
        """
        if name == self.receiver.name:
            self.receiver.connected()
        else:
            self.sessions.database.kernel.connected(name)

    def lost(self, peer: int, name: str) -> None:
        """Route the event that connection `name` ended or was refused to the part that owns it."""
        if name == self.receiver.name:
            self.receiver.lost()
        elif name == wal_connection_name(peer):
            self.senders.lost(peer)
        else:
            self.sessions.database.disconnected(name)

    @property
    def streams(self) -> bool:
        """Whether this primary has a connected standby, or this standby is streaming."""
        if self.state == PRIMARY:
            return bool(self.senders.connected)
        return self.receiver.state == STREAMS
