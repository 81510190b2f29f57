"""Describe why a ZooKeeper server has not yet recovered from a fault.

Zab loses no acknowledged write while the servers keep their disks. Only a voter without a history
can still help to elect a leader that lacks such writes.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.replica import PendingWork

if TYPE_CHECKING:
    from capray.policies.zookeeper.replica import ZooKeeper

AHEAD_OF_LEADER = PendingWork(
    "had accepted a newer epoch than the leader's, and therefore refused to follow the leader",
    remedy="restart the leader, so that a new epoch begins",
    can_lose_writes=False,
    can_cause_outage=False,
)


class Recovery:
    """A monitor that reports whether a server has recovered, without affecting the protocol."""

    def __init__(self, peer: ZooKeeper) -> None:
        self.peer = peer
        self.outdated_epoch = -1  # the epoch of the last leader that this server refused
        self.first_refusal_at = 0
        self.is_ahead_of_leader = False

    def note_outdated_leader(self, epoch: int) -> None:
        """Record that this server has refused a leader whose `epoch` is older than its own."""
        peer = self.peer
        if epoch != self.outdated_epoch:
            self.outdated_epoch = epoch
            self.first_refusal_at = peer.elapsed
        # A leader without a quorum would have stepped down after initLimit ticks.
        limit_us = peer.settings.init_limit * peer.settings.tick_time_us
        self.is_ahead_of_leader = peer.elapsed - self.first_refusal_at > limit_us

    def pending_work(self) -> PendingWork | None:
        """Return the election, timeout or membership change that the server is waiting for."""
        peer = self.peer
        if self.is_ahead_of_leader:
            return AHEAD_OF_LEADER
        what = self._describe_wait()
        if not what:
            return None
        is_voter = not peer.is_observer(peer.node)
        has_history = peer.current > 0
        return PendingWork(
            what, can_lose_writes=is_voter and not has_history, can_cause_outage=is_voter
        )

    def _describe_wait(self) -> str:
        peer = self.peer
        if peer.is_inactive:
            return "was still exiting" if peer.process.is_exiting else "was still loading its data"
        if not peer.serving:
            return "was still waiting for a leader with a quorum"
        if peer.members.requested:
            return "was still submitting a membership change"
        if peer.members.awaits_restart():
            return "was still waiting for its restart with the new configuration"
        if self._has_silent_peer():
            return "was still waiting for syncLimit to expire"
        return ""

    def _has_silent_peer(self) -> bool:
        """Return whether this server's leader, or one of its followers, has missed two pings."""
        peer = self.peer
        tick_ago = peer.elapsed - peer.settings.tick_time_us
        if peer.leader is not None:
            return any(handler.socket.heard < tick_ago for handler in peer.leader.learners.values())
        return peer.learner is not None and peer.learner.socket.heard < tick_ago
