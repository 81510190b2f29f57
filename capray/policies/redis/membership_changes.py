"""Servers that are added and taken away: "High availability with Redis Sentinel", "Adding or
removing Sentinels" and "Removing the old master or unreachable replicas"; sentinel.c 7.0,
sentinelProcessHelloMessage and sentinelResetMaster.

Decides: whom a Sentinel knows, and so how many must vote.
May not know: failovers, replication.

- A newcomer runs a replica and a Sentinel. The others know it from its first hello.
- Who is taken away is known for ever: "Sentinels never forget already seen Sentinels, even if they
  are not reachable for a long time, since we don't want to dynamically change the majority needed
  to authorize a failover".
- So an administrator sends SENTINEL RESET to all others (`reset_sentinels`). People forget it.

Simplified: a newcomer's replica is known with its Sentinel, not from the primary's next INFO; RESET
makes a Sentinel forget who was taken away, and leaves what it knows of the others.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from capray.policies.redis.messages import Forget, Stop
from capray.replica import Change

if TYPE_CHECKING:
    from capray.policies.redis.replica import Redis

STOPPED = "stopped: taken away"


class Members:
    """The servers and Sentinels that one node knows."""

    def __init__(self, owner: Redis) -> None:
        self.owner = owner
        self.sentinel = owner.sentinel

    def begin_with(self, members: tuple[int, ...]) -> None:
        """The servers that are there as the trial begins."""
        owner = self.owner
        if len(members) == owner.nodes:
            return
        for node in range(owner.nodes):
            if node not in members:
                self.sentinel.forget(node)

    def begin_anew(self) -> None:
        """A Sentinel without a configuration of its own is told the primary, and meets the
        others."""
        for node in sorted(self.sentinel.known - {self.sentinel.master}):
            self.sentinel.forget(node)
        self.tell()

    def meet(self, node: int) -> None:
        """A hello comes from a Sentinel: is it a new one (+sentinel)?"""
        if node != self.owner.node and self.sentinel.learn(node):
            self.tell()

    def tell(self) -> None:
        self.owner.counts(tuple(sorted(self.sentinel.known | {self.owner.node})))

    def on_change(self, change: Change) -> None:
        """An administrator takes a node away; one that is added needs nobody's leave."""
        owner = self.owner
        if change.what != "add":
            owner.send(change.node, Stop())
            if owner.settings.reset_sentinels:
                for node in [*self.sentinel.known, owner.node]:
                    if node != change.node:
                        owner.send(node, Forget(change.node))
        owner.changed(change)

    def on_stop(self, src: int, message: Stop) -> None:
        """Both processes here are stopped for good."""
        self.owner.exit(STOPPED, removed=True)

    def on_forget(self, src: int, message: Forget) -> None:
        """SENTINEL RESET."""
        self.sentinel.forget(message.node)
        self.tell()

    def handlers(self) -> dict[type[Any], Any]:
        """What to do with each message about members."""
        return {Stop: self.on_stop, Forget: self.on_forget}
