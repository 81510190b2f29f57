"""Apache Cassandra 5.0, package service.reads: how a coordinator reads.

Decides: which replicas a read asks, when it asks one more, when it is answered, what is written
back to stale replicas.
May not know: links, faults. A replica's silence is all that it sees.

- The snitch orders all replicas, dead ones too. Then the living are asked, as many as the level
  needs (locator.ReplicaLayout.forTokenReadLiveSorted, ReplicaPlans.contactForRead).
- The first sends the row, the others a digest; one more is asked after the 99th percentile
  (service.reads.AbstractReadExecutor).
- Where digests differ, all that were asked send the row. The newest is written back, and the answer
  waits for as many as the level needs (service.reads.repair.AbstractReadRepair,
  BlockingPartitionRepair).
- A reaper, each half of the smallest time-out, tells the dynamic snitch of silences
  (net.RequestCallbacks).
"""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec.structs import replace
from mypy_extensions import mypyc_attr

from capray.policies.cassandra.messages import ReadRepair, ReadRequest
from capray.policies.cassandra.shared_node_state import Server, count_answer
from capray.policies.cassandra.snitch import DynamicSnitch, LatencyPercentile
from capray.policies.cassandra.writes import Writes
from capray.policies.common.expiring_keys import unexpired_value
from capray.policies.common.lww_cells import ABSENT, Cell, digest, is_same_write, wins
from capray.policies.common.ring import EVERY, Needs
from capray.replica import NEVER_US, majority

# Stages of a read: digests are awaited; full rows are, after a mismatch; repaired replicas are; it
# is answered.
DIGESTS, ROWS, REPAIRS, DONE = range(4)
DRIVER_READ_MS = 1  # see driver_own_reads


class PendingRead(msgspec.Struct, eq=False):
    """One read under way at its coordinator."""

    id: int
    request: int  # the client's; or the number of the transaction that needs the row
    key: str
    started: int  # when the client's request came, by `elapsed`
    counted: int  # since when its latency is, for the percentile; -1: it does not count
    needs: Needs
    candidates: list[int]  # the living replicas, best first
    answer: Any = None  # a transaction's: called with `request`, the row, and why there is none
    stage: int = DIGESTS
    contacts: list[int] = []
    missing: list[list[int]] = []  # [data centre, answers still needed]
    sent: set[int] = set()  # replicas that were asked and have not answered
    # replica -> digest, or the row where it was asked for
    answers: dict[int, tuple[int, Cell | None]] = {}
    row: Cell | None = None  # the first that came
    stale: list[int] = []
    best: Cell = ABSENT

    def __post_init__(self) -> None:
        self.missing = list(map(list, self.needs))

    def agree(self) -> bool:
        """DigestResolver.responsesMatch."""
        digests = {
            its_digest if cell is None else digest(cell)
            for its_digest, cell in self.answers.values()
        }
        return len(digests) == 1

    def enough(self) -> bool:
        """Whether as many as needed have answered, among them one with the row."""
        return self.row is not None and all(need[1] <= 0 for need in self.missing)


@mypyc_attr(allow_interpreted_subclasses=True)
class Reads:
    """The reads that one node coordinates."""

    def __init__(self, host: Server, writes: Writes) -> None:
        settings, below = host.settings, host.stream.below
        self.writes = writes
        self.host = host
        host.reapers.append(self.reap)
        self.settings = settings
        self.pending: dict[int, PendingRead] = {}
        self.snitch = DynamicSnitch(
            host.node,
            settings.endpoint_snitch != "simple",
            settings.dynamic_snitch,
            settings.dynamic_snitch_update_interval_us,
            settings.dynamic_snitch_reset_interval_us,
            settings.dynamic_snitch_badness_percent,
            below(settings.dynamic_snitch_update_interval_us),
            below(settings.dynamic_snitch_reset_interval_us) if settings.past_age_us else 0,
        )
        timeout: int = settings.read_request_timeout_us
        self.timeout_us = timeout
        self.percentile = LatencyPercentile(timeout // 2, timeout, below(timeout))
        past = settings.past_read_timeouts
        timeouts = below(2 * past[host.node] + 1) if past else 0
        self.percentile.past(settings.past_age_us, {5_000: settings.past_reads, timeout: timeouts})
        self.tick_phase = below(settings.clock_tick_us)
        # peers that this process has not read yet
        self.unread = set(range(host.nodes)) if settings.first_read_latency_us else set()
        self.distance = (
            {n: host.distance(n) for n in range(host.nodes)} if self.snitch.nearest_first else {}
        )
        self.asks_all = settings.reads_sent_to == "all"
        self.always_speculates = settings.speculative_retry == "always"
        # how many are asked for the row; the others for a digest
        self.rows = host.nodes if self.asks_all else 2 if self.always_speculates else 1

    def driver_connects(self) -> None:
        """A client's driver reads this node's system tables, through StorageProxy as any client's
        read: the snitch learns of its own replica first."""
        for _ in range(self.settings.driver_own_reads):
            self.snitch.sample(self.host.elapsed, self.host.node, DRIVER_READ_MS)

    # ---- asking ----------------------------------------------------------------------------------
    def begin(
        self,
        request: int,
        key: str,
        needs: Needs,
        started: int,
        counted: bool = True,
        answer: Any = None,
    ) -> None:
        """Refuse it if too few replicas are alive, else ask as many as the level needs, best first.
        `started`: when the client asked, by `elapsed`; `counted`: for the percentile; `answer`: a
        transaction's."""
        host, now = self.host, self.host.elapsed
        replicas = host.replicas(key)
        candidates = host.living(replicas)
        if len(needs) == 1 and needs[0][0] != EVERY:
            candidates = tuple([n for n in candidates if host.dc_of[n] == needs[0][0]])
        enough = host.enough(needs, candidates)
        ordered = self.snitch.order(now, replicas, self.distance) if enough else []
        if candidates is not replicas:
            ordered = [n for n in ordered if n in candidates]
        since = now if counted else -1
        read = PendingRead(host.new_id(), request, key, started, since, needs, ordered, answer)
        if not enough:
            if counted:
                self.percentile.add(now, 1)
            self._tell(read, ABSENT, "UNAVAILABLE")
            return
        self.pending[read.id] = read
        self._ask_first(read)
        self._await(read)

    def _ask_first(self, read: PendingRead) -> None:
        """The row from the first (from two, if always speculating; from all, if all are to be
        asked), digests from the others."""
        read.contacts = list(read.candidates) if self.asks_all else self._contacts(read)
        self._ask(read, self.rows)

    def _ask(self, read: PendingRead, rows: int) -> None:
        """All its contacts, the first `rows` of them for the row; this node's own replica last."""
        here = -1
        for index, node in enumerate(read.contacts):
            if node == self.host.node:
                here = index
            else:
                self._send(read, node, index >= rows)
        if here >= 0:
            self._read_here(read, here >= rows)

    def _contacts(self, read: PendingRead) -> list[int]:
        """As many of the candidates, in their order, as each data centre (or the whole) must
        answer, and one more if always speculating."""
        if len(read.needs) == 1:  # all candidates are of that data centre
            return read.candidates[: read.needs[0][1] + self.always_speculates]
        chosen: list[int] = []
        left = [list(need) for need in read.missing]
        for node in read.candidates:
            dc = self.host.dc_of[node]
            for need in left:
                if need[0] in (EVERY, dc) and need[1] > 0:
                    need[1] -= 1
                    chosen.append(node)
                    break
        if self.always_speculates:
            chosen += self._uncontacted(read, chosen)[:1]
        return chosen

    def _uncontacted(self, read: PendingRead, contacts: list[int]) -> list[int]:
        return [n for n in read.candidates if n not in contacts]

    def _send(self, read: PendingRead, node: int, only_digest: bool) -> None:
        read.sent.add(node)
        created = self.host.wall_clock(read.started)
        self.host.send(node, ReadRequest(read.id, read.key, only_digest, created))

    def _read_here(self, read: PendingRead, only_digest: bool) -> None:
        """Read the coordinator's own replica, within the process; the snitch learns of that,
        too."""
        host, now = self.host, self.host.elapsed
        cell = host.cells.get(read.key, ABSENT)
        took = now + self._stage_latency(self.settings.local_stage_latency_us) - read.started
        self.snitch.sample(now, host.node, took // 1000)
        if only_digest:
            self._answer(read, host.node, digest(cell), None)
        else:
            self._answer(read, host.node, 0, cell)

    def _await(self, read: PendingRead) -> None:
        """Unless it was answered on the spot: when it times out, and when one more is asked. The
        reaper looks after its callbacks either way."""
        host, timeout = self.host, self.timeout_us
        if read.stage == DONE:
            if read.sent:
                host.arm_reaper()
            return
        host.deadline(read.started + timeout, self.pending, self._timed_out, read.id)
        host.arm_reaper()
        if self._speculates(read):
            now = host.elapsed
            wait = 0 if self.always_speculates else self.percentile.threshold(now)
            if wait <= timeout:
                at = max(now, read.started + wait)
                host.deadline(at, self.pending, self._speculate, read.id)

    def _speculates(self, read: PendingRead) -> bool:
        """Whether one more replica may be asked in time: never at EACH_QUORUM (CASSANDRA-11980);
        for rows, after a mismatch, at levels that wait for at least a quorum
        (AbstractReadRepair.shouldSpeculate, ConsistencyLevel.satisfies)."""
        settings, host = self.settings, self.host
        if settings.speculative_retry == "never" or (
            settings.read_consistency == "EACH_QUORUM" and read.needs is host.read_needs
        ):
            return False
        if read.stage == DIGESTS:
            return not self.always_speculates and len(read.contacts) < len(read.candidates)
        dc, needed = read.needs[0]
        replicas = host.replicas(read.key)
        there = replicas if dc == EVERY else [n for n in replicas if host.dc_of[n] == dc]
        return needed >= majority(len(there))

    # ---- answers ---------------------------------------------------------------------------------
    def on_answer(self, src: int, read_id: int, its_digest: int, cell: Cell | None) -> None:
        """A replica's row, or its digest."""
        read = self.pending.get(read_id)
        if read is None or src not in read.sent:
            return
        now = self.host.elapsed
        if now - read.started > self.timeout_us and self.settings.internode_timeout:
            return
        read.sent.remove(src)
        self.snitch.sample(now, src, self._remote_latency(read, src, now))
        if read.stage == DIGESTS or read.stage == ROWS:
            self._answer(read, src, its_digest, cell)
        elif not read.sent and read.stage == DONE:
            del self.pending[read_id]

    def _remote_latency(self, read: PendingRead, src: int, now: int) -> int:
        """Whole milliseconds, towards zero, from the start of the client's request (a speculative
        or second round's answer counts the wait before it) to the last tick of the sampled clock:
        below zero where a request starts and is answered within one tick."""
        ended = now + self._stage_latency(self.settings.stage_latency_us)
        if src in self.unread:
            self.unread.remove(src)
            ended += self._stage_latency(self.settings.first_read_latency_us)
        took: int = ended - (ended + self.tick_phase) % self.settings.clock_tick_us - read.started
        return took // 1000 if took >= 0 else -(-took // 1000)

    def _stage_latency(self, mean: int) -> int:
        """Half of the mean, and a nearly exponential rest: the number of heads before the first
        tail, and a fraction, in units of ln 2."""
        if not mean:
            return 0
        word: int = self.host.stream.word()
        tail = word | 1 << 44
        heads = (tail & -tail).bit_length() - 1
        return mean // 2 + ((heads << 16) + (word >> 45 & 0xFFFF)) * mean * 333 // (1000 << 16)

    def _answer(self, read: PendingRead, node: int, its_digest: int, cell: Cell | None) -> None:
        read.answers[node] = (its_digest, cell)
        if read.row is None:
            read.row = cell
        enough = count_answer(read.missing, self.host.dc_of[node])
        if not enough or read.row is None:
            return
        if read.stage != DIGESTS or self.asks_all:
            self._merge(read)
        elif len(read.answers) == 1 or read.agree():
            self._finish(read, read.row)
        else:
            self._read_rows(read)

    def _finish(self, read: PendingRead, cell: Cell, error: str = "") -> None:
        """Answered, or given up."""
        if read.stage != REPAIRS:
            self._count(read)
        read.stage = DONE
        self._tell(read, cell, error)
        if not read.sent:
            self.pending.pop(read.id, None)

    def _tell(self, read: PendingRead, cell: Cell, error: str) -> None:
        """The client, or the transaction that needs the row."""
        if read.answer is not None:
            read.answer(read.request, cell, error)
        elif error:
            self.host.reply(read.request, "fail", None, error)
        else:
            self.host.reply(read.request, "ok", unexpired_value(cell[1], self.host.now))

    def _count(self, read: PendingRead) -> None:
        """StorageProxy.readRegular: coordinatorReadLatency ends when the rows are there (what
        repairs take after that is not counted), or with the time-out: enough of those, and the
        percentile exceeds the time-out, which ends speculation."""
        if read.counted >= 0:
            now = self.host.elapsed
            self.percentile.add(now, now - read.counted if now > read.counted else 1)

    # ---- digest mismatch -------------------------------------------------------------------------
    def _read_rows(self, digests: PendingRead) -> None:
        """AbstractReadRepair.startRepair: full rows from all that were contacted, under a number of
        its own."""
        read = replace(
            digests,
            id=self.host.new_id(),
            stage=ROWS,
            contacts=list(digests.contacts),
            missing=list(map(list, digests.needs)),
            sent=set(),
            answers={},
            row=None,
        )
        digests.stage = DONE
        if not digests.sent:
            self.pending.pop(digests.id, None)
        self.pending[read.id] = read
        self._ask(read, self.host.nodes)
        self._await(read)

    def _merge(self, read: PendingRead) -> None:
        """DataResolver: the newest row answers; those that returned an older one are repaired
        first, if that is asked for."""
        best = ABSENT
        for _, cell in read.answers.values():
            if cell is not None and wins(cell, best):
                best = cell
        read.best = best
        read.stale = [
            n
            for n, (_, cell) in read.answers.items()
            if cell is not None and not is_same_write(cell, best)
        ]
        if not read.stale or self.settings.read_repair == "none":
            self._finish(read, best)
            return
        self._repair(read)

    def _repair(self, read: PendingRead) -> None:
        """BlockingPartitionRepair: wait for as many writes as the level needs, less those of the
        replicas that answered which need none (one asked in vain is not known to hold the row:
        DataResolver.resolveWithReadRepair, withContacts), until the read's own timeout is over."""
        host = self.host
        self._count(read)
        read.stage = REPAIRS
        unneeded = len(read.answers) - len(read.stale)
        block = max(0, sum(count for _, count in read.needs) - unneeded)
        read.missing = [[EVERY, block]]
        message = ReadRepair(read.id, read.key, read.best, host.now)
        here = host.periodic and host.node in read.stale
        for node in read.stale:
            if node != host.node or not here:
                host.send(node, message)
        if here:
            host.apply(read.key, read.best)
            read.missing[0][1] -= 1
        if read.missing[0][1] <= 0:
            self._finish(read, read.best)
            return
        if self._uncontacted(read, list(read.answers)):
            now = host.elapsed
            at = now + self.writes.percentile.threshold(now)
            host.deadline(at, self.pending, self._repair_more, read.id)

    def on_repaired(self, read_id: int) -> None:
        """READ_REPAIR_RSP."""
        read = self.pending.get(read_id)
        if read is not None and read.stage == REPAIRS:
            read.missing[0][1] -= 1
            if read.missing[0][1] <= 0:
                self._finish(read, read.best)

    # ---- time ------------------------------------------------------------------------------------
    def _timed_out(self, read_id: int) -> None:
        read = self.pending[read_id]
        if read.stage != DONE:
            self._finish(read, ABSENT, "ReadTimeout")

    def _repair_more(self, read_id: int) -> None:
        """The repairs take long: write to the other replicas, too."""
        read = self.pending[read_id]
        if read.stage == REPAIRS:
            message = ReadRepair(read.id, read.key, read.best, self.host.now)
            for node in self._uncontacted(read, list(read.answers)):
                self.host.send(node, message)

    def _speculate(self, read_id: int) -> None:
        """One more replica: for a digest if some row is here already, else for the row."""
        read = self.pending[read_id]
        extra = self._uncontacted(read, read.contacts)
        if not extra or read.stage in (REPAIRS, DONE):
            return
        node = extra[0]
        read.contacts.append(node)
        only_digest = read.stage == DIGESTS and any(
            cell is not None for _, cell in read.answers.values()
        )
        if node == self.host.node:
            self._read_here(read, only_digest)
        else:
            self._send(read, node, only_digest)

    def reap(self, now: int) -> int:
        """RequestCallbacks.expire: a replica that has not answered within the timeout counts, for
        the snitch, as having taken that long. Returns when the next expires."""
        timeout, until = self.timeout_us, NEVER_US
        for read in list(self.pending.values()):
            if read.started + timeout >= now:
                until = min(until, read.started + timeout)
                continue
            for node in read.sent:
                self.snitch.sample(now, node, timeout // 1000)
            read.sent.clear()
            if read.stage != REPAIRS:
                del self.pending[read.id]
        return until
