"""Cassandra's lightweight transactions, which run Paxos (Lamport 1998) separately for each key.

The module follows paxos_variant v1 of Cassandra 5.0: service.StorageProxy (legacyCas,
legacyReadWithPaxos, doPaxos, beginAndRepairPaxos, proposePaxos, commitPaxos), service.paxos.v1 and
service.paxos.PaxosState. A transaction prepares, finishes any proposal that an earlier transaction
left behind, reads the row, proposes and commits.

- The prepare phase waits for a quorum of promises or for the first refusal. The propose phase waits
  for a quorum or for all responses. Every phase except the read of the row ends at the write
  timeout, counted from the client's request.
- A serial read proposes an empty update, so that a later read cannot see an older state
  (CASSANDRA-12126, since 4.0).
- The row is read like any QUORUM or LOCAL_QUORUM read, in the dynamic snitch's order. A transaction
  can therefore wait for an unreachable replica although a quorum has promised.
- A plain write at SERIAL stands for a conditional update whose condition holds, so it also reads
  the row first.
- With LOCAL_SERIAL, only the replicas in the coordinator's data centre participate.
- A commit goes to all live replicas, and the client's response waits for the statement's ordinary
  consistency level. A serial read commits an unfinished proposal at QUORUM or LOCAL_QUORUM.
- A ballot is (time in microseconds, unique number). Like a TimeUUID, it is unique and ordered by
  the coordinator's clock.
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
from capray.policies.cassandra.shared_node_state import IDS_PER_PROCESS, Server, count_answer
from capray.policies.cassandra.writes import Writes
from capray.policies.common.expiring_keys import unexpired_value
from capray.policies.common.lww_cells import ABSENT, Cell
from capray.policies.common.ring import EVERY, Needs
from capray.replica import majority

NONE = NO_BALLOT
NOTHING = ABSENT  # the empty update that a serial read proposes
CONTENTION_SLEEP_US = 100_000  # the longest random pause before a new ballot (StorageProxy)

PREPARE, READING, PROPOSE, COMMIT = range(4)


class Transaction(msgspec.Struct, eq=False):
    """An unfinished lightweight transaction on its coordinator."""

    id: int
    request: int
    key: str
    value: Any
    read: bool
    condition: Condition | None  # None for an unconditional write
    started: int  # on the monotonic clock
    participants: list[int]  # the replicas among which a quorum is needed
    replicas: list[int]  # the participants that were alive at the start
    needs: Needs  # the responses that reading the row needs
    commit: Needs  # the acknowledgements that the commit needs
    phase: int = PREPARE
    ballot: Ballot = NONE
    least: int = 0  # the lowest time that its next ballot may have
    cell: Cell = NOTHING  # what is proposed
    repairing: bool = False  # whether it is finishing an earlier transaction's proposal
    promises: dict[int, Register] = {}
    votes: set[int] = set()  # replicas that have accepted the proposal
    refused: int = 0
    missing: list[list[int]] = []  # [data centre, acknowledgements of its commit still needed]
    unmet: bool = False  # whether its condition turned out to be false


class Paxos:
    """One node's Paxos roles, as acceptor for its token ranges and as proposer for its clients."""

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
        """Restore a key's Paxos state from a commit log record. A later record overwrites it."""
        self.registers[record[1]] = Register(*map(tuple, record[2:]))

    def on_prepare(self, src: int, m: Prepare) -> None:
        """Promise a ballot if it is newer than all promised and committed ballots.

        Both a promise and a refusal carry this acceptor's Paxos state for the key. An expired
        request gets no response.
        """
        if self.host.expired(m.created, self.timeout_us):
            return
        r = self._register(m.key)
        # Ballots are compared by time alone (Commit.isAfter), because that time becomes the cell's
        # timestamp.
        promised = m.ballot[0] > max(r.promised[0], r.committed[0])
        if promised:
            # The promise is logged before the response, because an acceptor that forgot it could
            # accept an older proposal. With a periodic commit log, a host crash can still lose it.
            r = self._keep(m.key, replace(r, promised=m.ballot))
        self.host.send(src, Promise(m.id, promised, r))

    def on_propose(self, src: int, m: Propose) -> None:
        """Accept a proposal unless a newer ballot is promised or committed, and report the vote.

        An expired request gets no response.
        """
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
        """Apply a decided proposal, and clear any accepted proposal that is not newer.

        An expired request is ignored.
        """
        if self.host.expired(m.created, self.timeout_us):
            return
        r = self._register(m.key)
        # A late commit must not replace a newer one. Its cell can be applied anyway, because the
        # cell's timestamp decides whether it wins.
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
        """Start a conditional write or a serial read.

        The request is rejected as UNAVAILABLE if no quorum is alive, or if more than one replica is
        pending (ReplicaPlans.forPaxos). `local` selects LOCAL_SERIAL. `commit` says how many
        replicas must apply the result, and defaults to a quorum of the participants.
        """
        host = self.host
        local_dc = host.dc_of[host.node]
        pending = [n for n in host.pending(key) if not local or host.dc_of[n] == local_dc]
        participants = [n for n in host.replicas(key) if not local or host.dc_of[n] == local_dc]
        participants += pending
        living = [n for n in participants if host.gossiper.alive[n]]
        needs = ((local_dc if local else EVERY, majority(len(participants))),)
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
        """Move a transaction to `phase` under a new id, so that late responses are ignored.

        Every phase except the read ends at the write timeout, counted from the client's request
        (RequestTime.computeTimeout).
        """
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
            # The node's number keeps the ballots of two coordinators distinct at equal times.
            self.host.new_id() % IDS_PER_PROCESS * self.host.nodes + self.host.node,
        )
        for node in t.replicas:
            self.host.send(node, Prepare(t.id, t.key, t.ballot, self.host.now))

    def _ballot_time(self, least: int) -> int:
        """Return the time for a new ballot, which is at least `least` (getTimestampForPaxos).

        The time is the clock's millisecond, made unique on this node. A `least` that comes from a
        peer's faster clock is used once and not remembered (CASSANDRA-11991).
        """
        now = self.host.now
        current = max(now - now % 1000, least)
        if self.last_ballot >= current:
            current = self.last_ballot + 1
        if current != least:
            self.last_ballot = current
        return current

    def on_promise(self, src: int, m: Promise) -> None:
        """Count a response to a prepare. A single refusal restarts with a higher ballot."""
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
        """Continue a transaction after a quorum has promised (beginAndRepairPaxos).

        The coordinator first finishes a non-empty proposal that was accepted but not committed, and
        sends the newest commit to the replicas that lack it.
        """
        promises = list(t.promises.values())
        last = max(promises, key=lambda p: p.committed)
        pending = max(promises, key=lambda p: p.accepted)
        t.least = pending.accepted[0] + 1
        # A quorum may have accepted that proposal, so it may already be decided. Proposing anything
        # else first could decide two values.
        if pending.accepted > last.committed and pending.accepted_cell[0] >= 0:
            t.repairing = True
            self._propose(t, pending.accepted_cell)
            return
        # An acceptor remembers only one proposal. The last commit must therefore be on a quorum
        # before a new proposal replaces it, or the read of the row could miss it.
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
        """Read the row at QUORUM or LOCAL_QUORUM, for the condition or for a serial read's
        result.

        Paxos needs a majority of the replicas that exist (ReplicaPlans.forPaxos). This read counts
        from the replication factor, so it needs more if the factor exceeds the number of nodes.
        """
        self._next_phase(t, READING)
        level = "QUORUM" if t.needs[0][0] == EVERY else "LOCAL_QUORUM"
        needs = max(t.needs, self.host.needs_at(level))
        self.reads.begin(t.id, t.key, needs, t.started, not t.read, self.on_row)

    def on_row(self, number: int, cell: Cell, error: str = "") -> None:
        """Continue a transaction with the row that it read, or end it with the read's error."""
        t = self.open.get(number)
        if t is None or t.phase != READING:
            return
        now = self.host.now
        t.unmet = t.condition is not None and not t.condition.holds(cell[1], now)
        if error:
            self._finish(t, "fail" if t.read or error == "UNAVAILABLE" else "info", None, error)
        elif t.read:
            self._finish(t, "ok", cell[1], None)
        elif t.unmet:  # The client gets [applied] = false after an empty update is accepted.
            self._propose(t, NOTHING)
        else:
            value = t.value if t.condition is None else t.condition.value(now)
            self._propose(t, (t.ballot[0], value, now if value is None else 0))

    def _propose(self, t: Transaction, cell: Cell) -> None:
        self._next_phase(t, PROPOSE)
        if cell[0] >= 0:
            # The cell takes the ballot's time, even if it comes from an earlier proposal.
            # Last-write-wins then orders the cells as Paxos decided them.
            cell = (t.ballot[0], cell[1], cell[2])
        t.cell = cell
        for node in t.replicas:
            self.host.send(node, Propose(t.id, t.key, t.ballot, cell, self.host.now))

    def on_accepted(self, src: int, m: Accepted) -> None:
        """Count a vote on a proposal, and continue the transaction once a quorum has accepted.

        An accepted write is then committed. If all replicas refuse, the transaction restarts. If
        only a minority accepts, the outcome is unknown (CasWriteUnknownResultException), because
        another transaction may finish the proposal and a retry could apply it twice (proposePaxos,
        backoffIfPartial). A transaction that is finishing an earlier proposal instead restarts as
        soon as no quorum is possible.
        """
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
        """Send the commit to all live replicas, and store hints for the replicas that are down.

        A commit that finishes an earlier transaction stores no such hints (allowHints). A replica
        that stays silent gets a hint later, as for any write.
        """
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
        """Count a replica's acknowledgement of a commit."""
        self.writes.on_ack(src, m.id)
        t = self.open.get(m.id)
        if t is not None and t.phase == COMMIT and count_answer(t.missing, self.host.dc_of[src]):
            self._committed(t)

    def _committed(self, t: Transaction) -> None:
        """Tell the client that its write succeeded, or restart after finishing an earlier
        proposal.
        """
        if t.repairing:
            t.repairing = False
            self._again(t.id)
        else:
            self._finish(t, "ok", None, None)

    def _contended(self, t: Transaction, least: int) -> None:
        """Retry after a random pause of up to 100 ms, with a ballot time of at least `least`."""
        t.least = least
        t.repairing = False
        self._next_phase(t, PREPARE)
        # Two coordinators that retried at once would keep invalidating each other's promises.
        self.host.later(self.host.stream.below(CONTENTION_SLEEP_US), self._again, t.id)
        self.host.never(self._timed_out, t.id)

    def _again(self, number: int) -> None:
        """Prepare a transaction again, or fail it if `cas_contention_timeout` has passed."""
        t = self.open.get(number)
        if t is None:
            return
        if self.host.elapsed < t.started + self.host.settings.cas_contention_timeout_us:
            self._prepare(t)
        else:
            self._fail(t, "CasWriteTimeout (contention)")

    def _timed_out(self, number: int) -> None:
        """Fail a transaction whose current phase got no quorum in time."""
        t = self.open.get(number)
        if t is not None:
            self._fail(t, "ReadTimeout (SERIAL)" if t.read else "CasWriteTimeout")

    def _fail(self, t: Transaction, error: str) -> None:
        """End a transaction with an error. A write's outcome is unknown, as it may still be
        finished.
        """
        self._finish(t, "fail" if t.read else "info", None, error)

    def _finish(self, t: Transaction, outcome: str, result: Any, error: str | None) -> None:
        host = self.host
        del self.open[t.id]
        host.never(self._timed_out, t.id)
        if t.read:
            # In legacyReadWithPaxos, the whole transaction counts as read latency.
            self.reads.percentile.add(host.elapsed, max(1, host.elapsed - t.started))
        host.reply(t.request, outcome, unexpired_value(result, host.now), error)
