"""Clean stops, forced failovers and full disks of Redis with Sentinel."""

from itertools import pairwise
from typing import Any

import pytest
from support.contention import contended

from capray.measures.measure import measure
from capray.policies.redis.replication import MISCONF
from capray.record.record import Record
from capray.simulation.trial import simulate

S = 1_000_000
BOUNCE = {"kind": "stop", "nodes": [0], "at": "2s", "for": "1ms"}


def run(faults: list[Any], seconds: int, requests: Any = (), **settings: Any) -> Record:
    workload = {"rate": 0 if requests else 5, "read_share": 0, "arrivals": "even", "keys": 50}
    fields = {"policy": "redis", "nodes": 3, "duration": f"{seconds}s", "workload": workload}
    fields |= {"faults": faults, "requests": list(requests)}
    return simulate(contended({**fields, "settings": {"down_after": "3s", **settings}}), 0)


def outage_s(record: Record) -> float:
    times = sorted(op.complete for op in record.history if op.type == "ok" and not op.final)
    return max(later - earlier for earlier, later in pairwise(times)) / S


def lost(record: Record) -> int:
    return measure(record)["lost_writes"]


def roles(record: Record, node: int) -> list[str]:
    return [role for _, who, role in record.roles or () if who == node]


def test_a_clean_stop_still_waits_for_down_after() -> None:
    record = run([{**BOUNCE, "for": "7s"}], 26)
    assert 3 < outage_s(record) < 6
    assert "leader" in roles(record, 1) + roles(record, 2)


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("settings", "loses"),
    [({}, False), ({"save": False}, True), ({"save": False, "appendonly": "everysec"}, False)],
)
def test_a_clean_restart_keeps_what_redis_saves(settings: Any, loses: bool) -> None:
    record = run([BOUNCE], 11, **settings)
    assert (lost(record) > 0) == loses
    assert outage_s(record) < 1.5


def test_a_shutdown_waits_ten_seconds_for_a_lagging_replica() -> None:
    record = run([{"kind": "pause", "nodes": [2], "at": "1s", "for": "13s"}, BOUNCE], 15)
    assert 12 * S < record.faults[1].stops[0].exited < 12.4 * S


def test_a_forced_failover_loses_writes_without_an_outage() -> None:
    record = run([{"kind": "switchover", "at": "2s"}], 28)
    assert (record.faults[0].note, roles(record, 0)) == ("", ["leader", "follower"])
    assert outage_s(record) < 0.3
    assert 0 < lost(record) <= 2 * 15


@pytest.mark.parametrize(
    ("faults", "settings", "why"),
    [
        ([{"settings": {"to": 1}}], {}, "cannot name a replica"),
        ([{}], {"replica_priorities": [100, 0, 0]}, "NOGOODSLAVE"),
        ([{}, {"at": "1100ms"}], {}, "INPROG"),
    ],
)
def test_sentinel_refuses_a_failover(faults: list[Any], settings: Any, why: str) -> None:
    switchovers = [{"kind": "switchover", "nodes": [0], "at": "1s", **more} for more in faults]
    assert why in run(switchovers, 2, **settings).faults[-1].note


@pytest.mark.repeats
@pytest.mark.parametrize("order", ["leader-last", "highest-first"])
@pytest.mark.parametrize("wait", ["caught-up", "port", "1s"])
def test_a_rolling_restart_finishes_and_loses_nothing(order: str, wait: str) -> None:
    fault = {"kind": "rolling-restart", "at": "1s", "settings": {"order": order, "wait": wait}}
    record = run([fault], 8)
    assert record.faults[0].until is not None
    assert lost(record) == 0


def test_a_primary_with_a_full_disk_serves_reads_and_keeps_its_old_data() -> None:
    steps = [(1, 1, 1), (3, 1, 2), (4, 1, 3), (5, 1, None), (10, 1, 4)]
    requests = [
        {"at": f"{at}s", "node": node, "f": "write" if value else "read", "value": value}
        for at, node, value in steps
    ]
    full = {"kind": "disk-full", "nodes": [0], "at": "2s"}
    record = run([full], 40, requests, appendonly="everysec")
    operations = sorted((op for op in record.history if not op.final), key=lambda op: op.invoke)
    assert [op.type for op in operations] == ["ok", "ok", "fail", "ok", "ok"]
    assert (operations[2].error, operations[3].result) == (MISCONF, 2)
    assert roles(record, 0) == ["leader", "follower"]
    assert [version.value for version in record.versions if version.node == 0] == [1, 2]


@pytest.mark.repeats
@pytest.mark.parametrize(("node", "appendonly"), [(0, "always"), (1, "always"), (1, "everysec")])
def test_a_fatal_disk_error_ends_redis_until_the_disk_has_room(node: int, appendonly: str) -> None:
    full = {"kind": "disk-full", "nodes": [node], "at": "1s", "for": "1s"}
    record = run([full], 11, appendonly=appendonly)
    first, down, restarted = roles(record, node)
    assert (down, restarted, lost(record)) == ("down", first, 0)


def test_redis_does_not_exit_if_it_cannot_save() -> None:
    record = run([{"kind": "disk-full", "nodes": [0], "at": "1s"}, BOUNCE], 6)
    assert record.faults[1].stops[0].exited is None
    assert outage_s(record) < 1.5
