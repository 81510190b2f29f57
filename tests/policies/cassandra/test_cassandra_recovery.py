"""Cassandra's recovery from restarts during membership changes, and the work that it reports."""

from typing import Any

import pytest
from support.steady_writes import run

from capray.policies.cassandra.replica import Cassandra
from capray.policies.cassandra.settings import CassandraSettings
from capray.record.record import Record
from capray.replica import Stream


def fault(kind: str, node: int, at_s: float, for_s: float = 0, **more: Any) -> dict[str, Any]:
    return {"kind": kind, "nodes": [node], "at": f"{at_s}s", "for": f"{for_s}s", **more}


def trial(duration: str, *faults: dict[str, Any], nodes: int = 4) -> Record:
    fields = {"settings": {"ring_delay": "5s"}, "workload": {"rate": 0.5}, "start_time": "0s"}
    return run("cassandra", duration, *faults, nodes=nodes, **fields)


def final_members(record: Record) -> tuple[int, ...]:
    return [event.voters for event in record.members if event.what == "counts"][-1]


@pytest.mark.repeats
@pytest.mark.parametrize(
    "crashes",
    [
        [fault("crash-process", 3, 10, 1)],
        [fault("crash-host", 3, 4.1, 1), fault("crash-host", 0, 4.1, 1)],
        [fault("crash-host", 3, 2, 10)],
        [fault("crash-host", 3, 2, 10), fault("crash-process", 0, 5, 12)],
    ],
)
def test_a_replacement_survives_restarts(crashes: list[dict[str, Any]]) -> None:
    record = trial("90s", fault("crash-host", 1, 1), fault("replace", 1, 4, by=3), *crashes)
    assert final_members(record) == (0, 2, 3)


def test_a_decommission_continues_after_a_restart() -> None:
    record = trial("20s", fault("remove", 1, 1), fault("crash-process", 1, 3, 1))
    assert final_members(record) == (0, 2, 3)


@pytest.mark.extended
@pytest.mark.parametrize(("node", "at_s"), [(0, 5), (0, 30.1), (2, 29)])
def test_the_removal_of_a_dead_node_continues_after_a_restart(node: int, at_s: float) -> None:
    removal = fault("remove", 1, 4 if at_s < 10 else 30)
    record = trial(
        "100s", fault("crash-host", 1, 1), removal, fault("crash-process", node, at_s, 2)
    )
    assert final_members(record) == (0, 2, 3)


def test_a_finished_removal_spreads_although_its_coordinator_crashes_at_once() -> None:
    faults = fault("crash-host", 1, 1), fault("remove", 1, 30), fault("crash-process", 0, 30.01, 2)
    record = trial("40s", *faults, nodes=3)
    assert {event.node for event in record.members if event.voters == (0, 2)} == {0, 2}


def test_a_refused_decommission_does_not_remove_the_node_when_it_fails_later() -> None:
    record = trial("40s", fault("remove", 1, 1), fault("crash-host", 1, 3), nodes=3)
    assert final_members(record) == (0, 1, 2)


def test_a_restarted_node_does_not_wait_for_a_former_member() -> None:
    record = trial("35s", fault("remove", 1, 1), fault("stop", 0, 15, 1))
    [stop] = record.faults[1].stops or ()
    assert stop.caught_up is not None


def test_a_new_process_repeats_no_request_number() -> None:
    first, second = (Cassandra(0, 3, CassandraSettings(), Stream(0, "node", 0)) for _ in range(2))
    first.on_start()
    second.on_restart([("generation", 1)])
    assert second.new_id() > max(first.new_id() for _ in range(1000))


@pytest.mark.parametrize(("kind", "remedy"), [("disk-full", "restart it"), ("wipe", "replace it")])
def test_a_node_that_needs_an_operator_names_the_remedy(kind: str, remedy: str) -> None:
    record = trial("40s", fault(kind, 1, 1, 5), nodes=3)
    [work] = [work for work in record.unsettled if work.remedy]
    assert work.node == 1
    assert remedy in work.remedy
