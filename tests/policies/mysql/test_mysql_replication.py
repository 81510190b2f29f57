"""A source with replicas (MySQL 8.4 manual, 19.4.10), and Group Replication (chapter 20)."""

from typing import Any

import pytest
from support.contention import contended
from support.mysql_cluster import (
    S,
    cluster,
    group_cluster,
    seconds_until,
    send_request,
    write_seconds,
)

from capray import measure, simulate
from capray.addons.choose.question import TuningQuestion, enumerate_candidates
from capray.errors import InputError
from capray.policies.common.render_config_files import render_config_files
from capray.policies.mysql.receiver import STOPPED, STREAMING
from capray.scenario.scenario import from_dict
from capray.scenario.stories.story import story_from_dict


# ---- a source with replicas ----------------------------------------------------------------------
def test_an_async_source_acknowledges_without_replicas_and_replicas_are_read_only() -> None:
    link = cluster("async")
    link.cut("0|1,2")
    assert write_seconds(link, 2) == 0
    assert link.values("x") == [2, 1, 1]
    assert send_request(link, 1, "write", 3).error.startswith("1290")


def test_semisync_falls_back_after_its_timeout_and_returns_when_a_replica_has_caught_up() -> None:
    link = cluster("semisync", rpl_semi_sync_source_timeout="7s")
    link.cut("0|1,2")
    assert [write_seconds(link, 2), write_seconds(link, 3)] == [7, 0]
    link.heal()
    link.run_for(S)
    link.cut("0|1,2")
    assert write_seconds(link, 4) == 7


@pytest.mark.parametrize(("count", "seconds"), [(1, 0), (2, 10)])
def test_a_commit_waits_for_the_configured_number_of_replicas(count: int, seconds: int) -> None:
    link = cluster("semisync", rpl_semi_sync_source_wait_for_replica_count=count)
    link.cut("2|0,1")
    assert write_seconds(link, 2) == seconds


def test_a_semisync_replica_acknowledges_a_write_before_applying_the_write() -> None:
    link = cluster("semisync", sync_us=50_000)
    send_request(link, 0, "write", 2)
    assert link.values("x") == [2, 1, 1]


@pytest.mark.parametrize(("point", "visible"), [("AFTER_SYNC", 1), ("AFTER_COMMIT", 3)])
def test_only_wait_point_after_commit_makes_an_unacknowledged_write_visible(
    point: str, visible: int
) -> None:
    link = cluster("semisync", rpl_semi_sync_source_wait_point=point)
    link.cut("0|1,2")
    writes = {link.request(0, "write", "x", value) for value in (2, 3)}
    link.run_for(S)
    assert send_request(link, 0, "read").result == visible
    assert writes.isdisjoint(link.replies)


def test_waiting_writes_use_up_the_connections_until_their_lock_waits_time_out() -> None:
    link = cluster("semisync", rpl_semi_sync_source_timeout="1h", max_connections=5)
    link.cut("0|1,2")
    _, second, _ = (link.request(0, "write", "x", value) for value in (2, 3, 4))
    assert send_request(link, 0, "read").error.startswith("1040")
    assert link.wait(second).error.startswith("1205")
    link.run_for(S)
    assert send_request(link, 0, "read").result == 1


def test_a_restart_commits_a_write_that_no_replica_has() -> None:
    link = cluster("semisync")
    link.cut("0|1,2")
    link.request(0, "write", "x", 2)
    link.run_for(S)
    link.crash(0, host=True)
    link.restart(0)
    assert link.values("x") == [2, 1, 1]


def test_a_replica_waits_for_source_connect_retry_after_a_refused_connection() -> None:
    link = cluster("async", source_connect_retry="25s")
    link.crash(0)
    link.run_for(2 * S)
    link.restart(0)
    send_request(link, 0, "write", 2)
    link.run_for(22 * S)
    assert link.values("x") == [2, 1, 1]
    link.run_for(2 * S)
    assert link.values("x") == [2, 2, 2]


def test_heartbeats_keep_an_idle_replica_connected_and_a_partition_exhausts_its_retries() -> None:
    link = cluster(
        "async", replica_net_timeout="3s", source_connect_retry="2s", source_retry_count=4
    )
    receiver = link.replica(1).server.receiver
    link.run_for(20 * S)
    assert (receiver.state, receiver.stream < S) == (STREAMING, True)
    send_request(link, 0, "write", 2)
    link.run_for(1000)
    link.cut("0|1,2")
    link.run_for((3 + 4 * 3 + 3 * 2) * S - 10_000)
    assert receiver.state != STOPPED
    link.run_for(20_000)
    link.heal()
    send_request(link, 0, "write", 3)
    link.run_for(60 * S)
    assert link.values("x") == [3, 2, 2]


@pytest.mark.parametrize(
    ("errant", "old_role", "values"),
    [("keep", "leader", [3, 2, 2]), ("discard", "follower", [2, 2, 2])],
)
def test_the_most_advanced_replica_is_promoted(
    errant: str, old_role: str, values: list[int]
) -> None:
    link = cluster("async", promote_after="4s", errant_transactions=errant)
    link.cut("1|0,2")
    send_request(link, 0, "write", 2)
    link.run_for(1000)
    link.crash(1)
    link.heal()
    link.cut("0|1,2")
    link.restart(1)
    send_request(link, 0, "write", 3)
    assert 4 <= seconds_until(link, 2, "leader") <= 5.2
    link.heal()
    link.run_for(3 * S)
    assert (link.roles[0], link.values("x")) == (old_role, values)
    link.crash(0)
    link.restart(0)
    assert (link.roles[0], link.values("x")) == (old_role, values)


def test_a_paused_source_serves_its_waiting_clients_before_the_operator_demotes_it() -> None:
    """A real source did so twice in schedule mysql-8 of experiments/validation/differential.py."""
    settings = {"replication": "async", "promote_after": "2s", "errant_transactions": "discard"}
    pause = {"kind": "pause", "nodes": [0], "at": "2s", "for": "5s"}
    scenario = {"policy": "mysql", "nodes": 3, "settings": settings, "faults": [pause]}
    record = simulate(contended({**scenario, "duration": "10s", "workload": {"rate": 10}}))
    row = measure(record)
    assert row["lost_writes"] > 0 and row["stale_read_fraction"] > 0
    assert any(7 * S < at <= 8.1 * S and node == 0 for at, node, _ in record.roles)


def test_no_replica_is_promoted_if_the_operator_is_on_the_minority_side() -> None:
    link = cluster("async", promote_after="2s")
    link.cut("2|0,1")
    link.run_for(10 * S)
    assert link.roles[2] == "follower"


# ---- Group Replication ---------------------------------------------------------------------------
@pytest.mark.parametrize(("timeout_s", "examined_s"), [(0, 0), (2, 15), (15, 15), (16, 30)])
def test_an_isolated_primary_is_expelled_at_the_first_check_after_the_expel_timeout(
    timeout_s: int, examined_s: int
) -> None:
    link = group_cluster(member_expel_timeout=f"{timeout_s}s")
    send_request(link, 0, "write", 2)
    link.cut("0|1,2")
    assert 6 <= seconds_until(link, 1, "leader") - examined_s <= 7.1
    assert send_request(link, 1, "write", 3).outcome == "ok"


def test_a_primary_that_returns_before_expulsion_stays_primary_and_commits() -> None:
    link = group_cluster()
    link.cut("0|1,2")
    write = link.request(0, "write", "x", 2)
    link.run_for(17 * S)
    link.heal()
    assert link.wait(write).outcome == "ok"
    link.run_for(20 * S)
    assert (link.roles[0], link.values("x")) == ("leader", [2, 2, 2])


def test_the_minority_side_serves_stale_reads_until_its_members_rejoin() -> None:
    link = group_cluster(nodes=5)
    link.cut("0,1|2,3,4")
    write = link.request(0, "write", "x", 2)
    seconds_until(link, 2, "leader")
    assert send_request(link, 2, "write", 3).outcome == "ok"
    assert (link.roles[0], send_request(link, 0, "read").result) == ("leader", 1)
    link.heal()
    assert 5 <= seconds_until(link, 0, "recovering") <= 16.1
    assert (link.replies[write].outcome, link.replies[write].error[:4]) == ("info", "3100")
    assert send_request(link, 0, "read").result == 1
    assert 1.9 <= seconds_until(link, 0, "follower") <= 35.1
    link.run_for(50 * S)
    assert link.values("x") == [3] * 5


def test_a_restarted_member_joins_only_after_its_old_incarnation_was_expelled() -> None:
    link = group_cluster()
    link.crash(2)
    link.restart(2)
    # The expulsion takes 20 to 24 s, and the member then waits 12 to 21 s for XCom's snapshot.
    assert 32 <= seconds_until(link, 2, "recovering") <= 45
    assert seconds_until(link, 2, "follower") <= 1.3


def test_a_secondary_that_cannot_hear_the_primary_learns_commits_from_the_third_member() -> None:
    link = group_cluster()
    link.cut_one_way(0, 1)
    for value in (2, 3, 4):
        link.run_for(4 * S)
        assert send_request(link, 0, "write", value).outcome == "ok"
        link.run_for(S + S // 10)
        assert link.values("x") == [value] * 3


@pytest.mark.parametrize("action", ["OFFLINE_MODE", "ABORT_SERVER"])
def test_a_restarted_server_that_fails_to_join_keeps_serving_its_old_data(action: str) -> None:
    link = group_cluster(nodes=2, exit_state_action=action)
    link.crash(1)
    link.restart(1)
    link.run_for(65 * S)
    assert not link.replica(1).server.is_joining
    assert send_request(link, 1, "read").result == 1
    assert send_request(link, 1, "write", 2).error.startswith("1290")


@pytest.mark.parametrize("action", ["READ_ONLY", "OFFLINE_MODE", "ABORT_SERVER"])
def test_the_exit_action_follows_the_unreachable_majority_timeout(action: str) -> None:
    link = group_cluster(
        unreachable_majority_timeout="4s", autorejoin_tries=0, exit_state_action=action
    )
    link.cut("2|0,1")
    assert 8 <= seconds_until(link, 2, "offline" if action == "OFFLINE_MODE" else "error") <= 10.1
    assert (send_request(link, 2, "read").outcome == "ok") == (action != "OFFLINE_MODE")
    link.run_for(31 * S)
    assert link.is_up(2) == (action != "ABORT_SERVER")


def test_the_exit_action_waits_until_all_attempts_to_rejoin_have_failed() -> None:
    link = group_cluster(nodes=2, unreachable_majority_timeout="1s", autorejoin_tries=2)
    link.crash(0, host=True)
    seconds_until(link, 1, "error")
    assert seconds_until(link, 1, "offline", 500) == pytest.approx(30 + 60 + 300 + 60, abs=0.2)


@pytest.mark.parametrize(("level", "value"), [("EVENTUAL", 1), ("BEFORE", 2), ("AFTER", 2)])
def test_consistency_before_or_after_prevents_stale_reads_on_a_secondary(
    level: str, value: int
) -> None:
    link = group_cluster(sync_us=50_000, consistency=level)
    send_request(link, 0, "write", 2)
    assert send_request(link, 2, "read").result == value


@pytest.mark.parametrize("level", ["BEFORE", "AFTER", "BEFORE_AND_AFTER"])
def test_a_restarted_server_serves_stale_reads_at_every_level_until_it_joins(level: str) -> None:
    link = group_cluster(consistency=level, member_expel_timeout="0s")
    link.crash(2)
    assert send_request(link, 0, "write", 2).outcome == "ok"
    link.cut("2|0,1")
    link.restart(2)
    assert send_request(link, 2, "read").result == 1
    assert send_request(link, 2, "write", 3).error.startswith("1290")
    link.heal()
    seconds_until(link, 2, "recovering")
    assert send_request(link, 2, "read").error.startswith("3796")
    seconds_until(link, 2, "follower")
    assert send_request(link, 2, "read").result == 2


def test_with_consistency_before_a_partitioned_member_fails_reads() -> None:
    link = group_cluster(consistency="BEFORE", unreachable_majority_timeout="9s")
    link.cut("0|1,2")
    assert send_request(link, 0, "read").outcome == "fail"
    assert link.roles[0] == "error"
    assert send_request(link, 0, "read").error.startswith("3796")


def test_with_consistency_before_a_partitioned_primary_fails_writes_definitely() -> None:
    link = group_cluster(consistency="BEFORE", unreachable_majority_timeout="9s")
    link.cut("0|1,2")
    assert send_request(link, 0, "write", 2).outcome == "fail"


def test_with_consistency_after_a_write_waits_until_an_isolated_secondary_is_expelled() -> None:
    link = group_cluster(consistency="AFTER")
    link.cut("2|0,1")
    assert 20 <= write_seconds(link, 2) <= 22.1
    assert send_request(link, 2, "read").result == 1


@pytest.mark.parametrize(("level", "value"), [("EVENTUAL", 1), ("BEFORE_ON_PRIMARY_FAILOVER", 2)])
def test_a_new_primary_holds_reads_until_its_backlog_is_applied(level: str, value: int) -> None:
    link = group_cluster(sync_us=12 * S, consistency=level, member_expel_timeout="0s")
    link.run_for(S)
    link.request(0, "write", "x", 2)
    link.run_for(S // 10)
    link.crash(0)
    link.run_for(8 * S)
    assert link.roles[1] == "follower"
    assert send_request(link, 1, "read").result == value
    seconds_until(link, 1, "leader")


# ---- clients and settings ------------------------------------------------------------------------
def test_a_client_tries_the_next_host_if_the_old_source_has_no_free_connection() -> None:
    link = cluster(
        "semisync",
        routing="primary",
        promote_after="2s",
        max_connections=5,
        rpl_semi_sync_source_timeout="1h",
    )
    link.cut("0|1,2")
    for value in range(2, 5):  # The two replicas hold the other connections.
        link.request(0, "write", "x", value)
    seconds_until(link, 1, "leader")
    link.heal()
    assert send_request(link, 0, "write", 9).outcome == "ok"


@pytest.mark.parametrize("clients", [[], [{"count": 1}]], ids=["on the nodes", "remote"])
def test_clients_find_the_new_primary(clients: list[Any]) -> None:
    settings = {"replication": "group", "group_replication_member_expel_timeout": "0s"}
    crash = {"kind": "crash-process", "nodes": [0], "at": "1s", "for": "1s"}
    raw = {"policy": "mysql", "nodes": 3, "duration": "11s", "workload": {"rate": 4}}
    record = simulate(
        contended(raw | {"settings": settings, "faults": [crash], "clients": clients}), 0
    )
    assert {op.type for op in record.history if op.invoke > 9 * S} == {"ok"}


@pytest.mark.parametrize(
    ("nodes", "settings", "message"),
    [
        (10, {"replication": "group"}, "at most 9 members"),
        (3, {"rpl_semi_sync_source_wait_for_replica_count": 3}, "from 1 to 2"),
        (3, {"replication": "none", "routing": "local"}, "only node 0 runs a server"),
    ],
)
def test_impossible_settings_are_rejected(
    nodes: int, settings: dict[str, Any], message: str
) -> None:
    with pytest.raises(InputError, match=message):
        from_dict({"policy": "mysql", "nodes": nodes, "settings": settings})


def test_my_cnf_lines_use_the_units_of_mysql() -> None:
    settings = {"rpl_semi_sync_source_timeout": "3s", "replica_net_timeout": "2min"}
    lines = ["rpl_semi_sync_source_timeout = 3000", "replica_net_timeout = 120"]
    assert render_config_files("mysql", settings) == {"my.cnf": lines}


def test_the_choose_command_varies_only_the_settings_of_each_replication_mode() -> None:
    candidates = enumerate_candidates(TuningQuestion(("mysql",), {"policy": "mysql", "nodes": 3}))
    modes = [candidate.varied["replication"] for candidate in candidates]
    assert modes == ["async"] + ["semisync"] * 2 + ["group"] * 3


# ---- a full disk ---------------------------------------------------------------------------------
def run_with_full_disk(node: int, steps: str, **settings: Any) -> list[tuple[str, Any]]:
    """Fill a node's disk from 2 s to 30 s, and return the outcome and result of each step."""
    fault = {"kind": "disk-full", "nodes": [node], "at": "2s", "for": "28s"}
    lines = [line.strip() for line in steps.replace("\n", ";").split(";")]
    raw = {"policy": "mysql", "nodes": 2, "duration": "70s", "faults": [fault], "steps": lines}
    raw["settings"] = {"routing": "local", **settings}
    record = simulate(story_from_dict(raw).scenario(), 0)
    assert record.faults[0].touched == {"processes": 1}
    return [(op.type, op.result) for op in record.history]


def test_a_source_with_a_full_disk_serves_reads_and_retries_its_write_after_a_minute() -> None:
    steps = """1s write x = 1 at A; 3s write x = 2 at A; 20s write x = 3 at B; 21s read x at A
        62s read x at A; 64s read x at B"""
    outcomes = run_with_full_disk(0, steps, promote_after="4s")
    assert [outcome for outcome, _ in outcomes[:3]] == ["ok", "info", "fail"]
    assert outcomes[3:] == [("ok", 1), ("ok", 1), ("ok", 2)]


def test_a_replica_with_a_full_disk_acknowledges_nothing_and_catches_up_after_a_minute() -> None:
    steps = "1s write x = 1 at A; 3s write x = 2 at A; 62s read x at B; 64s read x at B"
    outcomes = run_with_full_disk(1, steps, replication="semisync")
    assert outcomes[1:] == [("info", None), ("ok", 1), ("ok", 2)]


def test_a_write_on_a_majority_is_not_lost_if_the_group_ends_without_a_primary() -> None:
    """A secondary applies the second write first, which must not make the first primary decide."""
    settings = {"replication": "group", "group_replication_member_expel_timeout": "0s"}
    writes = [
        {"at": at, "node": node, "f": "write", "key": "x", "value": value}
        for at, node, value in (("1s", 3, 1), ("18s", 0, 2))
    ]
    crashes = [
        {"kind": "crash-process", "at": "3s", "for": "10s"},
        {"kind": "crash-process", "nodes": [1, 3], "at": "20s", "for": "5s"},
    ]
    fields = {"nodes": 4, "duration": "26s", "workload": {"rate": 0}, "requests": writes}
    record = simulate(
        contended({"policy": "mysql", "settings": settings, "faults": crashes, **fields})
    )
    assert [it.node for it in record.versions or () if it.value == 2][:3] == [2, 1, 3]
    assert measure(record)["lost_writes"] == 0
