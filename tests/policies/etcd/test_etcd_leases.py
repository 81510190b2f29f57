"""etcd's leases: server/lease/lessor.go."""

from capray.policies.etcd.leases import Lessor

S = 1_000_000


def lessor() -> Lessor:
    """A leader's, at time 0, with a lease of 30 s that one key goes with."""
    it = Lessor()
    it.promote(0, 0)
    it.grant(7, 30 * S, now=0)
    it.attach(7, "leader")
    return it


def test_a_lease_expires_a_full_ttl_after_its_last_renewal() -> None:
    it = lessor()
    assert it.renew(7, 20 * S) == 30 * S
    assert it.expired(49 * S) == [] and it.expired(50 * S) == [7]
    assert it.renew(7, 50 * S) == 0, "too late"


def test_revoking_a_lease_returns_its_keys_except_those_moved_to_another_lease() -> None:
    it = lessor()
    it.grant(8, 30 * S)
    it.attach(7, "other")
    it.attach(8, "leader")
    assert it.revoke(7) == ["other"] and it.revoke(8) == ["leader"] and it.revoke(9) == []


def test_only_the_leader_expires_leases_and_a_new_leader_resets_their_ttl() -> None:
    """Promote: "extend" by the election time-out; Demote: "set the expiries of all leases to forever"."""
    it = lessor()
    it.demote()
    assert it.expired(1000 * S) == []
    it.promote(40 * S, 1 * S)
    assert it.expired(70 * S) == [] and it.expired(71 * S) == [7]
