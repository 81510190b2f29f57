"""The server side of SQL transactions: sessions, isolation levels, row locks and timeouts.

The `rdbms`, `postgres` and `patroni` policies pass session messages to a `Database`. The database
executes the statements, and hands each commit to the policy's `TransactionLog`, which makes the
commit durable and replicates it. Each session has its own isolation level:

- At read committed, each statement sees what was committed when the statement began. An UPDATE that
  waited for a lock continues with the row's new version.
- At repeatable read, all statements see the snapshot of the first statement. Changing a row that
  has changed since that snapshot fails.
- Serializable also aborts transactions with dangerous dependencies (serializable.py).

A row lock lasts until its transaction ends, which can be as late as the end of the session. A
session that waits for a lock or a standby does not notice that its client is gone.

The rows form a separate table that single writes never touch. As simplifications,
statements take no time, and rows are accessed by name, so there are no phantoms.
Sources: PostgreSQL 15 manual 13.2 (isolation), 13.3 (locks), 20.11 and 20.12 (timeouts), and 27.4
(hot standby).
"""

from collections import deque
from collections.abc import Callable
from typing import Any, Protocol

from capray.policies.common.transactions import messages as sql
from capray.policies.common.transactions.locks import Locks
from capray.policies.common.transactions.messages import Interrupt, Open, Opened, Outcome, Statement
from capray.policies.common.transactions.mvcc_table import Commit, MvccTable, Place, Transaction
from capray.policies.common.transactions.serializable import Conflicts
from capray.policies.common.transactions.session_timeouts import Kernel, Socket
from capray.policies.common.transactions.settings import SessionSettings, TransactionSettings
from capray.replica import Message, Replica

HOLDER = "who holds "  # `peek(HOLDER + row)` returns the host of the client that locks the row


class TransactionLog(Protocol):
    """The durability and replication that a policy provides to its `Database`."""

    def takes_writes(self) -> bool | None:
        """Return True on a primary, False on a standby, and None if no server is running."""

    def log_commit(self, commit: Commit) -> None:
        """Make `commit` durable, and then call `Database.show` with it."""

    def stop_waiting(self, commit: Commit) -> bool:
        """Stop waiting for standbys to acknowledge `commit`. Return whether a wait was skipped."""


class Session:
    """The backend process that serves one client connection."""

    def __init__(
        self, open_socket: Callable[[Session], Socket], isolation: str = "read-committed"
    ) -> None:
        self.socket = open_socket(self)
        self.isolation = isolation
        self.keeps_snapshot = isolation != "read-committed"
        self.is_serializable = isolation == "serializable"
        self.transaction: Transaction | None = None
        self.statement: Statement | None = None  # the running statement
        self.since = 0  # when the running statement arrived
        self.warning = ""
        self.orphaned = False  # the client is gone, so the session ends after the running statement


class SessionServer:
    """The client sessions of one server, from their startup packet until their connection ends.

    A subclass executes the statements. `Database` does so by PostgreSQL's rules, and
    capray/policies/mysql/innodb.py by MySQL's.
    """

    IDLE_ERROR = sql.IDLE  # the error for a session that was idle for too long

    def __init__(
        self, owner: Replica, settings: SessionSettings, takes_writes: Callable[[], bool | None]
    ) -> None:
        """`takes_writes` has the meaning of `TransactionLog.takes_writes`."""
        self.owner, self.takes_writes = owner, takes_writes
        self.default_isolation = settings.default_isolation
        self.idle_limit_us = settings.idle_limit_us
        self.table = MvccTable(owner)
        self.kernel = Kernel(owner, settings.patience)
        self.sessions: dict[str, Session] = {}
        self.handlers: dict[type[Message], Callable[[int, Any], None]] = {
            Open: self._on_open,
            Statement: self._on_statement,
            Interrupt: self._on_interrupt,
            sql.Terminate: lambda src, message: self._lost(self.sessions.get(message.session)),
        }

    def _on_statement(self, src: int, statement: Statement) -> None:
        raise NotImplementedError

    def _on_interrupt(self, src: int, message: Interrupt) -> None:
        raise NotImplementedError

    def _end_transaction(self, session: Session) -> None:
        raise NotImplementedError

    def _on_open(self, src: int, message: Open) -> None:
        name, takes_writes = message.session, self.takes_writes()
        if takes_writes is None:
            self.owner.close_named(src, name)
            return
        session = Session(
            lambda own: self.kernel.open(src, name, lambda why: self._lost(own)),
            message.isolation or self.default_isolation,
        )
        self.sessions[name] = session
        session.socket.send(Opened(name, not takes_writes))

    def disconnected(self, name: str) -> None:
        """Record that the peer has dropped a connection without sending Terminate.

        A session with an open transaction lives on until its kernel finds out.
        """
        session = self.sessions.get(name)
        if session is not None:
            session.socket.forgotten = True
            if session.transaction is None:
                self._lost(session)

    def _lost(self, session: Session | None) -> None:
        """End the session of a client that is gone, or mark the session if a statement is
        running.
        """
        if session is None:
            return
        session.orphaned = True
        if session.statement is None:
            self.sessions.pop(session.socket.name, None)
            if session.socket.name in self.kernel.sockets:
                session.socket.close()
            self._end_transaction(session)

    def _idle_too_long(self, session: Session) -> None:
        if session.transaction is not None and session.statement is None:
            session.socket.send(Outcome(session.socket.name, [], error=self.IDLE_ERROR))
            # the FIN, a separate TCP segment
            session.socket.send(sql.Terminate(session.socket.name))
            session.socket.forget()  # the kernel keeps retransmitting both messages
            self._lost(session)

    def terminate(self) -> None:
        """End all sessions because the server stops. Transactions not in the log are
        rolled back.
        """
        for session in self.sessions.values():
            session.socket.close()
            session.transaction = session.statement = None
        self.sessions.clear()

    def _answer(self, session: Session, steps: list[sql.Step], error: str = "") -> None:
        statement, session.statement, socket = session.statement, None, session.socket
        if session.orphaned:
            self._lost(session)
            return
        locks = statement is not None and statement.does in sql.LOCKING
        waited = self.owner.elapsed - session.since if locks else 0
        socket.watched = session.transaction is not None
        socket.send(Outcome(socket.name, steps, waited, error, session.warning))
        session.warning = ""
        if socket.watched and (limit := self.idle_limit_us):
            self.owner.later(limit, self._idle_too_long, session)


class Database(SessionServer):
    """The table, row locks and sessions of one PostgreSQL server."""

    def __init__(self, owner: Replica, settings: TransactionSettings, log: TransactionLog) -> None:
        super().__init__(owner, settings, log.takes_writes)
        self.settings, self.log = settings, log
        self.locks: Locks[Session] = Locks(owner.stream)
        self.conflicts = Conflicts(settings.plan == "scan", settings.max_pred_locks_per_page)
        self.committing: dict[int, tuple[Session, Commit]] = {}
        self.woken: deque[Session] = deque()
        self.full_disk_error = ""  # if set, statements that write fail with it on a full disk

    def terminate(self) -> None:
        super().terminate()
        self.committing.clear()
        self.locks = Locks(self.owner.stream)
        self.conflicts = Conflicts(self.conflicts.scans, self.conflicts.max_locks_per_page)

    def peek(self, key: str) -> int | None:
        """Return the newest committed value of a row, or None if the row was never written.

        For a key of the form `HOLDER + row`, return the host of the client that locks the row.
        """
        if key.startswith(HOLDER):
            session = self.locks.holders.get(key.removeprefix(HOLDER))
            return None if session is None else session.socket.peer
        versions = self.table.versions.get(key)
        return versions[-1].value if versions else None

    # ---- statements ------------------------------------------------------------------------------
    def _on_statement(self, src: int, statement: Statement) -> None:
        session = self.sessions.get(statement.session)
        if session is None:
            self.kernel.reset(src, statement.session)
            return
        session.socket.heard()
        session.statement, session.since = statement, self.owner.elapsed
        serializable = session.is_serializable
        if not self.log.takes_writes() and (serializable or statement.does in sql.LOCKING):
            self._refuse(session, sql.NOT_AT_A_STANDBY if serializable else sql.READ_ONLY)
            return
        own = session.transaction
        if own is None:
            own = session.transaction = Transaction(statement.transaction, self.table.ticks)
            if serializable:
                self.conflicts.begin(own)
        if statement.does == sql.SELECT:
            self._select(session, own, statement)
        elif statement.does == sql.COMMIT:
            self._commit(session, own)
        elif statement.does != sql.INSERT and not self._may_read(session, own, statement):
            self._refuse(session, sql.DEPENDENCIES)
        elif error := self._obstacle(session, own, statement):
            self._refuse(session, error)
        elif self.locks.take(session, next(iter(statement.rows))):
            self._change(session, own, statement)
        else:
            self._wait(session)

    def _may_read(self, session: Session, own: Transaction, statement: Statement) -> bool:
        """Return whether a statement may read its rows without a serialization failure.

        At the serializable level, this also records the reads. At other levels, the result is
        always true.
        """
        return not session.is_serializable or all(
            self.conflicts.may_read(own, row) for row in statement.rows
        )

    def _select(self, session: Session, own: Transaction, statement: Statement) -> None:
        if not self._may_read(session, own, statement):
            self._refuse(session, sql.DEPENDENCIES)
            return
        steps = [self._read(session, own, row, first) for row, first in statement.rows.items()]
        if statement.alone:
            own.prepared = own.committed = self.table.tick()
            self._end_transaction(session)
        self._answer(session, steps)

    def _read(self, session: Session, own: Transaction, row: str, first: int) -> sql.Step:
        if row in own.writes:
            return ["r", row, own.writes[row][1], own.number]
        seen = self.table.seen(
            row, first, own.snapshot if session.keeps_snapshot else self.table.ticks
        )
        return ["r", row, seen.value, seen.writer]

    def _obstacle(self, session: Session, own: Transaction, statement: Statement) -> str:
        """Return the error that keeps the transaction `own` from locking a row, or else "".

        While the statement waited for the row, its transaction may have been marked for a
        serialization failure. PostgreSQL does not scan the row again after the wait, so it still
        reports the concurrent update (nodeModifyTable.c, ExecUpdate).
        """
        if self.full_disk_error and self.owner.is_disk_full and statement.does != sql.FOR_UPDATE:
            return self.full_disk_error
        [(row, first)] = statement.rows.items()
        newest = self.table.newest(row, first)
        if statement.does == sql.INSERT:
            return sql.DUPLICATE if newest.writer is not None else ""
        has_changed = newest.tick > own.snapshot
        return sql.CONCURRENT_UPDATE if session.keeps_snapshot and has_changed else ""

    def _change(self, session: Session, own: Transaction, statement: Statement) -> None:
        """Execute a locking statement that has acquired its row lock."""
        [(row, first)] = statement.rows.items()
        inserts = statement.does == sql.INSERT
        if statement.does == sql.FOR_UPDATE:
            self._answer(session, [self._read(session, own, row, first)])
        elif session.is_serializable and not self.conflicts.may_write(own, row, inserts):
            self._refuse(session, sql.DEPENDENCIES)
        else:
            newest = self.table.newest(row, first)
            old_and_new = own.writes.setdefault(row, [newest.value, newest.value])
            old_and_new[1] = statement.value + (old_and_new[1] if statement.does == sql.ADD else 0)
            self._answer(session, [["w", row, old_and_new[1], own.number, newest.writer]])

    def _refuse(self, session: Session, error: str) -> None:
        self._end_transaction(session)
        self._answer(session, [], error)

    # ---- waiting for a row -----------------------------------------------------------------------
    def _wait(self, session: Session) -> None:
        """Start the deadlock and lock timeouts, which apply separately to each wait for a lock."""
        self.owner.later(self.settings.deadlock_timeout_us, self._look_for_deadlock, session)
        if self.settings.lock_timeout_us:
            self.owner.later(self.settings.lock_timeout_us, self._stop, session, sql.LOCK_TIMEOUT)

    def _look_for_deadlock(self, session: Session) -> None:
        if self.locks.is_deadlocked(session):
            self._refuse(session, sql.DEADLOCK)

    def _stop(self, session: Session, error: str) -> None:
        if session in self.locks.wants:
            self._refuse(session, error)

    def _on_interrupt(self, src: int, message: Interrupt) -> None:
        """Cancel a statement. A wait for a lock fails, but a COMMIT waiting for a standby
        succeeds.
        """
        session = self.sessions.get(message.session)
        if session is None or session.transaction is None:
            return
        if (waits := self.committing.get(session.transaction.number)) is None:
            self._stop(session, sql.CANCELLED)
        elif self.log.stop_waiting(waits[1]):
            session.warning = sql.NOT_REPLICATED

    def _go_on(self, session: Session) -> None:
        """Resume a session after the transaction that it waited for has ended."""
        own, statement = session.transaction, session.statement
        if own is None or statement is None:
            return
        if session in self.locks.wants:
            self._wait(session)
        elif error := self._obstacle(session, own, statement):
            self._refuse(session, error)
        else:
            self._change(session, own, statement)

    # ---- the end of a transaction ----------------------------------------------------------------
    def _commit(self, session: Session, own: Transaction) -> None:
        if session.is_serializable and not self.conflicts.may_commit(own):
            self._refuse(session, sql.DEPENDENCIES)
            return
        own.prepared = self.table.tick()
        if own.writes:
            commit = {"id": own.number, "rows": own.writes}
            self.committing[own.number] = session, commit
            self.log.log_commit(commit)
        else:
            self._committed(session, own)

    def show(self, place: Place, commit: Commit) -> None:
        """Make a logged transaction visible, and acknowledge it if its session is on this
        server.
        """
        self.table.show(place, commit)
        session, _ = self.committing.pop(commit["id"], (None, None))
        if session is not None and session.transaction is not None:
            self._committed(session, session.transaction)

    def _committed(self, session: Session, own: Transaction) -> None:
        own.committed = self.table.ticks
        self._end_transaction(session)
        self._answer(session, [])

    def _end_transaction(self, session: Session) -> None:
        """Release the locks of a committed or aborted transaction, and resume the waiting
        sessions.
        """
        own, session.transaction = session.transaction, None
        if own is None:
            return
        if session.is_serializable:
            self.conflicts.end(own)
        is_first = not self.woken  # otherwise an outer call is already running the loop below
        self.woken += self.locks.release(session, set(own.writes if own.committed else ()))
        while is_first and self.woken:
            self._go_on(self.woken[0])
            self.woken.popleft()
