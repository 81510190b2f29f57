"""Adding and removing Redis nodes, which changes how many Sentinels form a majority.

A new node runs a replica and a Sentinel, and the other Sentinels learn of it from its first hello.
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

from capray.policies.redis.messages import Forget, Stop
from capray.replica import Change

if TYPE_CHECKING:
    from capray.policies.redis.replica import Redis

STOPPED = "stopped: taken away"


class Members:
    """Updates the set of nodes that one node's Sentinel knows, as nodes join and leave."""

    def __init__(self, owner: Redis) -> None:
        self.owner = owner
        self.sentinel = owner.sentinel

    def begin_with(self, members: tuple[int, ...]) -> None:
        """Make the Sentinel forget every node that is not among the initial `members`."""
        owner = self.owner
        if len(members) == owner.nodes:
            return
        for node in range(owner.nodes):
            if node not in members:
                self.sentinel.forget(node)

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
        if node != self.owner.node and self.sentinel.learn(node):
            self.tell()

    def tell(self) -> None:
        """Write the nodes that this Sentinel counts as members to the trial's record."""
        self.owner.counts(tuple(sorted(self.sentinel.known | {self.owner.node})))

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
        return {Stop: self.on_stop, Forget: self.on_forget}
