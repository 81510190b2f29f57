"""How Cassandra nodes join, leave and replace each other (5.0, service.StorageService).

A joining node bootstraps as follows (joinTokenRing, dht.BootStrapper, dht.RangeStreamer):

- It announces that it is joining and waits for `ring_delay`, so that all coordinators start to send
  it writes.
- It streams each range from the replica that will lose the range. If that replica is down, the
  bootstrap fails, because another replica might lack acknowledged writes
  (consistent.rangemovement).
- It serves reads once it has all data, and serves clients once gossip has settled.
- Its bootstrap fails at once while another node is joining or leaving. A node that died during its
  bootstrap counts as joining for 5 more minutes.
- A replacement first waits for a minute (LoadBroadcaster.BROADCAST_INTERVAL), and fails if the old
  node was heard within `ring_delay`. It may stream from any live replica.

A node in its own seed list does not bootstrap (shouldBootstrap). It takes over its token ranges at
once and without their data, and it refuses to replace another node (prepareForReplacement).

A live node leaves by streaming its ranges to their new replicas, and its hints to the closest live
peer that stays (decommission, unbootstrap, transfer_hints_on_decommission). That is rejected if too
few nodes would remain for the replication factor, which is at least 3 because of system_distributed.
For a dead node, the new replicas fetch the ranges from the remaining replicas (removeNode,
restoreReplicaCount). The operator waits with that removal until the node is marked down.

The simulated operator works through one member, which forwards an order to the node concerned. Both
keep the order on disk until it has taken effect, because a real operator and the JVM option
replace_address survive a crash. After a restart, the operator repeats an interrupted command.

A node with an empty disk refuses to start under its old name (Gossiper.isSafeForStartup).
`replica.py` lists the simplifications.
"""

from collections.abc import Sequence
from typing import Any

from msgspec.structs import astuple

from capray.policies.cassandra.messages import (
    Order,
    OrderRefused,
    RangeDone,
    RangeRequest,
    RangeRows,
    RestoreReplicas,
    TransferredHints,
)
from capray.policies.cassandra.shared_node_state import SETTLE_US, Server
from capray.policies.cassandra.topology import (
    HAS_LEFT,
    JOINING,
    LEAVING,
    LEFT,
    NORMAL,
    Status,
    Topology,
)
from capray.replica import Change, PendingWork

BROADCAST_INTERVAL_US = 60_000_000  # LoadBroadcaster
FAILED_BOOTSTRAP_US = 300_000_000  # Gossiper: cassandra.failed_bootstrap_timeout_ms
SCHEMA_US = 2_000_000  # StorageService.waitForSchema polls every second after gossip has settled.
REPEAT_REMOVAL_US = 60_000_000  # the simulated operator's patience with `nodetool removenode`
SYSTEM_REPLICAS = 3  # the replication factor of the keyspace system_distributed
HINTS = -1  # This number stands for a leaving node's hints among the ranges that it streams.
TOO_FEW_NODES = "Not enough live nodes to maintain replication factor"
JOINS_WITHOUT_DATA = (
    "It joins without any data, because a seed does not bootstrap, so its reads miss rows until "
    "`nodetool repair` has run. Remove a node from its own seed list before it joins "
    "(join_as_seed=false)."
)


class Membership:
    """The bootstrap, decommission and removal logic of one Cassandra node."""

    def __init__(self, host: Server) -> None:
        self.host = host
        self.delay_us = host.settings.ring_delay_us
        # The operator's orders that have not yet taken effect, by the node that joins or leaves.
        self.orders: dict[int, Change] = {}
        self.failure: PendingWork | None = None  # why this process gave up joining
        self.joined = True
        self.leaves = False
        self.replaces = -1
        self.not_before = 0  # A replacement node waits until this time before it announces itself.
        self.awaited: dict[int, set[int]] = {}  # peer -> the ranges that are still being streamed
        self.heirs: set[int] = set()  # the nodes that are still fetching a removed node's ranges

    def start(self, journal: Sequence[Any] = ()) -> bool:
        """Restore the token ring and any unfinished membership changes from the `journal`.

        Returns whether this node has joined the ring.
        """
        host = self.host
        host.topology = Topology(host.settings, host.nodes, host.first_members)
        if len(host.first_members) < host.nodes:
            host.gossiper.know(host.first_members)
        departed: set[int] = set()
        for record in journal:
            if record[0] == "ring":
                node = record[1]
                status = tuple(record[2])
                departed.discard(node)
                departed.add(host.topology.learn(node, status))
                host.gossiper.moves[node] = status
            elif record[0] == "orders":
                self.orders = {node: Change(*fields) for node, fields in record[1]}
        for node in sorted(departed - {-1, host.node}):
            host.gossiper.forget(node)
        self._resume_changes()
        if host.node in self.orders:
            return False
        own_status = host.gossiper.moves.get(host.node)
        if own_status is None:
            return host.node in host.first_members
        return own_status[0] != JOINING

    def _resume_changes(self) -> None:
        """Continue the membership changes that a restart of this node has interrupted."""
        host = self.host
        for node, change in self.orders.items():
            if node == host.node:
                self._read_startup_options(change)
            else:
                self._forward(node, change)
                # A restarted node regards all peers as down until their heartbeats arrive.
                host.later(self.delay_us + SETTLE_US, self._remove_if_down, node)
        for node, (state, _, coordinator) in host.gossiper.moves.items():
            if node == host.node and state == LEFT:
                host.exit("decommissioned", removed=True)
            elif node == host.node and state == LEAVING:
                self.leaves = True
                host.later(self.delay_us, self.give)
            elif state == LEAVING and coordinator == host.node:
                self._await_new_replicas()
                self.heirs.add(host.node)  # Its own streams have ended with the process.

    # ---- The operator's orders -------------------------------------------------------------------
    def _keep_order(self, node: int, change: Change) -> None:
        """Write an operator's command to add or remove `node` to disk, until it takes effect.

        The node that received the command from the operator syncs its copy to disk, so that the
        command survives a power loss.
        """
        self.orders[node] = change
        self._store_orders(sync=node != self.host.node)

    def drop_order(self, node: int) -> None:
        """Forget the command to add or remove `node`, because it took effect or was refused."""
        if self.orders.pop(node, None) is not None:
            self._store_orders(sync=False)

    def _store_orders(self, sync: bool) -> None:
        if not self.host.is_disk_full:
            orders = [(node, astuple(change)) for node, change in self.orders.items()]
            self.host.persist(("orders", orders), sync)

    def _forward(self, node: int, change: Change) -> None:
        """Connect to `node`, and send it the operator's command to join or leave the ring."""
        self.host.gossiper.meet(node)
        self.host.send(node, Order(change))

    def on_disconnected(self, peer: int) -> None:
        """Resend a pending command to join or leave, which `peer` may have lost on a disconnect."""
        change = self.orders.get(peer)
        if change is None:
            return
        waiting = [message for _, message in self.host.held[peer] or ()]
        if Order(change) not in waiting:
            self.host.send(peer, Order(change))

    def pending_work(self) -> PendingWork | None:
        """Describe this node's unfinished membership change or failed join, or return None."""
        topology = self.host.topology
        if self.failure is not None:
            return self.failure
        if not self.joined:
            return PendingWork("was still joining the ring")
        if self.leaves:
            return PendingWork("was still leaving the ring")
        removals = {node for node, change in self.orders.items() if change.what == "remove"}
        if leaving := removals | topology.leaving:
            return PendingWork(f"was still waiting for node {min(leaving)} to leave the ring")
        if topology.joining:
            return PendingWork(
                f"was still waiting for node {min(topology.joining)} to join the ring"
            )
        return None

    def peers(self) -> tuple[tuple[int, int], ...]:
        """Return (node, data centre) for this node and all ring members, as in system.peers."""
        host = self.host
        others = sorted(set(host.topology.normal.values()) - {host.node})
        return tuple((node, host.dc_of[node]) for node in (host.node, *others))

    # ---- joining ---------------------------------------------------------------------------------
    def join(self) -> None:
        """Start to bootstrap this node, by connecting to the peers and waiting for the schema."""
        host = self.host
        topology = host.topology
        self.joined = False
        topology.normal = {at: node for at, node in topology.normal.items() if node != host.node}
        for peer in host.gossiper.peers:
            host.gossiper.meet(peer)
        host.later(SCHEMA_US, self.announce)

    def _read_startup_options(self, change: Change) -> None:
        """Prepare to take over another node's tokens if `change` is a replacement."""
        if change.what == "replace":
            self.replaces = change.node
            self.not_before = self.host.elapsed + BROADCAST_INTERVAL_US

    @property
    def _skips_bootstrap(self) -> bool:
        """Whether this node finds itself in its seed list when it starts with an empty disk."""
        return self.host.settings.join_as_seed and self.host.node in self.host.gossiper.seeds

    def _join_as_seed(self) -> None:
        """Take over token ranges without streaming them, or exit if this node is a replacement."""
        host = self.host
        if self.replaces >= 0:
            why = "Replacing a node without bootstrapping risks invalidating consistency guarantees"
            self._give_up(why, "remove it from its own seed list and start it again")
            return
        host.warn_operator(JOINS_WITHOUT_DATA)
        self._enter_ring(host.topology.slot_for(host.node))

    def _enter_ring(self, slot: int) -> None:
        """Become the owner of the tokens `slot`, and serve clients once gossip has settled."""
        host = self.host
        self.joined = True
        host.settle()
        host.changed(self.orders[host.node])
        self.drop_order(host.node)
        host.gossiper.move(host.node, (NORMAL, slot, -1))

    def announce(self) -> None:
        """Gossip that this node is joining, or give up if another node is joining or leaving."""
        host = self.host
        topology = host.topology
        if host.node not in self.orders:  # The node does not know yet whether it is a replacement.
            host.later(SCHEMA_US, self.announce)
            return
        if self._skips_bootstrap:
            self._join_as_seed()
            return
        if host.elapsed < self.not_before:
            host.later(self.not_before - host.elapsed, self.announce)
            return
        others = [*topology.joining, *topology.leaving]
        if any(node not in (host.node, self.replaces) for node in others):
            self._give_up(
                "Other bootstrapping/leaving/moving nodes detected, cannot bootstrap while "
                "cassandra.consistent.rangemovement is true"
            )
            return
        slot = topology.slot_for(host.node)
        if self.replaces >= 0:
            window = host.gossiper.windows[self.replaces]
            if window is not None and host.elapsed - window.last < self.delay_us:
                self._give_up("Cannot replace a live node...")
                return
            slot = topology.slot_of(self.replaces)
        host.gossiper.move(host.node, (JOINING, slot, -1))
        host.later(self.delay_us, self.fetch)

    def _give_up(self, why: str, remedy: str = "remove the cause and start it again") -> None:
        """Report that the bootstrap has failed for the reason `why`, and exit the process."""
        self.host.changed(self.orders[self.host.node], why)
        self._exit(why, f"could not join the ring ({why})", remedy)

    def refuse_empty_disk(self) -> None:
        """Exit, because this member has lost its disk and its address is still on the ring."""
        remedy = "replace it with the option cassandra.replace_address_first_boot"
        if self._skips_bootstrap:
            remedy = f"remove it from its own seed list, and {remedy}"
        self._exit(
            "A node with this address already exists, cancelling join. Use "
            "cassandra.replace_address if you want to replace this node.",
            "refused to start, because its disk was empty and its address was still on the ring",
            remedy,
        )

    def _exit(self, error: str, what: str, remedy: str) -> None:
        self.failure = PendingWork(what, remedy, can_lose_writes=False, can_cause_outage=False)
        self.host.exit(error)

    def fetch(self) -> None:
        """Request each token range that this node is about to gain from one source replica.

        Nothing is requested if any of the ranges has no usable source.
        """
        host = self.host
        topology = host.topology
        host.later(self.delay_us, self.fetch)
        ranges_by_source: dict[int, list[int]] = {}
        new_replicas_of = topology.heirs if self.joined else topology.pending
        for place in range(topology.places):
            if host.node in new_replicas_of(place):
                source = self._choose_source(place)
                if source < 0:
                    return
                ranges_by_source.setdefault(source, []).append(place)
        self.awaited = {source: set(places) for source, places in ranges_by_source.items()}
        for source, places in ranges_by_source.items():
            host.send(source, RangeRequest(tuple(places)))
        self._finish_if_streamed()

    def _choose_source(self, place: int) -> int:
        """Choose the replica from which to stream the token range number `place`.

        If no replica is usable, the result is -1 and a bootstrap fails
        (RangeStreamer.calculateRangesToFetchWithPreferredEndpoints).
        """
        host = self.host
        topology = host.topology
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
        """Store the rows of streamed token ranges, and confirm them to the sender."""
        for key, cell in message.rows:
            self.host.apply(key, cell)
        self.host.received(message.size)
        self.host.send(src, RangeDone(message.places))
        self.host.when_synced(self._mark_streamed, src, message.places)

    def _mark_streamed(self, peer: int, places: tuple[int, ...]) -> None:
        """Record that the token ranges numbered `places` have been streamed to or from `peer`."""
        if peer not in self.awaited:
            return
        self.awaited[peer].difference_update(places)
        if not self.awaited[peer]:
            del self.awaited[peer]
        self._finish_if_streamed()

    def _finish_if_streamed(self) -> None:
        """Finish a bootstrap, decommission or node removal once all its ranges are streamed."""
        host = self.host
        if self.awaited:
            return
        host.cancel_later(self.fetch)
        status = host.gossiper.moves.get(host.node)
        if not self.joined and status is not None:
            self._enter_ring(status[1])
        elif status is not None and status[0] == LEAVING:
            host.cancel_later(self.give)
            host.gossiper.move(host.node, HAS_LEFT)
            host.later(self.delay_us, host.exit, "decommissioned", True)
        else:
            self._confirm_removals()

    # ---- leaving ---------------------------------------------------------------------------------
    def on_change(self, change: Change) -> None:
        """Carry out an operator's membership change, or forward it to the node that it concerns."""
        host = self.host
        if change.newcomer >= 0:
            self._forward(change.newcomer, change)
            if change.newcomer != host.node:
                self._keep_order(change.newcomer, change)
        elif change.node == host.node:
            self._decommission(change)
        elif host.gossiper.alive[change.node]:
            host.send(change.node, Order(change))
            self._keep_order(change.node, change)
        else:
            self._remove(change)

    def on_order(self, src: int, message: Order) -> None:
        """Carry out a forwarded command to join or leave the ring, unless it is a duplicate."""
        change = message.change
        if change.what == "remove":
            if not self.leaves:
                self._decommission(change)
            if not self.leaves:
                self.host.send(src, OrderRefused())
        elif not self.joined and self.orders.get(self.host.node) != change:
            self._keep_order(self.host.node, change)
            self._read_startup_options(change)

    def _decommission(self, change: Change) -> None:
        """Begin to leave the ring, or report why this node cannot leave."""
        host = self.host
        topology = host.topology
        member_count = len(topology.normal)
        replication_factor = max(SYSTEM_REPLICAS, *topology.factors)
        if member_count <= replication_factor:
            host.changed(
                change,
                f"{TOO_FEW_NODES} (RF = {replication_factor}, "
                f"N = {member_count}). Perform a forceful decommission to ignore.",
            )
            return
        if any(host.node in topology.pending(place) for place in range(topology.places)):
            host.changed(change, "data is currently moving to this node; unable to leave the ring")
            return
        host.changed(change)
        self.leaves = True
        host.gossiper.move(host.node, (LEAVING, topology.slot_of(host.node), -1))
        host.later(self.delay_us, self.give)

    def give(self) -> None:
        """Stream each of this leaving node's token ranges to the range's new replicas."""
        host = self.host
        topology = host.topology
        self.awaited = {}
        for place in range(topology.places):
            if host.node in topology.natural(place):
                for new_replica in topology.pending(place):
                    self.awaited.setdefault(new_replica, set()).add(place)
        for new_replica, places in self.awaited.items():
            host.send(new_replica, RangeRows(tuple(host.rows(places)), tuple(sorted(places))))
        self._transfer_hints()
        host.later(self.delay_us, self.give)
        self._finish_if_streamed()

    def _transfer_hints(self) -> None:
        """Send this leaving node's hints to the closest live peer that stays in the ring."""
        host = self.host
        staying = set(host.topology.normal.values()) - host.topology.leaving - {host.node}
        living = host.living(tuple(sorted(staying)))
        if living and host.hints.targets():
            successor = min(living, key=host.distance)
            self.awaited.setdefault(successor, set()).add(HINTS)
            host.send(successor, TransferredHints(host.hints.close_for_transfer()))

    def on_transferred_hints(self, src: int, message: TransferredHints) -> None:
        """Apply a leaving node's hints for this node, and store its hints for other nodes."""
        host = self.host
        for target, (key, cell, made_at) in message.hints:
            if target == host.node:
                host.apply_hint(key, cell, made_at)
            else:
                host.hints.write(target, key, cell, made_at)
        host.send(src, RangeDone((HINTS,)))

    def on_range_request(self, src: int, message: RangeRequest) -> None:
        """Stream the rows of the requested token ranges to the node that asked for them."""
        rows = tuple(self.host.rows(message.places))
        self.host.send(src, RangeRows(rows, message.places))

    def on_range_done(self, src: int, message: RangeDone) -> None:
        """Handle a peer's confirmation that it has received its streamed token ranges."""
        if HINTS in message.places and HINTS in self.awaited.get(src, ()):
            self.host.hints.delete_transferred()
        if src in self.awaited:
            self._mark_streamed(src, message.places)
        elif src in self.heirs:
            self.heirs.discard(src)
            self._finish_if_streamed()

    # ---- removing a node that is down ------------------------------------------------------------
    def convicted(self, peer: int) -> None:
        """Update the membership changes that involve `peer`, which has been marked as down.

        A pending removal of the peer begins, and its unfinished bootstrap is eventually abandoned.
        """
        self._remove_if_down(peer)
        self.on_disconnected(peer)
        if peer in self.host.topology.joining:
            self._expire_failed_bootstrap(peer)

    def _remove_if_down(self, node: int) -> None:
        """Carry out a pending command to remove `node`, if that node is marked as down.

        A live node decommissions itself instead.
        """
        change = self.orders.get(node)
        if change is None or change.what != "remove":
            return
        if self.joined and not self.host.gossiper.alive[node]:
            self._remove(change)

    def _expire_failed_bootstrap(self, peer: int) -> None:
        """Remove a node that died during its bootstrap, once it has been silent for 5 minutes.

        No other node can join before then (Gossiper.doStatusCheck, getFatClientTimeoutForEndpoint).
        """
        host = self.host
        window = host.gossiper.windows[peer]
        if peer not in host.topology.joining or window is None or host.gossiper.alive[peer]:
            return
        remaining_us = window.last + FAILED_BOOTSTRAP_US - host.elapsed
        if remaining_us > 0:
            host.later(remaining_us, self._expire_failed_bootstrap, peer)
        else:
            host.gossiper.move(peer, HAS_LEFT)

    def _remove(self, change: Change) -> None:
        """Begin to remove a node that is down, as `nodetool removenode` does."""
        host = self.host
        node = change.node
        host.changed(change)
        self.heirs = {node}  # This placeholder keeps the removal open until the heirs are known.
        host.gossiper.move(node, (LEAVING, self.host.topology.slot_of(node), host.node))
        self._await_new_replicas()
        self._finish_if_streamed()

    def _await_new_replicas(self) -> None:
        """Begin to wait for the other nodes that take over the ranges of a removed node."""
        topology = self.host.topology
        self.heirs = {heir for place in range(topology.places) for heir in topology.heirs(place)}
        self.heirs.discard(self.host.node)
        self.host.later(REPEAT_REMOVAL_US, self._repeat_removal)

    def _repeat_removal(self) -> None:
        """Ask again for a removed node's token ranges to be fetched by their new replicas.

        Only the replicas that have not confirmed their streams are asked.
        """
        host = self.host
        if not (self.heirs and host.topology.leaving):
            return
        host.later(REPEAT_REMOVAL_US, self._repeat_removal)
        for node in sorted(host.topology.leaving):
            status = host.gossiper.moves[node]
            if status[2] == host.node:  # A crash may have kept the status from spreading.
                host.gossiper.move(node, status)
        for heir in sorted(self.heirs):
            if heir == host.node:
                self.heirs.discard(heir)
                self.on_restore_replicas()
            elif host.gossiper.alive[heir]:
                host.send(heir, RestoreReplicas())

    def on_restore_replicas(self) -> None:
        """Handle a repeated command to fetch the token ranges inherited from a removed node."""
        if self.joined and not self.leaves:
            self.fetch()

    def _confirm_removals(self) -> None:
        """Tell the coordinator of each node removal that this node has fetched its token ranges.

        If this node is itself the coordinator and no other node is still fetching, it gossips that
        the removed node has left.
        """
        host = self.host
        for node in sorted(self.host.topology.leaving):
            coordinator = host.gossiper.moves[node][2]
            if coordinator == host.node and not self.heirs:
                host.gossiper.move(node, HAS_LEFT)
            elif coordinator not in (-1, host.node):
                host.send(coordinator, RangeDone(()))

    # ---- Status changes from gossip --------------------------------------------------------------
    def has_moved(self, node: int, status: Status) -> None:
        """Update and persist the token ring, because `node` is joining or leaving or has done so.

        This node exits if it was removed itself, and fetches the ranges that it takes over from
        another removed node.
        """
        host = self.host
        topology = host.topology
        departed = topology.learn(node, status)
        if node != host.node and node in self.orders:
            is_leaving = status[0] in (LEAVING, LEFT)
            if is_leaving == (self.orders[node].what == "remove"):
                self.drop_order(node)
        host.placed.clear()
        host.persist(("ring", node, status), sync=True)
        if departed == host.node and not self.leaves:
            host.exit("no member any more", removed=True)
            return
        if departed not in (-1, host.node):
            host.gossiper.forget(departed)
        host.report_members(
            tuple(sorted(topology.normal.values())), tuple(sorted(topology.joining))
        )
        removed_by_another = status[0] == LEAVING and status[2] >= 0
        if removed_by_another and any(
            host.node in topology.heirs(place) for place in range(topology.places)
        ):
            self.fetch()
