"""A Redis server's data and its replication: Redis 7.0 replication.c, and "Redis replication" of
its documentation.

Decides: what a server holds, which writes it takes, partial or full resynchronisation, what a
deposed primary discards.
May not know: Sentinels' views, who is reachable.

- A write is answered when the primary has applied it, and streamed. A replica acknowledges its
  offset every second. That gates nothing, but with `min_replicas_to_write` a primary counts once a
  second the replicas that acknowledged within `min_replicas_max_lag`.
- PSYNC: a replica goes on from its offset where the primary's replication id, or its second id up
  to the offset of its promotion, is the replica's, and the backlog reaches back so far. Else it
  takes the whole data set and drops its own.
- A promoted replica begins a new id. Whoever wrote on under the old one has a branch, which a full
  resynchronisation discards.

Simplified, and why:
- An offset counts writes and pings, not bytes: nothing depends on their length.
- Loading a data set takes no time beyond `repl_diskless_sync_delay`: the data of a trial is a few
  keys.
- The newlines that keep a replica from timing out while it waits for it are left out, so that
  `repl_timeout` has to be longer.
"""

from __future__ import annotations

from typing import Any

from mypy_extensions import mypyc_attr

from capray.policies.common.expiring_keys import written_value
from capray.policies.redis.connections import REPLICATION, connection_name
from capray.policies.redis.messages import (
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
from capray.policies.redis.replication_ids import (
    SECOND_US,
    Attached,
    count_good_replicas,
    max_psync_offset,
    shared_offset,
)
from capray.policies.redis.settings import RedisSettings
from capray.replica import Message, Replica

CONNECT, HANDSHAKE, ONLINE = range(3)  # a replica's link
CRON_US = 1_000_000
ENTRY_BYTES = 100
# redis.conf 7.0: save 3600 1 300 100 60 10000
SAVE_RULES = ((3_600_000_000, 1), (300_000_000, 100), (60_000_000, 10_000))
READ_ONLY = "READONLY You can't write against a read only replica."
NO_REPLICAS = "NOREPLICAS Not enough good replicas to write."


@mypyc_attr(allow_interpreted_subclasses=True)
class Server:
    """One node's Redis."""

    def __init__(self, owner: Replica, settings: RedisSettings) -> None:
        self.owner = owner
        self.settings = settings
        self.master = NOBODY if owner.node == settings.primary else settings.primary
        self.lineage: Lineage = ((1, 1),)
        self.base = 0  # the offset before the log's first entry
        self.at_base: list[Entry] = []  # the rows there were then
        self.log: list[Entry] = []
        self.rows: dict[str, Entry] = {}
        self.link = ONLINE  # a replica's to its primary
        self.dialling = False  # a replica dials its primary
        self.heard = 0  # its primary
        self.link_down_at: int | None = None
        self.knows_nothing = False  # restarted without an RDB file: PSYNC ? -1
        self.replicas: dict[int, Attached] = {}
        self.good_replicas = 0
        # "one or the other to 0 disables"
        disabled = settings.min_replicas_max_lag_us < SECOND_US
        self.needed = 0 if disabled else settings.min_replicas_to_write
        self.cron_loops = 0
        self.dirty = 0
        self.saved_at = 0
        self.is_running = True

    @property
    def offset(self) -> int:
        """How far this server is."""
        return self.base + len(self.log)

    def link_down_us(self) -> int:
        """master_link_down_since_seconds of INFO, of a link that is down: -1 s since a process
        began, or was a primary ("Never connected, repl is down since EVER")."""
        at = self.link_down_at
        return -SECOND_US if at is None else max(1, self.owner.now - at)

    # ---- a process's life ------------------------------------------------------------------------
    def boot(self) -> None:
        """The cluster boots, replicas in touch with their primary."""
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
        """The process boots again, with what RDB or append-only file and the rewritten redis.conf
        hold. An RDB says where in which history it is: a replica goes on from there if it can; the
        append-only file does not."""
        for what, *held in journal:
            if what == "role":
                self.master = held[0]
            elif what in ("rdb", "lineage"):
                self.lineage = tuple(tuple(branch) for branch in held[0])
            elif what == "aof":
                entry = Entry(*held[0])
                pings = range(self.offset + 1, entry.offset)  # which no file holds
                self.log += [entry._replace(offset=at, key="", value=None) for at in pings]
                self._append(entry)
            if what == "rdb":
                self.base, self.log = held[1], []
                self.at_base = [Entry(*fields) for fields in held[2]]
                self.rows = {row.key: row for row in self.at_base}
        # a restarted server holds what follows, and nothing else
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
        self._begin()
        if self.master != NOBODY:
            self._connect()

    def stop(self) -> None:
        """End this process while its node runs on: stop the timer and close the replication links."""
        self.is_running = False
        self.owner.never(self.on_cron)
        self._detach_all()
        self._hang_up()

    def forget_all(self) -> None:
        """The disk was emptied: a history that has nothing of the old one. For the record, which
        orders writes by how many branches were before them, it has one for each 10 s so far."""
        self.lineage = (*self.lineage, *[(0, 1)] * (1 + self.owner.now // (10 * SECOND_US)))

    def _begin(self) -> None:
        self.owner.role("leader" if self.master == NOBODY else "follower")
        self.owner.later(1 + self.owner.stream.below(CRON_US), self.on_cron)

    def _new_id(self) -> None:
        """A new replication id from the next offset on; alone where there is no history before
        it."""
        fresh = (self.owner.stream.bits() >> 1, self.offset + 1)
        self.lineage = (*self.lineage, fresh) if self.offset or len(self.lineage) > 1 else (fresh,)

    # ---- commands --------------------------------------------------------------------------------
    def read(self, key: str) -> Any:
        """GET."""
        row = self.rows.get(key)
        return None if row is None else row.value

    def write(self, key: str, value: Any) -> str | None:
        """SET: the error, or None where it was done."""
        if not self.is_running:
            return REFUSED
        if self.master != NOBODY:
            return READ_ONLY
        if self.good_replicas < self.needed:
            return NO_REPLICAS
        self._take(key, value)
        return None

    def _take(self, key: str, value: Any) -> None:
        """Apply as primary, and stream."""
        entry = Entry(len(self.lineage), self.offset + 1, self.owner.node, key, value)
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
                self.owner.persist(("aof", entry), sync=self.settings.appendonly == "always")

    def _announce(self, entry: Entry, before: Entry | None) -> None:
        """Tell the record what a key holds now, and what it held."""
        value, was = entry.value, None if before is None else before.value
        if type(value) is not int or type(was) is not int:  # a number is what was written
            value, was = written_value(value), written_value(was)
        self.owner.applied(entry.key, value, entry.order, () if before is None else (was,))

    def _append(self, entry: Entry) -> None:
        self.log.append(entry)
        if entry.key:
            self.rows[entry.key] = entry
            self.dirty += 1

    def _feed(self, entries: list[Entry]) -> None:
        if self.replicas:
            message = Feed(entries)
            for node, replica in self.replicas.items():
                if replica.online:
                    self.owner.send_named(node, connection_name(REPLICATION, node), message)

    def _stream(self, node: int, message: Message) -> None:
        """To a replica, on the connection that it has dialled."""
        self.owner.send_named(node, connection_name(REPLICATION, node), message)

    def _to_master(self, message: Message) -> None:
        self.owner.send_named(self.master, connection_name(REPLICATION, self.owner.node), message)

    # ---- the primary's side ----------------------------------------------------------------------
    def on_psync(self, src: int, message: Psync) -> None:
        """A replica connects: partial resynchronisation where it can be, else full. One that is not
        in sync with its own primary serves none ("-NOMASTERLINK")."""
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

    def _can_continue(self, asked: Psync) -> bool:
        if self.knows_nothing and asked.replid != self.lineage[-1][0]:
            # restarted without an RDB file, it has no second id: `lineage` is for the record
            return False
        oldest = max(self.base, self.offset - self.settings.repl_backlog_size // ENTRY_BYTES)
        return oldest <= asked.offset <= max_psync_offset(self.lineage, self.offset, asked.replid)

    def _start_pending_fork(self) -> None:
        """replicationStartPendingFork(): idle times are differences of whole seconds, looked at
        once a second, so that the delay of 5 s takes 4 to 6."""
        since = [replica.acked_at for replica in self.replicas.values() if not replica.online]
        delay = self.settings.repl_diskless_sync_delay_us // SECOND_US
        if since and self.owner.now // SECOND_US - min(since) // SECOND_US >= delay:
            self._bgsave()

    def _bgsave(self) -> None:
        """The data set goes to all that wait for it."""
        for node, replica in self.replicas.items():
            if not replica.online:
                replica.online, replica.acked, replica.acked_at = True, self.offset, self.owner.now
                self._stream(node, FullSync(self.lineage, self.offset, list(self.rows.values())))
        self._count_good()

    def on_ack(self, src: int, message: ReplAck) -> None:
        """REPLCONF ACK."""
        replica = self.replicas.get(src)
        if replica is not None:
            replica.acked = message.offset
            replica.acked_at = self.owner.now

    def _count_good(self) -> None:
        self.good_replicas = count_good_replicas(
            self.replicas.values(), self.owner.now, self.settings.min_replicas_max_lag_us
        )

    def _detach(self, node: int) -> None:
        """Close a replica's connection; it connects again at its next cron."""
        self.replicas.pop(node, None)
        self.owner.close_named(node, connection_name(REPLICATION, node))

    def _detach_all(self) -> None:
        for node in list(self.replicas):
            self._detach(node)
        self.good_replicas = 0

    # ---- the replica's side ----------------------------------------------------------------------
    def on_replica_of(self, src: int, message: ReplicaOf) -> None:
        """REPLICAOF: promotion, or another primary; the same one again changes nothing."""
        if message.master == self.master:
            return
        owner = self.owner
        linked = self.master != NOBODY and self.link == ONLINE
        self._hang_up()
        if NOBODY in (self.master, message.master):
            owner.role("leader" if message.master == NOBODY else "follower")
        self.master = message.master
        if self.master == NOBODY:
            self.link_down_at = None
            self._detach_all()
            self._new_id()
            self._persist_lineage()
        else:
            if linked:
                self.link_down_at = owner.now
            self._connect()
        owner.persist(("role", self.master))  # CONFIG REWRITE, in the same transaction

    def _persist_lineage(self) -> None:
        if self.settings.appendonly != "no":
            self.owner.persist(("lineage", self.lineage), sync=False)

    def _hang_up(self) -> None:
        """Close the connection with the primary, or stop dialling it."""
        if self.master != NOBODY:
            self.owner.close_named(self.master, connection_name(REPLICATION, self.owner.node))
        self.link, self.dialling = CONNECT, False

    def _connect(self) -> None:
        """connectWithMaster()."""
        self._hang_up()
        self.heard = self.owner.now
        self.dialling = True
        self.owner.connect_named(self.master, connection_name(REPLICATION, self.owner.node))

    def connected(self) -> None:
        """The primary has answered the dial."""
        if self.dialling:
            self._handshake()

    def _handshake(self) -> None:
        self.link, self.dialling = HANDSHAKE, False
        known = (-1, 0) if self.knows_nothing else (self.lineage[-1][0], self.offset)
        self._to_master(Psync(*known))

    def on_continue(self, src: int, message: Continue) -> None:
        """+CONTINUE."""
        if src != self.master or self.link != HANDSHAKE:
            return
        if self.lineage != message.lineage:
            self.lineage = message.lineage
            self._persist_lineage()
            self._detach_all()  # chained replicas learn the new id by PSYNC
        self._online()
        self._replay(message.entries)
        self._acknowledge()

    def on_full_sync(self, src: int, message: FullSync) -> None:
        """+FULLRESYNC: the own branch goes, the primary's data set comes."""
        if src != self.master or self.link != HANDSHAKE:
            return
        keep = shared_offset(self.lineage, self.offset, message.lineage, message.offset)
        self._discard(keep)
        self._detach_all()
        before = {key: row for key, row in self.rows.items() if row.offset <= keep}
        self.lineage, self.base, self.log = message.lineage, message.offset, []
        self.at_base = message.rows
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
        """Drop what is not in the primary's history: whatever came after offset `keep`."""
        held = [*self.at_base, *(entry for entry in self.log if entry.key)]
        dropped = {entry.order: entry for entry in held if entry.offset > keep}
        for order, entry in sorted(dropped.items()):
            self.owner.discarded(entry.key, written_value(entry.value), order)

    def _online(self) -> None:
        self.link = ONLINE
        self.heard = self.owner.now

    def on_feed(self, src: int, message: Feed) -> None:
        """The stream; what this server has is not applied again."""
        if src == self.master and self.link == ONLINE:
            self.heard = self.owner.now
            self._replay(message.entries)

    def _replay(self, entries: list[Entry]) -> None:
        offset, fresh = self.base + len(self.log), []
        for entry in entries:
            if entry.offset > offset:
                fresh.append(entry)
                self._apply(entry)
        if fresh and self.replicas:
            self._feed(fresh)

    def _acknowledge(self) -> None:
        self._to_master(ReplAck(self.offset))

    def on_reset(self) -> None:
        """The connection with the primary is gone; the next cron dials it again."""
        if self.link == ONLINE:
            self.link_down_at = self.owner.now
        self.link, self.dialling = CONNECT, False

    # ---- once a second ---------------------------------------------------------------------------
    def on_cron(self) -> None:
        """replicationCron()."""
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
        if settings.appendonly == "everysec":
            owner.persist(("fsync",))
        elif settings.appendonly == "no":
            age = owner.now - self.saved_at
            if any(age >= us and self.dirty >= changes for us, changes in SAVE_RULES):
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
        """BGSAVE, a rewritten append-only file, or the file that a full resynchronisation brought
        (repl-diskless-load: disabled)."""
        self.owner.persist(("rdb", self.lineage, self.offset, list(self.rows.values())))
        self.dirty = 0
        self.saved_at = self.owner.now
