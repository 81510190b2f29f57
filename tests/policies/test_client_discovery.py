"""The default clients of a cluster with zones find a promoted node, although they do not list it."""

import pytest

from capray import simulate


def serves_writes_after_switchover(policy, **settings):
    switchover = {"kind": "switchover", "at": "1s", "settings": {"to": 4}}
    scenario = {"policy": policy, "nodes": 6, "zones": 3, "settings": settings}
    record = simulate(scenario | {"faults": [switchover], "duration": "25s", "final_reads": False})
    late = [op for op in record.history if op.f == "write" and op.invoke > 18_000_000]
    return {op.type for op in late} == {"ok"}


@pytest.mark.parametrize("policy", ["mysql", "patroni"])
def test_only_a_given_list_of_hosts_misses_the_primary(policy):
    assert serves_writes_after_switchover(policy)
    assert not serves_writes_after_switchover(policy, client_hosts=[0, 1, 2])
