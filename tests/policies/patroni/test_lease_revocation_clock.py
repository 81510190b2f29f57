"""The deadline of an expired lease's revocation does not depend on the wall clock."""

from types import SimpleNamespace

from capray.policies.patroni.etcd_member import EXPIRY_US, EtcdMember


def test_the_lease_revocation_deadline_uses_the_monotonic_clock():
    deadlines = []
    member = SimpleNamespace(
        node=0, now=-60_000_000, elapsed=5, propose=lambda deadline, _: deadlines.append(deadline)
    )
    EtcdMember._propose_revoke(member, 7)
    assert deadlines == [5 + EXPIRY_US]
