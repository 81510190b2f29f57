"""A server's sessions with transactions: PostgreSQL 15 manual 13.2 (isolation), 13.3 (locks), 20.11
and 20.12 (time-outs), 27.4 (hot standby).

Decides: what a statement sees, when it waits, when it is refused; when a session ends.
May not know: how a commit is made durable, or copied: that is its store's `TransactionLog`.

- Read committed: each statement sees what is committed when it begins. An UPDATE that has waited
  goes on with the row's new version.
- Repeatable read: all see what the first saw. Who would change a row that has changed since is
  refused. Serializable refuses some more (serializable.py).
- A row's lock lasts as long as its transaction, and that as long as its session. A session that
  waits for a row or a standby does not notice that its client is gone (tcp_timeouts.py).

These rows are a table of their own: single reads and writes do not meet them.
Simplified: statements take no time; rows are named, so there are no phantoms.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any, Protocol

from capray.policies.common.transactions import messages as sql
from capray.policies.common.transactions.locks import Locks
from capray.policies.common.transactions.messages import Interrupt, Open, Opened, Outcome, Statement
from capray.policies.common.transactions.rows import Commit, MvccTable, Place, Transaction
from capray.policies.common.transactions.serializable import Conflicts
from capray.policies.common.transactions.settings import TransactionSettings
from capray.policies.common.transactions.tcp_timeouts import Kernel, Socket
from capray.replica import Message, Replica

HOLDER = "who holds "  # before a row's name: `peek` answers with that client's machine


class TransactionLog(Protocol):
    """What a store does for its database."""

    def takes_writes(self) -> bool | None:
        """False at a standby; None where no server runs."""

    def log_commit(self, commit: Commit) -> None:
        """Make a transaction durable, then have the database `show` it."""

    def stop_waiting(self, commit: Commit) -> bool:
        """Do not wait for standbys to have it; whether it had to."""


class Session:
    """One client's process at the server."""

    def __init__(self, open_socket: Callable[[Session], Socket], isolation: str) -> None:
        self.socket = open_socket(self)
        self.keeps_snapshot = isolation != "read-committed"
        self.is_serializable = isolation == "serializable"
        self.transaction: Transaction | None = None
        self.statement: Statement | None = None  # the one under way
        self.since = 0  # when that came
        self.warning = ""
        self.orphaned = False  # its client is gone, which it notices when the statement is done


class Database:
    """The table, its locks, and the sessions."""

    def __init__(self, owner: Replica, settings: TransactionSettings, log: TransactionLog) -> None:
        self.owner, self.settings, self.log = owner, settings, log
        self.table = MvccTable(owner)
        self.kernel = Kernel(owner, settings.patience)
        self.locks: Locks[Session] = Locks(owner.stream)
        self.conflicts = Conflicts(settings.plan == "scan", settings.max_pred_locks_per_page)
        self.sessions: dict[str, Session] = {}
        self.committing: dict[int, tuple[Session, Commit]] = {}
        self.woken: deque[Session] = deque()
        self.handlers: dict[type[Message], Callable[[int, Any], None]] = {
            Open: self._on_open,
            Statement: self._on_statement,
            Interrupt: self._on_interrupt,
            sql.Terminate: lambda src, message: self._lost(self.sessions.get(message.session)),
        }

    def peek(self, key: str) -> int | None:
        """What a row holds that was written; or for HOLDER and a row, who has it locked."""
        if key.startswith(HOLDER):
            session = self.locks.holders.get(key.removeprefix(HOLDER))
            return None if session is None else session.socket.peer
        versions = self.table.versions.get(key)
        return versions[-1].value if versions else None

    # ---- sessions --------------------------------------------------------------------------------
    def _on_open(self, src: int, message: Open) -> None:
        name, takes_writes = message.session, self.log.takes_writes()
        if takes_writes is None:
            self.owner.close_named(src, name)
            return
        session = Session(
            lambda own: self.kernel.open(src, name, lambda why: self._lost(own)),
            message.isolation or self.settings.isolation,
        )
        self.sessions[name] = session
        session.socket.send(Opened(name, not takes_writes))

    def disconnected(self, name: str) -> None:
        """A connection's other end is gone. Had its client closed it, Terminate would have come."""
        session = self.sessions.get(name)
        if session is not None:
            session.socket.forgotten = True
            if session.transaction is None:
                self._lost(session)

    def _lost(self, session: Session | None) -> None:
        """A session's client is gone, as its kernel knows."""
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
            session.socket.send(Outcome(session.socket.name, [], error=sql.IDLE))
            session.socket.send(sql.Terminate(session.socket.name))  # its FIN: a second segment
            session.socket.forget()  # and its kernel goes on sending both
            self._lost(session)

    def terminate(self) -> None:
        """The server stops: every session ends, and all that is not in the log is rolled back."""
        for session in self.sessions.values():
            session.socket.close()
            session.transaction = session.statement = None
        self.sessions.clear()
        self.committing.clear()
        self.locks = Locks(self.owner.stream)
        self.conflicts = Conflicts(self.conflicts.scans, self.conflicts.max_locks_per_page)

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
        """Return whether a statement may scan its rows. Only serializable can forbid that."""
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
        """Return the error that keeps `own` from locking the statement's row, or an empty string.

        A statement that has waited for its row does not scan again, so it reports a concurrent
        update even if its transaction was doomed meanwhile (nodeModifyTable.c, ExecUpdate)."""
        [(row, first)] = statement.rows.items()
        newest = self.table.newest(row, first)
        if statement.does == sql.INSERT:
            return sql.DUPLICATE if newest.writer is not None else ""
        has_changed = newest.tick > own.snapshot
        return sql.CONCURRENT_UPDATE if session.keeps_snapshot and has_changed else ""

    def _change(self, session: Session, own: Transaction, statement: Statement) -> None:
        """Carry out a statement that has its row."""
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
        if socket.watched and (limit := self.settings.idle_in_transaction_session_timeout_us):
            self.owner.later(limit, self._idle_too_long, session)

    def _refuse(self, session: Session, error: str) -> None:
        self._end_transaction(session)
        self._answer(session, [], error)

    # ---- waiting for a row -----------------------------------------------------------------------
    def _wait(self, session: Session) -> None:
        """Each lock that is waited for has time-outs of its own."""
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
        """What waits for a row is refused; a COMMIT that waits for a standby is done."""
        session = self.sessions.get(message.session)
        if session is None or session.transaction is None:
            return
        if (waits := self.committing.get(session.transaction.number)) is None:
            self._stop(session, sql.CANCELLED)
        elif self.log.stop_waiting(waits[1]):
            session.warning = sql.NOT_REPLICATED

    def _go_on(self, session: Session) -> None:
        """Whom a session waited for has ended."""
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
        """A transaction of the log becomes visible, whoever wrote it; then its client is told."""
        self.table.show(place, commit)
        session, _ = self.committing.pop(commit["id"], (None, None))
        if session is not None and session.transaction is not None:
            self._committed(session, session.transaction)

    def _committed(self, session: Session, own: Transaction) -> None:
        own.committed = self.table.ticks
        self._end_transaction(session)
        self._answer(session, [])

    def _end_transaction(self, session: Session) -> None:
        """It has committed, or is rolled back now. Its rows pass on."""
        own, session.transaction = session.transaction, None
        if own is None:
            return
        if session.is_serializable:
            self.conflicts.end(own)
        is_first = not self.woken  # else one that was woken ends, and the loop below is running
        self.woken += self.locks.release(session, set(own.writes if own.committed else ()))
        while is_first and self.woken:
            self._go_on(self.woken[0])
            self.woken.popleft()
