"""redis-py with Sentinel: when a client leaves a server, where it goes next, what a silent Sentinel
costs. redis/sentinel.py, redis/client.py, redis/connection.py of the versions named."""

from typing import Any

import pytest
from support.contention import contended

from capray.record.record import Record
from capray.simulation.trial import simulate

S = 1_000_000
DIES = {"kind": "crash-host", "nodes": [0], "at": "10s"}


def trial(faults: list[Any], *, seconds: int = 60, nodes: int = 3, **more: Any) -> Record:
    settings = {"settings": {"down_after": "3s"}, "workload": {"rate": 4}}
    scenario = {"policy": "redis", "nodes": nodes, "duration": f"{seconds}s", **settings, **more}
    return simulate(contended({**scenario, "faults": faults}), seed=3)


def clients(count: int, **settings: Any) -> dict[str, Any]:
    return {"clients": [{"name": "app", "count": count, "settings": settings}]}


def back(record: Record, after_s: int, f: str = "write") -> list[float]:
    """When each client was first answered after this instant, seconds."""
    first: dict[int | None, float] = {}
    for op in record.history:
        if op.f == f and op.type == "ok" and op.invoke > after_s * S and not op.final:
            first.setdefault(op.session, op.complete / S)
    return sorted(first.values())


@pytest.mark.parametrize("deadline", ["300ms", "1s", "4s"])
def test_client_leaves_a_dead_primary_even_with_a_short_request_deadline(deadline: str) -> None:
    """connection.py, read_response: a time-out ends in disconnect(); the next command connects
    anew, and asks Sentinel for the address. Commands come every 5 s, once the new primary is there.
    """
    workload = {"rate": 0, "deadline": deadline}
    writes = [
        {"at": f"{at}s", "node": 3, "f": "write", "key": "x", "value": at} for at in (8, 25, 30, 35)
    ]
    record = trial([{**DIES, "for": "40s"}], workload=workload, requests=writes, **clients(1))
    assert [op.type for op in record.history if op.f == "write"] == ["ok", "info", "ok", "ok"]


@pytest.mark.extended
def test_client_skips_a_sentinel_that_considers_the_primary_down() -> None:
    """check_master_state. The one that is cut off never hears of the new primary."""
    alone = {"shape": "isolate", "nodes": [4], "at": "10s", "for": "45s"}
    record = trial([{**DIES, "for": "45s"}, alone], nodes=5, **clients(8))
    assert len(back(record, 25)) == 8 and max(back(record, 25)) < 30


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("version", "least", "most"),
    [("5", 5, 12), ("7", 36, 60), ("8", 580, 630)],
)
def test_outage_from_an_unresponsive_sentinel_depends_on_the_redis_py_version(
    version: str, least: int, most: int
) -> None:
    """client.py, Redis.__init__, `retry`. Measured, where a connection stood: 1 s with 5.2.1, 36 to
    52 s with 6.4.0 and 7.4.1, 600 s with 8.1.0; until 5 s after the crash there is no primary."""
    crash = {**DIES, "for": f"{most + 5}s"}
    workload = {"rate": 0.5, "read_share": 0.0}
    record = trial([crash], seconds=most + 20, workload=workload, **clients(6, version=version))
    assert least < max(back(record, 11)) - 10 < most


def test_reads_stick_to_a_replica_until_that_replica_goes_down() -> None:
    """slave_for: one connection; rotate_slaves and filter_slaves at the next."""
    crash = {"kind": "crash-host", "nodes": [2], "at": "20s", "for": "35s"}
    record = trial([crash], **clients(4, reads="replica"))
    reads = [op for op in record.history if op.f == "read" and not op.final]
    early = {(op.session, op.node) for op in reads if op.type == "ok" and op.invoke < 20 * S}
    assert len(early) == 4 and {node for _, node in early} == {1, 2}
    late = [(op.type, op.node) for op in reads if 25 * S < op.invoke < 55 * S]
    assert late and set(late) == {("ok", 1)}


def test_reads_fall_back_to_the_primary_if_no_replica_is_left() -> None:
    """rotate_slaves: "Fallback to the master connection"."""
    crash = {"kind": "crash-process", "nodes": [1], "at": "20s", "for": "30s"}
    record = trial([crash], nodes=2, **clients(2, reads="replica"))
    late = [op for op in record.history if op.f == "read" and 25 * S < op.invoke < 49 * S]
    assert late and {(op.type, op.node) for op in late} == {("ok", 0)}
