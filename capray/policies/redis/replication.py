"""A Redis server: its keys, its persistence and its asynchronous replication.

- The primary acknowledges a write once it has applied it (and synced it, with `appendonly =
  always`), and streams the write to its replicas. Each replica reports its offset once per second.
  Writes never wait for these reports, but the primary uses them to count the good replicas for
  `min_replicas_to_write`.
- A replica that connects sends PSYNC. It can resynchronize partially if the backlog reaches back to
  its offset, and if its replication ID is the primary's current ID, or the primary's previous ID up
  to the offset of the promotion. Otherwise it replaces its data with a full copy.
- A promoted replica starts a new replication ID. Writes that the old primary accepts under the old
  ID form a separate branch, which a full resynchronization later discards.
- After a failed write to the append-only file or a failed snapshot, the server rejects writes and
  PING with MISCONF, and serves reads. A replica exits at its next replicated write instead. With
  `appendonly = always`, every server exits at the failed write. A server with a full disk cannot
  store a full resynchronization, so it keeps its old data.

In this model an offset counts writes and pings instead of bytes, because nothing depends on their
length. Loading a full copy takes no time, because a trial has only a few keys. The keepalive
newlines that a waiting replica receives are left out, so `repl_timeout` must be longer than
`repl_diskless_sync_delay`.

Sources: replication.c, flushAppendOnlyFile in aof.c and processCommand in server.c of Redis 7.0,
and "Redis replication" in its documentation.
"""

from collections.abc import Callable
from typing import Any

from mypy_extensions import mypyc_attr

from capray.policies.common.expiring_keys import written_value
from capray.policies.redis.messages import (
    EXITED,
    NOBODY,
    REFUSED,
    Continue,
    Entry,
    Feed,
    FullSync,
    Lineage,
    Psync,
    ReplAck,
    ReplicaOf,
)
from capray.policies.redis.node_connections import REPLICATION, connection_name
from capray.policies.redis.replication_ids import (
    Attached,
    branch_rank,
    count_good_replicas,
    max_psync_offset,
    shared_offset,
)
from capray.policies.redis.settings import RedisSettings
from capray.replica import SECOND as SECOND_US
from capray.replica import Message, Replica

CONNECT, HANDSHAKE, ONLINE = range(3)  # the states of a replica's link to its primary
CRON_US = 1_000_000
ENTRY_BYTES = 100
# When to save a snapshot, as pairs of elapsed time and number of changes. These are the defaults in
# redis.conf of Redis 7.0: save 3600 1 300 100 60 10000.
SAVE_RULES = ((3_600_000_000, 1), (300_000_000, 100), (60_000_000, 10_000))
READ_ONLY = "READONLY You can't write against a read only replica."
NO_REPLICAS = "NOREPLICAS Not enough good replicas to write."
MISCONF = "MISCONF Redis is unable to persist to disk."
SAVE_RETRY_US = 5_000_000  # CONFIG_BGSAVE_RETRY_DELAY


@mypyc_attr(allow_interpreted_subclasses=True)
class Server:
    """The Redis server on one node. It is a primary if `master` is NOBODY, and otherwise a
    replica.
    """

    def __init__(self, owner: Replica, settings: RedisSettings) -> None:
        self.owner = owner
        self.settings = settings
        self.master = NOBODY if owner.node == settings.primary else settings.primary
        self.lineage: Lineage = ((1, 1),)
        self.promoted_at = 0  # This time and `branch` only order writes in the trial's record.
        self.branch = 1
        self.is_lineage_saved = True  # False from a primary's restart until its next write.
        self.base = 0  # the offset before the log's first entry
        # The writes up to offset `base` that this server has applied. A real server forgets the
        # overwritten writes, but the trial's record must learn when their history is abandoned.
        self.at_base: list[Entry] = []
        self.log: list[Entry] = []
        self.rows: dict[str, Entry] = {}
        self.link = ONLINE  # the state of this replica's link to its primary
        self.dialling = False  # whether a connection attempt to the primary is pending
        self.heard = 0  # when this replica last heard from its primary
        self.link_down_at: int | None = None
        self.knows_nothing = False  # whether it restarted without an RDB file (PSYNC ? -1)
        self.replicas: dict[int, Attached] = {}
        self.good_replicas = 0
        self.needed = settings.required_replicas
        self.cron_loops = 0
        self.dirty = 0
        self.saved_at = 0
        self.is_running = True
        self.has_disk_error = False
        self.unwritten: list[Any] = []  # the records that the append-only file could not take
        self.save_failed_at = 0
        self.exit: Callable[[], None] = self.stop  # ends the process after a fatal disk error

    @property
    def offset(self) -> int:
        """The replication offset, which counts the writes and pings in this server's history."""
        return self.base + len(self.log)

    def link_down_us(self) -> int:
        """Return for how many microseconds this replica's link has been down
        (master_link_down_since_seconds in INFO).

        The result is -1 s if the link has not been up since the process started or was last a
        primary.
        """
        at = self.link_down_at
        return -SECOND_US if at is None else max(1, self.owner.now - at)

    # ---- starting and restarting -----------------------------------------------------------------
    def boot(self) -> None:
        """Start the server at the beginning of a trial, with every replica already in sync."""
        now = self.owner.now
        self.heard = self.saved_at = now
        if self.master == NOBODY:
            no_replica = (self.owner.node, *self.settings.sentinel_only)
            others = [node for node in self.owner.first_members if node not in no_replica]
            self.replicas = {node: Attached(0, now) for node in others}
            self.good_replicas = len(self.replicas)
        else:
            self.owner.connect_named(self.master, connection_name(REPLICATION, self.owner.node))
        self._begin()

    def reboot(self, journal: list[Any]) -> None:
        """Restart the server from its RDB snapshot, its append-only file and its rewritten
        redis.conf.

        An RDB snapshot includes the replication ID and offset, so a replica can try a partial
        resynchronization. An append-only file does not, so a replica that uses it needs a full
        resynchronization.
        """
        for what, *held in journal:
            if what == "role":
                self.master, self.promoted_at = held
            elif what in ("rdb", "lineage"):
                self.lineage = tuple(tuple(branch) for branch in held[0])
            elif what == "aof":
                entry = Entry(*held[0])
                if len(held) > 1:
                    self.lineage = tuple(tuple(branch) for branch in held[1])
                pings = range(self.offset + 1, entry.offset)  # pings use offsets but are not saved
                self.log += [entry._replace(offset=at, key="", value=None) for at in pings]
                self._append(entry)
            if what == "rdb":
                self.base, self.log = held[1], []
                rows = [Entry(*fields) for fields in held[2]]
                self.rows = {row.key: row for row in rows}
                self.at_base = [Entry(*fields) for fields in held[3]]
        # Tell the trial's record that the server now holds only the writes that are announced
        # below.
        self.owner.applied("", None, (0,))
        for row in self.rows.values():
            self._announce(row, None)
        self.knows_nothing = self.settings.appendonly != "no" or not any(
            record[0] == "rdb" for record in journal
        )
        self.saved_at = self.owner.now
        self.link_down_at = None
        self.link = CONNECT
        if self.master == NOBODY:
            self._new_id()
            self.is_lineage_saved = False
        self._begin()
        if self.master != NOBODY:
            self._connect()

    def stop(self) -> None:
        """End this process while its node runs on: stop the timer and close the replication links."""
        self.is_running = False
        self.owner.cancel_later(self.on_cron)
        self._detach_all()
        self._hang_up()

    def has_lagging_replica(self) -> bool:
        """Return whether a connected replica has not acknowledged this server's offset."""
        return any(
            not replica.online or replica.acked != self.offset for replica in self.replicas.values()
        )

    def ask_for_acks(self) -> None:
        """Stream REPLCONF GETACK, which takes an offset like a ping. A replica streams nothing."""
        if self.master == NOBODY:
            self._take("", None)

    def shut_down(self) -> None:
        """End this process, and write the data that a clean shutdown keeps (finishShutdown)."""
        self.stop()
        if self.settings.appendonly != "no":
            self._retry_appends()
        elif self.settings.saves_at_shutdown:
            self._save()

    def forget_all(self) -> None:
        """Make a wiped server share no history, and order its writes after all earlier writes."""
        self.lineage = (*self.lineage, (0, 1))
        self.promoted_at = self.owner.elapsed

    def _begin(self) -> None:
        self.owner.role("leader" if self.master == NOBODY else "follower")
        self.owner.later(1 + self.owner.stream.below(CRON_US), self.on_cron)

    def _new_id(self) -> None:
        """Start a new replication ID at the next offset. A server with no history drops its old
        ID.
        """
        self.branch = branch_rank(self.promoted_at, self.owner.elapsed)
        fresh = (self.owner.stream.bits() >> 1, self.offset + 1)
        self.lineage = (*self.lineage, fresh) if self.offset or len(self.lineage) > 1 else (fresh,)

    # ---- commands --------------------------------------------------------------------------------
    def read(self, key: str) -> Any:
        """Return the value of `key`, or None if the key does not exist (GET)."""
        row = self.rows.get(key)
        return None if row is None else row.value

    def write(self, key: str, value: Any) -> str | None:
        """Set `key` to `value` (SET), and return None on success or else the error message."""
        if not self.is_running:
            return REFUSED
        if self.has_disk_error:
            return MISCONF
        if self.master != NOBODY:
            return READ_ONLY
        if self.good_replicas < self.needed:
            return NO_REPLICAS
        if self._cannot_sync():
            self.exit()
            return EXITED
        self._take(key, value)
        return None

    def _take(self, key: str, value: Any) -> None:
        """Apply a write on the primary and stream it to the replicas. An empty key means a ping."""
        entry = Entry(self.branch, self.offset + 1, self.owner.node, key, value)
        self._apply(entry)
        self._feed([entry])

    def _apply(self, entry: Entry) -> None:
        self.log.append(entry)
        key = entry.key
        if key:
            self._announce(entry, self.rows.get(key))
            self.rows[key] = entry
            self.dirty += 1
            if self.settings.appendonly != "no":
                self._append_to_file(self._aof_record(entry), self.settings.appendonly == "always")

    def _aof_record(self, entry: Entry) -> tuple[Any, ...]:
        """Return the record of a write for the append-only file.

        The first write under a restarted primary's new ID also saves that ID. After another restart,
        the write would otherwise seem to be shared with the replicas, and would never be recorded as
        discarded. A real append-only file has no IDs, so saving them costs no disk write of its own.
        """
        if self.is_lineage_saved:
            return ("aof", entry)
        self.is_lineage_saved = True
        return ("aof", entry, self.lineage)

    def _append_to_file(self, record: Any, sync: bool) -> None:
        """Write a record to the append-only file, or keep it in memory until the disk has room."""
        if self.unwritten and not self.has_disk_error:
            self._retry_appends()  # Only replication IDs wait, and a real file does not have them.
        if self.unwritten or self.owner.is_disk_full:
            self.unwritten.append(record)
            self.has_disk_error = self.has_disk_error or record[0] == "aof"
        else:
            self.owner.persist(record, sync=sync)

    def _announce(self, entry: Entry, before: Entry | None) -> None:
        """Write to the trial's record that `entry` has replaced the write `before` on this
        server.
        """
        value, was = entry.value, None if before is None else before.value
        if type(value) is not int or type(was) is not int:  # plain integers have no expiry to strip
            value, was = written_value(value), written_value(was)
        self.owner.applied(entry.key, value, entry.order, () if before is None else (was,))

    def _append(self, entry: Entry) -> None:
        self.log.append(entry)
        if entry.key:
            self.rows[entry.key] = entry
            self.dirty += 1

    def _feed(self, entries: list[Entry]) -> None:
        """Stream entries to the replicas, in the order of their offsets.

        With `appendonly = always`, a write leaves only after its sync. A ping has no sync of its own
        and must not overtake that write, because the replicas would then skip the write.
        """
        if self.settings.appendonly == "always" and not any(entry.key for entry in entries):
            self.owner.when_synced(self._send_feed, entries)
        else:
            self._send_feed(entries)

    def _send_feed(self, entries: list[Entry]) -> None:
        if self.replicas:
            message = Feed(entries)
            for node, replica in self.replicas.items():
                if replica.online:
                    self.owner.send_named(node, connection_name(REPLICATION, node), message)

    def _stream(self, node: int, message: Message) -> None:
        """Send a message to the replica on `node` over that replica's replication connection."""
        self.owner.send_named(node, connection_name(REPLICATION, node), message)

    def _to_master(self, message: Message) -> None:
        self.owner.send_named(self.master, connection_name(REPLICATION, self.owner.node), message)

    # ---- the primary's side ----------------------------------------------------------------------
    def on_psync(self, src: int, message: Psync) -> None:
        """Start a partial resynchronization for a replica if possible, and otherwise a full one.

        A replica whose own link is down rejects the request (-NOMASTERLINK).
        """
        if self.master != NOBODY and self.link != ONLINE:
            self._detach(src)
            return
        replica = self.replicas[src] = Attached(message.offset, self.owner.now)
        if self._can_continue(message):
            self._stream(src, Continue(self.lineage, self.log[message.offset - self.base :]))
        else:
            replica.online = False
            if not self.settings.repl_diskless_sync_delay_us:
                self._bgsave()
        self._count_good()

    def _can_continue(self, request: Psync) -> bool:
        """Return whether the replica's ID and offset allow a partial resynchronization."""
        if self.knows_nothing and request.replid != self.lineage[-1][0]:
            # A server that restarted without an RDB file has no previous replication ID. The older
            # entries of `lineage` exist only to tell the trial's record which writes are lost.
            return False
        oldest = max(self.base, self.offset - self.settings.repl_backlog_size // ENTRY_BYTES)
        return (
            oldest <= request.offset <= max_psync_offset(self.lineage, self.offset, request.replid)
        )

    def _start_pending_fork(self) -> None:
        """Start a full resynchronization once a replica has waited `repl_diskless_sync_delay`.

        As in replicationStartPendingFork, the wait is measured in whole seconds and checked once
        per second, so a delay of 5 s takes 4 to 6 s.
        """
        since = [replica.acked_at for replica in self.replicas.values() if not replica.online]
        delay = self.settings.repl_diskless_sync_delay_us // SECOND_US
        if since and self.owner.now // SECOND_US - min(since) // SECOND_US >= delay:
            self._bgsave()

    def _bgsave(self) -> None:
        """Send a snapshot of all keys to every replica that waits for a full resynchronization."""
        for node, replica in self.replicas.items():
            if not replica.online:
                replica.online, replica.acked, replica.acked_at = True, self.offset, self.owner.now
                self._stream(node, FullSync(self.lineage, self.offset, list(self.rows.values())))
        self._count_good()

    def on_ack(self, src: int, message: ReplAck) -> None:
        """Record a replica's offset and the time of its acknowledgement (REPLCONF ACK)."""
        replica = self.replicas.get(src)
        if replica is not None:
            replica.acked = message.offset
            replica.acked_at = self.owner.now

    def _count_good(self) -> None:
        self.good_replicas = count_good_replicas(
            self.replicas.values(), self.owner.now, self.settings.min_replicas_max_lag_us
        )

    def _detach(self, node: int) -> None:
        """Close a replica's connection. The replica reconnects at its next replication cron."""
        self.replicas.pop(node, None)
        self.owner.close_named(node, connection_name(REPLICATION, node))

    def _detach_all(self) -> None:
        for node in list(self.replicas):
            self._detach(node)
        self.good_replicas = 0

    # ---- the replica's side ----------------------------------------------------------------------
    def on_replica_of(self, src: int, message: ReplicaOf) -> None:
        """Become a primary, or follow another primary (REPLICAOF). A repeated command does
        nothing.
        """
        if message.master == self.master:
            return
        owner = self.owner
        if self.master == NOBODY and owner.is_disk_full:
            # A real primary also replicates the Sentinels' hellos, so it has diverged even if it
            # rejected every write. This entry stands for them, and forces a full resynchronization.
            self._take("", None)
        linked = self.master != NOBODY and self.link == ONLINE
        self._hang_up()
        if NOBODY in (self.master, message.master):
            owner.role("leader" if message.master == NOBODY else "follower")
        self.master = message.master
        if self.master == NOBODY:
            self.link_down_at = None
            self._detach_all()
            self.promoted_at = owner.elapsed
            self._new_id()
            self._persist_lineage()
        else:
            if linked:
                self.link_down_at = owner.now
            self._connect()
        # Sentinel sends CONFIG REWRITE along with the command.
        if not owner.is_disk_full:
            owner.persist(("role", self.master, self.promoted_at))

    def _persist_lineage(self) -> None:
        if self.settings.appendonly != "no":
            self._append_to_file(("lineage", self.lineage), False)

    def _hang_up(self) -> None:
        """Close the connection to the primary, or cancel the connection attempt."""
        if self.master != NOBODY:
            self.owner.close_named(self.master, connection_name(REPLICATION, self.owner.node))
        self.link, self.dialling = CONNECT, False

    def _connect(self) -> None:
        """Open a new connection to the primary (connectWithMaster)."""
        self._hang_up()
        self.heard = self.owner.now
        self.dialling = True
        self.owner.connect_named(self.master, connection_name(REPLICATION, self.owner.node))

    def connected(self) -> None:
        """Send PSYNC once the connection to the primary has opened."""
        if self.dialling:
            self._handshake()

    def _handshake(self) -> None:
        self.link, self.dialling = HANDSHAKE, False
        known = (-1, 0) if self.knows_nothing else (self.lineage[-1][0], self.offset)
        self._to_master(Psync(*known))

    def on_continue(self, src: int, message: Continue) -> None:
        """Complete a partial resynchronization by applying the missed entries (+CONTINUE)."""
        if src != self.master or self.link != HANDSHAKE:
            return
        if self.lineage != message.lineage:
            self.lineage = message.lineage
            self._persist_lineage()
            self._detach_all()  # chained replicas learn the new id by PSYNC
        self._online()
        self._replay(message.entries)
        if self.is_running:
            self._acknowledge()

    def on_full_sync(self, src: int, message: FullSync) -> None:
        """Replace all keys with the primary's snapshot, and discard diverged writes
        (+FULLRESYNC).
        """
        if src != self.master or self.link != HANDSHAKE:
            return
        if self.owner.is_disk_full:  # readSyncBulkPayload cannot store the snapshot.
            self._connect()
            return
        keep = shared_offset(self.lineage, self.offset, message.lineage, message.offset)
        self._discard(keep)
        self._detach_all()
        before = {key: row for key, row in self.rows.items() if row.offset <= keep}
        shared = [entry for entry in self._applied_writes() if entry.offset <= keep]
        self.at_base = list({entry.order: entry for entry in shared + message.rows}.values())
        self.lineage, self.base, self.log = message.lineage, message.offset, []
        self.rows = {row.key: row for row in message.rows}
        self.knows_nothing = False
        for key, row in self.rows.items():
            old = before.get(key)
            if old != row:
                self._announce(row, old)
        self._save()
        self._online()
        self._acknowledge()

    def _discard(self, keep: int) -> None:
        """Record the writes after offset `keep` as discarded, because the primary does not have
        them.
        """
        dropped = {entry.order: entry for entry in self._applied_writes() if entry.offset > keep}
        for order, entry in sorted(dropped.items()):
            self.owner.discarded(entry.key, written_value(entry.value), order)

    def _applied_writes(self) -> list[Entry]:
        """Return the writes that led to this server's data, including the overwritten writes."""
        return [*self.at_base, *(entry for entry in self.log if entry.key)]

    def _online(self) -> None:
        self.link = ONLINE
        self.heard = self.owner.now

    def on_feed(self, src: int, message: Feed) -> None:
        """Apply entries from the primary's replication stream, skipping those already applied."""
        if src == self.master and self.link == ONLINE:
            self.heard = self.owner.now
            self._replay(message.entries)

    def _replay(self, entries: list[Entry]) -> None:
        offset, fresh = self.base + len(self.log), []
        for entry in entries:
            if entry.offset > offset:
                if entry.key and (self.has_disk_error or self._cannot_sync()):
                    self.exit()
                    return
                fresh.append(entry)
                self._apply(entry)
        if fresh and self.replicas:
            self._feed(fresh)

    def _cannot_sync(self) -> bool:
        return self.owner.is_disk_full and self.settings.appendonly == "always"

    def _acknowledge(self) -> None:
        self._to_master(ReplAck(self.offset))

    def on_reset(self) -> None:
        """Mark the link to the primary as down, so that the next replication cron reconnects."""
        if self.link == ONLINE:
            self.link_down_at = self.owner.now
        self.link, self.dialling = CONNECT, False

    # ---- once a second ---------------------------------------------------------------------------
    def on_cron(self) -> None:
        """Run the tasks of each second: replication timeouts, pings and saving
        (replicationCron).
        """
        owner, settings = self.owner, self.settings
        owner.later(CRON_US, self.on_cron)
        self.cron_loops += 1
        if self.master != NOBODY:
            self._replica_cron()
        for node, replica in list(self.replicas.items()):
            if replica.online and owner.now - replica.acked_at > settings.repl_timeout_us:
                self._detach(node)
        period = max(CRON_US, settings.repl_ping_replica_period_us)
        if self.master == NOBODY and self.replicas and self.cron_loops * CRON_US % period < CRON_US:
            self._take("", None)
        self._start_pending_fork()
        self._count_good()
        if self.unwritten:
            self._retry_appends()
        if settings.appendonly == "everysec" and not owner.is_disk_full:
            owner.persist(("fsync",))
        elif settings.appendonly == "no" and settings.save:
            age = owner.now - self.saved_at
            if any(age >= us and self.dirty >= changes for us, changes in SAVE_RULES):
                self._save_in_background()

    def _retry_appends(self) -> None:
        """Write the records that the append-only file lacks, if the disk has room again."""
        if not self.owner.is_disk_full:
            for record in self.unwritten:
                self.owner.persist(record, sync=False)
            self.unwritten, self.has_disk_error = [], False

    def _save_in_background(self) -> None:
        """Save a snapshot at a save point. A failure stops writes (stop-writes-on-bgsave-error)."""
        if self.has_disk_error and self.owner.now - self.save_failed_at <= SAVE_RETRY_US:
            return
        if self.owner.is_disk_full:
            self.has_disk_error = self.settings.stop_writes_on_bgsave_error
            self.save_failed_at = self.owner.now
        else:
            self._save()

    def _replica_cron(self) -> None:
        owner = self.owner
        if self.link != CONNECT and owner.now - self.heard > self.settings.repl_timeout_us:
            self.on_reset()
            self._hang_up()
        if self.link == ONLINE:
            self._acknowledge()
        elif self.link == CONNECT:
            timed_out = owner.now - self.heard > self.settings.repl_timeout_us
            if timed_out or not self.dialling:
                self._connect()

    def _save(self) -> None:
        """Write a snapshot of all keys to disk.

        The snapshot stands for a BGSAVE, a rewritten append-only file, or the RDB file of a full
        resynchronization (with repl-diskless-load disabled).
        """
        rows = list(self.rows.values())
        self.owner.persist(("rdb", self.lineage, self.offset, rows, self._applied_writes()))
        self.dirty = 0
        self.saved_at = self.owner.now
        self.unwritten, self.has_disk_error = [], False
