"""The coordinator of Cassandra 5.0's reads, with speculative retry and read repair (service.reads).

- The snitch sorts all replicas, including those that are down. The read then asks as many live
  replicas as its consistency level needs (locator.ReplicaLayout.forTokenReadLiveSorted,
  ReplicaPlans.contactForRead).
- The first replica sends the row, and the others send a digest. If the read takes longer than the
  p99 latency, it asks one more replica (service.reads.AbstractReadExecutor).
- If the digests differ, all contacted replicas send the row. The coordinator writes the newest row
  back and waits for enough acknowledgements (service.reads.repair.AbstractReadRepair,
  BlockingPartitionRepair).
- A periodic check reports replicas that never responded to the dynamic snitch
  (net.RequestCallbacks).
"""

from typing import Any

import msgspec
from msgspec.structs import replace
from mypy_extensions import mypyc_attr

from capray.policies.cassandra.coordinator.snitch import DynamicSnitch, LatencyPercentile
from capray.policies.cassandra.coordinator.writes import Writes
from capray.policies.cassandra.messages import ReadRepair, ReadRequest
from capray.policies.cassandra.shared_node_state import Server, count_answer
from capray.policies.common.expiring_keys import unexpired_value
from capray.policies.common.lww_cells import ABSENT, Cell, digest, is_same_write, wins
from capray.policies.common.ring import EVERY, Needs
from capray.replica import NEVER_US

# A read waits for digests, then for full rows after a mismatch, then for read repairs, and is then
# done.
DIGESTS, ROWS, REPAIRS, DONE = range(4)
DRIVER_READ_MS = 1  # see driver_own_reads
PAST_READ_US = 5_000  # see past_reads
READ_TIMEOUT = "ReadTimeout"


class PendingRead(msgspec.Struct, eq=False):
    """An unfinished read on its coordinator."""

    id: int
    request: int  # the id of the client's request, or of the transaction that needs the row
    key: str
    started: int  # the monotonic time at which the client's request arrived
    counted: int  # the start time for the latency histogram, or -1 if this read does not count
    needs: Needs
    candidates: list[int]  # the live replicas, best first
    answer: Any = None  # a transaction's callback, which takes `request`, the row and an error
    stage: int = DIGESTS
    contacts: list[int] = []
    missing: list[list[int]] = []  # [data centre, responses still needed]
    sent: set[int] = set()  # replicas that were asked and have not answered
    # replica -> (digest, row), with only the requested one filled in
    answers: dict[int, tuple[int, Cell | None]] = {}
    row: Cell | None = None  # the first full row that arrived
    stale: list[int] = []
    best: Cell = ABSENT
    level: str = ""  # the consistency level of a client's read

    def __post_init__(self) -> None:
        self.missing = list(map(list, self.needs))

    def agree(self) -> bool:
        """Return whether all responses have the same digest (DigestResolver.responsesMatch)."""
        digests = {
            its_digest if cell is None else digest(cell)
            for its_digest, cell in self.answers.values()
        }
        return len(digests) == 1

    def enough(self) -> bool:
        """Return whether enough replicas have responded, including one with the full row."""
        return self.row is not None and all(need[1] <= 0 for need in self.missing)


@mypyc_attr(allow_interpreted_subclasses=True)
class Reads:
    """The reads that one node coordinates."""

    def __init__(self, host: Server, writes: Writes) -> None:
        settings = host.settings
        below = host.stream.below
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
        self.tick_phase = below(settings.clock_tick_us)
        # peers that this process has not read yet
        self.unread = set(range(host.nodes)) if settings.first_read_latency_us else set()
        self.distance: dict[int, int] = {}  # This has only the replicas that were read so far.
        self.asks_all = settings.reads_sent_to == "all"
        self.always_speculates = settings.speculative_retry == "always"
        # The number of replicas that are asked for the full row. The others send a digest.
        self.rows = 1
        if self.asks_all:
            self.rows = host.nodes
        elif self.always_speculates:
            self.rows = 2

    def start(self) -> None:
        """Give this coordinator the latencies that it has measured before the trial.

        A restarted process has lost them, so only a node's first process calls this method.
        """
        host = self.host
        settings = self.settings
        mean_timeouts = settings.past_read_timeouts
        timeouts = host.stream.below(2 * mean_timeouts[host.node] + 1) if mean_timeouts else 0
        counts = {PAST_READ_US: settings.past_reads, self.timeout_us: timeouts}
        self.percentile.past(settings.past_age_us, counts)
        if settings.past_reads:
            self.snitch.past(settings.past_age_us, self._settled_latencies())
            self.unread.clear()
        if settings.past_age_us or not settings.past_reads:  # Otherwise it connected long ago.
            self.driver_connects()

    def _settled_latencies(self) -> dict[int, int]:
        """Return each replica's latency in milliseconds, as a snitch has it after many reads.

        A peer gets reads until it has once measured slower than the coordinator's own replica, and
        keeps that score while the snitch avoids it. In the end, every peer has such a score.
        """
        settings = self.settings
        own = settings.local_stage_latency_us // 1000
        peer = max(own + 1, settings.stage_latency_us // 1000)
        return dict.fromkeys(range(self.host.nodes), peer) | {self.host.node: own}

    def driver_connects(self) -> None:
        """Give the dynamic snitch the latency samples that a newly connected driver causes.

        A driver reads system tables when it connects, and the snitch counts those as local reads.
        """
        for _ in range(self.settings.driver_own_reads):
            self.snitch.sample(self.host.elapsed, self.host.node, DRIVER_READ_MS)

    # ---- Sending requests ------------------------------------------------------------------------
    def begin(
        self,
        request: int,
        key: str,
        needs: Needs,
        started: int,
        counted: bool = True,
        answer: Any = None,
        level: str = "",
    ) -> None:
        """Start to coordinate a read, or reject it as UNAVAILABLE if too few replicas are alive.

        `started` is the monotonic time of the client's request. `counted` says whether the read
        enters the latency histogram for speculative retry. If the read is part of a lightweight
        transaction, the row goes to the callback `answer` and not to a client.
        """
        host = self.host
        now = host.elapsed
        replicas = host.replicas(key)
        candidates = host.living(replicas)
        if len(needs) == 1 and needs[0][0] != EVERY:
            candidates = tuple([n for n in candidates if host.dc_of[n] == needs[0][0]])
        enough = host.enough(needs, candidates)
        if self.snitch.nearest_first:
            for node in replicas:
                if node not in self.distance:
                    self.distance[node] = host.distance(node)
        ordered = self.snitch.order(now, replicas, self.distance) if enough else []
        if candidates is not replicas:
            ordered = [n for n in ordered if n in candidates]
        since = now if counted else -1
        read = PendingRead(host.new_id(), request, key, started, since, needs, ordered, answer)
        read.level = level
        if not enough:
            if counted:
                self.percentile.add(now, 1)
            self._deliver_result(read, ABSENT, "UNAVAILABLE")
            return
        self.pending[read.id] = read
        self._start_first_round(read)
        self._set_deadlines(read)

    def _start_first_round(self, read: PendingRead) -> None:
        """Choose the replicas that a read asks first, and request their rows or digests."""
        read.contacts = list(read.candidates) if self.asks_all else self._contacts(read)
        self._send_requests(read, self.rows)

    def _send_requests(self, read: PendingRead, rows: int) -> None:
        """Request the full row from the first `rows` chosen replicas, and a digest from the rest.

        The coordinator's own replica is read last.
        """
        own_index = -1
        for index, node in enumerate(read.contacts):
            if node == self.host.node:
                own_index = index
            else:
                self._send(read, node, index >= rows)
        if own_index >= 0:
            self._read_locally(read, own_index >= rows)

    def _contacts(self, read: PendingRead) -> list[int]:
        """Choose as many replicas for a read as its consistency level needs in each data centre.

        The replicas are taken in the snitch's order of preference. With `speculative_retry=always`,
        one more replica is added.
        """
        if len(read.needs) == 1:  # All candidates are in the required data centre.
            needed = read.needs[0][1]
            return read.candidates[: needed + 1 if self.always_speculates else needed]
        chosen: list[int] = []
        still_needed = [list(need) for need in read.missing]
        for node in read.candidates:
            dc = self.host.dc_of[node]
            for need in still_needed:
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

    def _read_locally(self, read: PendingRead, only_digest: bool) -> None:
        """Read the coordinator's own replica, and report the latency to the dynamic snitch."""
        host = self.host
        now = host.elapsed
        cell = host.cells.get(read.key, ABSENT)
        latency_us = now + self._stage_latency(self.settings.local_stage_latency_us) - read.started
        self.snitch.sample(now, host.node, latency_us // 1000)
        if only_digest:
            self._count_response(read, host.node, digest(cell), None)
        else:
            self._count_response(read, host.node, 0, cell)

    def _set_deadlines(self, read: PendingRead) -> None:
        """Schedule the timeout and the speculative retry of a read that awaits responses."""
        host = self.host
        timeout = self.timeout_us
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
        """Return whether a slow read may ask one more replica.

        A read at EACH_QUORUM never does (CASSANDRA-11980). After a digest mismatch, only a read
        that needs at least a quorum does (AbstractReadRepair.shouldSpeculate,
        ConsistencyLevel.satisfies).
        """
        settings = self.settings
        host = self.host
        if settings.speculative_retry == "never":
            return False
        if read.level == "EACH_QUORUM":
            return False
        if read.stage == DIGESTS:
            return not self.always_speculates and len(read.contacts) < len(read.candidates)
        dc, needed = read.needs[0]
        _, quorum = host.needs_at("QUORUM" if dc == EVERY else "LOCAL_QUORUM")[0]
        return needed >= quorum

    # ---- Handling responses ----------------------------------------------------------------------
    def on_answer(self, src: int, read_id: int, its_digest: int, cell: Cell | None) -> None:
        """Handle a replica's response to a read, which is a full row or a digest."""
        read = self.pending.get(read_id)
        if read is None or src not in read.sent:
            return
        now = self.host.elapsed
        if now - read.started > self.timeout_us and self.settings.internode_timeout:
            return
        read.sent.remove(src)
        self.snitch.sample(now, src, self._remote_latency(read, src, now))
        if read.stage == DIGESTS or read.stage == ROWS:
            self._count_response(read, src, its_digest, cell)
        elif not read.sent and read.stage == DONE:
            del self.pending[read_id]

    def _remote_latency(self, read: PendingRead, src: int, now: int) -> int:
        """Return a peer's read latency in milliseconds, as the dynamic snitch measures it.

        Cassandra measures it with a coarse clock that advances in ticks (the setting `clock_tick`).
        The latency runs from the start of the client's request to the latest tick, and is rounded
        toward zero. It is negative if the request starts and ends within one tick.
        """
        ended = now + self._stage_latency(self.settings.stage_latency_us)
        if src in self.unread:
            self.unread.remove(src)
            ended += self._stage_latency(self.settings.first_read_latency_us)
        last_tick = ended - (ended + self.tick_phase) % self.settings.clock_tick_us
        latency_us: int = last_tick - read.started
        return latency_us // 1000 if latency_us >= 0 else -(-latency_us // 1000)

    def _stage_latency(self, mean: int) -> int:
        """Sample a thread pool's delay, which is half of `mean` plus a nearly exponential part.

        To avoid a logarithm, the exponential part is a geometric count of random bits plus a
        uniform fraction, in units of ln 2.
        """
        if not mean:
            return 0
        word: int = self.host.stream.word()
        bits = word | 1 << 44
        trailing_zeros = (bits & -bits).bit_length() - 1
        return mean // 2 + ((trailing_zeros << 16) + (word >> 45 & 0xFFFF)) * mean * 333 // (
            1000 << 16
        )

    def _count_response(
        self, read: PendingRead, node: int, its_digest: int, cell: Cell | None
    ) -> None:
        """Count a replica's row or digest, and continue the read once it has enough responses."""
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
        """End a read with a row or an error, and report the result."""
        if read.stage != REPAIRS:
            self._count(read)
        read.stage = DONE
        self._deliver_result(read, cell, error)
        if not read.sent:
            self.pending.pop(read.id, None)

    def _deliver_result(self, read: PendingRead, cell: Cell, error: str) -> None:
        """Deliver a read's result to the client, or to the transaction that needs the row."""
        if read.answer is not None:
            read.answer(read.request, cell, error)
        elif error:
            self.host.reply(read.request, "fail", None, error)
        else:
            self.host.reply(read.request, "ok", unexpired_value(cell[1], self.host.now))

    def _count(self, read: PendingRead) -> None:
        """Add a read's latency to the histogram for speculative retry (StorageProxy.readRegular).

        The latency ends when the rows have arrived or the read has timed out, so it excludes read
        repair. Enough timeouts push the p99 above the timeout, which stops speculative retries.
        """
        if read.counted >= 0:
            now = self.host.elapsed
            self.percentile.add(now, now - read.counted if now > read.counted else 1)

    # ---- digest mismatch -------------------------------------------------------------------------
    def _read_rows(self, digests: PendingRead) -> None:
        """Ask all contacted replicas for full rows after a digest mismatch.

        As in AbstractReadRepair.startRepair, the second round is a request with a new number.
        """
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
        self._send_requests(read, self.host.nodes)
        self._set_deadlines(read)

    def _merge(self, read: PendingRead) -> None:
        """Pick the newest row among a read's responses, and repair any stale replicas.

        Nothing is repaired if `read_repair` is off. This follows DataResolver.
        """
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
        """Write the newest row to the stale replicas, and wait for them (BlockingPartitionRepair).

        The read waits until as many replicas as its level needs are known to have the row, or until
        it times out. A replica that did not respond does not count
        (DataResolver.resolveWithReadRepair, withContacts).
        """
        host = self.host
        self._count(read)
        read.stage = REPAIRS
        up_to_date = len(read.answers) - len(read.stale)
        awaited = max(0, sum(count for _, count in read.needs) - up_to_date)
        read.missing = [[EVERY, awaited]]
        message = ReadRepair(read.id, read.key, read.best, host.now)
        repairs_itself = host.applies_at_once() and host.node in read.stale
        for node in read.stale:
            if node != host.node or not repairs_itself:
                host.send(node, message)
        if repairs_itself:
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
        """Count an acknowledged read repair, and finish the read once enough have arrived."""
        read = self.pending.get(read_id)
        if read is not None and read.stage == REPAIRS:
            read.missing[0][1] -= 1
            if read.missing[0][1] <= 0:
                self._finish(read, read.best)

    # ---- Timeouts --------------------------------------------------------------------------------
    def _timed_out(self, read_id: int) -> None:
        read = self.pending[read_id]
        if read.stage != DONE:
            self._finish(read, ABSENT, READ_TIMEOUT)

    def _repair_more(self, read_id: int) -> None:
        """Send the newest row to further replicas, because a read repair is taking too long."""
        read = self.pending[read_id]
        if read.stage == REPAIRS:
            message = ReadRepair(read.id, read.key, read.best, self.host.now)
            for node in self._uncontacted(read, list(read.answers)):
                self.host.send(node, message)

    def _speculate(self, read_id: int) -> None:
        """Send a slow read to one more replica (speculative retry).

        The replica is asked for a digest if a full row has already arrived.
        """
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
            self._read_locally(read, only_digest)
        else:
            self._send(read, node, only_digest)

    def reap(self, now: int) -> int:
        """Discard the reads that have timed out, and return when the next read will time out.

        The dynamic snitch records the whole timeout as the latency of each replica that stayed
        silent (RequestCallbacks.expire).
        """
        timeout = self.timeout_us
        until = NEVER_US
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
