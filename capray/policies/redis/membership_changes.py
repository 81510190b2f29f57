"""Adding and removing Redis nodes, which changes how many Sentinels form a majority.

A new node runs a replica and a Sentinel, and the other Sentinels learn of it from its first hello.
The operator gives both the address of the current primary, and corrects it if that primary fails
before the new node has caught up.

Sentinels never forget a removed Sentinel by themselves, so that the majority for a failover does
not change on its own. The operator has to send SENTINEL RESET to all of them (`reset_sentinels`).

In this model the Sentinels learn of a new replica together with its Sentinel, and not from the
primary's next INFO. SENTINEL RESET makes a Sentinel forget only the removed node.

Sources: sentinelProcessHelloMessage and sentinelResetMaster in sentinel.c of Redis 7.0; "Adding or
removing Sentinels" and "Removing the old master or unreachable replicas" in "High availability with
Redis Sentinel".
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from capray.policies.redis.messages import (
    NOBODY,
    FindPrimary,
    Forget,
    PrimaryFound,
    ReplicaOf,
    Stop,
)
from capray.replica import Change

if TYPE_CHECKING:
    from capray.policies.redis.replica import Redis

STOPPED = "stopped: taken away"
CHECK_US = 1_000_000  # How often the operator checks a new node, chosen for capray.


class Members:
    """Updates the set of nodes that one node's Sentinel knows, as nodes join and leave."""

    def __init__(self, owner: Redis) -> None:
        self.owner = owner
        self.sentinel = owner.sentinel
        self.is_joining = False
        self.has_met_primary = False  # Whether the primary's Sentinel has sent this node a hello.

    def begin_with(self, members: tuple[int, ...]) -> None:
        """Make the Sentinel forget every node that is not among the initial `members`."""
        owner = self.owner
        if len(members) == owner.nodes:
            return
        for node in range(owner.nodes):
            if node not in members:
                self.sentinel.forget(node)

    def recover(self, journal: list[Any]) -> None:
        """Restore the nodes that sentinel.conf lists, and resume an unfinished join."""
        owner = self.owner
        members = owner.first_members
        for record in journal:
            if record[0] == "members":
                _, members, self.is_joining = record
        self.begin_with(tuple(members))
        if self.is_joining:
            self.join()

    def join(self) -> None:
        """Configure a new node as a replica before it starts, and look for the current primary."""
        owner = self.owner
        self.is_joining = True
        if self.sentinel.master == owner.node and owner.nodes > 1:
            self.sentinel.master = owner.server.master = (owner.node + 1) % owner.nodes
        owner.later(0, self._check_new_node)

    def _check_new_node(self) -> None:
        owner = self.owner
        is_primary = self.sentinel.master == owner.node
        if is_primary or (self.has_met_primary and owner.has_caught_up()):
            self.is_joining = False
            self._save()
            return
        owner.later(CHECK_US, self._check_new_node)
        owner.send_all(tuple(self.sentinel.sentinel_of), FindPrimary())

    def on_find_primary(self, src: int, message: FindPrimary) -> None:
        """Respond if this node's Redis is a primary and its Sentinel agrees."""
        owner = self.owner
        is_named = self.sentinel.current_master == owner.node
        if is_named and owner.server.is_running and owner.server.master == NOBODY:
            owner.send(src, PrimaryFound(self.sentinel.config_epoch))

    def on_primary_found(self, src: int, message: PrimaryFound) -> None:
        """Point a new node's Sentinel and Redis to the primary, unless they know a newer one."""
        sentinel = self.sentinel
        if not self.is_joining or message.config_epoch < sentinel.config_epoch:
            return
        sentinel.config_epoch = message.config_epoch
        sentinel.current_epoch = max(sentinel.current_epoch, message.config_epoch)
        if self.owner.server.is_running:
            self.owner.server.on_replica_of(src, ReplicaOf(src))
        if sentinel.master != src:
            self.has_met_primary = False
            sentinel.learn(src)
            sentinel.switch_master(src)
            self.begin_anew()

    def _save(self) -> None:
        """Write the known nodes to sentinel.conf (sentinelFlushConfig)."""
        owner = self.owner
        if not owner.is_disk_full:
            members = sorted(self.sentinel.known | {owner.node})
            owner.persist(("members", members, self.is_joining))

    def begin_anew(self) -> None:
        """Make a newly installed Sentinel forget every node except the primary.

        The Sentinel learns of the other nodes from their hellos.
        """
        for node in sorted(self.sentinel.known - {self.sentinel.master}):
            self.sentinel.forget(node)
        self.tell()

    def meet(self, node: int) -> None:
        """Start to monitor `node` if its hello is the first from that node (the event
        +sentinel).
        """
        if node == self.sentinel.master:
            self.has_met_primary = True
        if node != self.owner.node and self.sentinel.learn(node):
            self.tell()

    def tell(self) -> None:
        """Write the nodes that this Sentinel counts as members to the record and to disk."""
        self.owner.report_members(tuple(sorted(self.sentinel.known | {self.owner.node})))
        self._save()

    def on_change(self, change: Change) -> None:
        """Carry out an operator's membership change.

        Adding a node needs no action here. Any other change stops the old node, and also resets the
        remaining Sentinels if `reset_sentinels` is set.
        """
        owner = self.owner
        if change.what != "add":
            owner.send(change.node, Stop())
            if owner.settings.reset_sentinels:
                for node in [*self.sentinel.known, owner.node]:
                    if node != change.node:
                        owner.send(node, Forget(change.node))
        owner.changed(change)

    def on_stop(self, src: int, message: Stop) -> None:
        """Stop this node's Redis and Sentinel permanently, because the node has been removed."""
        self.owner.exit(STOPPED, removed=True)

    def on_forget(self, src: int, message: Forget) -> None:
        """Handle SENTINEL RESET by forgetting the removed node."""
        self.sentinel.forget(message.node)
        self.tell()

    def handlers(self) -> dict[type[Any], Any]:
        """Return the handler for each type of membership message."""
        return {
            Stop: self.on_stop,
            Forget: self.on_forget,
            FindPrimary: self.on_find_primary,
            PrimaryFound: self.on_primary_found,
        }
