"""Cassandra's clean stop and its reaction to a full disk, after the classes of version 5.0.4."""

from typing import Any

import pytest
from support.steady_writes import S, exit_time_s, longest_gap_s, run

from capray.policies.cassandra.drain import ANNOUNCE_US, FLUSH_US, NO_SPACE
from capray.policies.cassandra.messages import REFUSED
from capray.record.record import Record

DRAIN_S = (ANNOUNCE_US + FLUSH_US) / S
STOP = {"kind": "stop", "at": "1s", "nodes": [1]}
FULL = {**STOP, "kind": "disk-full"}
ISOLATION = {"kind": "partition", "at": "0.5s", "shape": "1|0,2"}


def trial(duration: str, *faults: Any, level: str = "QUORUM", **more: Any) -> Record:
    settings = {"write_consistency": level, **more.pop("settings", {})}
    more = {"workload": {"rate": 4}, "start_time": "1s", **more}
    return run("cassandra", duration, *faults, settings=settings, **more)


def errors(record: Record, node: int, since_s: float, until_s: float) -> set[str | None]:
    during = [op for op in record.history if since_s * S < op.invoke < until_s * S]
    return {op.error for op in during if op.node == node}


def stored(record: Record, node: int) -> set[Any]:
    return {version.value for version in record.versions or () if version.node == node}


@pytest.mark.parametrize(("kind", "error"), [("stop", "UNAVAILABLE"), ("crash-process", "timeout")])
def test_peers_mark_a_stopping_node_as_down_at_once(kind: str, error: str) -> None:
    record = trial("9s", {**STOP, "kind": kind}, level="ALL")
    assert errors(record, 0, 1.1, 7) == {error} and errors(record, 1, 1.1, 7) == {REFUSED}


def test_no_quorum_write_fails_and_hints_reach_the_restarted_node() -> None:
    record = trial("45s", {**STOP, "for": "1s"})
    assert errors(record, 0, 1, 44) == errors(record, 2, 1, 44) == {None}
    assert exit_time_s(record, 0) == DRAIN_S
    missed = {op.value for op in record.history if op.type == "ok" and S < op.invoke < 5 * S}
    assert missed and missed <= stored(record, 1)


def test_drain_waits_for_open_requests() -> None:
    """The last write before the stop times out after 2 s, and the announcement follows it."""
    assert DRAIN_S + 1.7 < exit_time_s(trial("9s", ISOLATION, STOP), 1) <= DRAIN_S + 2.1


def test_driver_lets_open_requests_finish_and_sends_new_ones_elsewhere() -> None:
    more = {
        "clients": [{"rate": 100}],
        "link": "wan-3dc",
        "settings": {"num_tokens": 1, "strategy": "simple"},
    }
    record = trial("3s", STOP, workload={"rate": 0}, **more)
    during = [op for op in record.history if 0.9 * S < op.invoke < 2 * S]
    assert {op.type for op in during} == {"ok"}
    assert any(op.node == 1 and (op.complete or 0) > 1.03 * S for op in during)


@pytest.mark.parametrize(("grace", "survives"), [("30s", True), ("1s", False)])
def test_drain_makes_writes_and_hints_survive_a_power_loss(grace: str, survives: bool) -> None:
    stop = {**STOP, "at": "0.9s", "for": "8s", "settings": {"grace": grace}}
    power_loss = {**STOP, "kind": "crash-host", "at": "8s", "for": "500ms"}
    record = trial("35s", {**ISOLATION, "for": "8s"}, stop, power_loss, level="ONE")
    lone = {op.value for op in record.history if op.node == 1 and 0.5 * S < op.invoke < 0.9 * S}
    assert lone and (lone <= stored(record, 0)) == survives


@pytest.mark.parametrize("sync", ["periodic", "batch"])
def test_full_disk_takes_a_node_out_of_service_for_good(sync: str) -> None:
    record = trial("15s", {**FULL, "for": "2s"}, level="ALL", settings={"commitlog_sync": sync})
    assert not [op for op in record.history if op.type == "ok" and S < op.invoke < 15 * S]
    assert errors(record, 0, 4, 14) == {"UNAVAILABLE"} and errors(record, 1, 2, 14) == {REFUSED}
    assert not [event for event in record.members if event.what == "exits"]


def test_restart_needs_free_space() -> None:
    record = trial("17s", {**FULL, "for": "5s"}, {**STOP, "at": "2s", "for": "1s"}, level="ALL")
    assert [event.why for event in record.members if event.what == "exits"] == [NO_SPACE]
    assert errors(record, 0, 15.5, 16.5) == {None}


@pytest.mark.parametrize(("wait", "has_outage"), [("caught-up", 0), ("port", 0), ("0s", 1)])
def test_rolling_restart_keeps_a_quorum_if_it_waits(wait: str, has_outage: bool) -> None:
    record = trial("46s", {"kind": "rolling-restart", "at": "1s", "settings": {"wait": wait}})
    assert record.faults[0].until and (longest_gap_s(record, 1) > 0.5) == has_outage
