"""Read one, write all, by two-phase commit: the thought experiment's C choice.

Decides: when a write is committed everywhere or nowhere.
May not know: who is reachable; silence alone refuses.

A write takes three steps. Every node is a participant; the client's node coordinates.
1. The coordinator locks the key at home, and asks all others to prepare: lock the key, log the
   value, vote.
2. When all have voted yes it logs the commit. From now on the write has happened.
3. It applies the write and tells all others, each of whom logs, applies and confirms it.

What the client is told:
- `ok`: every participant has logged and applied it.
- `info`: it is decided, and not confirmed by all within `confirm_timeout`. It will happen.
- `fail`: it was not prepared everywhere within `prepare_timeout`. That binds, though no abort is
  logged: a write without a commit record at its coordinator is aborted, for ever (presumed abort).

Reads are local. Of a key with a prepared write they wait: until that is decided, the old value may
be overwritten elsewhere. So it is linearizable always.

Who waits for a lock:
- At home a write waits for its key, and holds nothing meanwhile.
- Elsewhere an older write waits for a younger holder. A younger one is voted down, and tries again
  with its old age until `prepare_timeout` (wait-die, Rosenkrantz, Stearns and Lewis 1978). So there
  is no deadlock.

In doubt is who has voted yes and does not know the decision. The lock is kept, however long. Each
`inquiry_interval` such a participant asks everybody (cooperative termination, BHG 7.4):
- The coordinator answers from its log, and whoever has the commit says so.
- Who has not voted refuses for ever, and logs that: it aborts the write.
- Where all have voted, and the coordinator is out of reach, they wait.

After a crash a participant wakes in doubt, since its vote is in the journal. A coordinator goes on
telling the commits that not all have confirmed, and answers `abort` to all else.

Sources: Gray 1978 (Notes on Data Base Operating Systems, 5.8.3.3); Bernstein, Hadzilacos and
Goodman 1987 (BHG), ch. 7; Mohan, Lindsay and Obermarck 1986 (R*). Gray's notes and the R* paper
were not at hand but for the latter's opening: they are cited from secondary sources, one is BHG.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from operator import attrgetter
from typing import Any

from mypy_extensions import mypyc_attr

from capray.policies.write_all.settings import WriteAllSettings
from capray.policies.write_all.two_phase_messages import (
    DECIDED,
    LOGGED,
    MESSAGES,
    PREPARING,
    WAITING,
    Abort,
    Commit,
    Confirm,
    Decision,
    End,
    Inquire,
    Prepare,
    Refusal,
    Row,
    Tid,
    Transaction,
    Vote,
)
from capray.replica import Doing, Replica, Request, Stream
from capray.replica.status_text import node_placeholder

BACKOFF_LIMIT = 4  # doublings of the pause before another attempt


@mypyc_attr(allow_interpreted_subclasses=True)
class WriteAll(Replica):
    """Participant, and coordinator for the clients of its node."""

    name = "write-all"
    claims = (
        "CP: linearizable always; under a cut it refuses every write and serves reads, except of "
        "keys in doubt (ROWA with 2PC, BHG 1987)"
    )
    transport = "tcp"
    Settings = WriteAllSettings
    MESSAGES = MESSAGES

    def __init__(self, node: int, nodes: int, settings: WriteAllSettings, stream: Stream) -> None:
        super().__init__(node, nodes, settings, stream)
        self.others = tuple([peer for peer in range(nodes) if peer != node])
        self.all_others = (1 << nodes) - 1 & ~(1 << node)
        self.rows: defaultdict[str, Row] = defaultdict(Row)
        self.transactions: dict[int, Transaction] = {}  # by request: this node coordinates them
        self.in_doubt: dict[Tid, tuple[str, int]] = {}  # voted yes: the key, and since when
        self.refused: set[Tid] = set()
        self.ticking = False
        self.handlers: dict[type, Any] = {
            Prepare: self._on_prepare,
            Vote: self._on_vote,
            Commit: self._on_commit,
            Confirm: self._on_confirm,
            Abort: self._on_abort,
            Inquire: self._on_inquire,
        }

    def peek(self, key: str) -> Any:
        row = self.rows.get(key)
        return None if row is None else row.value

    def doing(self) -> Doing:
        for write in reversed(self.transactions.values()):
            missing = tuple(peer for peer in self.others if write.missing >> peer & 1)
            if write.phase == PREPARING:
                agreed = self.nodes - len(missing)
                says = f"writes {write.key}: all {self.nodes} nodes must agree, {agreed} did"
                return Doing(says, missing, needs=self.nodes)
            if write.phase == LOGGED:
                return Doing(f"has committed {write.key}, and tells the others", missing)
        for tid, (key, _) in self.in_doubt.items():
            return Doing(
                f"agreed to write {key}, and waits for {node_placeholder(tid[0])}'s word", (tid[0],)
            )
        says = f"answers reads alone; a write needs all {self.nodes} nodes"
        return Doing(says, reads=1, writes=self.nodes)

    # ---- events ----------------------------------------------------------------------------------
    def on_request(self, request: Request) -> None:
        if request.f == "read":
            row = self.rows[request.key]
            if row.holder is None:
                self.reply(request.id, "ok", row.value)
            else:
                row.reads.append(request.id)
            return
        age = (self.now, self.node, request.id)
        write = Transaction(request.id, request.key, request.value, age)
        self.transactions[request.id] = write
        patience = self.settings.prepare_timeout_us
        self.later(patience, self._time_is_up, self._prepare_timeout, request.id)
        self._lock_or_queue(write)

    def on_message(self, src: int, message: Any) -> None:
        self.handlers[type(message)](src, message)

    def _time_is_up(self, method: Callable[[Transaction], None], request: int) -> None:
        """Of a write that is under way. It may be done: a timer does not wait for the disk."""
        if request in self.transactions:
            method(self.transactions[request])

    def on_connected(self, peer: int) -> None:
        """Send again the messages that the ended connection may have lost."""
        for write in self.transactions.values():
            if write.phase == LOGGED and write.missing >> peer & 1:
                self.send(peer, Commit(self._tid(write), write.key, write.version))
        for tid, (key, _) in self.in_doubt.items():
            self.send(peer, Inquire(tid, key))

    def on_disconnected(self, peer: int) -> None:
        """A participant's process died, and its vote with it: try again, until the time-out."""
        for write in list(self.transactions.values()):
            if write.phase == PREPARING and write.missing >> peer & 1:
                self._try_later(write)

    # ---- the coordinator: to the decision --------------------------------------------------------
    def _tid(self, write: Transaction) -> Tid:
        return (self.node, write.request, write.attempt)

    def _find(self, tid: Tid) -> Transaction | None:
        """This node's transaction whose present attempt this is."""
        write = self.transactions.get(tid[1]) if tid[0] == self.node else None
        return write if write is not None and write.attempt == tid[2] else None

    def _lock_or_queue(self, write: Transaction) -> None:
        row = self.rows[write.key]
        if row.holder is None:
            self._prepare(row, write)
        else:
            row.queue.append(write)

    def _prepare(self, row: Row, write: Transaction) -> None:
        write.attempt += 1
        write.phase = PREPARING
        write.missing = self.all_others
        write.version = row.version
        tid = self._tid(write)
        row.lock(tid, write.age, write.value)
        self.send_all(self.others, Prepare(tid, write.age, write.key, write.value))
        if not write.missing:
            self._decide(write)

    def _on_vote(self, src: int, message: Vote) -> None:
        write = self._find(message.tid)
        if write is None or write.phase != PREPARING:
            return
        if not message.yes:
            self._try_later(write)
            return
        write.missing &= ~(1 << src)
        write.version = max(write.version, message.version)
        if not write.missing:
            self._decide(write)

    def _decide(self, write: Transaction) -> None:
        """All have voted: commit.  It has happened once the record is synced."""
        write.phase = DECIDED
        write.version += 1
        self.never(self._time_is_up, self._prepare_timeout, write.request)
        patience = self.settings.confirm_timeout_us
        self.later(patience, self._time_is_up, self._confirm_timeout, write.request)
        decision = Decision(self._tid(write), write.key, write.value, write.version)
        self.persist(decision)
        self.when_synced(self._on_logged, self.node, decision)

    def _try_later(self, write: Transaction) -> None:
        """This attempt is aborted; another follows after a pause."""
        pause = self.settings.retry_us << min(write.attempt - 1, BACKOFF_LIMIT)
        self.later(pause, self._time_is_up, self._lock_or_queue, write.request)
        self._withdraw(write)

    def _prepare_timeout(self, write: Transaction) -> None:
        """There is no commit record, and without the transaction there will be none."""
        del self.transactions[write.request]
        self.never(self._time_is_up, self._lock_or_queue, write.request)
        self.reply(write.request, "fail", None, "not prepared everywhere")
        self._withdraw(write)

    def _withdraw(self, write: Transaction) -> None:
        row = self.rows[write.key]
        if write.phase == PREPARING:
            write.phase = WAITING
            self.send_all(self.others, Abort(self._tid(write), write.key))
            self._unlock(row)
            self._lock_for_next(row)
        elif write in row.queue:
            row.queue.remove(write)

    # ---- the coordinator: from the decision on ---------------------------------------------------
    def _on_logged(self, src: int, message: Decision) -> None:
        write = self.transactions[message.tid[1]]
        write.phase = LOGGED
        write.missing = self.all_others
        write.told_at = self.elapsed
        row = self.rows[write.key]
        self._apply(row, message.tid, write.key, write.value, write.version)
        self._tell_commit(write)
        if write.missing:
            self._keep_ticking()
        else:
            self._finish(write)
        self._lock_for_next(row)

    def _tell_commit(self, write: Transaction) -> None:
        """To all who have not confirmed it."""
        waiting = tuple([peer for peer in self.others if write.missing >> peer & 1])
        self.send_all(waiting, Commit(self._tid(write), write.key, write.version))

    def _on_confirm(self, src: int, message: Confirm) -> None:
        write = self._find(message.tid)
        if write is not None and write.phase == LOGGED:
            write.missing &= ~(1 << src)
            if not write.missing:
                self._finish(write)

    def _finish(self, write: Transaction) -> None:
        """All have confirmed it: forget it."""
        del self.transactions[write.request]
        if not write.answered:
            self.never(self._time_is_up, self._confirm_timeout, write.request)
            self.reply(write.request, "ok")
        self.persist(End(self._tid(write)), sync=False)

    def _confirm_timeout(self, write: Transaction) -> None:
        write.answered = True
        self.reply(write.request, "info", None, "committed, not confirmed by all")

    # ---- the participant -------------------------------------------------------------------------
    def _on_prepare(self, src: int, message: Prepare) -> None:
        tid, row = message.tid, self.rows[message.key]
        if tid in self.refused:
            self.send(src, Vote(tid, False, 0))
        elif row.holder == tid or row.tid == tid:
            pass  # a duplicate
        elif row.holder is None:
            self._vote_yes(row, message)
        elif message.age < row.age:
            row.older.append(message)
        else:
            self.send(src, Vote(tid, False, 0))

    def _vote_yes(self, row: Row, message: Prepare) -> None:
        tid = message.tid
        row.lock(tid, message.age, message.value)
        self.in_doubt[tid] = (message.key, self.elapsed)
        self._keep_ticking()
        self.persist(message)
        self.send(tid[0], Vote(tid, True, row.version))

    def _on_commit(self, src: int, message: Commit) -> None:
        tid, row = message.tid, self.rows[message.key]
        held = row.holder == tid
        if held:
            del self.in_doubt[tid]
            self._apply(row, tid, message.key, row.pending, message.version)
        elif message.version > row.version:
            return  # never voted on: no coordinator decides so
        self.persist(message)
        self.send(tid[0], Confirm(tid))
        if held:
            self._lock_for_next(row)

    def _on_abort(self, src: int, message: Abort) -> None:
        tid, row = message.tid, self.rows[message.key]
        if row.holder == tid and self.in_doubt.pop(tid, None) is not None:
            self.persist(message, sync=False)
            self._unlock(row)
            self._lock_for_next(row)
        else:
            row.forget(tid)

    def _on_inquire(self, src: int, message: Inquire) -> None:
        tid, row = message.tid, self.rows[message.key]
        if row.tid == tid:
            self.send(src, Commit(tid, message.key, row.version))
        elif tid[0] == self.node:
            write = self._find(tid)
            if write is None or write.phase == WAITING:
                self.send(src, Abort(tid, message.key))
            elif write.phase == LOGGED:
                self.send(src, Commit(tid, message.key, write.version))
        elif tid not in self.in_doubt:
            self._refuse_for_ever(src, row, message)

    def _refuse_for_ever(self, src: int, row: Row, message: Inquire) -> None:
        """This node has not voted on the write, or has already aborted it: from now on it never
        will vote yes."""
        tid = message.tid
        self.refused.add(tid)
        row.forget(tid)
        self.persist(Refusal(tid))
        self.send(src, Abort(tid, message.key))
        self.send(tid[0], Vote(tid, False, 0))

    # ---- a key's lock ----------------------------------------------------------------------------
    def _apply(self, row: Row, tid: Tid, key: str, value: Any, version: int) -> None:
        """The write is visible here from now on."""
        row.take(tid, value, version)
        self.applied(key, value, (version,), row.superseded)
        self._unlock(row)

    def _unlock(self, row: Row) -> None:
        """The key is free, and the reads that waited are answered."""
        row.unlock()
        reads, row.reads = row.reads, []
        for request in reads:
            self.reply(request, "ok", row.value)

    def _lock_for_next(self, row: Row) -> None:
        """Lock it for the youngest waiting writer of another node: all who still wait are then
        older than the holder. Then for this node's own, in their order."""
        if row.holder is not None:
            return
        if row.older:
            message = max(row.older, key=attrgetter("age"))
            row.older.remove(message)
            self._vote_yes(row, message)
        elif row.queue:
            self._prepare(row, row.queue.popleft())

    # ---- silence and recovery --------------------------------------------------------------------
    def _keep_ticking(self) -> None:
        if not self.ticking:
            self.ticking = True
            self.later(self.settings.inquiry_interval_us, self._ask_and_tell_again)

    def _ask_and_tell_again(self) -> None:
        """Ask about what has been in doubt for an interval; repeat decisions that were not
        confirmed within one."""
        self.ticking = False
        before = self.elapsed - self.settings.inquiry_interval_us
        for tid, (key, since) in self.in_doubt.items():
            if since <= before:
                self._inquire(tid, key)
        logged = [write for write in self.transactions.values() if write.phase == LOGGED]
        for write in logged:
            if write.told_at <= before:
                self._tell_commit(write)
        if self.in_doubt or logged:
            self._keep_ticking()

    def _inquire(self, tid: Tid, key: str) -> None:
        self.send_all(self.others, Inquire(tid, key))

    def on_restart(self, journal: list[Any]) -> None:
        for record in journal:
            self._replay(record)
        for key, row in self.rows.items():
            if row.version:
                self.applied(key, row.value, (row.version,), row.superseded)
        for write in self.transactions.values():
            self._tell_commit(write)
        for tid, (key, _) in self.in_doubt.items():
            self._inquire(tid, key)
        if self.transactions or self.in_doubt:
            self._keep_ticking()

    def _replay(self, record: Any) -> None:
        kind, tid = type(record), record.tid
        if kind is End:
            self.transactions.pop(tid[1], None)
        elif kind is Refusal:
            self.refused.add(tid)
        elif kind is Prepare:
            self.rows[record.key].lock(tid, record.age, record.value)
            self.in_doubt[tid] = (record.key, self.elapsed)
        elif kind is Decision:
            self.rows[record.key].take(tid, record.value, record.version)
            write = Transaction(tid[1], record.key, record.value, (self.now, self.node, tid[1]))
            write.attempt, write.version, write.phase = tid[2], record.version, LOGGED
            write.missing, write.told_at, write.answered = self.all_others, self.elapsed, True
            self.transactions[tid[1]] = write
        elif self.in_doubt.pop(tid, None) is not None:  # else it is the repetition of a decision
            row = self.rows[record.key]
            if kind is Commit:
                row.take(tid, row.pending, record.version)
            row.unlock()
