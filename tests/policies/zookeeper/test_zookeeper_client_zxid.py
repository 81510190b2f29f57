"""A server refuses a client that has seen a later zxid (ZooKeeperServer.processConnectRequest)."""

from typing import Any

import pytest
from support.contention import contended

import capray
from capray.policies.zookeeper.client_sessions import DOWN
from capray.policies.zookeeper.replica import ZooKeeper
from capray.simulation.trial import Trial


def last_read(fault: str, writes_afterwards: int) -> tuple[str, Any]:
    """Return the outcome of a remote client's read after the only server's fault and other writes."""
    own = [{"at": f"{n}s", "node": 1, "f": "write", "key": "x", "value": n} for n in (1, 2, 3)]
    others = [
        {"at_us": 6_000_000 + n * 10_000, "node": 0, "f": "write", "key": "y", "value": n + 10}
        for n in range(writes_afterwards)
    ]
    scenario = {
        "policy": "zookeeper",
        "nodes": 1,
        "clients": [{"count": 1}],
        "workload": {"rate": 0},
        "start_time": 0,
        "requests": [*own, *others, {"at": "30s", "node": 1, "f": "read", "key": "x"}],
        "faults": [{"kind": fault, "nodes": [0], "at": "4s", "for": "1s"}],
        "duration": "32s",
    }
    [read] = [op for op in capray.simulate(contended(scenario), seed=0).history if op.f == "read"]
    return read.type, read.result


def test_a_client_reconnects_to_a_server_that_has_kept_its_data() -> None:
    assert last_read("crash-host", 0) == ("ok", 3)


def test_a_client_cannot_reconnect_to_a_server_that_has_lost_its_data() -> None:
    assert last_read("wipe", 0)[0] != "ok"


def test_a_client_gets_a_new_session_once_the_empty_server_has_reached_its_zxid() -> None:
    assert last_read("wipe", 10) == ("ok", None)


@pytest.mark.parametrize(("lead", "connects"), [(0, True), (1, False)])
def test_the_client_on_a_servers_own_node_is_checked_too(lead: int, connects: bool) -> None:
    trial = Trial(contended({"policy": "zookeeper", "nodes": 1, "workload": {"rate": 0}}), 0)
    trial.advance(2_000_000)
    server = trial.nodes[0].replica
    assert isinstance(server, ZooKeeper)
    session = server.clients.sessions[0]
    session.state = DOWN
    session.last_zxid = server.db.last_applied_zxid() + lead
    server.clients.try_server()
    assert (session.state != DOWN) == connects
