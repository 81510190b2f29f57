"""Keys that end: histories written by hand, and each store under a clock that is set."""

import pytest
from support.contention import contended

from capray.measures.measure import measure
from capray.record.record import Operation
from capray.simulation.trial import simulate

S = 1_000_000


def op(at, f, value=None, result=None):
    """An operation that takes a second."""
    times = {"invoke": at * S, "complete": (at + 1) * S}
    return Operation(process=0, f=f, key="x", value=value, result=result, type="ok", **times)


@pytest.mark.parametrize(
    ("read", "early", "late"),
    [
        (op(9, "read", result=7), None, None),
        (op(12, "read", result=7), None, 1),  # written by 1 s, for 10 s
        (op(7, "read"), 2, None),  # answered at 8 s; begun at 0 s, it lasts to 10 s
        (op(10, "read"), None, None),
    ],
)
def test_early_and_late_expiry_count_only_the_provable_error(read, early, late):
    from capray.measures.consistency.ttl_expiry import measure as ended
    from capray.measures.inputs.phases import FaultTimeline
    from capray.measures.inputs.trial_data import TrialData

    seen = TrialData([op(0, "write-for", [7, 10 * S]), read], FaultTimeline([], 1))
    found = ended(seen)
    assert found["ttl_expired_early_us"] == (None if early is None else early * S)
    assert found["ttl_expired_late_us"] == (None if late is None else late * S)


def row(policy, node, offset, settings=None):
    """Keys that last for 3 s, and one node's clock set by some seconds. `settings`: the clients'."""
    load = {"rate": 4, "keys": 20, "ttl": "3s"}
    fault = {"kind": "skew", "nodes": [node], "at": "6s", "offset": offset}
    clients = [{"count": 3, "settings": settings or {}}]
    setup = {"policy": policy, "nodes": 3, "duration": "20s", "clients": clients}
    found = measure(simulate(contended({**setup, "workload": load, "faults": [fault]}), 1))
    return found["ttl_expired_early_us"] or 0, found["ttl_expired_late_us"] or 0


def test_redis_ttl_expiry_follows_the_primarys_clock():
    assert row("redis", 1, "5s") == (0, 0)  # a replica's
    assert row("redis", 0, "5s")[0] > S
    assert row("redis", 0, "-5s")[1] > S


def test_etcd_lease_never_expires_early_but_is_late_if_the_clock_jumps_back():
    leader = 2
    early, late = row("etcd", leader, "5s")
    assert early == 0 and late < S
    assert row("etcd", leader, "-5s")[1] > S


def test_cassandra_clock_skew_between_coordinators_expires_keys_early_and_late():
    """Where clients of one key use several, as with Java's driver."""
    early, late = row("cassandra", 0, "5s", {"shuffle_replicas": True})
    assert early > S and late > S
