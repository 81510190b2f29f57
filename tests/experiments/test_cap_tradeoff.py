"""The experiment cap_tradeoff.py: the causes of its slopes, which docs/cap-tradeoff.md names."""

import pytest

import capray
from capray.sweep.study_framework.scripts import load_script

pytestmark = pytest.mark.extended

SCRIPT = load_script("cap_tradeoff")


def measure(label, nodes, seconds, deadline="200ms", shape="leader-zone", after_s=1, **changes):
    [variant] = [it for it in (*SCRIPT.CONFIGURATIONS, *SCRIPT.POSTGRES) if label in it.label]
    scenario = {
        "policy": variant.policy,
        "settings": variant.settings | changes,
        "nodes": nodes,
        "zones": 3,
        "workload": SCRIPT.WORKLOAD | {"deadline": deadline},
        "faults": [{"shape": shape, "at": "5s", "for": f"{seconds}s"}],
        "duration": f"{5 + seconds + after_s}s",
        "final_reads": False,
    }
    return capray.measure(capray.simulate(scenario))


def availability(label, nodes, seconds, side, **changes):
    return measure(label, nodes, seconds, **changes)[f"availability_during_{side}"]


@pytest.mark.parametrize("hosts", [[0, 1, 2], [0, 28, 29]])
def test_mysqls_clients_reach_a_listed_host_as_soon_as_it_is_promoted(hosts):
    served = availability("with failover", 30, 20, "majority", client_hosts=hosts)
    assert served == pytest.approx(5 / 20, abs=0.06)


def test_mysqls_clients_are_late_if_they_list_every_host():
    assert availability("with failover", 30, 20, "majority", client_hosts=[]) < 0.1


@pytest.mark.parametrize("hosts", [[0, 0], [3], [-1]])
def test_mysqls_clients_list_only_distinct_servers(hosts):
    with pytest.raises(capray.InputError, match="client_hosts"):
        availability("with failover", 3, 1, "majority", client_hosts=hosts)


def test_the_connect_limit_removes_most_of_zookeepers_slope():
    small = availability("ZooKeeper", 3, 40, "majority")
    assert availability("ZooKeeper", 9, 40, "majority") < small - 0.2
    limited = availability("ZooKeeper", 9, 40, "majority", connect_to_learner_master_limit=1)
    assert limited > small - 0.07


def test_only_the_snitch_of_a_new_cluster_fails_the_minoritys_reads_at_one():
    assert availability("ONE", 9, 10, "minority") == 1
    assert availability("ONE", 9, 10, "minority", past_reads=0) < 1
    assert availability("ONE", 9, 10, "minority", past_reads=0, dynamic_snitch=False) == 1


def test_the_minority_reaches_a_quorum_only_if_its_requests_outlast_the_partition():
    assert availability("QUORUM", 99, 5, "minority") == 0
    assert availability("QUORUM", 99, 5, "minority", deadline="1s") > 0.05


def test_zookeepers_majority_does_not_fall_with_the_size_if_all_nodes_vote():
    small = availability("ZooKeeper", 3, 40, "majority")
    assert availability("ZooKeeper", 9, 40, "majority", voters=9) > small - 0.07


def test_zookeeper_serves_stale_reads_if_its_leader_is_on_the_majoritys_side():
    assert measure("ZooKeeper", 9, 10)["stale_read_fraction_during"] == 0
    row = measure("ZooKeeper", 9, 10, shape="zone")
    assert 0.02 < row["stale_read_fraction_during"] < 0.08 and row["linearizable"] == "invalid"


def test_cassandra_converges_at_one_through_its_hints_and_not_through_read_repair():
    def time_to_converge(**changes):
        return measure("ONE", 3, 20, after_s=30, **changes)["convergence_us"]

    assert 5e6 < time_to_converge() == time_to_converge(read_repair="none") < 30e6
    assert time_to_converge(hinted_handoff=False) is None


def test_mysql_converges_sooner_only_if_it_drops_its_connection_and_retries_quickly():
    def time_to_converge(**changes):
        return measure("without failover", 3, 40, after_s=40, **changes)["convergence_us"]

    default = time_to_converge()
    assert time_to_converge(source_connect_retry="1s") == default
    assert time_to_converge(replica_net_timeout="8s") > 2 * default
    assert time_to_converge(replica_net_timeout="8s", source_connect_retry="1s") < default / 4


def test_the_minoritys_reads_at_one_fail_again_after_the_snitch_resets():
    assert availability("ONE", 9, 5, "minority", dynamic_snitch_reset_interval="4s") < 0.95
