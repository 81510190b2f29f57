"""A broker's role follows the first topic partition, as in a trial on real servers."""

import pytest
from support.contention import contended
from support.fixed_choices import FIXED_KAFKA

import capray


@pytest.mark.repeats
@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize(("nodes", "keys"), [(3, 5), (3, 1), (5, 20)])
def test_one_failover_is_one_leader_change_with_any_number_of_topic_partitions(nodes, keys, seed):
    crash = {"kind": "crash-process", "nodes": [0], "at": "1s", "for": "12s"}
    fields = {"nodes": nodes, "workload": {"keys": keys, "rate": 1}, "faults": [crash]}
    fields["settings"] = FIXED_KAFKA
    record = capray.simulate(contended({"policy": "kafka", "duration": "22s", **fields}), seed)
    assert capray.measure(record)["leader_changes"] == 1
    roles = {node: role for _, node, role in record.roles}
    assert [node for node, role in roles.items() if role == "leader"] == [1]  # k0 is on 0, 1 and 2.
