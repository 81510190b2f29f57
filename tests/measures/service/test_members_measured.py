"""How many failures a changing cluster could still take: the arithmetic that people ask about."""

from typing import Any

import pytest

from capray.measures.measure import measure
from capray.measures.service.membership_fault_tolerance import membership_timeline
from capray.record.record import FaultWindow, MemberEvent, Record

S = 1_000_000


def record(faults: list[FaultWindow], *events: MemberEvent, nodes: int = 4) -> Record:
    """A trial of 60 s whose first three nodes are members at first."""
    plain: dict[str, Any] = {"policy": "etcd", "seed": 0, "scenario": "", "history": []}
    first = MemberEvent(0, -1, "counts", (0, 1, 2))
    return Record(
        **plain,
        nodes=nodes,
        faults=faults,
        versions=None,
        placement={},
        counters={},
        end=60 * S,
        members=[first, *events],
    )


def crash(node: int, at: int, until: int | None = None) -> FaultWindow:
    end = None if until is None else until * S
    return FaultWindow(kind="crash-process", at=at * S, until=end, nodes=(node,))


def counts(at: int, node: int, *voters: int) -> MemberEvent:
    return MemberEvent(at * S, node, "counts", voters)


def add(node: int, at: int, note: str = "") -> FaultWindow:
    return FaultWindow(kind="add", at=at * S, until=at * S, nodes=(node,), note=note)


def test_adding_a_fourth_member_while_a_member_is_down_loses_the_quorum() -> None:
    """One of three is dead, a fourth is added and runs 10 s later."""
    seen = record([crash(2, 6), add(3, 10)], counts(10, 0, 0, 1, 2, 3), counts(20, 3, 0, 1, 2, 3))
    told = [
        (one.at // S, len(one.running), len(one.voters), one.spare)
        for one in membership_timeline(seen)
    ]
    assert told == [(0, 3, 3, 1), (6, 2, 3, 0), (10, 2, 4, -1), (20, 3, 4, 0)]
    row = measure(seen)
    assert (row["failures_tolerated"], row["no_quorum_us"], row["catch_up_time_us"]) == (
        -1,
        10 * S,
        10 * S,
    )


def test_removing_the_dead_member_before_adding_a_member_keeps_the_quorum() -> None:
    steps = [crash(2, 6), FaultWindow(kind="remove", at=9 * S, until=9 * S, nodes=(2,)), add(3, 10)]
    seen = record(steps, counts(9, 0, 0, 1), counts(10, 0, 0, 1, 3), counts(11, 3, 0, 1, 3))
    assert [one.spare for one in membership_timeline(seen)] == [1, 0, 0, 0, 1]
    assert measure(seen)["no_quorum_us"] == 0


def test_joining_node_replaying_old_changes_does_not_revert_the_membership() -> None:
    steps = [FaultWindow(kind="remove", at=9 * S, until=9 * S, nodes=(2,)), add(3, 10)]
    late = [counts(9, 1, 0, 1), counts(11, 3, 0, 1), counts(12, 3, 0, 1, 3)]
    seen = record(steps, counts(9, 0, 0, 1), counts(10, 0, 0, 1, 3), *late)
    assert [one.voters for one in membership_timeline(seen)] == [
        (0, 1, 2),
        (0, 1),
        (0, 1, 3),
        (0, 1, 3),
    ]


def test_rejected_joining_node_has_no_catch_up_time() -> None:
    row = measure(record([crash(2, 6), add(3, 10, "etcdserver: unhealthy cluster")]))
    assert (row["failures_tolerated"], row["catch_up_time_us"], row["catch_up_time_censored"]) == (
        0,
        None,
        None,
    )


@pytest.mark.parametrize("size", [0, 1000])
def test_bytes_transferred_to_a_joining_node_are_counted(size: int) -> None:
    moved = MemberEvent(11 * S, 3, "received", size=size)
    row = measure(record([add(3, 10)], counts(10, 0, 0, 1, 2, 3), moved))
    assert (row["moved_bytes"], row["catch_up_time_censored"]) == (size, True)


def test_membership_metrics_are_null_without_membership_changes() -> None:
    still = record([crash(2, 6, 9)])
    still.members = []
    row = measure(still)
    assert row["failures_tolerated"] is row["no_quorum_us"] is row["moved_bytes"] is None
