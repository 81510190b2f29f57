"""Renewals of leases, whose time the leader keeps: etcd 3.4, server/etcdserver/v3_server.go,
LeaseRenew; server.go, revokeExpiredLeases; apply.go.

Decides: when a lease is renewed, and when its revocation is proposed.
May not know: what goes with a lease (leases.py).
A lease is renewed by the leader alone, without the log: any other member passes the question on,
and waits while there is no leader, or one that has not applied all entries of earlier terms yet (it
asks again each 50 ms; here it is answered as soon as that is done). It has run out when both of the
leader's clocks say so (lessor.go: expireExists compares the time of day, Lease.expired the
monotonic clock). So a clock that is set forward ends no lease early, and one that is set back keeps
them all for as long.

A member learns that it leads no more from its next Ready, so after the write that it is at. In
3.4.23, which `version = "3.4"` stands for, one whose disk stalls goes on revoking leases that its
successor renews (issue 15247). Since 3.4.31 and 3.5.13 it makes sure first that it leads.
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

EXPIRY_US = 500_000  # server.go, how often the leader looks for leases whose time is up


class LeaseRenew(Message, frozen=True):
    """A member asks the leader to renew a lease, for its call `id`."""

    client: ClassVar[bool] = True
    between_servers: ClassVar[bool] = True
    id: int
    lease: int


class LeaseRenewed(Message, frozen=True):
    """How long its holder may be silent now, microseconds; 0: there is no such lease."""

    kind: ClassVar[int] = RESPONSE
    client: ClassVar[bool] = True
    between_servers: ClassVar[bool] = True
    id: int
    ttl_us: int


class Renewals:
    """A member's part in keeping leases. `revoke(lease)` proposes the end of one."""

    def __init__(self, member: Etcd, lessor: Lessor, revoke: Callable[[int], None]) -> None:
        self.member = member
        self.lessor = lessor
        self.revoke = revoke
        # who waits for a leader: a member, its call, the lease
        self.waiting: list[tuple[int, int, int]] = []
        self.run_out: set[int] = set()  # leases whose time is up by the monotonic clock
        member.handlers[LeaseRenew] = self._on_renew
        member.handlers[LeaseRenewed] = self._on_renewed
        member.renewals = self

    def count(self, lease: int, lasts_us: int) -> int:
        """The lease's time begins anew. Returns how long it lasts."""
        self.run_out.discard(lease)
        if self.lessor.counts and lasts_us:
            self.member.later(lasts_us, self._runs_out, lease)
        return lasts_us

    def renew(self, call: int, lease: int) -> None:
        """A client keeps its lease; answered with the time that it has."""
        self._renew_for(self.member.node, call, lease)

    def _on_renew(self, src: int, message: LeaseRenew) -> None:
        self._renew_for(src, message.id, message.lease)

    def _renew_for(self, asks: int, call: int, lease: int) -> None:
        member, raft = self.member, self.member.raft
        if self.lessor.counts:
            ttl = self.count(lease, self.lessor.renew(lease, member.now))
            if asks == member.node:
                member.reply(call, "ok", ttl)
            else:
                member.send(asks, LeaseRenewed(call, ttl))
        elif raft.state == LEADER or raft.lead == NONE:
            self.waiting.append((asks, call, lease))
        elif asks == member.node:
            member.send(raft.lead, LeaseRenew(call, lease))

    def _on_renewed(self, src: int, message: LeaseRenewed) -> None:
        self.member.reply(message.id, "ok", message.ttl_us)

    def promoted(self) -> None:
        """This member leads, and has applied all entries of earlier terms (applyEntryNormal)."""
        extend_us = self.member.settings.election_timeout_us
        self.lessor.promote(self.member.now, extend_us)
        for lease, held in self.lessor.leases.items():
            self.count(lease, held.ttl_us + extend_us)
        self.member.later(EXPIRY_US, self.look_for_expired)

    def settle(self) -> None:
        """A handler is at its end: what waited for a leader goes to it; one that leads no more
        leaves the leases alone."""
        raft = self.member.raft
        if self.lessor.counts and raft.state != LEADER and not self._is_unaware():
            self.lessor.demote()
            self.member.never(self.look_for_expired)
        if self.waiting and raft.lead != NONE:
            waiting, self.waiting = self.waiting, []
            for asked in waiting:
                self._renew_for(*asked)

    def _is_unaware(self) -> bool:
        """Whether its disk keeps from the lessor what Raft knows."""
        return self.member.ready.saving and self.member.settings.version == "3.4"

    def _runs_out(self, lease: int) -> None:
        """Its time is up by the clock that nobody sets."""
        self.run_out.add(lease)

    def look_for_expired(self) -> None:
        """Look for leases whose time is up."""
        self.member.later(EXPIRY_US, self.look_for_expired)
        for lease in self.lessor.expired(self.member.now):
            if lease in self.run_out:
                self.revoke(lease)
