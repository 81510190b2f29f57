"""Lamport, "The part-time parliament" (1998), as Apache Cassandra 5.0's lightweight transactions
run it (paxos_variant v1): SERIAL, LOCAL_SERIAL.

Decides: what a compare-and-set and a serial read do, as coordinator and as acceptor: prepare,
(repair what was left over), read, propose, commit.
May not know: other keys. Each partition is a Paxos register of its own.
Sources: service.StorageProxy (legacyCas, legacyReadWithPaxos, doPaxos, beginAndRepairPaxos,
proposePaxos, commitPaxos), service.paxos.v1 (callbacks), service.paxos.PaxosState.

- Prepare waits for a quorum, propose for one or for all answers, and all of them until the write
  time-out counted from the client's request.
- Serial reads propose an empty update since 4.0 (CASSANDRA-12126), so that a later one cannot see
  an earlier state. One that fails to reach a quorum fails.
- The row is read as any other at QUORUM (LOCAL_QUORUM), by reads.py: from as many replicas as that
  needs, in the dynamic snitch's order. So a transaction can hang on a cut-off replica although a
  quorum of others has promised.
- A write at SERIAL stands for `UPDATE ... IF <condition that holds>`: it reads, as any conditional
  update must, and then sets the value.
- LOCAL_SERIAL has only the replicas of the coordinator's data centre as participants.
- Commits go to all replicas. The client is answered once as many have applied it as the statement's
  ordinary consistency level needs. What a serial read finishes for another is committed at QUORUM
  (LOCAL_QUORUM).
- A ballot is (microseconds, a number of its own). As TimeUUIDs are, it is ordered by time (whole
  milliseconds of the coordinator's clock) and unique.
"""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec.structs import astuple, replace

from capray.policies.cassandra.conditions import Condition
from capray.policies.cassandra.messages import (
    NO_BALLOT,
    Accepted,
    Ballot,
    Commit,
    Committed,
    Prepare,
    Promise,
    Propose,
    Register,
)
from capray.policies.cassandra.reads import Reads
from capray.policies.cassandra.shared_node_state import Server, count_answer
from capray.policies.cassandra.writes import Writes
from capray.policies.common.expiring_keys import unexpired_value
from capray.policies.common.lww_cells import ABSENT, Cell
from capray.policies.common.ring import EVERY, Needs
from capray.replica import majority

NONE = NO_BALLOT
NOTHING = ABSENT  # an empty update: what a serial read proposes
CONTENTION_SLEEP_US = 100_000  # StorageProxy: a random sleep up to 100 ms before the next ballot

PREPARE, READING, PROPOSE, COMMIT = range(4)


class Transaction(msgspec.Struct, eq=False):
    """One lightweight transaction under way at its coordinator."""

    id: int
    request: int
    key: str
    value: Any
    read: bool
    condition: Condition | None  # None: one that holds
    started: int  # by `elapsed`
    participants: list[int]  # the replicas among which a quorum is needed
    replicas: list[int]  # those of them that were alive when it began
    needs: Needs  # what reading the row needs
    commit: Needs  # how many must have applied it
    phase: int = PREPARE
    ballot: Ballot = NONE
    least: int = 0  # its next ballot would be refused below this time
    cell: Cell = NOTHING  # what is proposed
    repairing: bool = False  # an earlier transaction's leftover is being finished first
    promises: dict[int, Register] = {}
    votes: set[int] = set()  # replicas that have accepted the proposal
    refused: int = 0
    missing: list[list[int]] = []  # [data centre, acknowledgements of its commit still needed]
    unmet: bool = False  # its condition does not hold


class Paxos:
    """One node's part in lightweight transactions: acceptor for its ranges, proposer for its
    clients."""

    def __init__(self, host: Server, reads: Reads, writes: Writes) -> None:
        self.host = host
        self.reads = reads
        self.writes = writes
        self.registers: dict[str, Register] = {}
        self.open: dict[int, Transaction] = {}
        self.last_ballot = 0
        self.timeout_us: int = host.settings.write_request_timeout_us

    # ---- acceptor --------------------------------------------------------------------------------
    def _register(self, key: str) -> Register:
        return self.registers.get(key, Register())

    def _keep(self, key: str, register: Register) -> Register:
        self.registers[key] = register
        self.host.persist(("paxos", key, *astuple(register)), sync=not self.host.periodic)
        return register

    def recover(self, record: Any) -> None:
        """A record of the commit log: the newest of a key stands."""
        self.registers[record[1]] = Register(*map(tuple, record[2:]))

    def on_prepare(self, src: int, m: Prepare) -> None:
        """Promise to accept nothing older, unless something newer was promised or committed; tell
        what is accepted and committed."""
        if self.host.expired(m.created, self.timeout_us):
            return
        r = self._register(m.key)
        # by time alone (Commit.isAfter), since cells are stamped by it
        promised = m.ballot[0] > max(r.promised[0], r.committed[0])
        if promised:
            r = self._keep(m.key, replace(r, promised=m.ballot))
        self.host.send(src, Promise(m.id, promised, r))

    def on_propose(self, src: int, m: Propose) -> None:
        """Accept unless something newer was promised."""
        if self.host.expired(m.created, self.timeout_us):
            return
        r = self._register(m.key)
        latest = max(r.promised, r.committed)
        accepted = m.ballot == latest or m.ballot[0] > latest[0]
        if accepted:
            self._keep(
                m.key, replace(r, promised=m.ballot, accepted=m.ballot, accepted_cell=m.cell)
            )
        self.host.send(src, Accepted(m.id, accepted))

    def on_commit(self, src: int, m: Commit) -> None:
        """Apply the decision; what was accepted up to its ballot is done with. One that comes late
        has expired, as any message."""
        if self.host.expired(m.created, self.timeout_us):
            return
        r = self._register(m.key)
        if m.ballot > r.committed:
            r = replace(r, committed=m.ballot, committed_cell=m.cell)
            if r.accepted <= m.ballot:
                r = replace(r, accepted=NONE, accepted_cell=NOTHING)
            self._keep(m.key, r)
        if m.cell[0] >= 0:
            self.host.apply(m.key, m.cell)
        if m.id:
            self.host.send(src, Committed(m.id))

    # ---- proposer --------------------------------------------------------------------------------
    def begin(
        self,
        request: int,
        key: str,
        value: Any,
        read: bool,
        local: bool = False,
        condition: Condition | None = None,
        commit: Needs | None = None,
    ) -> None:
        """A client's conditional write, or its serial read: refused if no quorum of the
        participants is alive, or more than one is still to become a replica
        (ReplicaPlans.forPaxos). `local`: LOCAL_SERIAL. `commit`: how many replicas must have
        applied it; left out: a quorum of the participants."""
        host = self.host
        here = host.dc_of[host.node]
        pending = [n for n in host.pending(key) if not local or host.dc_of[n] == here]
        participants = [n for n in host.replicas(key) if not local or host.dc_of[n] == here]
        participants += pending
        living = [n for n in participants if host.gossiper.alive[n]]
        needs = ((here if local else EVERY, majority(len(participants))),)
        t = Transaction(
            host.new_id(),
            request,
            key,
            value,
            read,
            condition,
            host.elapsed,
            participants,
            living,
            needs,
            needs if commit is None else self.writes.with_pending(commit, host.pending(key)),
        )
        self.open[t.id] = t
        if len(living) < self._quorum(t) or len(pending) > 1:
            self._finish(t, "fail", None, "UNAVAILABLE")
        else:
            self._prepare(t)

    def _quorum(self, t: Transaction) -> int:
        return majority(len(t.participants))

    def _next_phase(self, t: Transaction, phase: int) -> None:
        """All phases but the reading wait until the write timeout from the client's request
        (RequestTime.computeTimeout); a phase's number is a new one, so that late answers to an
        earlier one are ignored."""
        self.open.pop(t.id, None)
        self.host.never(self._timed_out, t.id)
        t.id = self.host.new_id()
        self.open[t.id] = t
        t.phase = phase
        t.promises, t.votes, t.refused = {}, set(), 0
        if phase != READING:
            left = t.started + self.timeout_us - self.host.elapsed
            self.host.later(max(0, left), self._timed_out, t.id)

    def _prepare(self, t: Transaction) -> None:
        self._next_phase(t, PREPARE)
        t.ballot = (
            self._ballot_time(t.least),
            self.host.new_id() * self.host.nodes + self.host.node,
        )
        for node in t.replicas:
            self.host.send(node, Prepare(t.id, t.key, t.ballot, self.host.now))

    def _ballot_time(self, least: int) -> int:
        """ClientState.getTimestampForPaxos: the clock's milliseconds, but not before `least`, and
        never twice the same here unless it is that: what a peer with a clock ahead has promised is
        heeded this once and not remembered (CASSANDRA-11991)."""
        now = self.host.now
        current = max(now - now % 1000, least)
        if self.last_ballot >= current:
            current = self.last_ballot + 1
        if current != least:
            self.last_ballot = current
        return current

    def on_promise(self, src: int, m: Promise) -> None:
        """Answers to a prepare: one refusal is enough to begin again with a higher ballot."""
        t = self.open.get(m.id)
        if t is None or t.phase != PREPARE:
            return
        if not m.promised:
            self._contended(t, m.register.promised[0] + 1)
            return
        t.promises[src] = m.register
        if len(t.promises) == self._quorum(t):
            self._promised(t)

    def _promised(self, t: Transaction) -> None:
        """beginAndRepairPaxos: finish what another left accepted (an empty update needs no
        finishing: it changes nothing); bring the newest commit to those without it; else go on."""
        promises = list(t.promises.values())
        last = max(promises, key=lambda p: p.committed)
        pending = max(promises, key=lambda p: p.accepted)
        t.least = pending.accepted[0] + 1
        if pending.accepted > last.committed and pending.accepted_cell[0] >= 0:
            t.repairing = True
            self._propose(t, pending.accepted_cell)
            return
        missing = [src for src, p in t.promises.items() if p.committed < last.committed]
        for node in missing:
            self.host.send(
                node, Commit(0, t.key, last.committed, last.committed_cell, self.host.now)
            )
        if missing:
            self._again(t.id)
        elif t.read:
            self._propose(t, NOTHING)
        else:
            self._read_row(t)

    def _read_row(self, t: Transaction) -> None:
        """The state that the condition is tested on, or that a serial read answers: a read at
        QUORUM, whose times count from the client's request."""
        self._next_phase(t, READING)
        self.reads.begin(t.id, t.key, t.needs, t.started, not t.read, self.on_row)

    def on_row(self, number: int, cell: Cell, error: str = "") -> None:
        """The row is here; or why it is not: too few replicas are alive (then nothing was
        proposed), or they did not answer in time."""
        t = self.open.get(number)
        if t is None or t.phase != READING:
            return
        now = self.host.now
        t.unmet = t.condition is not None and not t.condition.holds(cell[1], now)
        if error:
            self._finish(t, "fail" if t.read or error == "UNAVAILABLE" else "info", None, error)
        elif t.read:
            self._finish(t, "ok", cell[1], None)
        elif t.unmet:  # [applied] false, once an empty update has been accepted
            self._propose(t, NOTHING)
        else:
            value = t.value if t.condition is None else t.condition.value(now)
            self._propose(t, (t.ballot[0], value, now if value is None else 0))

    def _propose(self, t: Transaction, cell: Cell) -> None:
        self._next_phase(t, PROPOSE)
        if cell[0] >= 0:
            cell = (t.ballot[0], cell[1], cell[2])
        t.cell = cell
        for node in t.replicas:
            self.host.send(node, Propose(t.id, t.key, t.ballot, cell, self.host.now))

    def on_accepted(self, src: int, m: Accepted) -> None:
        """A quorum has accepted: decided. All refused: begin again. Some accepted and some refused:
        another transaction may finish what was accepted, so that to try again could apply it twice:
        CasWriteUnknownResultException (proposePaxos, backoffIfPartial)."""
        t = self.open.get(m.id)
        if t is None or t.phase != PROPOSE:
            return
        if m.accepted:
            t.votes.add(src)
        else:
            t.refused += 1
        if len(t.votes) >= self._quorum(t):
            if t.read and not t.repairing:
                self._read_row(t)
            elif t.unmet and not t.repairing:
                self._finish(t, "fail", None, t.condition.refusal if t.condition else "")
            else:
                self._commit(t)
        elif t.repairing and len(t.replicas) - t.refused < self._quorum(t):
            self._contended(t, t.least)
        elif len(t.votes) + t.refused == len(t.replicas):
            if t.votes:
                self._fail(t, "CasWriteUnknown")
            else:
                self._contended(t, 0)

    def _commit(self, t: Transaction) -> None:
        """To all replicas: the living are asked, for those known to be down a hint is stored (not
        of an earlier transaction's leftover: allowHints); those that stay silent get theirs from
        the reaper, as with any write."""
        self._next_phase(t, COMMIT)
        host, waiting = self.host, []
        for node in host.replicas(t.key) + host.pending(t.key):
            if host.gossiper.alive[node]:
                host.send(node, Commit(t.id, t.key, t.ballot, t.cell, host.now))
                waiting.append(node)
            elif not t.repairing and host.hints.should_hint(node):
                host.hints.write(node, t.key, t.cell)
        self.writes.follow(t.id, t.key, t.cell, [node for node in waiting if node != host.node])
        t.missing = list(map(list, t.commit))
        if not t.missing:
            self._committed(t)

    def on_committed(self, src: int, m: Committed) -> None:
        """A replica has applied it."""
        self.writes.on_ack(src, m.id)
        t = self.open.get(m.id)
        if t is not None and t.phase == COMMIT and count_answer(t.missing, self.host.dc_of[src]):
            self._committed(t)

    def _committed(self, t: Transaction) -> None:
        """Enough replicas have applied it: an earlier transaction's, and this one begins; or this
        one's, and the client is told."""
        if t.repairing:
            t.repairing = False
            self._again(t.id)
        else:
            self._finish(t, "ok", None, None)

    def _contended(self, t: Transaction, least: int) -> None:
        """Another ballot is ahead: sleep up to 100 ms and try a higher one, from `least` on, until
        the contention timeout."""
        t.least = least
        t.repairing = False
        self._next_phase(t, PREPARE)
        self.host.later(self.host.stream.below(CONTENTION_SLEEP_US), self._again, t.id)
        self.host.never(self._timed_out, t.id)

    def _again(self, number: int) -> None:
        """The sleep is over, or an earlier transaction is finished: prepare anew, if
        cas_contention_timeout is not over."""
        t = self.open.get(number)
        if t is None:
            return
        if self.host.elapsed < t.started + self.host.settings.cas_contention_timeout_us:
            self._prepare(t)
        else:
            self._fail(t, "CasWriteTimeout (contention)")

    def _timed_out(self, number: int) -> None:
        """No quorum has answered a phase in time."""
        t = self.open.get(number)
        if t is not None:
            self._fail(t, "ReadTimeout (SERIAL)" if t.read else "CasWriteTimeout")

    def _fail(self, t: Transaction, error: str) -> None:
        """A read has failed; a write may be accepted somewhere and be finished by a later
        transaction: unknown."""
        self._finish(t, "fail" if t.read else "info", None, error)

    def _finish(self, t: Transaction, outcome: str, result: Any, error: str | None) -> None:
        host = self.host
        del self.open[t.id]
        host.never(self._timed_out, t.id)
        if t.read:
            # legacyReadWithPaxos: coordinatorReadLatency is all of it
            self.reads.percentile.add(host.elapsed, max(1, host.elapsed - t.started))
        host.reply(t.request, outcome, unexpired_value(result, host.now), error)
