"""Patroni's clean shutdown, its switchover and its reaction to a full disk (ha.py, api.py)."""

from itertools import pairwise
from typing import Any

import pytest
from support.contention import contended

from capray import Cluster
from capray.policies.patroni.managed_postgres import TABLE_FULL
from capray.record.record import Record
from capray.simulation.trial import simulate

S = 1_000_000
QUICK = {"ttl": "20s", "loop_wait": "2s", "retry_timeout": "3s"}


def run(*faults: dict[str, Any], seconds: int = 10, nodes: int = 3, **settings: Any) -> Record:
    """Run a trial in which each node's client writes five times per second."""
    scenario = {
        "policy": "patroni",
        "nodes": nodes,
        "settings": {**QUICK, **settings},
        "duration": f"{seconds}s",
        "workload": {"rate": 5, "read_share": 0},
        "faults": [{"at": "3s", **fault} for fault in faults],
    }
    return simulate(contended(scenario), 1)


def outage_s(record: Record) -> float:
    """Return the longest time without an acknowledged write while the clients were writing."""
    writes = [op for op in record.history if op.f == "write"]
    times = sorted(op.complete or 0 for op in writes if op.type == "ok")
    return max(b - a for a, b in pairwise([*times, writes[-1].invoke])) / S


def primaries(record: Record) -> list[int]:
    """Return the nodes that became the primary, in order."""
    return [node for _, node, role in record.roles if role == "leader"]


def lost(record: Record) -> set[Any]:
    """Return the acknowledged values that the last primary has never stored."""
    stored = {version.value for version in record.versions if version.node == primaries(record)[-1]}
    return {op.value for op in record.history if (op.f, op.type) == ("write", "ok")} - stored


def test_stopped_primary_hands_over_without_loss() -> None:
    """patroni/patroni/issues/1255. The old primary then follows without a rewind."""
    record = run({"kind": "stop", "for": "1s"})
    assert primaries(record) in ([0, 1], [0, 2]) and not lost(record)
    assert 1.3 < outage_s(record) < 2.2
    assert record.faults[0].stops[0].caught_up


def test_synchronous_standby_resigns_before_it_stops() -> None:
    """patroni/patroni/issues/3327. A killed standby blocks commits until the next cycle instead."""
    record = run({"kind": "stop", "nodes": [1]}, seconds=14, synchronous_mode=True, loop_wait="10s")
    others = [op for op in record.history if op.node != 1]
    assert all(op.type == "ok" and op.complete - op.invoke < S // 20 for op in others)
    assert record.faults[0].stops[0].exited > 5 * S  # It has waited for the primary's next cycle.


def test_strict_mode_commits_right_after_a_handover() -> None:
    record = run({"kind": "stop"}, synchronous_mode=True, synchronous_mode_strict=True)
    assert primaries(record) == [0, 1] and outage_s(record) < 2.2


def test_key_is_released_while_the_shutdown_waits_for_a_silent_standby() -> None:
    record = run({"kind": "pause", "nodes": [2], "at": "2s"}, {"kind": "stop"}, seconds=13)
    assert primaries(record) == [0, 1] and not lost(record)
    assert record.faults[1].stops[0].exited is None


@pytest.mark.repeats
@pytest.mark.parametrize(("options", "last"), [({"to": 2}, {2}), ({"to": 1}, {1}), ({}, {1, 2})])
def test_switchover_promotes_the_candidate(options: dict[str, int], last: set[int]) -> None:
    record = run({"kind": "switchover", "settings": options}, seconds=6)
    assert primaries(record)[-1] in last and not lost(record)
    assert record.faults[0].until and not record.faults[0].note


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("to", "settings", "why"),
    [
        (0, {}, "the candidate is already the leader"),
        (2, {"synchronous_mode": True}, "no candidate is the synchronous standby"),
        (2, {"standbys": [1]}, "the candidate is no member"),
        (2, {}, "no candidate is running"),
    ],
)
def test_switchover_is_refused(to: int, settings: dict[str, Any], why: str) -> None:
    crash = {"kind": "crash-process", "nodes": [2], "at": "2s"}
    record = run(crash, {"kind": "switchover", "settings": {"to": to}}, seconds=4, **settings)
    assert record.faults[1].note == why and primaries(record) == [0]


@pytest.mark.repeats
@pytest.mark.parametrize(
    "options",
    [{}, {"order": "highest-first", "wait": "port", "switchover_first": True}, {"wait": "4s"}],
)
def test_rolling_restart_finishes_without_loss(options: dict[str, Any]) -> None:
    record = run({"kind": "rolling-restart", "at": "1s", "settings": options}, seconds=18)
    assert record.faults[0].until and not lost(record) and outage_s(record) < 2.2


def test_full_table_fails_writes_without_a_failover() -> None:
    record = run({"kind": "disk-full", "nodes": [0], "for": "22s"}, seconds=27)
    assert primaries(record) == [0] and 22 <= outage_s(record) < 23
    assert {op.error for op in record.history if op.type != "ok"} == {TABLE_FULL}


@pytest.mark.parametrize(("version", "fails_over"), [("4.1.5", True), ("3.0.2", False)])
def test_full_wal_causes_a_failover_only_in_newer_versions(version: str, fails_over: bool) -> None:
    """Version 3.0.2 promotes its own server after each panic (patroni/patroni/issues/2277)."""
    record = run({"kind": "disk-full", "nodes": [0]}, seconds=15, full_disk="wal", version=version)
    assert len(primaries(record)) > 1 and (set(primaries(record)) != {0}) == fails_over
    assert (outage_s(record) < 6) == fails_over


def test_standby_with_a_full_disk_stops_until_space_is_freed() -> None:
    record = run({"kind": "disk-full", "nodes": [1], "for": "4s"}, seconds=14)
    stored_at = [version.at for version in record.versions if version.node == 1]
    assert not any(3.1 * S < at < 7 * S for at in stored_at) and not lost(record)
    assert stored_at[-1] > 13 * S


def test_killed_primary_is_rewound_after_its_isolation() -> None:
    """`recover` asks for the check of divergence whenever the member lacks the leader key."""
    cluster = Cluster("patroni", 3, use_pg_rewind=True, kill_at="2s", **QUICK)
    cluster.advance("1s").partition("0|1,2")
    assert cluster.write(0, "x", "only on the old primary").type == "ok"
    cluster.advance("30s").heal().advance("20s")
    assert cluster.write(1, "x", "new").type == "ok"
    old: Any = cluster.advance("1s").engine.trial.nodes[0].replica  # type: ignore[attr-defined]
    assert old.peek("x") == "new"
