"""etcd's leases: server/lease/lessor.go."""

from __future__ import annotations

from capray.policies.etcd.leases import Lessor

S = 1_000_000


def lessor() -> Lessor:
    """A leader's, at time 0, with a lease of 30 s that one key goes with."""
    it = Lessor()
    it.promote(0, 0)
    it.grant(7, 30 * S, now=0)
    it.attach(7, "leader")
    return it


def test_a_lease_ends_its_time_after_it_was_last_renewed() -> None:
    it = lessor()
    assert it.renew(7, 20 * S) == 30 * S
    assert it.expired(49 * S) == [] and it.expired(50 * S) == [7]
    assert it.renew(7, 50 * S) == 0, "too late"


def test_its_keys_go_with_it_unless_they_have_gone_over_to_another() -> None:
    it = lessor()
    it.grant(8, 30 * S)
    it.attach(7, "other")
    it.attach(8, "leader")
    assert it.revoke(7) == ["other"] and it.revoke(8) == ["leader"] and it.revoke(9) == []


def test_a_new_leader_gives_each_lease_its_whole_time_again_and_nobody_else_counts() -> None:
    """Promote: "extend" by the election time-out; Demote: "set the expiries of all leases to forever"."""
    it = lessor()
    it.demote()
    assert it.expired(1000 * S) == []
    it.promote(40 * S, 1 * S)
    assert it.expired(70 * S) == [] and it.expired(71 * S) == [7]
