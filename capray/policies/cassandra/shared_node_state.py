"""The state of one Cassandra server that all its coordinators share: its cells, its place on the
ring, its view of its peers, its hints, its deadlines.

Decides: what a replica holds, and which of two cells stands.
May not know: how a coordinator writes, reads or agrees. Those are parts, which are given this.
"""

from __future__ import annotations

from collections.abc import Callable, Container
from heapq import heappop, heappush
from typing import Any

from mypy_extensions import mypyc_attr

from capray.policies.cassandra.gossip import Gossiper
from capray.policies.cassandra.hints import Hints
from capray.policies.cassandra.messages import Row
from capray.policies.cassandra.settings import CassandraSettings
from capray.policies.cassandra.topology import Topology
from capray.policies.common import ring
from capray.policies.common.expiring_keys import ENDING, written_value
from capray.policies.common.lww_cells import ABSENT, Cell, cell_sort_key, is_same_write, wins
from capray.policies.common.ring import EVERY
from capray.replica import (
    ACK,
    CONTROL,
    NEVER_US,
    READ,
    RESPONSE,
    SEND,
    SEND_ALL,
    WRITE,
    Message,
    Replica,
    Stream,
)

# Gossiper.waitToSettle: 5 s, then three looks a second apart
SETTLE_US = 8_000_000


def count_answer(missing: list[list[int]], dc: int) -> bool:
    """A replica of that data centre has answered: one less is `missing`, as [data centre, answers
    still needed]. Returns whether that is all."""
    enough = True
    for need in missing:
        if need[0] == EVERY or need[0] == dc:
            need[1] -= 1
        if need[1] > 0:
            enough = False
    return enough


@mypyc_attr(allow_interpreted_subclasses=True)
class Server(Replica):
    """The part of a node that all its coordinators share."""

    def __init__(self, node: int, nodes: int, settings: CassandraSettings, stream: Stream) -> None:
        super().__init__(node, nodes, settings, stream)
        s = settings
        self.cells: dict[str, Cell] = {}
        self.placed: dict[str, tuple[int, ...]] = {}
        self.topology = Topology(s, nodes, range(nodes))  # the ring as this node knows it
        # when, the number of the deadline, the requests under way, what to call, the request
        self.deadlines: list[tuple[int, int, dict[int, Any], Callable[[int], None], int]] = []
        self.deadline_count = 0
        self.next_deadline = NEVER_US
        # of each coordinator's part: ends what has expired by a time, and gives the next expiry
        self.reapers: list[Callable[[int], int]] = []
        self.reaper_armed = False
        self.next_id = 0
        self.unsynced = False
        read, write = s.read_request_timeout_us, s.write_request_timeout_us
        # for how long a message of each kind may be of use
        self.lasts_us = {WRITE: write, ACK: write, READ: read, RESPONSE: read, CONTROL: NEVER_US}
        # the data centre of each node; SimpleStrategy knows one
        self.dc_of = [
            0 if s.strategy == "simple" else ring.datacenter(n, s.centres) for n in range(nodes)
        ]
        self.read_needs = ring.requirements(s.read_consistency, s.factors(nodes), self.dc_of[node])
        self.gossiper = Gossiper(self, nodes, stream, s)
        self.held = self.gossiper.held  # for each peer, what waits for a connection with it
        below = stream.below
        # A server starts its hints' flush and, seconds later, their dispatch, and the nodes of a
        # cluster are started within seconds of each other, so these ticks are not at random: in the
        # recorded runs hints arrived 5 to 9.5 s after heal, with most of the cut's own among them.
        dispatch_phase = 1_000_000 + below(4_000_000)
        flush_phase = dispatch_phase + 1_000_000 + below(2_000_000)
        self.hints = Hints(
            self, self.gossiper.alive, self.gossiper.downtime, flush_phase, dispatch_phase
        )
        self.serves = True  # whether its port for clients is open
        self.periodic = s.commitlog_sync == "periodic"
        self.reap_period = min(read, write) // 2
        self.reap_phase = below(self.reap_period)

    @classmethod
    def placement(cls, key: str, nodes: int, settings: Any) -> tuple[int, ...]:
        """The replicas of `key`, its range's owner first."""
        return cls.placement_after(key, nodes, settings, {node: node for node in range(nodes)})

    @classmethod
    def placement_after(
        cls, key: str, nodes: int, settings: Any, places: dict[int, int]
    ) -> tuple[int, ...]:
        topology = Topology(settings, nodes, ())
        topology.normal = places
        return topology.natural(topology.place(key))

    def pending(self, key: str) -> tuple[int, ...]:
        """The nodes that will hold the key once a change of members is done: writes go there too,
        and wait for as many more (ReplicaPlans.forWrite, ConsistencyLevel.blockForWrite)."""
        topology = self.topology
        moves = topology.joining or topology.leaving
        return topology.pending(topology.place(key)) if moves else ()

    def replicas(self, key: str) -> tuple[int, ...]:
        """The nodes that hold the key now, its range's owner first."""
        placed = self.placed.get(key)
        if placed is None:
            placed = self.placed[key] = self.topology.natural(self.topology.place(key))
        return placed

    def rows(self, places: Container[int]) -> list[Row]:
        """The rows held here of the ranges that end at these places."""
        place = self.topology.place
        return [row for row in sorted(self.cells.items()) if place(row[0]) in places]

    def distance(self, node: int) -> int:
        """AbstractNetworkTopologySnitch.compareEndpoints(): 0 in the own rack, 1 in the own data
        centre, 2 elsewhere."""
        if self.dc_of[node] != self.dc_of[self.node]:
            return 2
        settings = self.settings
        there, here = (ring.rack(n, settings.centres, settings.racks) for n in (node, self.node))
        return int(settings.strategy != "simple" and there != here)

    def peek(self, key: str) -> Any:
        """The value held here; None for nothing and for a tombstone."""
        return written_value(self.cells.get(key, ABSENT)[1])

    def send(self, dst: int, message: Message) -> None:
        """At once, or when this node's own connection to the peer, which was lost, stands again, if
        it has not expired by then (net.Verb)."""
        if self.held[dst] is None:
            self.effects.append((SEND, dst, message))
        else:
            self.gossiper.hold(dst, message, self.lasts_us[message.kind])

    def send_all(self, dsts: tuple[int, ...], message: Message) -> None:
        """`send` to each, which may be this node itself."""
        if len(dsts) > 1 and self.node not in dsts and self.held.count(None) == self.nodes:
            self.effects.append((SEND_ALL, dsts, message))
        else:
            for dst in dsts:
                self.send(dst, message)

    def living(self, replicas: tuple[int, ...]) -> tuple[int, ...]:
        """The `replicas` that the failure detector takes for alive."""
        alive = self.gossiper.alive
        return tuple([n for n in replicas if alive[n]]) if False in alive else replicas

    def enough(self, needs: tuple[tuple[int, int], ...], living: tuple[int, ...]) -> bool:
        """Whether the failure detector leaves as many replicas as needed
        (assureSufficientLiveReplicas)."""
        for dc, count in needs:
            if len(living) < count:
                return False
            if dc != EVERY and [self.dc_of[n] for n in living].count(dc) < count:
                return False
        return True

    def new_id(self) -> int:
        """A number for a request, unique in this life of the process."""
        self.next_id += 1
        return self.next_id

    # ---- time ------------------------------------------------------------------------------------
    def deadline(
        self, at: int, pending: dict[int, Any], method: Callable[[int], None], number: int
    ) -> None:
        """Call `method(number)` at that time of `elapsed`, unless the request of that number is no
        more `pending` then. One timer serves all."""
        self.deadline_count += 1
        heappush(self.deadlines, (at, self.deadline_count, pending, method, number))
        if at < self.next_deadline:
            self.next_deadline = at
            self.later(max(0, at - self.elapsed), self._deadlines_due)

    def _deadlines_due(self) -> None:
        """Up to the first that is still to come and whose request is still under way."""
        deadlines, elapsed = self.deadlines, self.elapsed
        while deadlines:
            at, _, pending, method, number = deadlines[0]
            if number in pending:
                if at > elapsed:
                    break
                heappop(deadlines)
                method(number)
            else:
                heappop(deadlines)
        self.next_deadline = deadlines[0][0] if deadlines else NEVER_US
        if deadlines:
            self.later(deadlines[0][0] - elapsed, self._deadlines_due)

    def arm_reaper(self) -> None:
        """Callbacks are looked through each half of the smallest timeout (RequestCallbacks), while
        there are any."""
        if not self.reaper_armed:
            self._set_reaper(self.elapsed + min(self.lasts_us.values()))

    def _set_reaper(self, at: int) -> None:
        self.reaper_armed = True
        late = self.reap_period - (at + self.reap_phase) % self.reap_period
        self.later(at - self.elapsed + late, self._reap)

    def _reap(self) -> None:
        """Callbacks that expired: each replica silent in a write gets a hint; reads tell the
        snitch."""
        self.reaper_armed = False
        elapsed = self.elapsed
        next_expiry = min(reap(elapsed) for reap in self.reapers)
        if next_expiry < NEVER_US:
            self._set_reaper(max(next_expiry, elapsed))

    def wall_clock(self, elapsed: int) -> int:
        """A time of `elapsed` as the clock that can be set shows it now: other nodes know no other
        (MonotonicClock.translate)."""
        return elapsed + self.clock_set_us

    def expired(self, created: int, timeout: int) -> bool:
        """Whether a message made at `created`, by its sender's clock, is too old to be heeded."""
        return self.now - created > timeout and bool(self.settings.internode_timeout)

    # ---- storage ---------------------------------------------------------------------------------
    def apply(self, key: str, cell: Cell) -> None:
        """Write to the commit log, then to the memtable. With a batch commit log the disk has it
        before it can be read or acknowledged (Keyspace.applyInternal, CommitLog.add)."""
        if not self.periodic:
            self.persist(("write", key, cell), sync=True)
            self.when_synced(self._write, key, cell)
        elif not is_same_write(cell, self.cells.get(key, ABSENT)):
            self.persist(("write", key, cell), False)
            if not self.unsynced:
                self.unsynced = True
                self.later(self.settings.commitlog_sync_period_us, self._sync_log)
            self._write(key, cell)

    def _sync_log(self) -> None:
        self.unsynced = False
        self.persist(("commitlog",), sync=True)

    def _write(self, key: str, cell: Cell) -> None:
        """To the memtable: the newest cell wins."""
        old = self.cells.get(key, ABSENT)
        newer = cell[0] > old[0]
        if not newer and is_same_write(cell, old):
            return
        # the record is told what was written, without when it ends
        value = written_value(cell[1]) if isinstance(cell[1], ENDING) else cell[1]
        if newer or wins(cell, old):
            self.cells[key] = cell
            if cell[1] is None:
                self.expect_purge(key, cell)
            before = written_value(old[1]) if isinstance(old[1], ENDING) else old[1]
            self.applied(key, value, cell_sort_key(cell), () if old[0] < 0 else (before,))
        else:
            self.applied(key, value, cell_sort_key(cell), (), True)

    def expect_purge(self, key: str, cell: Cell) -> None:
        """A tombstone is kept for gc_grace_seconds from its deletion, so that every replica can
        learn of it."""
        self.later(max(0, cell[2] + self.settings.gc_grace_us - self.now), self._purge, key)

    def _purge(self, key: str) -> None:
        """Compaction drops the tombstone: a replica that missed it can now bring the deleted value
        back."""
        cell = self.cells.get(key)
        if cell is None or cell[1] is not None:
            return
        if cell[2] + self.settings.gc_grace_us > self.now:
            self.expect_purge(key, cell)  # another one has replaced it, or the clock was set back
            return
        del self.cells[key]
        self.purged(key, cell_sort_key(cell))

    # ---- members ---------------------------------------------------------------------------------
    def settle(self) -> None:
        """Booted, and a member: clients are served once gossip has settled
        (CassandraDaemon.setup)."""
        self.later(SETTLE_US, self.open_port)

    def open_port(self) -> None:
        """From now on clients are served."""
        self.serves = True

    def has_moved(self, node: int, status: tuple[int, int, int]) -> None:
        """Gossip says that a node joins, has joined, leaves or has left."""

    def convicted(self, peer: int) -> None:
        """A peer is taken for dead."""
