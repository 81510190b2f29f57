"""ZooKeeper's observers, which serve clients but count towards no quorum."""

from typing import Any

import pytest
from support.contention import contended
from support.steady_writes import S, run

from capray import read_config
from capray.addons.databases.zookeeper.real_server import ZooKeeper as RealServer
from capray.policies.profiles import profile_of
from capray.policies.zookeeper.settings import ZooKeeperSettings
from capray.record.record import Record
from capray.simulation.trial import simulate
from capray.simulation.windowed import simulate_in_windows

SETTINGS = {"voters": 3, "tick_time": "500ms"}
OBSERVERS = [3, 4, 5, 6]


def trial(duration: str, *faults: dict[str, Any]) -> Record:
    """Return a trial with three voters, of which node 2 leads, and four observers."""
    return run("zookeeper", duration, *faults, nodes=7, settings=SETTINGS, workload={"rate": 2})


def serving_nodes(record: Record, since_s: float) -> set[int]:
    return {op.node for op in record.history if op.type == "ok" and op.invoke > since_s * S}


def test_observers_apply_every_write_and_never_lead() -> None:
    record = trial("3s")
    roles = {node: role for _, node, role in record.roles or ()}
    assert [roles[node] for node in range(7)] == ["follower"] * 2 + ["leader"] + ["observer"] * 4
    assert serving_nodes(record, 1) == set(range(7))
    on_leader, on_observer = ([v.value for v in record.versions if v.node == n] for n in (2, 6))
    assert on_observer == on_leader


@pytest.mark.parametrize(("crashed", "serving"), [([0, *OBSERVERS], {1, 2}), ([0, 1], set())])
def test_only_voters_count_towards_the_quorum(crashed: list[int], serving: set[int]) -> None:
    record = trial("7s", {"kind": "crash-host", "nodes": crashed, "at": "2s"})
    assert serving_nodes(record, 2) == serving


def test_an_observer_gets_one_message_for_each_write_and_acknowledges_none() -> None:
    write = {"at": "1.5s", "node": 2, "f": "write", "key": "k0", "value": 1}
    fields = {"nodes": 7, "settings": SETTINGS, "workload": {"rate": 0}}
    once, twice = (
        run("zookeeper", "2s", requests=requests, **fields).counters["messages"]
        for requests in ([write], [write, {**write, "value": 2}])
    )
    assert twice - once == 2 * 3 + len(OBSERVERS)  # A follower needs PROPOSAL, ACK and COMMIT.


def test_a_restarted_observer_catches_up() -> None:
    record = trial("7s", {"kind": "crash-host", "nodes": [6], "at": "2s", "for": "1s"})
    on_leader, on_observer = (
        {v.key: v.value for v in record.versions if v.node == n and v.key} for n in (2, 6)
    )
    assert 6 in serving_nodes(record, 6)
    assert on_observer == on_leader


def test_observers_that_ask_during_an_election_first_try_the_former_leader() -> None:
    """They give up after initLimit, which is 5 s here, and ask again after up to 200 ms."""
    record = trial("12s", {"kind": "crash-host", "nodes": [2], "at": "2s"})
    changes = [
        [at for at, node, _ in record.roles or () if node == observer] for observer in OBSERVERS
    ]
    *_, chose_former, gave_up, chose_new = max(changes, key=len)
    assert gave_up - chose_former == 5 * S
    assert 0 < chose_new - gave_up < 0.21 * S
    assert serving_nodes(record, 11) == {0, 1, *OBSERVERS}


def test_the_connect_limit_replaces_init_limit_for_an_unreachable_leader() -> None:
    crash = {"kind": "crash-host", "nodes": [2], "at": "2s"}
    settings = {**SETTINGS, "connect_to_learner_master_limit": 2}
    record = run("zookeeper", "8s", crash, nodes=7, settings=settings, workload={"rate": 2})
    changes = [[at for at, node, _ in record.roles or () if node == it] for it in OBSERVERS]
    *_, chose_former, gave_up, _ = max(changes, key=len)
    assert gave_up - chose_former == 1 * S
    assert serving_nodes(record, 7) == {0, 1, *OBSERVERS}


def test_the_connect_limit_does_not_apply_once_the_connection_is_open() -> None:
    """The kernel of a paused leader accepts the connection, so the observer waits for initLimit."""
    pause = {"kind": "pause", "nodes": [2], "at": "2s", "for": "10s"}
    settings = {**SETTINGS, "connect_to_learner_master_limit": 2}
    record = run("zookeeper", "12s", pause, nodes=7, settings=settings, workload={"rate": 2})
    changes = [[at for at, node, _ in record.roles or () if node == it] for it in OBSERVERS]
    *_, chose_former, gave_up, _ = max(changes, key=len)
    assert gave_up - chose_former == pytest.approx(5 * S, rel=0.01)


def test_the_connect_limit_is_written_for_real_servers_and_read_from_zoo_cfg(tmp_path) -> None:
    server = RealServer(0, 3, ZooKeeperSettings(connect_to_learner_master_limit=2), {})
    (tmp_path / "zoo.cfg").write_text(server.files()["zoo.cfg"])
    scenario = contended(read_config(tmp_path / "zoo.cfg").scenario())
    assert scenario.policy_settings.connect_to_learner_master_limit == 2


def test_observers_of_a_minority_rejoin_without_a_flood_of_votes() -> None:
    record = trial("12s", {"shape": "2,5,6|0,1,3,4", "at": "1s", "for": "6s"})
    assert serving_nodes(record, 11) == set(range(7))
    assert record.counters["messages"] < 3000


def test_an_added_node_beyond_the_voters_becomes_an_observer() -> None:
    settings = {**SETTINGS, "reconfig_enabled": True}
    add = {"kind": "add", "nodes": [3], "at": "1s"}
    record = run("zookeeper", "5s", add, nodes=4, settings=settings, workload={"rate": 2})
    last = [event for event in record.members if event.what == "counts"][-1]
    assert (last.voters, last.learners) == ((0, 1, 2), (3,))
    assert 3 in serving_nodes(record, 4)


def test_observers_are_identical_with_and_without_lookahead_windows() -> None:
    fields = {"policy": "zookeeper", "nodes": 5, "duration": "2s", "workload": {"rate": 2}}
    scenario = contended({**fields, "settings": SETTINGS})
    assert simulate(scenario, 1).digest() == simulate_in_windows(scenario, 1).digest()


def test_the_voters_are_spread_over_the_zones() -> None:
    scenario = contended({"policy": "zookeeper", "nodes": 9, "zones": 3, "settings": {"voters": 5}})
    [voters] = profile_of("zookeeper").placements(scenario.policy_settings, 9)
    assert sorted(node % 3 for node in voters.nodes) == [0, 0, 1, 1, 2]


@pytest.mark.parametrize(("node", "is_observer"), [(2, False), (3, True)])
def test_real_servers_get_the_same_observers(node: int, is_observer: bool) -> None:
    lines = RealServer(node, 5, ZooKeeperSettings(voters=3), {}).files()["zoo.cfg"].splitlines()
    observers = [line.partition("=")[0] for line in lines if line.endswith(":observer")]
    assert observers == ["server.4", "server.5"]
    assert ("peerType=observer" in lines) == is_observer
