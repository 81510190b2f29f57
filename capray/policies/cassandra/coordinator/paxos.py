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

from typing import Any

import msgspec
from msgspec.structs import astuple, replace

from capray.policies.cassandra.coordinator.conditions import Condition
from capray.policies.cassandra.coordinator.reads import Reads
from capray.policies.cassandra.coordinator.writes import Writes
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
from capray.policies.cassandra.shared_node_state import IDS_PER_PROCESS, Server, count_answer
from capray.policies.common.expiring_keys import unexpired_value
from capray.policies.common.lww_cells import ABSENT, Cell
from capray.policies.common.ring import EVERY, Needs
from capray.replica import majority

NONE = NO_BALLOT
NOTHING = ABSENT  # the empty update that a serial read proposes
CONTENTION_SLEEP_US = 100_000  # the longest random pause before a new ballot (StorageProxy)

PREPARE, READING, PROPOSE, COMMIT = range(4)
SERIAL_READ_TIMEOUT = "ReadTimeout (SERIAL)"
CONTENTION = "CasWriteTimeout (contention)"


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

    def _store_register(self, key: str, register: Register) -> Register:
        """Store a key's Paxos state in memory and in the commit log, and return the state."""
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
        register = self._register(m.key)
        # Ballots are compared by time alone (Commit.isAfter), because that time becomes the cell's
        # timestamp.
        promised = m.ballot[0] > max(register.promised[0], register.committed[0])
        if promised:
            # The promise is logged before the response, because an acceptor that forgot it could
            # accept an older proposal. With a periodic commit log, a host crash can still lose it.
            register = self._store_register(m.key, replace(register, promised=m.ballot))
        self.host.send(src, Promise(m.id, promised, register))

    def on_propose(self, src: int, m: Propose) -> None:
        """Accept a proposal unless a newer ballot is promised or committed, and report the vote.

        An expired request gets no response.
        """
        if self.host.expired(m.created, self.timeout_us):
            return
        register = self._register(m.key)
        latest = max(register.promised, register.committed)
        accepted = m.ballot == latest or m.ballot[0] > latest[0]
        if accepted:
            register = replace(register, promised=m.ballot, accepted=m.ballot, accepted_cell=m.cell)
            self._store_register(m.key, register)
        self.host.send(src, Accepted(m.id, accepted))

    def on_commit(self, src: int, m: Commit) -> None:
        """Apply a decided proposal, and clear any accepted proposal that is not newer.

        An expired request is ignored.
        """
        if self.host.expired(m.created, self.timeout_us):
            return
        register = self._register(m.key)
        # A late commit must not replace a newer one. Its cell can be applied anyway, because the
        # cell's timestamp decides whether it wins.
        if m.ballot > register.committed:
            register = replace(register, committed=m.ballot, committed_cell=m.cell)
            if register.accepted <= m.ballot:
                register = replace(register, accepted=NONE, accepted_cell=NOTHING)
            self._store_register(m.key, register)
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
        commit_needs: Needs = needs
        if commit is not None:
            commit_needs = self.writes.with_pending(commit, host.pending(key))
        txn = Transaction(
            id=host.new_id(),
            request=request,
            key=key,
            value=value,
            read=read,
            condition=condition,
            started=host.elapsed,
            participants=participants,
            replicas=living,
            needs=needs,
            commit=commit_needs,
        )
        self.open[txn.id] = txn
        if len(living) < self._quorum(txn) or len(pending) > 1:
            self._finish(txn, "fail", None, "UNAVAILABLE")
        else:
            self._prepare(txn)

    def _quorum(self, txn: Transaction) -> int:
        return majority(len(txn.participants))

    def _next_phase(self, txn: Transaction, phase: int) -> None:
        """Move a transaction to `phase` under a new id, so that late responses are ignored.

        Every phase except the read ends at the write timeout, counted from the client's request
        (RequestTime.computeTimeout).
        """
        self.open.pop(txn.id, None)
        self.host.cancel_later(self._timed_out, txn.id)
        txn.id = self.host.new_id()
        self.open[txn.id] = txn
        txn.phase = phase
        txn.promises = {}
        txn.votes = set()
        txn.refused = 0
        if phase != READING:
            remaining_us = txn.started + self.timeout_us - self.host.elapsed
            self.host.later(max(0, remaining_us), self._timed_out, txn.id)

    def _prepare(self, txn: Transaction) -> None:
        """Choose a new ballot, and ask the transaction's replicas to promise it."""
        self._next_phase(txn, PREPARE)
        ballot_time = self._ballot_time(txn.least)
        # The node's number keeps the ballots of two coordinators distinct at equal times.
        tie_breaker = self.host.new_id() % IDS_PER_PROCESS * self.host.nodes + self.host.node
        txn.ballot = (ballot_time, tie_breaker)
        for node in txn.replicas:
            self.host.send(node, Prepare(txn.id, txn.key, txn.ballot, self.host.now))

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
        txn = self.open.get(m.id)
        if txn is None or txn.phase != PREPARE:
            return
        if not m.promised:
            self._contended(txn, m.register.promised[0] + 1)
            return
        txn.promises[src] = m.register
        if len(txn.promises) == self._quorum(txn):
            self._promised(txn)

    def _promised(self, txn: Transaction) -> None:
        """Continue a transaction after a quorum has promised (beginAndRepairPaxos).

        The coordinator first finishes a non-empty proposal that was accepted but not committed, and
        sends the newest commit to the replicas that lack it.
        """
        promises = list(txn.promises.values())
        last = max(promises, key=lambda promise: promise.committed)
        pending = max(promises, key=lambda promise: promise.accepted)
        txn.least = pending.accepted[0] + 1
        # A quorum may have accepted that proposal, so it may already be decided. Proposing anything
        # else first could decide two values.
        if pending.accepted > last.committed and pending.accepted_cell[0] >= 0:
            txn.repairing = True
            self._propose(txn, pending.accepted_cell)
            return
        # An acceptor remembers only one proposal. The last commit must therefore be on a quorum
        # before a new proposal replaces it, or the read of the row could miss it.
        missing = [
            src for src, promise in txn.promises.items() if promise.committed < last.committed
        ]
        for node in missing:
            commit = Commit(0, txn.key, last.committed, last.committed_cell, self.host.now)
            self.host.send(node, commit)
        if missing:
            self._prepare_again(txn.id)
        elif txn.read:
            self._propose(txn, NOTHING)
        else:
            self._read_row(txn)

    def _read_row(self, txn: Transaction) -> None:
        """Read a transaction's row at a quorum, to check its condition or answer a serial read.

        Paxos needs a majority of the replicas that exist (ReplicaPlans.forPaxos). This read counts
        from the replication factor, so it needs more if the factor exceeds the number of nodes.
        """
        self._next_phase(txn, READING)
        level = "QUORUM" if txn.needs[0][0] == EVERY else "LOCAL_QUORUM"
        needs = max(txn.needs, self.host.needs_at(level))
        self.reads.begin(txn.id, txn.key, needs, txn.started, not txn.read, self.on_row)

    def on_row(self, number: int, cell: Cell, error: str = "") -> None:
        """Continue a transaction with the row that it read, or end it with the read's error."""
        txn = self.open.get(number)
        if txn is None or txn.phase != READING:
            return
        now = self.host.now
        txn.unmet = txn.condition is not None and not txn.condition.holds(cell[1], now)
        if error:
            outcome = "fail" if txn.read or error == "UNAVAILABLE" else "info"
            self._finish(txn, outcome, None, error)
        elif txn.read:
            self._finish(txn, "ok", cell[1], None)
        elif txn.unmet:  # The client gets [applied] = false after an empty update is accepted.
            self._propose(txn, NOTHING)
        else:
            value = txn.value if txn.condition is None else txn.condition.value(now)
            self._propose(txn, (txn.ballot[0], value, now if value is None else 0))

    def _propose(self, txn: Transaction, cell: Cell) -> None:
        """Ask the transaction's replicas to accept `cell` under the current ballot."""
        self._next_phase(txn, PROPOSE)
        if cell[0] >= 0:
            # The cell takes the ballot's time, even if it comes from an earlier proposal.
            # Last-write-wins then orders the cells as Paxos decided them.
            cell = (txn.ballot[0], cell[1], cell[2])
        txn.cell = cell
        for node in txn.replicas:
            self.host.send(node, Propose(txn.id, txn.key, txn.ballot, cell, self.host.now))

    def on_accepted(self, src: int, m: Accepted) -> None:
        """Count a vote on a proposal, and continue the transaction once a quorum has accepted.

        An accepted write is then committed. If all replicas refuse, the transaction restarts. If
        only a minority accepts, the outcome is unknown (CasWriteUnknownResultException), because
        another transaction may finish the proposal and a retry could apply it twice (proposePaxos,
        backoffIfPartial). A transaction that is finishing an earlier proposal instead restarts as
        soon as no quorum is possible.
        """
        txn = self.open.get(m.id)
        if txn is None or txn.phase != PROPOSE:
            return
        if m.accepted:
            txn.votes.add(src)
        else:
            txn.refused += 1
        if len(txn.votes) >= self._quorum(txn):
            if txn.read and not txn.repairing:
                self._read_row(txn)
            elif txn.unmet and not txn.repairing:
                self._finish(txn, "fail", None, txn.condition.refusal if txn.condition else "")
            else:
                self._commit(txn)
        elif txn.repairing and len(txn.replicas) - txn.refused < self._quorum(txn):
            self._contended(txn, txn.least)
        elif len(txn.votes) + txn.refused == len(txn.replicas):
            if txn.votes:
                self._fail(txn, "CasWriteUnknown")
            else:
                self._contended(txn, 0)

    def _commit(self, txn: Transaction) -> None:
        """Send the commit to all live replicas, and store hints for the replicas that are down.

        A commit that finishes an earlier transaction stores no such hints (allowHints). A replica
        that stays silent gets a hint later, as for any write.
        """
        self._next_phase(txn, COMMIT)
        host = self.host
        waiting = []
        for node in host.replicas(txn.key) + host.pending(txn.key):
            if host.gossiper.alive[node]:
                host.send(node, Commit(txn.id, txn.key, txn.ballot, txn.cell, host.now))
                waiting.append(node)
            elif not txn.repairing and host.hints.should_hint(node):
                host.hints.write(node, txn.key, txn.cell)
        remote_replicas = [node for node in waiting if node != host.node]
        self.writes.follow(txn.id, txn.key, txn.cell, remote_replicas)
        txn.missing = list(map(list, txn.commit))
        if not txn.missing:
            self._committed(txn)

    def on_committed(self, src: int, m: Committed) -> None:
        """Count a replica's acknowledgement of a commit."""
        self.writes.on_ack(src, m.id)
        txn = self.open.get(m.id)
        if txn is None or txn.phase != COMMIT:
            return
        has_enough = count_answer(txn.missing, self.host.dc_of[src])
        if has_enough:
            self._committed(txn)

    def _committed(self, txn: Transaction) -> None:
        """Acknowledge the client's write, now that enough replicas have applied the commit.

        If the commit only completed another transaction's proposal, start the client's own Paxos
        round instead.
        """
        if txn.repairing:
            txn.repairing = False
            self._prepare_again(txn.id)
        else:
            self._finish(txn, "ok", None, None)

    def _contended(self, txn: Transaction, least: int) -> None:
        """Retry a contended Paxos round after a random pause of up to 100 ms.

        The timestamp of the new ballot will be at least `least`.
        """
        txn.least = least
        txn.repairing = False
        self._next_phase(txn, PREPARE)
        # Two coordinators that retried at once would keep invalidating each other's promises.
        self.host.later(self.host.stream.below(CONTENTION_SLEEP_US), self._prepare_again, txn.id)
        self.host.cancel_later(self._timed_out, txn.id)

    def _prepare_again(self, number: int) -> None:
        """Prepare a transaction again, or fail it if `cas_contention_timeout` has passed."""
        txn = self.open.get(number)
        if txn is None:
            return
        if self.host.elapsed < txn.started + self.host.settings.cas_contention_timeout_us:
            self._prepare(txn)
        else:
            self._fail(txn, CONTENTION)

    def _timed_out(self, number: int) -> None:
        """Fail a transaction whose current phase got no quorum in time."""
        txn = self.open.get(number)
        if txn is not None:
            self._fail(txn, SERIAL_READ_TIMEOUT if txn.read else "CasWriteTimeout")

    def _fail(self, txn: Transaction, error: str) -> None:
        """End a lightweight transaction with an error.

        A write's outcome is reported as unknown, because another coordinator may still complete it.
        """
        self._finish(txn, "fail" if txn.read else "info", None, error)

    def _finish(self, txn: Transaction, outcome: str, result: Any, error: str | None) -> None:
        host = self.host
        del self.open[txn.id]
        host.cancel_later(self._timed_out, txn.id)
        if txn.read:
            # In legacyReadWithPaxos, the whole transaction counts as read latency.
            self.reads.percentile.add(host.elapsed, max(1, host.elapsed - txn.started))
        host.reply(txn.request, outcome, unexpired_value(result, host.now), error)
