"""Updates, whose value follows from what was read: lost where nothing checks, refused where it does."""

import pytest
from support.contention import contended

from capray.errors import InputError
from capray.measures.measure import measure
from capray.scenario.scenario import from_dict
from capray.simulation.trial import simulate


def row(policy, updates="checked", **more):
    load = {"rate": 20, "keys": 1, "update_share": 1.0, "updates": updates, **more}
    cut = {"shape": "majority", "at": "3s", "for": "5s"}
    level = {"read_consistency": "SERIAL", "write_consistency": "SERIAL"}
    settings = level if policy == "cassandra" else {}
    scenario = {
        "policy": policy,
        "settings": settings,
        "nodes": 3,
        "duration": "11s",
        "workload": load,
        "faults": [cut],
    }
    return measure(simulate(contended({**scenario, "clients": [{"count": 3}]}), 1))


@pytest.mark.repeats
@pytest.mark.slow
@pytest.mark.parametrize("policy", ["etcd", "zookeeper", "cassandra"])
def test_conditional_updates_are_never_lost(policy):
    found = row(policy)
    assert found["lost_updates"] == 0 and found["write_outage_us"] < 9_000_000
    assert found["linearizable"] == "valid" or policy == "zookeeper"  # which reads locally
    # measured with etcd: of 409 conditions of unknown outcome 3 took effect
    assert found["conditions_applied"] <= 0.1 * found["conditions_unknown"]


def test_lost_updates_are_detected_if_the_database_ignores_conditions(monkeypatch):
    def always(self, index, key, value):
        self.member.put(index, key, value[1])
        return "ok", None, None

    monkeypatch.setattr(
        "capray.policies.etcd.txn_lease_lock_service.RemoteClientService._compare", always
    )
    assert row("etcd")["lost_updates"] > 5


def test_blind_updates_are_lost_though_each_register_is_linearizable():
    found = row("etcd", "blind")
    assert found["lost_updates"] > 5 and found["linearizable"] == "valid"


INCREMENTS = {"increments": True, "update_share": 0.0, "rate": 10}


@pytest.mark.parametrize("policy", ["etcd", "postgres", "zookeeper"])
def test_no_increment_is_lost_if_conflicting_writers_wait_or_retry(policy):
    found = row(policy, **INCREMENTS)
    assert (found["lost_updates"], found["duplicate_increments"]) == (0, 0)
    assert found["linearizable"] == "valid" or policy == "zookeeper"


def test_redis_loses_the_increments_of_a_primary_that_was_replaced():
    settings = {"down_after": "1s"}
    load = {"keys": 1, "increments": True}
    cut = {"shape": "isolate-leader", "at": "4s", "for": "6s"}
    setup = {"policy": "redis", "nodes": 3, "duration": "12s", "settings": settings}
    clients = [{"count": 2}, {"count": 2, "beside": "minority"}]
    scenario = contended({**setup, "clients": clients, "workload": load, "faults": [cut]})
    found = measure(simulate(scenario, 1))
    assert found["lost_updates"] > 50 and found["linearizable"] == "invalid"


@pytest.mark.extended
def test_kazoo_counter_increments_twice_after_a_lost_response():
    """KazooRetry begins again after ConnectionLoss, whether or not the write took effect."""
    load = {"keys": 500, "increments": True, "read_share": 0.0, "rate": 150, "deadline": "20s"}
    crash = {"kind": "crash-process", "at": "1s", "for": "1s"}
    setup = {"policy": "zookeeper", "nodes": 3, "duration": "3s", "clients": [{"count": 5}]}
    found = measure(simulate(contended({**setup, "workload": load, "faults": [crash]}), 2))
    assert found["duplicate_increments"] == 1 and found["linearizable"] == "invalid"


def test_per_request_consistency_levels_change_availability_during_a_partition():
    half = {
        "policy": "cassandra",
        "nodes": 3,
        "duration": "20s",
        "settings": {"replication_factor": 3},
    }
    cut = {"shape": "isolate", "nodes": [0], "at": "5s", "for": "10s"}
    shares = {}
    for name, levels in (("one", {}), ("all", {"ALL": 1.0}), ("mixed", {"ALL": 0.5})):
        load = {"rate": 8, "keys": 1, "levels": levels}
        scenario = contended({**half, "faults": [cut], "workload": load})
        shares[name] = measure(simulate(scenario, 1))["availability_during"]
    assert shares["all"] < 0.1 < shares["mixed"] < shares["one"] - 0.1


@pytest.mark.parametrize(
    ("load", "complaint"),
    [
        ({"levels": {"MOST": 0.5}}, "workload.levels: 'MOST' is not accepted; it takes ONE, TWO"),
        ({"levels": {"ONE": 0.7, "ALL": 0.7}}, "workload.levels"),
        ({"update_share": 0.5}, "only 0 without `clients`"),
        (
            {"increments": True},
            "workload.increments: True .* those of cassandra support cas, write-for",
        ),
        ({"ttl": "5s"}, "workload.ttl"),
        (
            {"increments": True, "ttl": "5s"},
            "workload.increments: .* only false if the workload also",
        ),
    ],
)
def test_invalid_workload_is_rejected(load, complaint):
    with pytest.raises(InputError, match=complaint):
        from_dict({"policy": "cassandra", "workload": load})
