"""Changes of leader, and time without one."""

from typing import Any

import msgspec
import pytest
from support.contention import contended

from capray.commands.reproduce import row_differences
from capray.measures.inputs.phases import FaultTimeline
from capray.measures.measure import measure
from capray.measures.service.leaders import leaderless_spans, measure_leaders
from capray.record.record import FaultWindow, MemberEvent, Record
from capray.scenario.partition_shapes import resolve
from capray.simulation.trial import simulate
from capray.simulation.windowed import simulate_in_windows

S = 1_000_000


def trial(
    *roles: tuple[int, int, str], faults: tuple[FaultWindow, ...] = (), nodes: int = 5, **more: Any
) -> Record:
    """A trial of 100 s in which nothing was asked; times are in seconds."""
    told = [(at * S, node, role) for at, node, role in roles]
    return Record(
        policy="x",
        nodes=nodes,
        seed=0,
        scenario="",
        history=[],
        faults=list(faults),
        versions=[],
        placement={},
        counters={},
        end=100 * S,
        roles=told,
        **more,
    )


def cut(shape: str, at: int, until: int, leader: int = 0, nodes: int = 5) -> FaultWindow:
    found = resolve(shape, nodes, leader)
    return FaultWindow(
        kind="partition", at=at * S, until=until * S, groups=found.groups, blocked=found.blocked
    )


def measured(record: Record) -> tuple[int, float, int, float]:
    """Changes and seconds without a leader: in the whole trial, and during its faults."""
    row = measure_leaders(record, FaultTimeline(record.faults, record.nodes))
    return (
        row["leader_changes"],
        row["no_leader_us"] / S,
        row["leader_changes_during"],
        row["no_leader_during_us"] / S,
    )


def test_first_election_counts_as_neither_a_leader_change_nor_leaderless_time() -> None:
    assert measured(trial((3, 1, "leader"))) == (0, 0, 0, 0)


def test_reelection_of_the_same_node_also_counts_as_a_leader_change() -> None:
    told = ((1, 0, "leader"), (10, 0, "follower"), (12, 1, "leader"), (20, 1, "candidate"))
    assert measured(trial(*told, (25, 1, "leader"), (30, 1, "leader"))) == (2, 7, 0, 0)


def test_leader_on_the_minority_side_counts_as_no_leader() -> None:
    """It goes on believing that it leads, until another has been elected and the cut has healed."""
    faults = (cut("leader-minority", 10, 40),)
    told = ((1, 0, "leader"), (13, 3, "leader"), (41, 0, "follower"))
    assert measured(trial(*told, faults=faults)) == (1, 3, 1, 3)
    assert measured(trial((1, 0, "leader"), faults=(cut("majority", 10, 40),))) == (0, 0, 0, 0)


def test_partial_partition_is_leaderless_only_if_the_leader_reaches_no_majority() -> None:
    for shape, seconds in (("quorum-loss", 30), ("bridge-leader-end", 0), ("chain", 30)):
        assert measured(trial((1, 0, "leader"), faults=(cut(shape, 10, 40),)))[1] == seconds
    chain = cut("chain", 10, 40, nodes=3)
    assert measured(trial((1, 0, "leader"), faults=(chain,), nodes=3))[1] == 0


def test_crashed_leader_needs_reelection_but_a_paused_leader_resumes_leading() -> None:
    crash = FaultWindow(kind="crash-process", at=10 * S, until=15 * S, nodes=(0,))
    assert measured(trial((1, 0, "leader"), (17, 0, "leader"), faults=(crash,))) == (1, 7, 0, 5)
    pause = FaultWindow(kind="pause", at=10 * S, until=15 * S, nodes=(0,))
    assert measured(trial((1, 0, "leader"), faults=(pause,))) == (0, 5, 0, 5)
    three = FaultWindow(kind="pause", at=10 * S, until=15 * S, nodes=(1, 2, 3))
    assert measured(trial((1, 0, "leader"), faults=(three,))) == (0, 5, 0, 5)


def test_flapping_partition_is_leaderless_only_while_links_are_down() -> None:
    whole = [(0, 12 * S, 14 * S), (0, 16 * S, 18 * S)]
    record = trial((1, 0, "leader"), faults=(cut("isolate-leader", 10, 18),), whole=whole)
    assert list(leaderless_spans(record)) == [(10 * S, 12 * S), (14 * S, 16 * S)]


def test_whole_trial_is_leaderless_if_no_leader_is_ever_elected() -> None:
    assert measured(trial())[:2] == (0, 100)
    none = msgspec.structs.replace(trial(), roles=None)
    assert set(measure_leaders(none, FaultTimeline([], 5)).values()) == {None}


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize("policy", ["etcd", "zookeeper", "omnipaxos", "redis", "rdbms"])
def test_leader_based_policies_report_leader_changes_and_leaderless_time(policy: str) -> None:
    raw = {"policy": policy, "faults": [{"shape": "leader-minority", "at": "10s", "for": "25s"}]}
    settings = {"down_after": "5s"} if policy == "redis" else {}
    more = {"duration": "45s", "workload": {"rate": 1}, "settings": settings}
    scenario = contended({**raw, **more})
    record = simulate(scenario, 1)
    row = measure(record)
    elects = policy != "rdbms"
    assert row["leader_changes_during"] == elects
    assert 0.5 < row["no_leader_during_us"] / S < (20 if elects else 25.1)
    if not elects:
        assert row["no_leader_during_us"] == 25 * S
    again = simulate_in_windows(scenario, 1)
    assert (again.roles, again.whole) == (record.roles, record.whole)


def test_leader_metrics_are_null_for_a_leaderless_policy() -> None:
    row = measure(simulate(contended({"policy": "abd", "duration": "3s"}), 0))
    assert row["leader_changes"] is None and row["no_leader_us"] is None


def test_results_stored_without_leader_metrics_still_compare_equal() -> None:
    """A column can differ only if both sides have it."""
    old = {"key": "a", "availability": 1.0}
    new = {**old, "leader_changes": 1, "no_leader_during_us": 5}
    assert list(row_differences([old], [new])) == []
    (line,) = row_differences([new], [{**new, "leader_changes": 2}])
    assert (line["column"], line["there"], line["now"]) == ("leader_changes", 1, 2)


@pytest.mark.parametrize(("shape", "seconds"), [("0,3,4|1,2", 10), ("0,1|2,3,4", 0)])
def test_a_leader_needs_a_majority_of_the_voters(shape: str, seconds: int) -> None:
    record = trial((1, 0, "leader"), faults=(cut(shape, 10, 20),), voters=(0, 1, 2))
    assert measured(record)[1] == seconds


def test_the_majority_follows_a_change_of_membership() -> None:
    members = [
        MemberEvent(0, -1, "counts", (0, 1, 2)),
        MemberEvent(14 * S, 0, "counts", (0, 1, 2, 3, 4)),
    ]
    record = trial((1, 0, "leader"), faults=(cut("0,1|2,3,4", 10, 20),), members=members)
    assert list(leaderless_spans(record)) == [(14 * S, 20 * S)]


@pytest.mark.parametrize(("policy", "count"), [("zookeeper", 3), ("mongodb", 7), ("etcd", 0)])
def test_a_record_names_the_voters_of_a_database_with_other_members(
    policy: str, count: int
) -> None:
    settings = {"voters": 3} if policy == "zookeeper" else {}
    scenario = {"policy": policy, "nodes": 9, "settings": settings, "duration": "1s"}
    assert simulate(contended(scenario), 0).voters == tuple(range(count))
