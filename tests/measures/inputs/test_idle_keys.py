"""Keys that no request touches are measured once, and still count in the divergence."""

import pytest
from support.contention import contended

import capray
from capray.measures.inputs import replica_version_intervals
from capray.measures.inputs.replica_version_intervals import KeyVersions, build_key_versions


@pytest.mark.parametrize("policy", ["cassandra", "mysql"])
def test_the_metrics_equal_those_of_measuring_every_key(
    policy: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    faults = [
        {"shape": "0,1|rest", "at": "1s", "for": "3s"},
        {"kind": "crash-host", "nodes": [2], "at": "2s", "for": "1s"},
    ]
    scenario = {"policy": policy, "nodes": 5, "faults": faults, "duration": "5s"}
    if (
        policy == "cassandra"
    ):  # Idle keys are grouped by their replicas, and one token gives 5 groups.
        scenario["settings"] = {"num_tokens": 1}
    load = {"workload": {"rate": 4, "keys": 500}, "final_reads": False}
    record = capray.simulate(contended(scenario | load), seed=1)
    keys = build_key_versions(record) or {}
    assert len(keys) <= len({op.key for op in record.history}) + 5
    assert sum(holdings.key_count for holdings in keys.values()) == 500
    row = capray.measure(record)
    assert row["divergence_area"] > 0

    monkeypatch.setattr(
        replica_version_intervals,
        "_placed_keys",
        lambda record: {key: KeyVersions(nodes) for key, nodes in record.placement.items()},
    )
    assert capray.measure(record) == row
