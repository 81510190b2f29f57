"""The interactive cluster: what a person at a REPL does and sees."""

import pytest

from capray.errors import InputError
from capray.policies import POLICIES, load
from capray.ray_actors.engines.interactive_cluster import Cluster
from capray.record.record import Version
from capray.replica import Replica
from capray.scenario.faults import Fault
from capray.scenario.links import Link
from capray.simulation.nodes.node import newest_value_held_by_replica


def test_write_is_acknowledged_and_reaches_all_replicas() -> None:
    cluster = Cluster("abd", nodes=3)
    written = cluster.write(0, "x", "hello")
    assert (
        (written.type, written.node, written.invoke) == ("ok", 0, 0)
        and written.complete is not None
        and 0 < written.complete <= cluster.now
    )
    cluster.advance("10ms")
    assert cluster.data("x") == {0: "hello", 1: "hello", 2: "hello"}
    assert cluster.read(2, "x").result == "hello" and cluster.read(2, "never").result is None


def test_simulated_time_moves_on_advance_but_not_on_fault_injection() -> None:
    cluster = Cluster("abd", nodes=3)
    assert cluster.now == 0
    assert cluster.advance("1.5s").now == 1_500_000 == cluster.advance(0).now
    cluster.partition("halves")
    cluster.crash(2)
    assert cluster.now == 1_500_000


def test_abd_requests_on_the_minority_side_time_out() -> None:
    cluster = Cluster("abd", deadline="300ms")
    cluster.write(0, "x", 1)
    cluster.partition("0,1|2,3,4")
    start = cluster.now
    assert cluster.write(0, "x", 2).type == "info" and 300_000 <= cluster.now - start <= 301_000
    assert cluster.read(1, "x").type == "fail" and cluster.write(4, "x", 3).type == "ok"
    cluster.heal().advance("10s")
    assert cluster.read(0, "x").type == "ok"
    assert [o.type for o in cluster.history] == ["ok", "info", "fail", "ok", "ok"]


def test_write_waits_for_the_first_leader_election() -> None:
    cluster = Cluster("zookeeper", nodes=3, deadline="30s")
    assert cluster.write(0, "x", 1).type == "ok" and cluster.now > 0
    assert list(cluster.roles.values()).count("leader") == 1 and "leader: " in repr(cluster)


def test_cluster_passes_keyword_settings_to_the_policy() -> None:
    with Cluster(
        "cassandra", nodes=5, replication_factor=5, read_consistency="ONE", write_consistency="ONE"
    ) as cluster:
        cluster.partition("0,1|2,3,4")
        assert cluster.write(0, "x", 1).type == cluster.write(4, "x", 2).type == "ok"
        cluster.advance("50ms")
        assert cluster.data("x") == {0: 1, 1: 1, 2: 2, 3: 2, 4: 2}
        cluster.heal().advance("60s")
        assert set(cluster.data("x").values()) == {2}


def test_crashed_node_refuses_connections_and_recovers_its_data_on_restart() -> None:
    cluster = Cluster("abd", nodes=3)
    cluster.write(0, "x", 1)
    cluster.advance("1s").crash(2)
    assert cluster.data("x") == {0: 1, 1: 1, 2: None}
    assert (
        cluster.write(2, "x", 2).error == "connection refused"
        and cluster.write(0, "x", 3).type == "ok"
    )
    cluster.restart(2).advance("1s")
    # from its journal; nothing tells it of what it missed
    assert cluster.data("x") == {0: 3, 1: 3, 2: 1}
    assert cluster.read(2, "x").result == 3
    cluster.crash(2, host=True)
    assert "power loss on 2" in repr(cluster) and cluster.read(2, "x").error == "host down"


def test_paused_node_handles_queued_messages_after_resuming() -> None:
    cluster = Cluster("abd", nodes=3, deadline="1s")
    cluster.pause(1)
    assert cluster.read(1, "x").type == "fail" and cluster.write(0, "x", 1).type == "ok"
    assert cluster.data("x")[1] is None  # its message waits
    cluster.resume(1).advance("1ms")
    assert cluster.data("x")[1] == 1


def test_partitions_accumulate_until_healed() -> None:
    cluster = Cluster("abd", nodes=5)
    cluster.partition("0|1,2,3,4").partition("0,1|2,3,4")
    assert (
        repr(cluster)
        == "<Cluster abd, 5 nodes, at 0us; partition 0|1,2,3,4 since 0us; partition 0,1|2,3,4 since 0us; no operations yet>"
    )
    assert cluster.read(1, "x").type == "fail" and cluster.read(2, "x").type == "ok"
    cluster.heal().advance("10s")
    assert cluster.read(1, "x").type == "ok"
    assert [(window.at, window.until is None) for window in cluster.record().faults] == [
        (0, False),
        (0, False),
    ]
    assert repr(cluster).endswith("2 ok, 1 fail>")


def test_heal_ends_a_flapping_partition_even_between_flaps() -> None:
    cluster = Cluster("abd", nodes=3)
    cluster.partition("flapping").advance("3s")  # whole from 2 s to 4 s
    cluster.heal().advance("2s")
    assert cluster.read(1, "x").type == "ok"


def test_arbitrary_fault_can_be_started_and_ended_by_its_number() -> None:
    cluster = Cluster("abd", nodes=3)
    number = cluster.begin(Fault(kind="slow", nodes=(0,), service_us=20_000, at_us=99, for_us=5))
    slow = cluster.read(0, "x")
    assert slow.complete is not None and slow.complete - slow.invoke > 60_000
    cluster.end(number)
    with pytest.raises(
        InputError,
        match="fault: 0 is not accepted; it takes the number of an active fault: there is none",
    ):
        cluster.end(number)


def test_a_record_can_be_taken_at_any_time_and_again() -> None:
    cluster = Cluster("abd", nodes=3)
    cluster.crash(1)
    cluster.write(0, "x", 1)
    first = cluster.record()
    assert (
        first.digest() == cluster.record().digest()
        and first.end == cluster.now
        and first.placement["x"] == (0, 1, 2)
    )
    cluster.advance("1s")
    assert (
        cluster.record().history == first.history
        and first.faults[0].touched == cluster.record().faults[0].touched
    )


def test_the_same_calls_leave_the_same_record() -> None:
    def story(seed: int) -> str:
        cluster = Cluster("abd", seed=seed)
        for i in range(5):
            cluster.write(i, "x", i + 1)
        cluster.partition("ring").read(0, "x")
        cluster.crash(3).advance("2s")
        return cluster.record().digest()

    assert story(1) == story(1) != story(2)


@pytest.mark.parametrize("policy", list(POLICIES))
def test_every_policy_serves_a_write_and_a_read(policy: str) -> None:
    cluster = Cluster(policy, nodes=3, deadline="30s")
    assert cluster.write(1, "x", 7).type == "ok"
    cluster.advance("1s")
    if load(policy).keeps_logs(None):
        assert cluster.read(1, "x").result == [[0, 7]] and [7] in cluster.data("x").values()
    else:
        assert cluster.read(1, "x").result == 7 and 7 in cluster.data("x").values()


def test_node_data_is_derived_from_applied_versions_if_the_policy_has_no_peek(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(load("abd"), "peek", Replica.peek)
    cluster = Cluster("abd", nodes=3)
    cluster.write(0, "x", 1)
    cluster.partition("2|rest").write(0, "x", 2)
    assert cluster.data("x") == {0: 2, 1: 2, 2: 1}
    assert cluster.data("y") == {0: None, 1: None, 2: None}


def test_replica_value_is_derived_correctly_from_each_kind_of_version_event() -> None:
    told = [
        Version(0, 0, "x", 1, (1,)),
        Version(1, 0, "x", 2, (2,)),
        Version(2, 0, "y", 9, (9,)),
    ]
    assert newest_value_held_by_replica(told, "x") == 2
    assert newest_value_held_by_replica([*told, Version(3, 0, "x", 2, (2,), "discard")], "x") == 1
    assert (
        newest_value_held_by_replica([*told, Version(3, 0, "x", None, (2,), "purge")], "x") is None
    )
    assert newest_value_held_by_replica([*told, Version(3, 0, "", None, (0,))], "x") is None
    assert newest_value_held_by_replica([*told, Version(3, 0, "", None, (0,), "late")], "x") == 2
    merged = [Version(at, 0, "s", at, (at,), "merge") for at in (1, 2, 3)]
    assert newest_value_held_by_replica(
        [*merged, Version(4, 0, "s", None, (4,), "merge", (2,))], "s"
    ) == [1, 3]


def test_custom_link_latency_delays_writes() -> None:
    cluster = Cluster("abd", nodes=3, link=Link(floor_us=50_000))
    assert (cluster.write(0, "x", 1).complete or 0) > 200_000


@pytest.mark.parametrize(
    "call, says",
    [
        (
            lambda c: c.write(7, "x", 1),
            "node: 7 is not accepted; it takes a whole number from 0 to 2",
        ),
        (lambda c: c.read(-1, "x"), "node: -1"),
        (lambda c: c.read("0", "x"), "node: '0'"),
        (lambda c: c.write(0, 5, 1), "key: 5 is not accepted; it takes a string"),
        (lambda c: c.write(0, "x", None), "value: None is not accepted"),
        (lambda c: c.partition("0|5"), "partition: '0|5'"),
        (lambda c: c.partition("thirds"), "partition: 'thirds'"),
        (lambda c: c.advance("later"), "advance: 'later'"),
        (lambda c: c.advance(-5), "advance: -5"),
        (lambda c: c.restart(0), "node: 0 is not accepted; it takes a crashed node"),
        (lambda c: c.resume(0), "node: 0 is not accepted; it takes a paused node"),
        (lambda c: c.crash(0).crash(0), "node: 0 is not accepted; it takes a node that is up"),
        (
            lambda c: c.pause(0).pause(0),
            "node: 0 is not accepted; it takes a node that is not paused",
        ),
        (lambda c: c.crash(9), "node: 9"),
        (lambda c: c.begin(Fault(kind="slow")), "fault.nodes: []"),
        (lambda c: Cluster("nosql"), "policy: 'nosql'"),
        (lambda c: Cluster("abd", nodes=0), "nodes: 0"),
        (lambda c: Cluster("abd", link="string"), "link: 'string'"),
        (
            lambda c: Cluster("abd", engine="steam"),
            "engine: 'steam' is not accepted; it takes local or actors",
        ),
        (lambda c: Cluster("abd", deadline="soon"), "deadline: 'soon'"),
        (lambda c: Cluster("cassandra", spice="hot"), "setting: 'spice'"),
        (lambda c: Cluster("abd", scenario={"colour": 1}), "scenario: 'colour'"),
        (lambda c: Cluster("abd", scenario={"nodes": 1}), "scenario: 'nodes'"),
    ],
)
def test_invalid_call_raises_a_one_line_error(call: object, says: str) -> None:
    with pytest.raises(InputError) as error:
        call(Cluster("abd", nodes=3))  # type: ignore[operator]
    assert str(error.value).startswith(says) and "\n" not in str(error.value)


def test_link_and_disk_accept_the_same_dicts_as_a_scenario() -> None:
    slow = {"floor": "7ms", "latency": {"shape": "constant", "value": "1ms"}}
    cluster = Cluster("abd", nodes=3, link=slow, disk={"shape": "constant", "value": "9ms"})
    written = cluster.write(0, "x", 1)
    # asked of a majority, then stored by it: two round trips of 16 ms, and each of both syncs
    assert written.complete == 2 * (16_000 + 9_000)
    with pytest.raises(InputError, match="latencies"):
        Cluster("abd", link={"latencies": 3})


def test_leader_paused_by_role_can_be_resumed_by_node_number() -> None:
    cluster = Cluster("zookeeper", nodes=3).advance("5s")
    (leader,) = [node for node, role in cluster.roles.items() if role == "leader"]
    cluster.begin(Fault(kind="pause", nodes=("leader",)))
    assert cluster.write(leader, "x", 1).type == "info"
    assert cluster.resume(leader).advance("9s").write(leader, "x", 2).type == "ok"


def test_record_is_a_snapshot_unaffected_by_later_simulation() -> None:
    cluster = Cluster("abd", nodes=3)
    cluster.begin(Fault(shape="isolate", period_us=300_000))
    before = cluster.advance("1s").record()
    digest, lulls = before.digest(), len(before.whole)
    after = cluster.advance("2s").record()
    assert (before.digest(), len(before.whole)) == (digest, lulls)
    assert len(after.whole) > lulls > 0
