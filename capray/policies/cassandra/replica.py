"""Lakshman and Malik, "Cassandra: a decentralized structured storage system" (LADIS 2009), as
Apache Cassandra 5.0 does it: the `cassandra` policy.

This file is the server: what it does with each message, timer and request.

    shared_node_state.py           what a node keeps, whatever it coordinates
    writes.py                      a coordinator's writes
    reads.py                       a coordinator's reads, with read repair
    snitch.py                      which replicas a read asks first
    paxos.py                       SERIAL
    hints.py                       writes kept for silent replicas
    gossip.py                      which nodes are alive
    repair.py                      Merkle trees
    bootstrap_and_decommission.py  nodes that join and leave, and topology.py the ring meanwhile
    ../common/ring.py              which nodes hold a key

No part knows whether a peer is reachable.
Before its failure detector convicts a silent peer nothing is refused: that takes about 18.4 x the
mean heartbeat interval, so some 20 s.
Until then a request that lacks replicas hangs until WriteTimeout (2 s) or ReadTimeout (5 s).
Sources: the LADIS paper's sections 5 and 6; the 5.0 sources that each part names;
net.RequestCallbacks; recorded runs of 5.0.4 servers.

Simplified:
- There is one table of one text column.
- The commit log is the only thing on disk: memtables are not flushed.
- Writes to another data centre go to each replica, not through one forwarder.
- A node has one connection with each peer, where Cassandra has six (three each way: urgent, small,
  large). So a large hint can delay gossip, and repair's streams have none of their own (nor
  internode_streaming_tcp_user_timeout, 300 s).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, ClassVar, get_args

from msgspec.structs import replace
from mypy_extensions import mypyc_attr

from capray.policies.cassandra import messages as verb
from capray.policies.cassandra.bootstrap_and_decommission import Membership
from capray.policies.cassandra.conditions import CONDITIONS, with_expiry
from capray.policies.cassandra.messages import PEERS, REFUSED
from capray.policies.cassandra.paxos import Paxos
from capray.policies.cassandra.reads import Reads
from capray.policies.cassandra.repair import Repair
from capray.policies.cassandra.settings import SERIAL_LEVELS, CassandraSettings, ReadLevel
from capray.policies.cassandra.shared_node_state import Server
from capray.policies.cassandra.writes import Writes
from capray.policies.common import lww_cells, ring
from capray.policies.common.expiring_keys import written_value
from capray.policies.common.lww_cells import ABSENT
from capray.replica import Change, Doing, Message, Request, Stream
from capray.replica.status_text import node_placeholder


@mypyc_attr(allow_interpreted_subclasses=True)
class Cassandra(Server):
    """One Cassandra node: coordinator for its clients, and replica of its ranges."""

    name = "cassandra"
    claims = (
        "AP at ONE or ANY: answers with what replicas it reaches, converges later; at QUORUM a "
        "minority times out, and a key is linearizable while timestamps follow real time; SERIAL "
        "is linearizable (LADIS 2009, 5.0 manual)"
    )
    transport = "tcp"
    Settings = CassandraSettings
    MESSAGES = verb.MESSAGES
    member_changes = ("add", "remove", "replace", "wipe")
    HANDLERS: ClassVar[dict[type[Message], Callable[[Any, int, Any], None]]] = {}

    def __init__(self, node: int, nodes: int, settings: CassandraSettings, stream: Stream) -> None:
        super().__init__(node, nodes, settings, stream)
        self.writes = Writes(self, self.needs_at(settings.write_consistency))
        self.reads = Reads(self, self.writes)
        self.paxos = Paxos(self, self.reads, self.writes)
        self.repair = Repair(self, settings.anti_entropy_interval_us)
        self.membership = Membership(self)

    # ---- where data lives ------------------------------------------------------------------------
    @classmethod
    def needs(cls, nodes: int, settings: Any) -> tuple[int | str, int | str] | None:
        levels = settings.read_consistency, settings.write_consistency
        return (
            None
            if settings.datacenters > 1 or "EACH_QUORUM" in levels or "LOCAL_SERIAL" in levels
            else levels
        )

    @classmethod
    def user_timeout_us(cls, settings: Any) -> int:
        return int(settings.internode_tcp_user_timeout_us)

    @classmethod
    def deletes(cls, settings: Any) -> str:
        return "delete"

    def doing(self) -> Doing:
        alive = tuple(node for node, up in enumerate(self.gossiper.alive) if up)
        if not self.membership.joined:
            return Doing("joins: waits for its data", tuple(self.membership.awaited), alive)
        if not self.serves:
            return Doing("has started, and takes no clients until gossip has settled", (), alive)
        for write in reversed(self.writes.pending.values()):
            if not write.answered:
                more = sum(max(0, missing) for _, missing in write.missing)
                says = f"writes {write.key}: waits for {more} more to acknowledge it"
                return Doing(says, tuple(write.waiting), alive, more=more)
        for read in reversed(self.reads.pending.values()):
            if not read.enough():
                more = sum(max(0, missing) for _, missing in read.missing)
                says = f"reads {read.key}: waits for {more} more to answer"
                return Doing(says, tuple(sorted(read.sent)), alive, more=more)
        copies = sum(self.settings.factors(self.nodes))
        writes, reads = (sum(n for _, n in needs) for needs in (self.writes.needs, self.read_needs))
        have = "has" if writes == 1 else "have"
        says = f"answers a write when {writes} of {copies} nodes {have} it, a read from {reads}"
        missed = self.hints.targets()
        if missed:
            says += f"; keeps what {' and '.join(map(node_placeholder, missed))} missed"
        return Doing(says, missed, alive, reads=reads, writes=writes, copies=copies)

    # ---- life ------------------------------------------------------------------------------------
    def on_start(self) -> None:
        """A cluster that has been up: all nodes know each other."""
        self.persist(("generation", 1), sync=True)
        self.gossiper.start(1)
        self.membership.start()
        self.reads.driver_connects()
        self.repair.start()

    def on_restart(self, journal: list[Any]) -> None:
        self._boot(journal, 0)
        if self.membership.start(journal):
            self.settle()
        else:
            self.membership.join()

    def on_join(self, wiped: bool) -> None:
        self._boot([], self.now // 1_000_000)  # a first generation is the time in seconds
        if wiped:
            self.exit(
                "A node with this address already exists, cancelling join. Use "
                "cassandra.replace_address if you want to replace this node."
            )
        else:
            self.membership.start()
            self.membership.join()

    def _boot(self, journal: list[Any], generation: int) -> None:
        """Replay the commit log and the hint files; gossip under a higher generation
        (SystemKeyspace.incrementAndGetGeneration)."""
        for record in journal:
            if record[0] == "write":
                cell = tuple(record[2])
                if lww_cells.wins(cell, self.cells.get(record[1], ABSENT)):
                    self.cells[record[1]] = cell
                    if cell[1] is None:
                        self.expect_purge(record[1], cell)
            elif record[0] == "paxos":
                self.paxos.recover(record)
            elif record[0] == "generation":
                generation = max(generation, record[1])
        self.hints.recover(journal)
        self.applied("", None, (0,))  # what follows is all that the commit log kept
        for key, cell in self.cells.items():
            self.applied(key, written_value(cell[1]), lww_cells.cell_sort_key(cell))
        self.persist(("generation", generation + 1), sync=True)
        self.gossiper.restart(generation + 1)
        self.repair.start()
        self.serves = False

    def open_port(self) -> None:
        super().open_port()
        self.reads.driver_connects()

    @classmethod
    def answers(cls, settings: Any) -> tuple[str, ...]:
        return "cas", "write-for", "acquire", "release"

    @classmethod
    def levels(cls, settings: Any) -> tuple[str, ...]:
        return tuple(level for level in get_args(ReadLevel) if level != "EACH_QUORUM")

    def needs_at(self, level: str) -> ring.Needs:
        """How many replicas a request with a level of its own needs."""
        factors = self.settings.factors(self.nodes)
        return ring.requirements(level, factors, self.dc_of[self.node])

    def on_change(self, change: Change) -> None:
        self.membership.on_change(change)

    def has_moved(self, node: int, status: tuple[int, int, int]) -> None:
        self.membership.has_moved(node, status)

    def convicted(self, peer: int) -> None:
        self.membership.convicted(peer)

    def on_request(self, request: Request) -> None:
        """A client of this node asks; this node coordinates. A write of null is a `delete`, which
        leaves a tombstone."""
        reads, own = request.f == "read", request.level
        settings = self.settings
        level = own or (settings.read_consistency if reads else settings.write_consistency)
        if not self.serves:
            self.reply(request.id, "fail", None, REFUSED)
        elif request.f in CONDITIONS:
            condition = CONDITIONS[request.f](request.value)
            local, commit = self._is_local_serial(own), self._commit_needs(own)
            self.paxos.begin(request.id, request.key, None, False, local, condition, commit)
        elif level in SERIAL_LEVELS and request.f != "write-for":
            local = level == "LOCAL_SERIAL"
            commits = None if reads else self._commit_needs(own)
            self.paxos.begin(request.id, request.key, request.value, reads, local, None, commits)
        elif reads:
            needs = self.needs_at(own) if own else self.read_needs
            self.reads.begin(request.id, request.key, needs, self.elapsed)
        else:
            if request.f == "write-for":
                request = replace(request, value=with_expiry(request.value, self.now))
            needs = self.needs_at(own) if own else self.writes.needs
            self.writes.begin(request, needs, level == "ANY")

    def on_call(self, client: int, request: Request) -> None:
        """A driver asks for the nodes (system.peers), or whether this one is there (OPTIONS)."""
        if request.f == "read" and request.key == PEERS and self.serves:
            self.reply(request.id, "ok", self.membership.peers())
        else:
            self.on_request(request)

    def _is_local_serial(self, own: str) -> bool:
        """Return whether a conditional write or a lock runs Paxos in the local data centre only.

        The serial consistency level is the request's level `own` if that is a serial level.
        Otherwise it is `write_consistency`, and SERIAL if that is no serial level either
        (consistencyForPaxos in StorageProxy.cas).
        """
        level = own if own in SERIAL_LEVELS else self.settings.write_consistency
        return bool(level == "LOCAL_SERIAL")

    def _commit_needs(self, own: str) -> ring.Needs:
        """How many replicas must have applied a lightweight transaction before its client is
        answered; at ANY none (StorageProxy.commitPaxos). `own`: the request's level."""
        settings = self.settings
        levels = own, settings.write_consistency, settings.commit_consistency
        level = next(one for one in levels if one and one not in SERIAL_LEVELS)
        return () if level == "ANY" else self.needs_at(level)

    def on_message(self, src: int, message: Any) -> None:
        """To the method of the message's type."""
        self.HANDLERS[type(message)](self, src, message)

    def on_connected(self, peer: int) -> None:
        """This node's dial, or the peer's, has succeeded."""
        self.gossiper.connected(peer)

    def on_disconnected(self, peer: int) -> None:
        """The peer dropped the connection or its process died: dial again. Whether it is down, only
        its silence will tell."""
        self.gossiper.disconnected(peer)

    # ---- as replica ------------------------------------------------------------------------------
    def _on_mutation(self, src: int, m: verb.Mutation) -> None:
        if not self.expired(m.created, self.settings.write_request_timeout_us):
            self.apply(m.key, m.cell)
            self.send(src, verb.MutationAck(m.id))

    def _on_read(self, src: int, m: verb.ReadRequest) -> None:
        if self.expired(m.created, self.settings.read_request_timeout_us):
            return
        cell = self.cells.get(m.key, ABSENT)
        if m.digest:
            self.send(src, verb.ReadDigest(m.id, lww_cells.digest(cell)))
        else:
            self.send(src, verb.ReadData(m.id, cell))

    def _on_repair(self, src: int, m: verb.ReadRepair) -> None:
        if not self.expired(m.created, self.settings.write_request_timeout_us):
            self.apply(m.key, m.cell)
            self.send(src, verb.ReadRepairAck(m.id))

    def _on_hint(self, src: int, m: verb.HintMessage) -> None:
        if not self.expired(m.created, self.settings.write_request_timeout_us):
            if self.now - m.hinted < self.settings.gc_grace_us:
                self.apply(m.key, m.cell)
            self.send(src, verb.HintAck(m.page, m.index))


Cassandra.HANDLERS = {
    verb.Mutation: Cassandra._on_mutation,
    verb.MutationAck: lambda self, src, m: self.writes.on_ack(src, m.id),
    verb.ReadRequest: Cassandra._on_read,
    verb.ReadData: lambda self, src, m: self.reads.on_answer(src, m.id, 0, m.cell),
    verb.ReadDigest: lambda self, src, m: self.reads.on_answer(src, m.id, m.digest, None),
    verb.ReadRepair: Cassandra._on_repair,
    verb.ReadRepairAck: lambda self, src, m: self.reads.on_repaired(m.id),
    verb.HintMessage: Cassandra._on_hint,
    verb.HintAck: lambda self, src, m: self.hints.acknowledged(src, m.page, m.index),
    verb.GossipSyn: lambda self, src, m: self.gossiper.on_syn(src, m),
    verb.GossipAck: lambda self, src, m: self.gossiper.on_ack(src, m),
    verb.GossipAck2: lambda self, src, m: self.gossiper.on_ack2(src, m),
    verb.Echo: lambda self, src, m: self.send(src, verb.EchoReply()),
    verb.EchoReply: lambda self, src, m: self.gossiper.on_echo_reply(src),
    verb.Prepare: lambda self, src, m: self.paxos.on_prepare(src, m),
    verb.Promise: lambda self, src, m: self.paxos.on_promise(src, m),
    verb.Propose: lambda self, src, m: self.paxos.on_propose(src, m),
    verb.Accepted: lambda self, src, m: self.paxos.on_accepted(src, m),
    verb.Commit: lambda self, src, m: self.paxos.on_commit(src, m),
    verb.Committed: lambda self, src, m: self.paxos.on_committed(src, m),
    verb.ValidationRequest: lambda self, src, m: self.repair.on_validation(src, m),
    verb.ValidationResponse: lambda self, src, m: self.repair.on_tree(src, m),
    verb.SyncRequest: lambda self, src, m: self.repair.on_sync(src, m),
    verb.StreamedRows: lambda self, src, m: self.repair.on_rows(src, m),
    verb.Order: lambda self, src, m: self.membership.on_order(src, m),
    verb.RangeRequest: lambda self, src, m: self.membership.on_range_request(src, m),
    verb.RangeRows: lambda self, src, m: self.membership.on_range_rows(src, m),
    verb.RangeDone: lambda self, src, m: self.membership.on_range_done(src, m),
}
