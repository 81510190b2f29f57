"""Each store's own client library, by the rules of its source."""

from itertools import pairwise

import pytest
from support.contention import contended

from capray.addons.validation.policy_presets import AS_MEASURED
from capray.measures.measure import measure
from capray.simulation.trial import simulate

CUT = {"shape": "leader-minority", "at": "5s", "for": "10s"}


def trial(policy, fault, seed=1, duration="16s", **more):
    """Five clients outside of a cut, and five on its smaller side; until a second after the cut,
    unless its test looks at what comes later."""
    clients = [{"name": "out", "count": 5}, {"name": "near", "beside": "minority", "count": 5}]
    scenario = {"policy": policy, "nodes": 5, "clients": clients, "faults": [fault]}
    usual = {"duration": duration, "quiet": "0s", "workload": {"rate": 5}}
    return simulate(contended({**usual, **scenario, **more}), seed)


def row(*given, **more):
    return measure(trial(*given, **more))


@pytest.mark.extended
def test_etcd_client_keeps_sending_requests_to_partitioned_members():
    # measured: 0.54 to 0.60 answered, though it reaches all five; 0 on the smaller side
    found = row("etcd", CUT, settings=AS_MEASURED["etcd"])
    assert 0.5 < found["client_availability_during_out"] < 0.63
    assert found["client_availability_during_near"] == 0


UNPLUGGED = {"shape": "unplug", "at": "5s", "for": "30s"}
BLOCKING = {"arrivals": "blocking", "deadline": "60s"}


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "least", "most"),
    [
        (CUT, 10.5, 12.3),  # measured: 10.8 to 12.0 s
        (UNPLUGGED, 16, 21),  # 18.5 to 20.1 s
        ({"kind": "crash-process", "at": "5s", "for": "10s"}, 0.3, 1.0),  # 0.7 to 0.9 s
    ],
)
def test_zookeeper_client_write_outage_is_in_the_expected_range_for_each_fault(fault, least, most):
    outside = [{"name": "out", "count": 5}]
    found = row("zookeeper", fault, duration="36s", workload=BLOCKING, clients=outside)
    assert least < found["client_outage_out_write_us"] / 1_000_000 < most


@pytest.mark.extended
def test_kazoo_reconnect_times_cluster_in_steps_because_servers_are_tried_in_turn():
    # measured: 40 clients were back after 16, 18, 20 or 30 s; its pauses are too short for the
    # election, so that each dials the dead machine before there is a new leader
    clients = [{"count": 10}]
    setup = {"policy": "zookeeper", "nodes": 5, "duration": "45s", "workload": BLOCKING}
    record = simulate(contended({**setup, "clients": clients, "faults": [UNPLUGGED]}), 1)
    for client in range(10):
        ours = [op for op in record.history if op.session == client and op.type == "ok"]
        answers = sorted(op.complete for op in ours)
        gap = max(later - earlier for earlier, later in pairwise(answers)) / 1_000_000
        assert any(step < gap < step + 1 for step in (15.9, 17.9, 19.8, 29.9))


def test_redis_clients_go_to_the_new_primary():
    # a write fails while Sentinel elects: 5 to 7 s
    fault = {"kind": "crash-host", "at": "5s", "for": "14s"}
    found = row("redis", fault, duration="20s", settings={"down_after": "5s"})
    assert 3 < found["client_outage_out_write_us"] / 1_000_000 < 12


@pytest.mark.extended
def test_cassandra_driver_retries_on_another_coordinator_after_unavailable():
    quorum = {"write_consistency": "QUORUM", "read_consistency": "QUORUM", "replication_factor": 5}
    longer = {**CUT, "for": "35s"}  # after 20 s the nodes take each other for down: UNAVAILABLE
    record = trial("cassandra", longer, duration="41s", settings=quorum | AS_MEASURED["cassandra"])
    found = measure(record)
    assert found["client_availability_during_out"] > 0.6
    # A request from the partition's last second can still succeed, but only after the heal.
    assert found["client_availability_during_near"] < 0.01
    [cut] = record.faults
    near = [op for op in record.history if op.session is not None and op.invoke >= cut.at]
    near = [op for op in near if record.visitors[op.session].group == "near"]
    assert min(op.complete for op in near if op.type == "ok") >= cut.until


@pytest.mark.extended
def test_load_balancer_avoids_crashed_servers_but_not_partitioned_servers():
    crash = {"kind": "crash-process", "nodes": [0], "at": "5s", "for": "10s"}
    assert row("abd", crash)["client_availability_during_out"] > 0.97
    assert row("abd", CUT)["client_availability_during_out"] < 0.7
