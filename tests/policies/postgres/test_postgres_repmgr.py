"""repmgr's manager and a standby's dials, by the clock: repmgr 5 (repmgrd-physical.c,
try_primary_reconnect; repmgr-action-standby.c, do_standby_promote), PostgreSQL 15 (walreceiver.c,
xlogrecovery.c). Measured: repmgr 5.3.3 with PostgreSQL 15.20."""

import pytest
from support.contention import contended
from support.postgres_cluster import S, cluster, send_request

import capray
from capray.policies.postgres.receiver import DIALS, STREAMS
from capray.replica.tcp import connect_retry_at
from capray.replica.testing import FakeLink
from capray.simulation.trial import Trial


def promoted_at(link: FakeLink) -> list[int]:
    """When node 1 became primary, microseconds."""
    return [at for at, node, role in link.role_changes if (node, role) == (1, "leader")]


@pytest.mark.parametrize("phase", [0, 500_000, 1_900_000])
def test_an_unreachable_primary_is_replaced_after_66_to_68_seconds(phase: int) -> None:
    """try_primary_reconnect: param_set_ine(&conninfo_params, "connect_timeout", "2"), six attempts
    and ten seconds between two; one look of the monitor's before them, one of the promotion's
    after them, and up to monitor_interval_secs before it all."""
    link = cluster(promotion="automatic")
    link.run(10 * S + phase)
    link.cut([[0]])
    link.run_for(80 * S)
    (at,) = promoted_at(link)
    assert 66 * S <= at - 10 * S - phase <= 68 * S + 2_000


def test_a_primary_that_refuses_connections_is_replaced_after_50_to_52_seconds() -> None:
    """The same six attempts and five pauses, where each is answered at once."""
    link = cluster(promotion="automatic")
    link.run(10 * S)
    link.crash(0)
    link.run_for(80 * S)
    (at,) = promoted_at(link)
    assert 50 * S <= at - 10 * S <= 52 * S + 10_000


def test_a_primary_that_becomes_reachable_before_promotion_is_not_replaced() -> None:
    """do_standby_promote: "this replication cluster already has an active primary server"."""
    link = cluster(promotion="automatic")
    link.run(10 * S)
    link.cut([[0]])
    link.run_for(64 * S)
    link.heal()
    link.run_for(200 * S)
    assert not promoted_at(link)


def test_repmgr_does_not_demote_the_old_primary_after_the_partition_heals() -> None:
    """Two primaries after heal, for good: "repmgr node rejoin" is a command of its operator's."""
    link = cluster(promotion="automatic", rejoin="never")
    link.cut([[0]])
    link.run_for(80 * S)
    link.heal()
    link.run_for(300 * S)
    assert link.roles[0] == link.roles[1] == "leader"
    assert send_request(link, 0, "write", value="here") == ("ok", None)


@pytest.mark.parametrize("length", [70, 90, 125, 180])
def test_a_standby_reconnects_at_the_next_tcp_syn_after_a_long_partition(length: int) -> None:
    """libpqrcv_connect waits without a time-out for as long as the kernel dials, which after
    wal_receiver_timeout, 60 s, it begins to: 0 to 64 s after heal."""
    cut = {"kind": "partition", "shape": "0|1", "at": "25s", "for": length * S}
    load = {"workload": {"rate": 1}, "duration": "400s", "settings": {"standby": 1}}
    trial = Trial(contended({"policy": "postgres", "nodes": 2, "faults": [cut], **load}), 0)
    heal = (25 + length) * S
    trial.advance(heal)
    receiver = trial.nodes[1].replica.server.receiver
    assert receiver.state == DIALS
    expected = connect_retry_at(
        receiver.dialled, heal, trial.network.sockets._host_uptime_at_start(1)
    )
    trial.advance(expected - 1_000)
    assert receiver.state == DIALS
    trial.advance(expected + 20_000)
    assert receiver.state == STREAMS


def test_reconnection_attempts_are_spaced_by_wal_retrieve_retry_interval() -> None:
    """xlogrecovery.c, WaitForWALToBecomeAvailable: a failure more than
    wal_retrieve_retry_interval after the last one is followed by an attempt at once, another by one
    when it is over."""
    link = cluster()
    link.run(20 * S)
    link.crash(0)
    attempts = set()
    for _ in range(12):
        link.run_for(S)
        attempts.add(link.replica(1).server.receiver.dialled // S)
    assert attempts == {20, 25, 30}


@pytest.mark.parametrize("set_by", [-9 * S, 7 * S])
def test_clock_skew_does_not_change_the_failover_time(set_by: int) -> None:
    """repmgrd sleeps (do_standby_monitoring, `sleep(config_file_options.monitor_interval_secs)`):
    by the clock that nobody sets."""
    found = []
    for skew in (0, set_by):
        link = cluster(promotion="automatic")
        link.run(11 * S)
        link.crash(0)
        link.run_for(5 * S)
        link.skew(1, skew)
        link.run_for(80 * S)
        found.append(promoted_at(link))
    assert len(found[0]) == 1 and found[0] == found[1]


@pytest.mark.parametrize("placement", ["beside", "outside"])
def test_client_traffic_does_not_delay_a_failover_triggered_by_failover_timeout(
    placement: str,
) -> None:
    scenario = {
        "policy": "postgres",
        "nodes": 2,
        "duration": "15s",
        "settings": {"standby": 1, "promotion": "automatic", "failover_timeout": "4s"},
        "workload": {"rate": 5, "client_placement": placement},
        "faults": [{"shape": "0|1", "at": "2s", "for": "12s"}],
    }
    assert capray.measure(capray.simulate(contended(scenario)))["leader_changes"] == 1
