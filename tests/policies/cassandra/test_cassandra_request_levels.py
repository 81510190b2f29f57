"""A single request can name every consistency level that Cassandra accepts for its operation."""

import pytest
from support.contention import contended

import capray


def outcomes(settings, *requests):
    """Send each pair of operation and level to node 1, after it has marked node 0 down."""
    scenario = {
        "policy": "cassandra",
        "nodes": 2,
        "settings": {"replication_factor": 1, **settings},
        "workload": {"rate": 0},
        "faults": [{"kind": "crash-process", "nodes": [0], "at": "1s", "for": "50s"}],
        "final_reads": False,
        "requests": [
            {"at": f"{40 + at}s", "node": 1, "f": f, "key": "x", "level": level}
            | ({"value": at} if f == "write" else {})
            for at, (f, level) in enumerate(requests)
        ],
    }
    return [operation.type for operation in capray.simulate(contended(scenario)).history]


def test_a_hint_is_enough_only_at_any():
    assert outcomes({}, ("write", "ONE"), ("write", "ANY")) == ["fail", "ok"]


@pytest.mark.parametrize("f", ["read", "write"])
def test_each_quorum_needs_the_other_data_centre(f):
    settings = {"strategy": "network_topology", "datacenters": 2}
    assert outcomes(settings, (f, "LOCAL_QUORUM"), (f, "EACH_QUORUM")) == ["ok", "fail"]


def test_a_read_cannot_use_any():
    with pytest.raises(capray.InputError, match="level: 'ANY' is not accepted"):
        outcomes({}, ("read", "ANY"))


def test_only_a_workload_without_reads_can_use_any():
    scenario = {"policy": "cassandra", "nodes": 2, "duration": "1s"}
    levels = {"levels": {"ANY": 1}}
    assert capray.simulate(contended(scenario | {"workload": levels | {"read_share": 0}})).history
    with pytest.raises(capray.InputError, match="levels: 'ANY' is not accepted"):
        capray.simulate(scenario | {"workload": levels})
