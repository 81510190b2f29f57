"""Clean stops, switchovers and wiped members of a MongoDB replica set."""

from itertools import pairwise
from typing import Any

import pytest
from support.contention import contended

from capray.measures.measure import measure
from capray.record.record import Record
from capray.simulation.trial import simulate

S = 1_000_000
STOP = {"kind": "stop", "nodes": [0], "at": "3s"}
CRASH = {"kind": "crash-process", "nodes": [2], "at": "500ms"}


def run(faults: list[Any], seconds: int, rate: int = 2, **settings: Any) -> Record:
    workload = {"rate": rate, "read_share": 0, "arrivals": "even"}
    fields = {"policy": "mongodb", "nodes": 3, "duration": f"{seconds}s", "workload": workload}
    return simulate(contended({**fields, "faults": faults, "settings": settings}), 0)


def leaders(record: Record) -> list[int]:
    return [node for _, node, role in record.roles or () if role == "leader"]


def test_the_driver_reports_no_error_while_the_primary_stops() -> None:
    record = run([STOP], 22)
    operations = [op for op in record.history if op.node != 0 and not op.final]
    assert {op.type for op in operations} == {"ok"}
    times = sorted(op.complete for op in operations)
    assert max(later - earlier for earlier, later in pairwise(times)) < S
    assert leaders(record) == [0, 1]
    assert 18 * S <= record.faults[0].stops[0].exited < 18.1 * S


@pytest.mark.parametrize("settings", [{"version": 4}, {"shutdown_timeout": "200ms"}])
def test_a_short_shutdown_still_hands_over(settings: Any) -> None:
    record = run([STOP], 5, **settings)
    assert record.faults[0].stops[0].exited < 3.5 * S
    assert leaders(record) == [0, 1]


@pytest.mark.parametrize(("first", "expected"), [(False, [0]), (True, [0, 1])])
def test_a_stopping_member_does_not_vote(first: bool, expected: list[int]) -> None:
    assert leaders(run([CRASH, {**STOP, "settings": {"switchover_first": first}}], 6)) == expected


def test_a_switchover_skips_frozen_members() -> None:
    named = {"kind": "switchover", "at": "1s", "settings": {"to": 2}}
    record = run([named, {"kind": "switchover", "at": "20s"}], 22, rate=1)
    assert leaders(record) == [0, 2, 1]
    assert [window.note for window in record.faults] == ["", ""]


@pytest.mark.parametrize(("to", "why"), [(0, "already"), (1, "priority 0"), (2, "not a secondary")])
def test_a_switchover_refuses_a_member_that_cannot_lead(to: int, why: str) -> None:
    named = {"kind": "switchover", "at": "3s", "settings": {"to": to}}
    assert why in run([CRASH, named], 4, priorities=[1, 0, 1]).faults[1].note


@pytest.mark.repeats
@pytest.mark.parametrize("order", ["leader-last", "highest-first"])
@pytest.mark.parametrize("wait", ["caught-up", "port", "1s"])
def test_a_rolling_restart_finishes_and_loses_nothing(order: str, wait: str) -> None:
    fault = {"kind": "rolling-restart", "at": "1s", "settings": {"order": order, "wait": wait}}
    record = run([fault], 16, rate=1, shutdown_timeout="3s")
    assert record.faults[0].until is not None
    assert measure(record)["lost_writes"] == 0


@pytest.mark.parametrize(("wiped", "arbiters"), [([1, 2], []), ([1], [2])])
def test_wiped_members_are_not_elected(wiped: list[int], arbiters: list[int]) -> None:
    crash = {"kind": "crash-process", "nodes": [0], "at": "2s", "for": "30s"}
    wipes = [{"kind": "wipe", "nodes": [node], "at": "3s", "for": "1s"} for node in wiped]
    record = run([crash, *wipes], 50, rate=1, arbiters=arbiters)
    elected = [at for at, _, role in record.roles or () if role == "leader" and at]
    assert min(elected) > 32 * S
    assert measure(record)["lost_writes"] == 0


def test_a_secondary_whose_source_crashes_finds_another_before_its_next_heartbeat() -> None:
    crash = {"kind": "crash-process", "nodes": [1], "at": "2s"}
    record = run(
        [crash],
        4,
        sync_sources=[0, 0, 1],
        heartbeat_interval="1h",
        election_timeout="2h",
        w=1,
        apply_time="700ms",
    )
    assert max(version.at for version in record.versions if version.node == 2) > 3.5 * S


@pytest.mark.repeats
@pytest.mark.parametrize(("seconds", "waiting"), [(20, [0]), (75, [])])
def test_a_priority_takeover_is_pending_until_it_happens(seconds: int, waiting: list[int]) -> None:
    record = run(
        [{"kind": "switchover", "at": "1s"}],
        seconds,
        rate=1,
        priorities=[2, 1],
        election_timeout="5s",
    )
    assert [work.node for work in record.unsettled] == waiting
