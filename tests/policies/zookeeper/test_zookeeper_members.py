"""ZooKeeper's members come and go: by a transaction, or by restarts with other configuration files;
and an empty disk that nobody asks about."""

from itertools import pairwise
from typing import Any

import pytest

from capray.measures.checkers.linearizability.check import linearizable_register
from capray.policies.zookeeper.zab_leader import NO_QUORUM
from capray.record.record import Record
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate
from capray.simulation.windowed import simulate_in_windows

S = 1_000_000


def trial(*steps: str, nodes: int = 4, duration: str = "60s", **settings: Any) -> Record:
    """Clients at every server, and an administrator's steps. With this seed C leads."""
    load = {"rate": 4, "keys": 3}
    plain = {"duration": duration, "quiet": "1s", "workload": load, "settings": settings}
    story = story_from_dict({"policy": "zookeeper", "nodes": nodes, "steps": list(steps), **plain})
    return simulate(story.scenario(), 1)


def last_write(record: Record) -> float:
    """When the last write was answered, s."""
    return max(op.complete or 0 for op in record.history if op.f == "write" and op.type == "ok") / S


def ensembles(record: Record, node: int) -> list[tuple[float, tuple[int, ...]]]:
    return [
        (round(one.at / S, 1), one.voters)
        for one in record.members
        if one.what == "counts" and one.node == node
    ]


def test_a_new_server_becomes_a_voter_once_synchronized() -> None:
    """zookeeperReconfig.md: "After connecting to the current leader, joiners become non-voting
    followers"; Leader.isQuorumSynced."""
    record = trial("6s add D", reconfig_enabled=True)
    assert ensembles(record, 3) == [(6.0, (0, 1, 2, 3))]
    assert record.faults[0].touched == {"taken": 1}


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("steps", "survives"),
    [
        (("6s crash-process A", "20s add D", "40s crash-process B"), False),
        (("6s crash-process A", "20s remove A", "25s add D", "40s crash-process B"), True),
        (("6s crash-process A", "20s replace A by D", "40s crash-process B"), True),
    ],
)
def test_the_order_of_add_and_remove_decides_whether_another_crash_is_tolerated(
    steps: tuple[str, ...], survives: bool
) -> None:
    record = trial(*steps, reconfig_enabled=True)
    assert (last_write(record) > 59) == survives


def test_reconfig_is_rejected_without_a_quorum_of_the_new_ensemble() -> None:
    """PrepRequestProcessor: NewConfigNoQuorum. The newcomer's machine is down, and one of three."""
    record = trial("1s crash-host D", "6s crash-process A", "20s add D", reconfig_enabled=True)
    assert record.faults[-1].note == NO_QUORUM and last_write(record) > 59


def test_without_reconfig_enabled_adding_a_server_uses_a_rolling_restart() -> None:
    """reconfigEnabled is false in 3.8. One after another, the leader last."""
    record = trial("6s add D")
    assert [ensembles(record, node)[0][0] for node in (0, 1, 2)] == [6.0, 16.0, 36.0]
    assert ensembles(record, 3)[-1][1] == (0, 1, 2, 3)
    assert last_write(record) > 59


@pytest.mark.parametrize("reconfig_enabled", [False, True])
def test_servers_that_are_added_together_all_join(reconfig_enabled: bool) -> None:
    settings = {"reconfig_enabled": reconfig_enabled, "restart_pause": "1s"}
    record = trial("2s add D", "2s add E", nodes=5, duration="9s", **settings)
    assert [ensembles(record, node)[-1][1] for node in range(5)] == [(0, 1, 2, 3, 4)] * 5
    assert not any(one.what == "exits" for one in record.members) and last_write(record) > 8


@pytest.mark.parametrize(("reconfig_enabled", "value"), [(False, None), (True, 1)])
def test_two_new_servers_outvote_a_single_one(reconfig_enabled: bool, value: int | None) -> None:
    """The manual's "Dynamic Reconfiguration" warns that joining participants can form a quorum."""
    steps = ["2s write x = 1 at A", "5s add B", "5s add C", "30s read x at B", "30s read x at C"]
    plain = {"policy": "zookeeper", "nodes": 3, "members": 1, "steps": steps}
    story = story_from_dict({**plain, "settings": {"reconfig_enabled": reconfig_enabled}})
    _, *reads = simulate(story.scenario(), 1).history
    assert [(read.type, read.result) for read in reads] == [("ok", value)] * 2


def test_a_server_with_a_wiped_disk_rejoins_and_serves_within_seconds() -> None:
    """Measured: a server that came back without its data served 2.7 s after its start, like one that
    kept it."""
    record = trial("6s wipe A", nodes=3, duration="20s")
    served = [op.invoke / S for op in record.history if op.node == 0 and op.type == "ok"]
    assert max(b - a for a, b in pairwise(sorted(served))) < 3
    assert not any(one.what == "exits" for one in record.members)


def test_a_quorum_of_a_wiped_server_and_a_stale_server_loses_an_acknowledged_write() -> None:
    """B misses a write that A and C took; C forgets it while A is away: B and C are a quorum."""
    steps = (
        *(
            "3s crash-process B",
            "8s write x = 1 at A",
            "12s crash-process A",
            "13s wipe C",
            "14s restart B",
        ),
        "30s read x at B",
    )
    plain = {"policy": "zookeeper", "nodes": 3, "steps": list(steps), "settings": {}}
    record = simulate(story_from_dict(plain).scenario(), 1)
    [write, read] = record.history
    assert write.type == read.type == "ok" and read.result is None
    assert linearizable_register(record.history).status == "invalid"


def test_membership_changes_are_identical_with_and_without_lookahead_windows() -> None:
    steps = ["2s crash-process A", "8s replace A by D", "12s wipe D for 1s"]
    load = {"rate": 10, "keys": 2}
    plain = {"policy": "zookeeper", "nodes": 4, "duration": "15s", "workload": load}
    settings = {"reconfig_enabled": True}
    scenario = story_from_dict({**plain, "steps": steps, "settings": settings}).scenario()
    one, other = simulate(scenario, 3), simulate_in_windows(scenario, 3)
    assert one.digest() == other.digest() and one.members == other.members


@pytest.mark.repeats
@pytest.mark.parametrize(
    "steps",
    [
        ("2s add D", "2.5s crash-process B", "8s restart B"),
        ("1s crash-process B", "2s add D", "8s restart B"),
        ("1s crash-process D", "2s add D", "8s restart D"),
        (
            "2s add D",
            *(f"2.5s crash-process {name}" for name in "ABCD"),
            *(f"8s restart {name}" for name in "ABCD"),
        ),
    ],
)
def test_a_server_that_misses_its_restart_still_gets_the_new_configuration(
    steps: tuple[str, ...],
) -> None:
    record = trial(*steps, duration="14s", restart_pause="1s")
    assert [ensembles(record, node)[-1][1] for node in range(4)] == [(0, 1, 2, 3)] * 4
    assert last_write(record) > 13


def test_the_operator_submits_a_reconfiguration_again_after_a_crash() -> None:
    """The first attempt fails, because A is down and D is not yet synchronized."""
    steps = ("1s crash-process A", "2s add D", "2.5s crash-process C", "3s restart C")
    record = trial(*steps, duration="8s", reconfig_enabled=True)
    [(adopted_s, voters)] = ensembles(record, 2)
    assert adopted_s > 3
    assert voters == (0, 1, 2, 3)
