"""Kafka's controlled shutdown, clean-shutdown marker, resignation and switchover."""

from itertools import pairwise
from typing import Any

import pytest
from support.contention import contended
from support.fixed_choices import FIXED_KAFKA

from capray.measures.measure import measure
from capray.record.record import Record
from capray.simulation.trial import Trial

S = 1_000_000


def run(duration: str, *faults: dict[str, Any], **settings: Any) -> tuple[Record, list[Any]]:
    """Return a trial with one topic partition, which node 0 leads, and the final replicas."""
    workload = {"rate": 2, "read_share": 0, "arrivals": "even", "keys": 1}
    fields = {"policy": "kafka", "nodes": 3, "duration": duration, "workload": workload}
    fields |= {"quiet": "1s", "start_time": "100ms", "faults": list(faults)}
    fields |= {"nodes": settings.pop("nodes", 3)}
    trial = Trial(
        contended(
            {**fields, "settings": {**FIXED_KAFKA, "start": "1s", "start_jitter": "0s", **settings}}
        ),
        0,
    )
    trial.advance(trial.scenario.end_us)
    return trial.build_record(), [node.replica for node in trial.nodes]


def stop(at: str, node: int, **more: Any) -> dict[str, Any]:
    return {"kind": "stop", "at": at, "nodes": [node], **more}


def times(record: Record, fault: int = 0) -> Any:
    [stopped] = record.faults[fault].stops or ()
    return stopped


def longest_gap_s(record: Record) -> float:
    acks = sorted(op.complete or 0 for op in record.history if op.type == "ok" and not op.final)
    last_request = max(op.invoke for op in record.history if not op.final)
    return max(b - a for a, b in pairwise([*acks, last_request])) / S


def test_leadership_moves_before_the_broker_exits() -> None:
    """This is the report confluent-kafka-python 51, in which the session timeout plays no part."""
    record, _ = run("8s", stop("2s", 0))
    [elected_at] = [at for at, node, role in record.roles or () if (node, role) == (1, "leader")]
    assert elected_at < 2.1 * S
    assert 4 * S < times(record).exited < 5 * S  # It waited for the other brokers' heartbeats.
    assert all(op.type == "ok" for op in record.history if op.node != 0 and not op.final)
    assert measure(record)["lost_writes"] == 0


def test_a_broker_that_leads_nothing_waits_for_no_heartbeat() -> None:
    record, replicas = run("4s", stop("2s", 1))
    assert times(record).exited < 3 * S
    assert replicas[0].image.partitions["k0"].isr == (0, 2)


@pytest.mark.extended
def test_a_broker_without_a_controller_stops_after_five_minutes() -> None:
    down = {"kind": "crash-process", "at": "1s", "nodes": [2]}
    record, _ = run("303s", down, stop("2s", 0), controllers=[2], delivery_timeout="31s")
    assert 302 * S < times(record, 1).exited < 303 * S


@pytest.mark.parametrize("nodes", [3, 5])
def test_the_active_controller_resigns_without_a_fetch_timeout(nodes: int) -> None:
    record, replicas = run("2500ms", stop("2s", nodes - 1), nodes=nodes)
    assert times(record).exited < 3.2 * S
    assert sum(replica.controller.image is not None for replica in replicas[:-1]) == 1


@pytest.mark.parametrize(("kind", "stays_eligible"), [("stop", True), ("crash-process", False)])
def test_only_a_clean_shutdown_keeps_a_replica_eligible(kind: str, stays_eligible: bool) -> None:
    """Node 1 leaves the ISR first. It may replace the last leader only if its log is complete."""
    first = {"kind": kind, "at": "1s", "for": "8s", "nodes": [1]}
    last = {"kind": "crash-process", "at": "5s", "nodes": [0]}
    settings = {"controllers": [2], "min_insync_replicas": 2, "broker_session_timeout": "3s"}
    _, replicas = run("12s", first, last, **settings)
    assert replicas[2].image.partitions["k0"].leader == (1 if stays_eligible else -1)


def test_a_stopped_broker_has_synced_its_log() -> None:
    power_loss = {"kind": "crash-host", "at": "6s", "for": "1s", "nodes": [0]}
    record, replicas = run(
        "9s", stop("2s", 0, **{"for": "5s"}), power_loss, default_replication_factor=1
    )
    acknowledged = {op.value for op in record.history if op.type == "ok" and op.f == "append"}
    assert acknowledged and acknowledged <= set(replicas[0].peek("k0"))


def test_two_voters_elect_a_leader_after_both_have_resigned() -> None:
    short = {"broker_heartbeat_interval": "500ms", "broker_session_timeout": "2s"}
    faults = stop("1s", 1, **{"for": "7s"}), stop("1853ms", 0, **{"for": "1s"})
    record, _ = run("20s", *faults, nodes=2, **short)
    assert times(record, 0).caught_up and times(record, 1).caught_up


@pytest.mark.parametrize(("settings", "replicas"), [({}, (1, 0, 2)), ({"to": 2}, (2, 0, 1))])
def test_a_switchover_outlasts_the_periodic_election(
    settings: dict[str, int], replicas: tuple[int, ...]
) -> None:
    switchover = {"kind": "switchover", "at": "1s", "settings": settings}
    record, nodes = run("4s", switchover, leader_imbalance_check_interval="2s")
    partition = nodes[0].image.partitions["k0"]
    assert (record.faults[0].note, partition.replicas, partition.leader) == (
        "",
        replicas,
        replicas[0],
    )


@pytest.mark.parametrize(
    ("to", "copies", "note"),
    [
        (1, 3, "the controller answered PREFERRED_LEADER_NOT_AVAILABLE"),
        (2, 2, "node 2 has no replica of k0"),
        (None, 2, "k0 has no other in-sync replica"),
        (0, 3, "node 0 already leads"),
    ],
)
def test_a_switchover_needs_an_in_sync_replica(to: int | None, copies: int, note: str) -> None:
    switchover = {"kind": "switchover", "at": "2s", "settings": {} if to is None else {"to": to}}
    record, nodes = run("3s", stop("1s", 1), switchover, default_replication_factor=copies)
    assert (record.faults[1].note, nodes[0].image.partitions["k0"].leader) == (note, 0)


@pytest.mark.parametrize(
    "settings", [{}, {"order": "highest-first", "wait": "port", "switchover_first": True}]
)
def test_a_rolling_restart_finishes_without_loss(settings: dict[str, Any]) -> None:
    record, _ = run("32s", {"kind": "rolling-restart", "at": "1s", "settings": settings})
    assert record.faults[0].until and [fault.note for fault in record.faults] == [""] * 4
    assert measure(record)["lost_writes"] == 0 and longest_gap_s(record) < 2


def test_without_a_controlled_shutdown_leadership_moves_when_the_session_expires() -> None:
    record, _ = run("13s", stop("2s", 0), controlled_shutdown_enable=False)
    [elected_at] = [at for at, node, role in record.roles or () if (node, role) == (1, "leader")]
    assert times(record).exited < 3 * S
    assert elected_at > 9 * S


def test_a_new_controller_gives_a_crashed_and_fenced_broker_no_session() -> None:
    crash = {"kind": "crash-process", "at": "1s", "nodes": [0]}
    _, replicas = run("8s", crash, stop("6s", 4), nodes=5, broker_session_timeout="3s")
    [active] = [it.controller for it in replicas[1:4] if it.controller.image is not None]
    assert set(active.heard) == {1, 2, 3}


def test_two_voters_elect_a_leader_after_the_resigned_controller_has_crashed() -> None:
    crash = {"kind": "crash-process", "for": "5s"}
    gone = {"kind": "crash-process", "at": "5s", "nodes": [0]}
    crashes = {**crash, "at": "12s", "nodes": [1]}, {**crash, "at": "15.3s", "nodes": [2]}
    _, replicas = run("32s", gone, *crashes)
    assert sum(replica.controller.image is not None for replica in replicas[1:]) == 1


@pytest.mark.parametrize(("acks", "is_pending"), [(1, True), ("all", False)])
def test_the_preferred_election_is_pending_if_it_can_lose_records(
    acks: int | str, is_pending: bool
) -> None:
    _, replicas = run("18s", stop("1s", 0, **{"for": "1s"}), acks=acks)
    assert [bool(replica.pending_work()) for replica in replicas] == [False, is_pending, False]
