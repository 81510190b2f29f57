"""Which faults reach clients with `client_placement = "outside"`, and which do not."""

from typing import Any

import pytest
from support.contention import contended

from capray.record.record import Operation, Record
from capray.scenario.scenario import Scenario
from capray.simulation.trial import simulate
from capray.simulation.windowed import simulate_in_windows


def outside(policy: str, fault: dict[str, Any], **fields: Any) -> Scenario:
    """Return a three-node scenario with outside clients and one fault from 1 s to 3 s."""
    workload = {"rate": 8, "client_placement": "outside", "deadline": "300ms"}
    raw = {"policy": policy, "nodes": 3, "workload": workload, "duration": "5s", "quiet": "0s"}
    return contended({**raw, "faults": [{"at": "1s", "for": "2s", **fault}], **fields})


def invoked(record: Record, start_s: float, end_s: float) -> list[Operation]:
    return [op for op in record.history if start_s * 1e6 <= op.invoke < end_s * 1e6]


@pytest.mark.parametrize("policy", ["rdbms", "redis", "postgres", "mongodb"])
def test_no_outside_client_reaches_an_unplugged_primary(policy: str) -> None:
    scenario = outside(policy, {"shape": "unplug", "nodes": [0]})
    record = simulate(scenario, 4)
    assert {op.type == "ok" for op in invoked(record, 1, 2.7)} == {False}
    assert {op.type == "ok" for op in invoked(record, 4, 5)} == {True}
    assert simulate_in_windows(scenario, 4) == record


def test_an_unplugged_replica_does_not_answer_but_the_others_do() -> None:
    record = simulate(outside("crdt", {"shape": "unplug", "nodes": [2]}), 4)
    outcomes = {(op.node, op.type == "ok") for op in invoked(record, 1, 3)}
    assert outcomes == {(0, True), (1, True), (2, False)}


def test_outside_clients_still_reach_an_isolated_server() -> None:
    record = simulate(outside("rdbms", {"shape": "isolate", "nodes": [0]}), 4)
    assert {op.type for op in invoked(record, 1, 3)} == {"ok"}


def test_a_named_client_stays_on_its_own_side_of_a_partition() -> None:
    fault = {"shape": "isolate", "nodes": [2]}
    record = simulate(outside("mongodb", fault, clients=[{"beside": 2}]), 4)
    assert {op.type == "ok" for op in invoked(record, 1, 2.7)} == {False}


def test_a_failover_manager_is_subject_to_the_partition_and_promotes_the_standby() -> None:
    settings = {"standby": 1, "promotion": "automatic", "reconnect_attempts": 1}
    settings |= {"monitor_interval": "200ms"}
    fault = {"shape": "0|1,2", "for": "8s"}
    record = simulate(outside("postgres", fault, settings=settings, duration="9s"), 4)
    assert (1, "leader") in [(node, role) for _, node, role in record.roles or ()]
