"""Lease renewal and expiry, which the etcd leader handles.

The sources are server/etcdserver/v3_server.go (LeaseRenew), server.go (revokeExpiredLeases) and
apply.go of etcd 3.4.

The leader renews a lease without writing to the log, and other members forward renewals to the
leader. A renewal waits while there is no leader, or while the leader has not applied all entries of
earlier terms. etcd retries every 50 ms in that case, whereas the model responds as soon as it can.

A lease expires only when both the leader's wall clock and its monotonic clock say so (lessor.go,
expireExists and Lease.expired). Setting the clock forward therefore ends no lease early, and
setting it back extends all leases.

A member learns that it is no longer the leader from its next Ready, which follows the current disk
write. In 3.4.23, which `version = "3.4"` models, a former leader with a stalled disk keeps revoking
leases that its successor renews (etcd issue 15247). Since 3.4.31 and 3.5.13, a member checks first
that it is still the leader.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, ClassVar

from capray.policies.etcd.leases import Lessor
from capray.policies.etcd.raft_election import LEADER
from capray.policies.etcd.raft_messages import NONE
from capray.replica import RESPONSE, Message

if TYPE_CHECKING:
    from capray.policies.etcd.replica import Etcd

EXPIRY_US = 500_000  # the interval at which the leader looks for expired leases (server.go)


class LeaseRenew(Message, frozen=True):
    """A lease renewal that a member forwards to the leader. `id` identifies the client's call."""

    client: ClassVar[bool] = True
    between_servers: ClassVar[bool] = True
    id: int
    lease: int


class LeaseRenewed(Message, frozen=True):
    """The leader's response to a renewal, with the TTL in microseconds, or 0 if the lease is
    gone.
    """

    kind: ClassVar[int] = RESPONSE
    client: ClassVar[bool] = True
    between_servers: ClassVar[bool] = True
    id: int
    ttl_us: int


class Renewals:
    """An etcd member's handling of lease renewals and expiry.

    The callback `revoke(lease)` proposes the revocation of a lease through the log.
    """

    def __init__(self, member: Etcd, lessor: Lessor, revoke: Callable[[int], None]) -> None:
        self.member = member
        self.lessor = lessor
        self.revoke = revoke
        # renewals that wait for a leader, as (member, call ID, lease)
        self.waiting: list[tuple[int, int, int]] = []
        self.run_out: set[int] = set()  # leases that have expired by the monotonic clock
        member.handlers[LeaseRenew] = self._on_renew
        member.handlers[LeaseRenewed] = self._on_renewed
        member.renewals = self

    def count(self, lease: int, lasts_us: int) -> int:
        """Restart a lease's monotonic expiry timer on the leader, and return its duration."""
        self.run_out.discard(lease)
        if self.lessor.counts and lasts_us:
            self.member.later(lasts_us, self._runs_out, lease)
        return lasts_us

    def renew(self, call: int, lease: int) -> None:
        """Handle a client's request to renew a lease. The response carries the lease's TTL."""
        self._renew_for(self.member.node, call, lease)

    def _on_renew(self, src: int, message: LeaseRenew) -> None:
        self._renew_for(src, message.id, message.lease)

    def _renew_for(self, requester: int, call: int, lease: int) -> None:
        member, raft = self.member, self.member.raft
        if self.lessor.counts:
            ttl = self.count(lease, self.lessor.renew(lease, member.now))
            if requester == member.node:
                member.reply(call, "ok", ttl)
            else:
                member.send(requester, LeaseRenewed(call, ttl))
        elif raft.state == LEADER or raft.lead == NONE:
            self.waiting.append((requester, call, lease))
        elif requester == member.node:
            member.send(raft.lead, LeaseRenew(call, lease))

    def _on_renewed(self, src: int, message: LeaseRenewed) -> None:
        self.member.reply(message.id, "ok", message.ttl_us)

    def promoted(self) -> None:
        """Start expiring leases, now that this leader has applied all entries of earlier terms.

        etcd does this in applyEntryNormal.
        """
        extend_us = self.member.settings.election_timeout_us
        self.lessor.promote(self.member.now, extend_us)
        for lease, held in self.lessor.leases.items():
            self.count(lease, held.ttl_us + extend_us)
        self.member.later(EXPIRY_US, self.look_for_expired)

    def settle(self) -> None:
        """Stop expiring leases if leadership was lost, and retry renewals that waited for a
        leader.
        """
        raft = self.member.raft
        if self.lessor.counts and raft.state != LEADER and not self._is_unaware():
            self.lessor.demote()
            self.member.cancel_later(self.look_for_expired)
        # A new leader keeps them waiting until it has applied all entries of earlier terms.
        if self.waiting and raft.lead != NONE and (self.lessor.counts or raft.state != LEADER):
            waiting, self.waiting = self.waiting, []
            for request in waiting:
                self._renew_for(*request)

    def _is_unaware(self) -> bool:
        """Return whether a pending disk write hides a loss of leadership from the lessor (3.4)."""
        return self.member.ready.saving and self.member.settings.version == "3.4"

    def _runs_out(self, lease: int) -> None:
        """Record that a lease has expired by the monotonic clock."""
        self.run_out.add(lease)

    def look_for_expired(self) -> None:
        """Propose to revoke each lease that has expired by both clocks, and schedule the next
        check.
        """
        self.member.later(EXPIRY_US, self.look_for_expired)
        for lease in self.lessor.expired(self.member.now):
            if lease in self.run_out:
                self.revoke(lease)
