"""Rules of the real stores that decide an answer, each told as a story."""

from typing import Any

import pytest

from capray.record.record import Operation, Record
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate

S = 1_000_000


def told(policy: str, steps: str, seed: int = 0, **more: Any) -> Record:
    story = story_from_dict({"policy": policy, "nodes": 3, "steps": steps, **more})
    return simulate(story.scenario(), seed)


def asked(record: Record, f: str) -> list[Operation]:
    return sorted((op for op in record.history if op.f == f), key=lambda op: op.invoke)


def bob_has_the_lock_at(record: Record) -> float | None:
    """Seconds; he asks at 4 s."""
    (his,) = [op for op in asked(record, "acquire") if op.invoke == 4 * S]
    return his.complete / S if his.type == "ok" else None


LOCKS = "3s ann locks seat\n4s bob locks seat\n"


# ---- ZooKeeper 3.8 -------------------------------------------------------------------------------
def people(**settings: Any) -> list[dict[str, Any]]:
    return [{"name": name, "settings": settings, "knows": [0, 1]} for name in ("ann", "bob")]


def test_a_zookeeper_session_with_a_long_timeout_stays_alive_between_pings() -> None:
    record = told("zookeeper", LOCKS, duration="45s", clients=people(session_timeout="36s"))
    assert bob_has_the_lock_at(record) is None


@pytest.mark.parametrize(("asks", "granted"), [("1s", 4), ("6s", 6), ("24s", 24), ("90s", 40)])
def test_each_zookeeper_session_timeout_is_clamped_to_2_to_20_ticks(
    asks: str, granted: int
) -> None:
    """processConnectRequest. It runs from the last ping, and is rounded up to a tick."""
    clients = people(session_timeout=asks)
    record = told("zookeeper", LOCKS + "5s unplug ann", duration="55s", clients=clients)
    assert granted - 2 <= bob_has_the_lock_at(record) - 5 <= granted + 3


def test_a_new_zookeeper_leader_keeps_each_sessions_timeout() -> None:
    steps = LOCKS + "5s unplug ann\n5s crash-process C"
    record = told("zookeeper", steps, duration="40s", clients=people(session_timeout="24s"))
    assert 24 <= bob_has_the_lock_at(record) - 5 <= 28


def test_a_zookeeper_client_without_a_session_timeout_uses_the_policy_setting() -> None:
    more = {"duration": "30s", "clients": people(), "settings": {"session_timeout": "16s"}}
    assert 14 <= bob_has_the_lock_at(told("zookeeper", LOCKS + "5s unplug ann", **more)) - 5 <= 19


@pytest.mark.parametrize(("pause", "ends"), [(2, False), (8, True)])
def test_a_zookeeper_leader_expires_live_sessions_after_a_long_pause(pause, ends) -> None:
    """SessionTrackerImpl.run. Real servers: after 7 s none of six sessions of 4 s lived on."""
    steps = f"3s ann locks seat\n10s pause C for {pause}s"
    record = told("zookeeper", steps, duration="25s", clients=people(session_timeout="5s"))
    lost = [op.invoke // S for op in asked(record, "lost")]
    assert lost == ([10 + pause] if ends else [])


def test_a_zookeeper_lock_released_during_a_suspended_session_is_not_reacquired() -> None:
    steps = LOCKS + "6s unplug ann for 7s\n12900ms ann unlocks seat"
    more = {"duration": "25s", "workload": {"deadline": "9s"}}
    record = told("zookeeper", steps, clients=people(session_timeout="9s"), **more)
    assert [op.type for op in asked(record, "release")] == ["ok"] and asked(record, "lost")
    assert len(asked(record, "acquire")) == 2


# ---- etcd ----------------------------------------------------------------------------------------
@pytest.mark.parametrize(("version", "revoked"), [("3.4", True), ("3.5", False)])
def test_an_etcd_leader_with_a_stalled_disk_revokes_a_renewed_lease_in_affected_versions(
    version, revoked
) -> None:
    """etcd-io/etcd, issue 15247: ann lives, and renews her lease at the new leader."""
    stalls = {"kind": "slow", "at": "10s", "for": "1s", "factor": 12_000, "service": "1us"}
    more = {"duration": "36s", "disk": "fsync-2ms", "settings": {"version": version}}
    leader = told("etcd", LOCKS, **{**more, "duration": "5s"}).roles
    (leader,) = {node for _, node, role in leader if role == "leader"}
    others = [node for node in range(3) if node != leader]
    clients = [
        {"name": name, "knows": others, "settings": {"ttl": "10s"}} for name in ("ann", "bob")
    ]
    steps = LOCKS + f"10100ms write x = 1 at {leader}"
    record = told("etcd", steps, clients=clients, faults=[{**stalls, "nodes": [leader]}], **more)
    assert (bob_has_the_lock_at(record) is not None) == revoked


# ---- Kafka 4.1 -----------------------------------------------------------------------------------
@pytest.mark.parametrize("replicas", [1, 2])
def test_kafka_caps_min_insync_replicas_at_the_replication_factor(replicas: int) -> None:
    """Partition.scala, effectiveMinIsr."""
    settings = {"default_replication_factor": replicas, "min_insync_replicas": 3, "acks": "all"}
    (sent,) = asked(told("kafka", "2s send x 1 at A", settings=settings), "append")
    assert sent.type == "ok"


def test_kafka_fences_brokers_that_crashed_together_at_the_same_time() -> None:
    """PeriodicTask, immediatePeriodNs: the write waits for both followers to be out of sync."""
    more = {"nodes": 5, "duration": "20s", "workload": {"deadline": "15s"}}
    more["settings"] = {"broker_heartbeat_interval": "100ms"}
    one, both = (
        asked(told("kafka", f"{gone}\n3s send x 1 at A", **more), "append")[0].complete
        for gone in ("2s crash-host B", "2s crash-host B\n2s crash-host C")
    )
    assert one > 9 * S and abs(both - one) < 50_000


# ---- Dynamo --------------------------------------------------------------------------------------
@pytest.mark.parametrize(("at", "within_us"), [("5010ms", 450_000), ("15s", 10_000)])
def test_a_dynamo_write_succeeds_with_w_nodes_even_if_fewer_than_r_are_reachable(
    at, within_us
) -> None:
    """Before the silent nodes are suspected, and after."""
    steps = f"2s write k = 1 at A\n5s partition A,B|C,D\n{at} write k = 2 at A\n20s heal\n40s read k at D"
    settings = {"n": 4, "w": 2, "r": 3, "sloppy_quorum": False}
    record = told("dynamo", steps, nodes=4, settings=settings)
    write = asked(record, "write")[1]
    assert write.type == "ok" and write.complete - write.invoke < within_us
    assert asked(record, "read")[0].result == 2  # it superseded what it could read


# ---- Patroni -------------------------------------------------------------------------------------
def leaders(duration: str, steps: str = "", **settings: Any) -> list[tuple[int, int]]:
    """Who became primary after the first one was killed at 5 s: the second, the node."""
    more = {"duration": duration, "settings": {"kill_at": "5s", **settings}}
    record = told("patroni", "1s write x = 1 at A\n" + steps, **more)
    return [(at // S, node) for at, node, role in record.roles if role == "leader" and at]


@pytest.mark.parametrize(
    "more", [{}, {"version": "3.0.2"}, {"version": "3.0.2", "use_pg_rewind": True}]
)
def test_patroni_fails_over_if_the_primary_does_not_start_within_primary_start_timeout(
    more,
) -> None:
    """Dynamic configuration: "loop_wait + primary_start_timeout + loop_wait" at worst."""
    ((at, node),) = leaders("55s", start="5min", primary_start_timeout="25s", **more)
    assert node != 0 and 25 <= at - 5 <= 46


def test_patroni_fails_over_in_the_next_loop_if_primary_start_timeout_is_0() -> None:
    ((at, node),) = leaders("25s", primary_start_timeout="0s")
    assert node != 0 and at - 5 <= 11


def test_a_slow_starting_patroni_primary_keeps_the_leader_key_if_no_standby_is_up() -> None:
    more = {"etcd": [0], "start": "30s", "primary_start_timeout": "5s"}
    ((at, node),) = leaders("55s", "2s crash-process B\n2s crash-process C", **more)
    assert node == 0 and at - 5 >= 30


def test_a_patroni_primary_that_loses_the_leader_key_during_startup_becomes_a_standby() -> None:
    ((_, node),) = leaders("110s", "16s partition A|B,C\n65s heal", start="80s")
    assert node != 0


@pytest.mark.parametrize(("version", "timeline"), [("4.1.5", 0), ("3.0.2", 1)])
def test_a_killed_patroni_primary_keeps_its_timeline_since_version_4(
    version: str, timeline: int
) -> None:
    """ha.py, recover: "starting primary after failure"."""
    steps = "1s write x = 1 at A\n25s write x = 2 at A"
    record = told("patroni", steps, settings={"kill_at": "5s", "version": version})
    first, second = (one.order for one in record.versions if one.node == 1)
    assert second[0] - first[0] == timeline


def test_a_patroni_standby_ahead_of_the_new_primary_is_rewound() -> None:
    """ha.py, follow: trigger_check_diverged_lsn where primary_conninfo changes."""
    steps = "3s partition A-B for 2s\n4s write x = 1 at A\n4500ms crash-host A\n5s partition C|rest for 45s"
    more = {"nodes": 4, "duration": "85s"}
    settings = {"standbys": [1, 2], "etcd": [3], "use_pg_rewind": True}
    record = told("patroni", steps, settings=settings, **more)
    assert [one.kind for one in record.versions if one.node == 2] == ["apply", "discard"]


def test_a_patroni_member_recreates_its_expired_key_despite_a_short_retry_timeout() -> None:
    """The key ends with its lease during the cut; who has none is not chosen to confirm."""
    steps = "1s partition B|rest for 25s\n60s write x = 1 at A"
    settings = {"ttl": "20s", "loop_wait": "2s", "retry_timeout": "3s", "standbys": [1]}
    settings |= {"synchronous_mode": True}
    record = told(
        "patroni",
        steps + "\n61s partition B|rest\n62s write x = 2 at A",
        nodes=4,
        settings=settings,
    )
    assert [op.type for op in asked(record, "write")] == ["ok", "info"]
