"""MySQL's clean shutdown and switchovers, in a group and with a source."""

from typing import Any

import pytest
from support.steady_writes import S, exit_time_s, longest_gap_s, run

from capray.measures.measure import measure
from capray.record.record import Record

SWITCHOVER = {"kind": "switchover", "at": "2s"}


def trial(
    mode: str, duration: str, *faults: dict[str, Any], rate: float = 2, **more: Any
) -> Record:
    settings = {"replication": mode, **more.pop("settings", {})}
    fields = {"settings": settings, "workload": {"rate": rate}, "quiet": "1s", **more}
    return run("mysql", duration, *faults, **fields)


def fault(kind: str, at: str, *nodes: int, lasts: str = "", **settings: Any) -> dict[str, Any]:
    optional = {"for": lasts, "settings": settings}
    return {
        "kind": kind,
        "at": at,
        "nodes": list(nodes),
        **{k: v for k, v in optional.items() if v},
    }


def leaders(record: Record) -> list[int]:
    return [node for _, node, role in record.roles or () if role == "leader"]


def test_a_primary_waits_for_the_commits_that_follow_its_leave() -> None:
    """Real servers (8.4.2) exited after 56.9 to 57.1 s, and writes paused for 1.2 to 1.4 s."""
    record = trial("group", "9s", fault("stop", "2s", 0), rate=5, quiet="51s")
    assert 56 < exit_time_s(record, 0) < 57.5
    acks = [op.complete or 0 for op in record.history if op.type == "ok" and op.f == "write"]
    assert 3 * S < min(at for at in acks if at > 2.1 * S) < 3.6 * S
    assert leaders(record) == [0, 1] and measure(record)["lost_writes"] == 0


def test_the_last_of_three_members_keeps_its_quorum() -> None:
    """This is the report oracle/mysql-operator 140. After two crashes, the group would block."""
    record = trial("group", "12s", fault("stop", "2s", 0, 1))
    assert leaders(record)[-1] == 2 and longest_gap_s(record, 6) < 1
    assert measure(record)["lost_writes"] == 0


def test_a_group_that_all_members_have_left_stays_down() -> None:
    record = trial("group", "15s", fault("stop", "2s", 0, 1, 2, lasts="1s", grace="7s"))
    stops = record.faults[0].stops or ()
    assert [(bool(stop.port_open), stop.caught_up) for stop in stops] == [(True, None)] * 3
    assert longest_gap_s(record, 3) > 11 and measure(record)["lost_writes"] == 0


def test_a_member_without_a_majority_gives_up_leaving() -> None:
    record = trial("group", "36s", fault("crash-process", "1s", 0, 1), fault("stop", "2s", 2))
    assert 32 < exit_time_s(record, 1) < 33


@pytest.mark.parametrize(
    ("mode", "node", "exit_s"), [("none", 0, 2), ("async", 1, 2), ("async", 0, 10), ("group", 1, 5)]
)
def test_the_time_to_exit_depends_on_the_role(mode: str, node: int, exit_s: int) -> None:
    assert int(exit_time_s(trial(mode, "13s", fault("stop", "2s", node)), 0)) == exit_s


@pytest.mark.parametrize("kind", ["stop", "crash-process"])
def test_a_single_server_commits_after_a_restart(kind: str) -> None:
    assert longest_gap_s(trial("none", "8s", fault(kind, "2s", 0, lasts="1s")), 6) < 1


def test_a_stop_syncs_lazily_synced_commits() -> None:
    faults = fault("stop", "1900ms", 0, lasts="4s"), fault("crash-host", "5s", 0, lasts="500ms")
    record = trial("none", "8s", *faults, settings={"sync_binlog": 0})
    assert measure(record)["lost_writes"] == 0


@pytest.mark.parametrize(("kind", "loses"), [("stop", False), ("crash-host", True)])
def test_lagging_replicas_get_the_log_of_a_stopped_source(kind: str, loses: bool) -> None:
    cut = {"shape": "0|1,2", "at": "1s", "for": "1500ms"}
    record = trial("async", "14s", cut, fault(kind, "2s", 0), settings={"promote_after": "10s"})
    assert leaders(record) == [0, 1] and bool(measure(record)["lost_writes"]) == loses


@pytest.mark.parametrize("mode", ["group", "async", "semisync"])
def test_switchovers_lose_nothing(mode: str) -> None:
    record = trial(mode, "6s", SWITCHOVER, {**SWITCHOVER, "at": "4s", "settings": {"to": 2}})
    assert leaders(record) == [0, 1, 2] and [each.note for each in record.faults] == ["", ""]
    assert measure(record)["lost_writes"] == 0 and longest_gap_s(record, 1) < 1


@pytest.mark.parametrize(
    ("mode", "before", "to", "note"),
    [
        ("none", fault("crash-process", "1s", 1), 1, "a single server has no replica"),
        ("group", fault("crash-process", "1s", 1), 2, "a member is unreachable"),
        ("group", fault("stop", "1s", 1), 1, "node 1 is not a member of the group"),
        ("group", fault("stop", "1s", 1), 0, "node 0 is already the primary"),
        ("async", fault("stop", "1s", 1), 1, "node 1 is not replicating"),
        ("async", fault("stop", "1s", 2), 1, "the failover tool on the last node did not respond"),
    ],
)
def test_a_switchover_is_refused(mode: str, before: dict[str, Any], to: int, note: str) -> None:
    record = trial(mode, "10s", before, fault("switchover", "8s", 0, to=to), rate=0.5)
    assert (record.faults[1].note, leaders(record)) == (note, [0])


def test_a_source_becomes_writable_again_if_its_candidate_lags() -> None:
    cut = {"shape": "0,2|1", "at": "2450ms", "for": "23s"}
    slow = {"latency": {"shape": "constant", "value": "100ms"}}
    record = trial("async", "26s", cut, fault("switchover", "1700ms", 0, to=1), link=slow)
    assert record.faults[0].note == "the new source was not ready within 20 s"
    assert leaders(record) == [0, 0] and longest_gap_s(record, 24) < 1


@pytest.mark.parametrize(("mode", "duration"), [("group", "34s"), ("semisync", "15s")])
def test_a_rolling_restart_with_a_switchover_finishes(mode: str, duration: str) -> None:
    restart = {"kind": "rolling-restart", "at": "1s", "settings": {"switchover_first": True}}
    record = trial(mode, duration, restart)
    assert record.faults[0].until and [each.note for each in record.faults] == [""] * 4
    assert measure(record)["lost_writes"] == 0 and longest_gap_s(record, 1) < 2.5


def test_a_stopping_primary_refuses_its_waiting_connections() -> None:
    settings = {"replication": "group", "client_timeout": "10s"}
    load = {"rate": 5, "deadline": "10s"}
    stop = fault("stop", "2s", 0)
    record = run("mysql", "20s", stop, settings=settings, workload=load, quiet="1s")
    assert measure(record)["availability"] > 0.95
