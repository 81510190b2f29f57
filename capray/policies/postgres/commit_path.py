"""A primary's sessions: xact.c (CommitTransaction, RecordTransactionCommit), syncrep.c
(SyncRepWaitForLSN), walwriter.c of PostgreSQL 15.

Decides: when a write has its row, is in the log, is visible and is answered.
May not know: standbys, but for how far they have confirmed the log.

- A commit is flushed here, then waits for its synchronous standbys, then becomes visible, and only
  then is answered; the row's lock passes on with it.
- `synchronous_commit = off` waits for nothing: visible and answered at once, flushed by the log
  writer's next turn.
- A transaction of several statements (capray/policies/transactions) commits by one record. It is
  visible when its own process has woken, so two may become visible against the order of the log,
  which standbys keep: the long fork (seen on 15.18; Jepsen, Amazon RDS for PostgreSQL 17.4).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.common.sql_driver import TERMINATED, Cancel, Result
from capray.policies.common.transactions.database import Database
from capray.policies.common.transactions.rows import Commit
from capray.policies.postgres.replay import REPLAY_US, sample_wakeup_delay_us
from capray.policies.postgres.row_locks import Row, Write
from capray.policies.postgres.wal import NO_ROW

if TYPE_CHECKING:
    from capray.policies.postgres.server import Server

WAL_WRITER_DELAY_US = 200_000  # wal_writer_delay, manual 20.5.1
NO_NUMBER = "invalid input syntax for type integer"
CALLER = -1  # where a query came from that this server's replica was handed itself


class Sessions:
    """The requests of this server's clients that are not answered yet."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self.owner = server.owner
        self.on_disk = server.on_disk
        self.log = server.log
        self.standbys = server.senders
        self.lazy = server.settings.synchronous_commit == "off"
        self.locks: dict[str, Row] = {}
        self.commits: dict[int, Write] = {}  # by LSN: logged, not visible yet
        self.queries: dict[tuple[int, int], Write] = {}  # by client node and query
        self.unwritten = 0  # how many of the log's last records no disk has been given yet
        self.waking: list[Write] = []
        self.database = Database(self.owner, server.settings, self)
        self.log.on_cut = self.show_transactions

    # ---- transactions ----------------------------------------------------------------------------
    def takes_writes(self) -> bool | None:
        """False at a standby; None where no server runs."""
        return self.server.is_primary if self.server.state else None

    def log_commit(self, commit: Commit) -> None:
        """COMMIT of a transaction that has written."""
        self._write_ahead(Write(CALLER, 0, NO_ROW, commit))

    def stop_waiting(self, commit: Commit) -> bool:
        """Its client cancels it; whether it would have waited for a standby."""
        write = next(write for write in self.commits.values() if write.value is commit)
        write.cancelled = not self.standbys.reached(write.lsn)
        if write.flushed:
            self.commit(write)
        return write.cancelled

    def _wake(self, write: Write) -> None:
        """A commit's process waits for a processor, as the one does that replays the log."""
        if not write.wakes:
            write.wakes = True
            self.waking.append(write)
            if len(self.waking) == 1:
                self.owner.later(
                    sample_wakeup_delay_us(self.owner.stream, self.server.settings.busy),
                    self._go_on,
                )

    def _go_on(self) -> None:
        """Those that wait run one after another, in no order."""
        write = self.waking.pop(self.owner.stream.below(len(self.waking)))
        if self.waking:
            self.owner.later(REPLAY_US[0], self._go_on)
        if self.commits.get(write.lsn) is write:
            del self.commits[write.lsn]
            self.show(write.lsn)

    def show_transactions(self, lsn: int) -> None:
        """Those of the log up to here are visible, and no others."""
        self.database.table.become(
            ((timeline, at), value)
            for at, (timeline, key, value) in enumerate(self.log.entries[:lsn], 1)
            if key == NO_ROW and isinstance(value, dict)
        )

    # ---- a write ---------------------------------------------------------------------------------
    def ask_for_row(self, write: Write) -> None:
        """A client writes, increments, or locks a row (SELECT ... FOR UPDATE): it gets the row's
        lock, or waits for it."""
        self.queries[(write.src, write.id)] = write
        row = self.locks.get(write.key)
        if row is None:
            self.locks[write.key] = Row(write)
            self._begin(write)
        elif row.holder.keeps and row.holder.client == write.client:
            self._begin(write)  # its own transaction has the row
        else:
            row.queue.append(write)

    def _begin(self, write: Write) -> None:
        """Carry out a statement that has its row's lock."""
        if write.keeps:
            del self.queries[(write.src, write.id)]
            self._answer(write, "ok")
        elif write.adds and isinstance(self.log.value(write.key), str):
            del self.queries[(write.src, write.id)]
            self._answer(write, "fail", NO_NUMBER)
            self._leave_row(write)
        else:
            self._write_ahead(write)

    def end_transaction(self, client: int, key: str = "") -> None:
        """COMMIT lets go the row that a client has locked; so does the end of its connection,
        all."""
        for locked, row in list(self.locks.items()):
            if key in ("", locked):
                for waits in [one for one in row.queue if one.keeps and one.client == client]:
                    row.forget(waits)
                    del self.queries[(waits.src, waits.id)]
                if row.holder.keeps and row.holder.client == client:
                    self._pass_on(row)

    def _write_ahead(self, write: Write) -> None:
        if write.adds:
            write.value = (self.log.value(write.key) or 0) + write.value
        write.lsn = self.log.append(write.key, write.value)
        self.commits[write.lsn] = write
        if not self.lazy:
            self._flush(1)
            return
        if not self.unwritten:
            self.owner.later(WAL_WRITER_DELAY_US, self.write_log)
        self.unwritten += 1
        self.commit(write)

    def _flush(self, records: int) -> None:
        """Write the log's last `records` and sync them."""
        log, owner = self.log, self.owner
        for entry in log.entries[-records:-1]:
            owner.persist(("wal", log.timeline, entry), sync=False)
        owner.persist(("wal", log.timeline, log.entries[-1]))
        owner.when_synced(self.on_disk, log.timeline, log.lsn)

    def write_log(self) -> None:
        """The log writer's turn."""
        if self.unwritten:
            self._flush(self.unwritten)
            self.unwritten = 0

    def lose_unwritten(self) -> None:
        """The server ends before the log writer's turn: the records that it has not written are
        gone, and with them what their clients were told."""
        written, self.unwritten = self.log.lsn - self.unwritten, 0
        for key, value, order in self.log.cut(written, written):
            self.owner.discarded(key, value, order)

    def note(self, what: str) -> None:
        """Log something that changes no row: VACUUM, or a checkpoint."""
        self.write_log()
        self.log.append(NO_ROW, what)
        self._flush(1)

    def flushed(self, first: int, last: int) -> None:
        """These records are on this server's disk."""
        for lsn in range(first, last + 1):
            write = self.commits.get(lsn)
            if write is not None:
                write.flushed = True
                if write.cancelled or self.standbys.reached(lsn):
                    self.commit(write)

    def commit(self, write: Write) -> None:
        """Visible from now on; then the answer; then the row's next writer."""
        if write.key == NO_ROW:
            self._wake(write)
            return
        owner = self.owner
        order, superseded = self.log.show(write.lsn)
        owner.applied(write.key, write.value, order, superseded)
        del self.commits[write.lsn], self.queries[(write.src, write.id)]
        self._answer(write, "ok")
        self._leave_row(write)

    def _leave_row(self, write: Write) -> None:
        """A statement has ended, and with it its transaction, unless that has the row locked."""
        row = self.locks[write.key]
        if row.holder is write:
            self._pass_on(row)

    def _pass_on(self, row: Row) -> None:
        """The row's holder is done: one of those who wait is next."""
        woken = row.woken()
        if woken:
            row.passes_to(woken[self.owner.stream.below(len(woken)) if len(woken) > 1 else 0])
            self._begin(row.holder)
        else:
            del self.locks[row.holder.key]

    def release(self) -> None:
        """The standbys have confirmed more, or nobody waits for them any more."""
        for lsn in sorted(self.commits):
            write = self.commits.get(lsn)
            if write is not None and write.flushed and self.standbys.reached(lsn):
                self.commit(write)

    def cancel(self, src: int, message: Cancel) -> None:
        """A write that waits for a lock is dropped; one that waits for a standby is committed here
        and now: "The transaction has already committed locally, but might not have been replicated
        to the standby"."""
        self.owner.close_named(src, message.connection)
        write = self.queries.get((src, message.id))
        if write is None:
            return
        if not write.lsn:
            self.locks[write.key].forget(write)
            del self.queries[(src, message.id)]
            return
        write.cancelled = True
        if write.flushed:
            self.commit(write)

    def _answer(self, write: Write, outcome: str, error: str | None = None) -> None:
        if write.src == CALLER:
            value = write.value if write.adds and outcome == "ok" else None
            self.owner.reply(write.id, outcome, value, error)
        else:
            result = Result(write.id, outcome, None, error)
            self.owner.send_named(write.src, write.connection, result)

    # ---- the end ---------------------------------------------------------------------------------
    def terminate(self) -> None:
        """Every session ends, and its client is told no more than that."""
        for write in list(self.queries.values()):
            self._answer(write, "info" if write.lsn else "fail", TERMINATED)
        self.queries.clear()
        self.locks.clear()
        self.database.terminate()

    def show_up_to(self, lsn: int) -> None:
        """Make commits visible that waited for a standby. While the disk writes, the record is told
        once that is done: news of earlier commits may wait for it."""
        for each in sorted(waiting for waiting in self.commits if waiting <= lsn):
            _, key, value = self.log.entries[each - 1]
            if key != NO_ROW and self.server.flushed < self.log.lsn:
                self.owner.when_synced(self.owner.applied, key, value, *self.log.show(each))
            else:
                self.show(each)
        self.commits.clear()

    def show(self, lsn: int) -> None:
        """A record of the log becomes visible, whoever wrote it."""
        timeline, key, value = self.log.entries[lsn - 1]
        if key != NO_ROW:
            order, superseded = self.log.show(lsn)
            self.owner.applied(key, value, order, superseded)
        elif isinstance(value, dict):
            self.database.show((timeline, lsn), value)

    def waits(self) -> bool:
        """Whether a commit waits for standbys."""
        return any(write.flushed and not write.wakes for write in self.commits.values())
