"""A fault under way: what it does to one trial, and how that is undone.

Decides: how each means of a fault (scenario/fault_kinds.py, `World`) reaches the network and the
nodes.

A `Fault` is the schedule's entry, its `FaultKind` says what such a fault does, an `ArmedFault` waits
for the event that sets it off, an `ActiveFault` does it, and a `FaultWindow` is what the record keeps.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.replica import NEVER_US
from capray.replica.random_streams import Stream
from capray.scenario.faults import Fault
from capray.scenario.partition_shapes import (
    LAG_US,
    Pairs,
    ResolvedPartition,
    partition_from_links,
    resolve,
)
from capray.scenario.remote_clients import blocked_links_with_clients
from capray.simulation.net.lane import LinkDegradation

if TYPE_CHECKING:
    from capray.simulation.net.network import Network

CRASHES = ("crash-process", "crash-host", "wipe")


class ArmedFault:
    """A fault whose time has come, and that waits for its event."""

    def __init__(self, fault: Fault) -> None:
        self.fault = fault
        self.event = fault.event
        self.left = fault.nth  # how often that must still happen

    def is_set_off(self, node: int, event: str) -> bool:
        """Count an event at a node.  Returns whether it was the one that the fault waits for."""
        if event != self.event or self.fault.on_node not in (None, node):
            return False
        self.left -= 1
        return self.left == 0


class ActiveFault:
    """What one fault of one trial sees, and its means, which end with it.

    It sees `fault`, the schedule's entry; how many `nodes` there are; the `leader`; `now`; `struck`,
    the nodes that the schedule names, or else the leader; and a `stream` of random numbers.
    `where`: links as in a partition's text: `0-1`, `1>2`, `0|rest`, `leader>3`, a shape's name.
    """

    def __init__(self, network: Network, index: int, fault: Fault) -> None:
        self.network = network
        self.index = index
        self.fault = fault
        self.window = network.windows[index]
        self.what = fault.what
        self.nodes = network.scenario.nodes
        self.leader = network.leader
        self.struck = fault.targets(self.leader, network.roles)
        # for faults of the user's own, named by how many of those came before
        earlier = sum(":" in one.kind for one in network.windows[:index])
        self.stream = Stream(network.seed, "fault", earlier)
        self.now = 0
        self.cuts = False  # whether it cuts links
        self.resting = False  # between two turns of a fault that comes and goes
        self.hits: list[tuple[int, str]] = []  # the nodes that it struck, and how

    # ---- when it acts ----------------------------------------------------------------------------
    def begin(self, t: int) -> None:
        """It begins, for the first time or once more."""
        self.now, self.resting = t, False
        self.what.begin(self)

    def end(self, t: int) -> None:
        """It ends."""
        self.now = t
        if not self.resting:
            self.what.end(self)
        self.undo(t)

    def undo(self, t: int) -> None:
        """Take back all that it did."""
        network, self.resting = self.network, True
        if self.cuts:
            network.heal(t, self.index)
        network.mend_links(self.index)
        hits, self.hits = self.hits, []
        for node, how in hits:
            if how in CRASHES:
                self._end_crash(t, node, how)
            else:
                network.tell(t, node, "end-" + how, self.index)
            if how == "disk-full":
                # a process that has just ended is heard of one lookahead later
                network.agenda.add(t + network.lookahead + 1, "revive", node)

    def _end_crash(self, t: int, node: int, how: str) -> None:
        """A node boots, unless another crash holds it; then at most its host is back."""
        network = self.network
        others = network.held_by(node, CRASHES)
        if not others:
            network.restart(t, node)
            network.tell(t, node, "end-" + how, self.index)
            return
        holder = others[0][0]
        host_up = not any(other == "crash-host" for _, other in others)
        if host_up and network.dead >> node & 1:
            network.boot_host(t, node)
        network.tell(t, node, "stays-down", holder, host_up)

    # ---- by which means --------------------------------------------------------------------------
    def _links(self, where: str) -> ResolvedPartition:
        named = self.struck if self.fault.nodes else ()
        return resolve(where, self.nodes, self.leader, named, self.network.regions)

    def cut(self, where: str) -> None:
        """No message passes these links."""
        network, cut, window = self.network, self._links(where), self.window
        servers = tuple([node for node in cut.unplugged if node < self.nodes])
        if servers and network.clients_outside:
            network.unplug(self.index, servers)
            for node in servers:
                network.tell(self.now, node, "unplug", self.index)
                self.hits.append((node, "unplug"))
        if self.index in network.cuts:  # once more within one turn
            cut = partition_from_links(self.nodes, (*window.blocked, *cut.blocked))
        self.cuts = True
        window.groups, window.blocked = cut.groups, cut.blocked
        window.nodes = window.nodes or cut.unplugged
        if cut.first:
            network.cut(self.index, ResolvedPartition((), cut.first))
            network.lulls.append((self.index, self.now, self.now + LAG_US))
            network.agenda.add(self.now + LAG_US, "widen", self.index, cut)
        else:
            network.cut(self.index, cut)

    def worsen(
        self,
        where: str,
        *,
        loss: float = 0.0,
        delay_us: int = 0,
        reordering: float = 0.0,
        duplication: float = 0.0,
        bandwidth: int = 0,
    ) -> None:
        """These links lose, delay, reorder and double messages. `where` empty: all links of the nodes
        that the schedule names, or of all."""
        pairs = self._links(where).blocked if where else self._all_links()
        ppm = [round(share * 1_000_000) for share in (loss, reordering, duplication)]
        until = self.window.at + self.fault.for_us if self.fault.for_us else NEVER_US
        if self.fault.cycle_us:
            until = min(until, self.now + self.fault.cycle_us)
        if self.network.scenario.clients:
            pairs = blocked_links_with_clients(
                ResolvedPartition((), pairs), self.network.beside(), self.nodes
            )
        worsened = self.network.worsened
        for pair in pairs:
            earlier = worsened.get(pair, 0)
            worsened[pair] = earlier + 1
            stream = Stream(self.network.seed, "worse", *pair, earlier)
            worse = LinkDegradation(self.index, stream, ppm, delay_us, bandwidth, until)
            self.network.worse.setdefault(pair, []).append(worse)
        self.network.look_again()
        self.window.nodes = tuple(
            sorted({*self.window.nodes, *(n for pair in pairs for n in pair)})
        )

    def _all_links(self) -> Pairs:
        """Those of the nodes that the fault names; else every one."""
        named = self.struck if self.fault.nodes else tuple(range(self.nodes))
        every = range(self.nodes)
        pairs = [(a, b) for a in every for b in every if a != b]
        return tuple([pair for pair in pairs if pair[0] in named or pair[1] in named])

    def crash(self, *nodes: int, host: bool = False) -> None:
        """Processes die, or their hosts with what is not synced."""
        for node in nodes:
            self.network.crash(self.now, node, host, self.index)
            self._strike(node, "crash-host" if host else "crash-process")

    def pause(self, *nodes: int) -> None:
        """Processes stand still."""
        for node in nodes:
            self._strike(node, "pause")

    def slow(self, *nodes: int, factor: int = 1, service_us: int = 0) -> None:
        """Services and disk syncs take `factor` times as long, each message at least `service_us`."""
        for node in nodes:
            self._strike(node, "slow", factor, service_us)

    def skew(self, *nodes: int, offset_us: int) -> None:
        """Clocks jump."""
        for node in nodes:
            self._strike(node, "skew", offset_us)

    def fill_disk(self, *nodes: int) -> None:
        """Disks are full: who writes to them ends, and comes back when there is room."""
        for node in nodes:
            self._strike(node, "disk-full")

    def change_members(self) -> None:
        """Members come and go."""
        self.network.change_members(self.now, self)
        if self.fault.kind == "wipe" and self.window.until is None:
            self.hits.append((self.struck[0], "wipe"))

    def _strike(self, node: int, how: str, *numbers: int) -> None:
        """`how`: a word of HAPPENINGS (node.py); `undo` says the same word after "end-"."""
        self.network.tell(self.now, node, how, self.index, *numbers)
        self.hits.append((node, how))
        if node not in self.window.nodes:
            self.window.nodes = (*self.window.nodes, node)
