"""Apache Cassandra 5.0, service.StorageService: bootstrap, decommission, removenode, and a node
that takes another's place.

Decides: when a node joins or leaves, which nodes stream which ranges, which changes are refused.
May not know: links, faults, clients.

A newcomer (joinTokenRing, dht.BootStrapper, dht.RangeStreamer):
- It says that it joins, and lets ring_delay pass, in which all begin to write to it too.
- Then it has its ranges streamed, each from the replica that will lose it. If that one is down the
  newcomer gives up: another might lack what it has acknowledged (consistent.rangemovement).
- It serves reads only when it has everything, and clients once gossip has settled after that.
- While another joins or leaves it gives up at once. One that died while it joined counts as joining
  for 5 minutes more.
- One that replaces a node must not have heard of that node for ring_delay, after a minute's wait
  (LoadBroadcaster.BROADCAST_INTERVAL). Any replica that is up will do as its source.

A node that leaves:
- Alive, it streams its ranges to their new replicas (decommission). That is refused with no more
  nodes than replicas: system_distributed has three of each key, whatever a user's tables have.
- Dead, the new replicas fetch the ranges from those left (removeNode, restoreReplicaCount).

A node under its old name with an empty disk does not start (Gossiper.isSafeForStartup).

Simplified:
- Streams take no longer than other messages. One that fails is resumed after ring_delay, as by
  `nodetool bootstrap resume`.
- What a leaving node still keeps as hints goes with it; a real one hands them to another
  (transfer_hints_on_decommission).
- An administrator who wants a dead node removed waits until it is seen to be down.
- A node that comes back after it was removed or replaced ends when it hears of that. A real one
  takes its place on the ring again.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from capray.policies.cassandra.messages import Order, RangeDone, RangeRequest, RangeRows
from capray.policies.cassandra.shared_node_state import Server
from capray.policies.cassandra.topology import JOINING, LEAVING, LEFT, NORMAL, Status, Topology
from capray.replica import Change

BROADCAST_INTERVAL_US = 60_000_000  # LoadBroadcaster
FAILED_BOOTSTRAP_US = 300_000_000  # Gossiper: cassandra.failed_bootstrap_timeout_ms
SCHEMA_US = 2_000_000  # StorageService.waitForSchema looks each second, after gossip has settled
SYSTEM_REPLICAS = 3  # of system_distributed


class Membership:
    """One node's part in changes of the members."""

    def __init__(self, host: Server) -> None:
        self.host = host
        self.delay_us = host.settings.ring_delay_us
        self.change: Change | None = None  # what this node has been asked to carry out
        self.joined = True
        self.leaves = False
        self.replaces = -1
        self.not_before = 0  # a newcomer looks that long whether the node that it replaces is dead
        self.awaited: dict[int, set[int]] = {}  # peer -> places whose rows, or whose receipt, lack
        self.heirs: set[int] = set()  # still fetch a removed node's ranges

    def start(self, journal: Sequence[Any] = ()) -> bool:
        """Know the first members, and what the disk says of the ring since. Returns whether this
        node had joined."""
        host = self.host
        host.topology = Topology(host.settings, host.nodes, host.first_members)
        if len(host.first_members) < host.nodes:
            host.gossiper.know(host.first_members)
        for record in journal:
            if record[0] == "ring":
                status = tuple(record[2])
                host.topology.learn(record[1], status)
                host.gossiper.moves[record[1]] = status
        own = host.gossiper.moves.get(host.node)
        return host.node in host.first_members or own is not None and own[0] == NORMAL

    def peers(self) -> tuple[tuple[int, int], ...]:
        """The rows of system.local and system.peers: this node, then the others on the ring, each
        with its data centre."""
        host = self.host
        others = sorted(set(host.topology.normal.values()) - {host.node})
        return tuple((node, host.dc_of[node]) for node in (host.node, *others))

    # ---- joining ---------------------------------------------------------------------------------
    def join(self) -> None:
        """Boot as a newcomer."""
        host, topology = self.host, self.host.topology
        self.joined = False
        topology.normal = {at: node for at, node in topology.normal.items() if node != host.node}
        for peer in host.gossiper.peers:
            host.gossiper.meet(peer)
        host.later(SCHEMA_US, self.announce)

    def announce(self) -> None:
        """Say that this node joins, unless another one joins or leaves."""
        host, topology = self.host, self.host.topology
        if host.elapsed < self.not_before:
            host.later(self.not_before - host.elapsed, self.announce)
            return
        others = [*topology.joining, *topology.leaving]
        if [node for node in others if node not in (host.node, self.replaces)]:
            self._give_up(
                "Other bootstrapping/leaving/moving nodes detected, cannot bootstrap while "
                "cassandra.consistent.rangemovement is true"
            )
            return
        place = topology.place_for(host.node)
        if self.replaces >= 0:
            window = host.gossiper.windows[self.replaces]
            if window is not None and host.elapsed - window.last < self.delay_us:
                self._give_up("Cannot replace a live node...")
                return
            place = topology.place_of(self.replaces)
        host.gossiper.move(host.node, (JOINING, place, -1))
        host.later(self.delay_us, self.fetch)

    def _give_up(self, why: str) -> None:
        """A newcomer cannot join."""
        if self.change is not None:
            self.host.changed(self.change, why)
        self.host.exit(why)

    def fetch(self) -> None:
        """Ask for the ranges that this node will hold and lacks, each from one source."""
        host, topology = self.host, self.host.topology
        host.later(self.delay_us, self.fetch)
        wanted: dict[int, list[int]] = {}
        takers = topology.heirs if self.joined else topology.pending
        for place in range(topology.places):
            if host.node in takers(place):
                source = self._source(place)
                if source < 0:
                    return
                wanted.setdefault(source, []).append(place)
        self.awaited = {source: set(places) for source, places in wanted.items()}
        for source, places in wanted.items():
            host.send(source, RangeRequest(tuple(places)))
        self._if_complete()

    def _source(self, place: int) -> int:
        """RangeStreamer.calculateRangesToFetchWithPreferredEndpoints; -1: there is none, and the
        newcomer has given up."""
        host, topology = self.host, self.host.topology
        alive = host.gossiper.alive
        holders = [n for n in topology.natural(place) if n != self.replaces]
        losing = [n for n in holders if n not in topology.later(place)]
        if losing and not self.joined and self.replaces < 0:
            if alive[losing[0]]:
                return losing[0]
            self._give_up("A node required to move the data consistently is down")
            return -1
        living = [n for n in holders if alive[n]]
        if living:
            return living[0]
        if not self.joined:
            self._give_up("Unable to find sufficient sources for streaming range")
        return -1

    def on_range_rows(self, src: int, message: RangeRows) -> None:
        """Take ranges in, and tell their sender."""
        for key, cell in message.rows:
            self.host.apply(key, cell)
        self.host.received(message.size)
        self.host.send(src, RangeDone(message.places))
        self.host.when_synced(self._tick_off, src, message.places)

    def _tick_off(self, peer: int, places: tuple[int, ...]) -> None:
        if peer not in self.awaited:
            return
        self.awaited[peer].difference_update(places)
        if not self.awaited[peer]:
            del self.awaited[peer]
        self._if_complete()

    def _if_complete(self) -> None:
        """With all ranges here (or given away), go on."""
        host = self.host
        if self.awaited:
            return
        host.never(self.fetch)
        status = host.gossiper.moves.get(host.node)
        if not self.joined and status is not None:
            self.joined = True
            host.settle()
            if self.change is not None:
                host.changed(self.change)
            self.change = None
            host.gossiper.move(host.node, (NORMAL, status[1], -1))
        elif status is not None and status[0] == LEAVING:
            host.never(self.give)
            host.gossiper.move(host.node, (LEFT, -1, -1))
            host.later(self.delay_us, host.exit, "decommissioned", True)
        else:
            self._tell_coordinators()

    # ---- leaving ---------------------------------------------------------------------------------
    def on_change(self, change: Change) -> None:
        """An administrator asks this node."""
        host = self.host
        if change.newcomer >= 0:
            host.gossiper.meet(change.newcomer)
            host.send(change.newcomer, Order(change))
        elif change.node == host.node:
            self._decommission(change)
        else:
            self.change = change
            if host.gossiper.alive[change.node]:
                host.send(change.node, Order(change))
            else:
                self._remove(change)

    def on_order(self, src: int, message: Order) -> None:
        """The same, on the node that it is about."""
        change = message.change
        if change.what == "remove":
            self._decommission(change)
            return
        self.change = change
        if change.what == "replace":
            self.replaces = change.node
            self.not_before = self.host.elapsed + BROADCAST_INTERVAL_US

    def _decommission(self, change: Change) -> None:
        host, topology = self.host, self.host.topology
        members = len(topology.normal)
        least = max(SYSTEM_REPLICAS, topology.settings.factors(host.nodes)[0])
        if members <= least:
            host.changed(
                change,
                f"Not enough live nodes to maintain replication factor (RF = {least}, "
                f"N = {members}). Perform a forceful decommission to ignore.",
            )
            return
        if any(host.node in topology.pending(place) for place in range(topology.places)):
            host.changed(change, "data is currently moving to this node; unable to leave the ring")
            return
        host.changed(change)
        self.leaves = True
        host.gossiper.move(host.node, (LEAVING, topology.place_of(host.node), -1))
        host.later(self.delay_us, self.give)

    def give(self) -> None:
        """Stream each range to its new replicas."""
        host, topology = self.host, self.host.topology
        self.awaited = {}
        for place in range(topology.places):
            if host.node in topology.natural(place):
                for heir in topology.pending(place):
                    self.awaited.setdefault(heir, set()).add(place)
        for heir, places in self.awaited.items():
            host.send(heir, RangeRows(tuple(host.rows(places)), tuple(sorted(places))))
        host.later(self.delay_us, self.give)
        self._if_complete()

    def on_range_request(self, src: int, message: RangeRequest) -> None:
        """Stream what a newcomer asks for."""
        rows = tuple(self.host.rows(message.places))
        self.host.send(src, RangeRows(rows, message.places))

    def on_range_done(self, src: int, message: RangeDone) -> None:
        """A range given away has arrived, or an heir has all it needs."""
        if src in self.awaited:
            self._tick_off(src, message.places)
        elif src in self.heirs:
            self.heirs.discard(src)
            self._if_complete()

    # ---- removing a node that is down ------------------------------------------------------------
    def convicted(self, peer: int) -> None:
        """`nodetool status` shows it down: now it can be removed."""
        change = self.change
        if (
            self.joined
            and change
            and change.node == peer
            and peer not in self.host.topology.leaving
        ):
            self._remove(change)
        elif peer in self.host.topology.joining:
            self._forget_newcomer(peer)

    def _forget_newcomer(self, peer: int) -> None:
        """A newcomer that died while it joined keeps its place until it has been silent for long;
        no other node joins before (Gossiper.doStatusCheck, getFatClientTimeoutForEndpoint)."""
        host = self.host
        window = host.gossiper.windows[peer]
        if peer not in host.topology.joining or window is None or host.gossiper.alive[peer]:
            return
        left = window.last + FAILED_BOOTSTRAP_US - host.elapsed
        if left > 0:
            host.later(left, self._forget_newcomer, peer)
        else:
            host.gossiper.move(peer, (LEFT, -1, -1))

    def _remove(self, change: Change) -> None:
        host, node = self.host, change.node
        self.change = None
        host.changed(change)
        self.heirs = {node}  # until they are known
        host.gossiper.move(node, (LEAVING, self.host.topology.place_of(node), host.node))
        places = range(self.host.topology.places)
        self.heirs = {heir for place in places for heir in self.host.topology.heirs(place)}
        self.heirs.discard(host.node)
        self._if_complete()

    def _tell_coordinators(self) -> None:
        """This node has the ranges that it fetched for a removal."""
        host = self.host
        for node in sorted(self.host.topology.leaving):
            coordinator = host.gossiper.moves[node][2]
            if coordinator == host.node and not self.heirs:
                host.gossiper.move(node, (LEFT, -1, -1))
            elif coordinator not in (-1, host.node):
                host.send(coordinator, RangeDone(()))

    # ---- what gossip says ------------------------------------------------------------------------
    def has_moved(self, node: int, status: Status) -> None:
        """The ring is another now."""
        host, topology = self.host, self.host.topology
        replaced = topology.normal.get(status[1], node) if status[0] == NORMAL else node
        topology.learn(node, status)
        host.placed.clear()
        host.persist(("ring", node, status), sync=True)
        gone = node if status[0] == LEFT else replaced if replaced != node else -1
        if gone == host.node and not self.leaves:
            host.exit("no member any more", removed=True)
            return
        if gone not in (-1, host.node):
            host.gossiper.forget(gone)
        host.counts(tuple(sorted(topology.normal.values())), tuple(sorted(topology.joining)))
        removed_by_another = status[0] == LEAVING and status[2] >= 0
        if removed_by_another and any(
            host.node in topology.heirs(place) for place in range(topology.places)
        ):
            self.fetch()
