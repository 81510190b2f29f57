"""A final poll that a deposed leader answers says nothing about its successor's records."""

import pytest
from support.contention import contended

from capray import measure, simulate
from capray.scenario.workload import LEADER


@pytest.mark.parametrize(("acks", "lost"), [("all", 0), ("1", 1)])
def test_only_the_records_of_the_deposed_leader_can_be_lost(acks, lost):
    scenario = {"policy": "kafka", "nodes": 3, "settings": {"acks": acks}, "duration": "65s"}
    scenario |= {
        "workload": {"rate": 0.001, "keys": 1, "arrivals": "even", "deadline": "40s"},
        "quiet": "0s",
    }
    scenario["faults"] = [{"shape": "isolate-leader", "at": "3s"}]
    scenario["requests"] = [
        {"at": f"{second}s", "node": LEADER, "f": "append", "key": "k0", "value": second}
        for second in (1, 5, 22)
    ]
    record = simulate(contended(scenario), 1)
    [deposed] = min(record.faults[0].groups, key=len)
    record.history = [op for op in record.history if not op.final or op.node == deposed]
    *_, last_append, poll = record.history
    assert last_append.type == "ok"
    assert [value for _, value in poll.result] == [1]
    assert measure(record)["lost_writes"] == lost
