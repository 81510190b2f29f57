"""A failover manager that restarts must meet its own conditions for starting."""

import pytest
from support import mysql_cluster, postgres_cluster

from capray import Cluster

S = 1_000_000


def promotions(link):
    return [(at, node) for at, node, role in link.role_changes if role == "leader" and node != 0]


def repmgr():
    link = postgres_cluster.cluster(standby=-1, standbys=(1, 2), promotion="automatic")
    link.run_for(5 * S)
    return link


def reboot(link, *nodes):
    for node in nodes:
        link.crash(node)
        link.restart(node)


def test_repmgr_elects_nobody_until_the_primary_has_responded_once():
    """monitor_streaming_standby terminates if it cannot connect to the upstream node."""
    link = repmgr()
    link.crash(0)
    reboot(link, 1, 2)
    link.run_for(200 * S)
    assert promotions(link) == []
    assert "repmgrd could not start" in link.replica(1).pending_work().what
    link.restart(0)
    link.run_for(10 * S)
    assert link.replica(1).pending_work() is None
    link.crash(0)
    link.run_for(60 * S)
    assert [node for _, node in promotions(link)] == [1]


def test_a_standby_without_repmgrd_counts_as_visible_but_is_no_candidate():
    """do_election skips a sibling whose repmgrd is not running, after counting that sibling."""
    link = repmgr()
    link.crash(0)
    reboot(link, 1)
    link.run_for(60 * S)
    assert [node for _, node in promotions(link)] == [2]


@pytest.mark.repeats
@pytest.mark.parametrize("has_reached_etcd", [False, True])
def test_a_restarted_patroni_accepts_a_failsafe_primary_only_after_reaching_etcd(has_reached_etcd):
    """Patroni opens its REST API after ensure_dcs_access has returned."""
    cluster = Cluster("patroni", 4, standbys=(1, 2), etcd=(3,), failsafe_mode=True).advance("25s")
    cluster.crash(2, host=True).advance("100ms").restart(2)
    cluster.advance("5s" if has_reached_etcd else "1ms").crash(3).advance("40s")
    assert (cluster.write(0, "x", 1).type == "ok") == has_reached_etcd


@pytest.mark.parametrize(("is_orchestrator", "wait_s"), [(False, 10), (True, 15)])
def test_a_restarted_orchestrator_waits_for_three_polls(is_orchestrator, wait_s):
    """ContinuousDiscovery sets checkAndRecoverWaitPeriod to three times InstancePollSeconds."""
    link = mysql_cluster.cluster(
        "async", promote_after="10s", failover_tool_node=1, failover_asks_replicas=is_orchestrator
    )
    link.crash(0)
    reboot(link, 1)
    restarted_at = link.now
    link.run_for(30 * S)
    [(at, _)] = promotions(link)
    assert wait_s * S <= at - restarted_at <= (wait_s + 4) * S


@pytest.mark.extended
def test_a_restarted_sentinel_needs_no_primary_to_fail_over():
    """A replica that has never connected reports a down time of -1 s, which keeps it eligible."""
    cluster = Cluster("redis", 3, down_after="2s", failover_timeout="5s").advance("5s")
    cluster.crash(0, host=True).crash(1, host=True).crash(2, host=True).advance("1s")
    cluster.restart(1).restart(2).advance("30s")
    assert cluster.write(1, "x", 1).type == "ok"
