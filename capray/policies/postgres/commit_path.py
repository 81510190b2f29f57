"""The path of a write on a primary, from its row lock to its acknowledgement.

- A commit is flushed locally, waits for the synchronous standbys, becomes visible, and only then is
  acknowledged. The row lock is released at that point.
- With `synchronous_commit = off`, a commit is visible and acknowledged at once, and the WAL writer
  flushes it in its next cycle.
- A transaction with several statements (capray/policies/common/transactions) commits with one WAL
  record. It becomes visible when its backend process wakes up, so two transactions can become
  visible in the opposite order to the WAL, whose order standbys follow. This is the long fork
  anomaly (observed on 15.18, and by Jepsen on Amazon RDS for PostgreSQL 17.4).

Sources: xact.c (CommitTransaction, RecordTransactionCommit), syncrep.c (SyncRepWaitForLSN) and
walwriter.c of PostgreSQL 15.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.common.sql_driver import TERMINATED
from capray.policies.common.sql_messages import Cancel, Result
from capray.policies.common.transactions.database import Database
from capray.policies.common.transactions.mvcc_table import Commit
from capray.policies.postgres.replay import REPLAY_US, sample_wakeup_delay_us
from capray.policies.postgres.row_locks import Row, Write
from capray.policies.postgres.wal import NO_ROW

if TYPE_CHECKING:
    from capray.policies.postgres.server import Server

WAL_WRITER_DELAY_US = 200_000  # wal_writer_delay, manual 20.5.1
NO_NUMBER = "invalid input syntax for type integer"
CALLER = -1  # the `src` of a query that is answered with `reply` and not with a message


class Sessions:
    """The client writes and commits that are in progress on one server."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self.owner = server.owner
        self.on_disk = server.on_disk
        self.log = server.log
        self.standbys = server.senders
        self.lazy = server.settings.synchronous_commit == "off"
        self.locks: dict[str, Row] = {}
        self.commits: dict[int, Write] = {}  # by LSN, the writes that are logged but not visible
        self.queries: dict[tuple[int, int], Write] = {}  # by client node and query
        self.unwritten = 0  # how many of the last WAL records are not yet written to disk
        self.waking: list[Write] = []
        self.database = Database(self.owner, server.settings, self)
        self.log.on_cut = self.show_transactions

    # ---- transactions ----------------------------------------------------------------------------
    def takes_writes(self) -> bool | None:
        """Return True on a primary, False on a standby, and None if no server is running."""
        return self.server.is_primary if self.server.state else None

    def log_commit(self, commit: Commit) -> None:
        """Append the commit record of a transaction that has written rows."""
        self._write_ahead(Write(CALLER, 0, NO_ROW, commit))

    def stop_waiting(self, commit: Commit) -> bool:
        """Stop waiting for standbys to acknowledge `commit`. Return whether a wait was skipped."""
        write = next(write for write in self.commits.values() if write.value is commit)
        write.cancelled = not self.standbys.reached(write.lsn)
        if write.flushed:
            self.commit(write)
        return write.cancelled

    def _wake(self, write: Write) -> None:
        """Queue a commit until its backend gets a CPU, with the same delay as WAL replay has."""
        if not write.wakes:
            write.wakes = True
            self.waking.append(write)
            if len(self.waking) == 1:
                self.owner.later(
                    sample_wakeup_delay_us(self.owner.stream, self.server.settings.busy),
                    self._go_on,
                )

    def _go_on(self) -> None:
        """Make one randomly chosen queued commit visible, and schedule the next."""
        write = self.waking.pop(self.owner.stream.below(len(self.waking)))
        if self.waking:
            self.owner.later(REPLAY_US[0], self._go_on)
        if self.commits.get(write.lsn) is write:
            del self.commits[write.lsn]
            self.show(write.lsn)

    def show_transactions(self, lsn: int) -> None:
        """Make exactly the transactions up to `lsn` visible."""
        self.database.table.become(
            ((timeline, at), value)
            for at, (timeline, key, value) in enumerate(self.log.entries[:lsn], 1)
            if key == NO_ROW and isinstance(value, dict)
        )

    # ---- a write ---------------------------------------------------------------------------------
    def ask_for_row(self, write: Write) -> None:
        """Start a write, an increment or a SELECT ... FOR UPDATE, or queue it for its row lock."""
        self.queries[(write.src, write.id)] = write
        row = self.locks.get(write.key)
        if row is None:
            self.locks[write.key] = Row(write)
            self._begin(write)
        elif row.holder.keeps and row.holder.client == write.client:
            self._begin(write)  # the client's own transaction holds the lock
        else:
            row.queue.append(write)

    def _begin(self, write: Write) -> None:
        """Execute a statement that holds its row lock."""
        if write.keeps:
            del self.queries[(write.src, write.id)]
            self._answer(write, "ok")
        elif write.adds and isinstance(self.log.value(write.key), str):
            del self.queries[(write.src, write.id)]
            self._answer(write, "fail", NO_NUMBER)
            self._leave_row(write)
        elif self.owner.is_disk_full and self.database.full_disk_error:
            del self.queries[(write.src, write.id)]
            self._answer(write, "fail", self.database.full_disk_error)
            self._leave_row(write)
        else:
            self._write_ahead(write)

    def end_transaction(self, client: int, key: str = "") -> None:
        """Release the client's FOR UPDATE lock on `key`, or on all rows if `key` is empty.

        The client's waiting requests for those locks are dropped too.
        """
        for locked, row in list(self.locks.items()):
            if key in ("", locked):
                for waiting in [
                    write for write in row.queue if write.keeps and write.client == client
                ]:
                    row.forget(waiting)
                    del self.queries[(waiting.src, waiting.id)]
                if row.holder.keeps and row.holder.client == client:
                    self._pass_on(row)

    def _write_ahead(self, write: Write) -> None:
        if self.owner.is_disk_full and self.server.refuses_wal():
            return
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
        """Write the last `records` WAL records to disk and sync them."""
        log, server = self.log, self.server
        for entry in log.entries[-records:-1]:
            server.persist(("wal", log.timeline, entry), sync=False)
        server.persist(("wal", log.timeline, log.entries[-1]))
        self.owner.when_synced(self.on_disk, log.timeline, log.lsn)

    def write_log(self) -> None:
        """Run one cycle of the WAL writer, which flushes the asynchronous commits."""
        if self.unwritten:
            self._flush(self.unwritten)
            self.unwritten = 0

    def lose_unwritten(self) -> None:
        """Discard the acknowledged records that the WAL writer had not written before a stop."""
        written, self.unwritten = self.log.lsn - self.unwritten, 0
        for key, value, order in self.log.cut(written, written):
            self.owner.discarded(key, value, order)

    def note(self, what: str) -> None:
        """Log a record that changes no row, which is a VACUUM or a checkpoint."""
        self.write_log()
        self.log.append(NO_ROW, what)
        self._flush(1)

    def flushed(self, first: int, last: int) -> None:
        """Mark the records `first` to `last` as flushed, and commit those that need no more
        waiting.
        """
        for lsn in range(first, last + 1):
            write = self.commits.get(lsn)
            if write is not None:
                write.flushed = True
                if write.cancelled or self.standbys.reached(lsn):
                    self.commit(write)

    def commit(self, write: Write) -> None:
        """Make a write visible, acknowledge it, and pass its row lock on, in that order.

        The commit of a transaction with several statements is only queued until its backend wakes
        up.
        """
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
        """Release the row lock of a finished statement, unless a FOR UPDATE holds the lock."""
        row = self.locks[write.key]
        if row.holder is write:
            self._pass_on(row)

    def _pass_on(self, row: Row) -> None:
        """Give a row's lock to one of the waiters that wake up, or remove the lock if
        none waits.
        """
        woken = row.woken()
        if woken:
            row.passes_to(woken[self.owner.stream.below(len(woken)) if len(woken) > 1 else 0])
            self._begin(row.holder)
        else:
            del self.locks[row.holder.key]

    def release(self) -> None:
        """Commit the flushed writes that no longer need to wait for standbys."""
        for lsn in sorted(self.commits):
            write = self.commits.get(lsn)
            if write is not None and write.flushed and self.standbys.reached(lsn):
                self.commit(write)

    def cancel(self, src: int, message: Cancel) -> None:
        """Cancel a query. A write that waits for a lock is dropped.

        A write that waits for a standby commits locally instead, for which PostgreSQL warns: "The
        transaction has already committed locally, but might not have been replicated to the
        standby".
        """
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

    # ---- stopping --------------------------------------------------------------------------------
    def terminate(self, error: str = TERMINATED) -> None:
        """End all sessions. Writes already in the WAL have an unknown outcome, and the
        others fail.
        """
        for write in list(self.queries.values()):
            self._answer(write, "info" if write.lsn else "fail", error)
        self.queries.clear()
        self.locks.clear()
        self.database.terminate()

    def show_up_to(self, lsn: int) -> None:
        """Make the pending commits up to `lsn` visible, and forget all other pending commits.

        While a flush is in progress, the trial's record is updated only after the flush, so that
        these updates do not overtake those of earlier commits that wait for the disk.
        """
        for commit_lsn in sorted(waiting for waiting in self.commits if waiting <= lsn):
            _, key, value = self.log.entries[commit_lsn - 1]
            if key != NO_ROW and self.server.flushed < self.log.lsn:
                self.owner.when_synced(self.owner.applied, key, value, *self.log.show(commit_lsn))
            else:
                self.show(commit_lsn)
        self.commits.clear()

    def show(self, lsn: int) -> None:
        """Make the WAL record at `lsn` visible, whichever server wrote it."""
        timeline, key, value = self.log.entries[lsn - 1]
        if key != NO_ROW:
            order, superseded = self.log.show(lsn)
            self.owner.applied(key, value, order, superseded)
        elif isinstance(value, dict):
            self.database.show((timeline, lsn), value)

    def waits(self) -> bool:
        """Return whether any commit is waiting for standbys."""
        return any(write.flushed and not write.wakes for write in self.commits.values())
