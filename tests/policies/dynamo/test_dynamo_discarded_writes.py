"""A sibling that a last-write-wins client can no longer read counts as a discarded write."""

import pytest
from support.contention import contended

import capray

SCENARIO = {"policy": "dynamo", "nodes": 5, "settings": {"client": "last-write-wins"}}
PARTITION = {"shape": "0,1|2,3,4", "at": "1s", "for": "8s"}
RESTART = {"kind": "crash-process", "nodes": [0, 1, 2, 3, 4], "at": "30s", "for": "1s"}


@pytest.mark.parametrize("faults", [[PARTITION], [PARTITION, RESTART]])
@pytest.mark.parametrize("client", ["last-write-wins", "merging"])
def test_the_discarded_writes_are_those_that_no_later_read_returns(client, faults):
    keys = [f"k{number}" for number in range(8)]  # Some have no replica on the minority side.
    steps = [("2s", 0, "read"), ("2s", 4, "read"), ("6s", 0, "write"), ("7s", 4, "write")]
    requests = [
        {"at": at, "node": node, "f": f, "key": key, "value": key + at if f == "write" else None}
        for at, node, f in [*steps, ("35s", 2, "read")]
        for key in keys
    ]
    scenario = {**SCENARIO, "settings": {"client": client}, "faults": faults, "duration": "37s"}
    record = capray.simulate(contended({**scenario, "requests": requests, "workload": {"rate": 0}}))
    read = str([op.result for op in record.history if op.invoke >= 35_000_000])
    written = [op.value for op in record.history if op.f == "write" and op.type == "ok"]
    metrics = capray.measure(record)
    assert metrics["discarded_writes"] == sum(value not in read for value in written)
    assert metrics["discarded_writes"] == (0 if client == "merging" else len(keys))
    assert metrics["lost_writes"] == 0


def test_a_write_from_a_slow_clock_overwrites_the_versions_that_it_has_seen():
    skew = {"kind": "skew", "nodes": [0, 1, 2], "offset": "-2s", "at": "1s", "for": "1s"}
    scenario = {**SCENARIO, "faults": [skew], "duration": "3s", "workload": {"total_rate": 40}}
    metrics = capray.measure(capray.simulate(contended(scenario)))
    assert metrics["linearizable"] == "valid"
    assert metrics["stale_reads_ordered"] == 0
    assert metrics["discarded_writes"] == 0


@pytest.mark.parametrize("restarts", [False, True])
def test_a_stand_in_whose_clock_is_set_back_still_overwrites_its_own_write(restarts):
    # Nodes 3 and 4 stand in twice for the replicas of k0, and hand off the first write in between.
    faults = [{"shape": "0,1,2|3,4", "at": at, "for": "8s"} for at in ("1s", "31s")]
    faults.append({"kind": "skew", "nodes": [3], "offset": "60s", "at": "1s", "for": "8s"})
    if restarts:
        faults.append({"kind": "crash-process", "nodes": [3], "at": "25s", "for": "1s"})
    steps = {"2s": None, "6s": "old", "32s": None, "36s": "new", "59s": None}
    requests = [
        {"at": at, "node": 3, "f": "write" if value else "read", "key": "k0", "value": value}
        for at, value in steps.items()
    ]
    settings = {"client": "last-write-wins", "partitioner": "key_number"}
    scenario = {**SCENARIO, "settings": settings, "faults": faults, "duration": "60s"}
    record = capray.simulate(contended({**scenario, "requests": requests, "workload": {"rate": 0}}))
    assert [op.type for op in record.history if op.f == "write"] == ["ok", "ok"]
    assert [op.result for op in record.history if op.invoke == 59_000_000] == ["new"]
    metrics = capray.measure(record)
    assert metrics["stale_reads_ordered_after"] == 0
