"""Clients on machines of their own: where they stand, whom they reach, what the history says."""

import pytest
from support.contention import contended

from capray.errors import InputError
from capray.scenario.partition_shapes import resolve
from capray.scenario.remote_clients import OUTSIDE, SIDES, blocked_links_with_clients
from capray.scenario.scenario import from_dict
from capray.simulation.trial import simulate
from capray.simulation.windowed import simulate_in_windows

CUT = {"shape": "0,4|1,2,3", "at": "4s", "for": "4s"}
TWO_GROUPS = [{"name": "out", "count": 2}, {"name": "near", "beside": 0, "count": 2}]


def trial(policy="etcd", clients=TWO_GROUPS, **more):
    return {
        "policy": policy,
        "nodes": 5,
        "duration": "10s",
        "clients": clients,
        "faults": [CUT],
        **more,
    }


def links(cut, beside, nodes=2):
    """Whom each client does not reach."""
    blocked = blocked_links_with_clients(cut, beside, nodes)
    assert {(b, a) for a, b in blocked} == set(blocked)
    return [{b for a, b in blocked if a == nodes + client} for client in range(len(beside))]


def test_partition_affects_only_clients_placed_on_a_side():
    assert links(resolve("0|1", 2, 0), (0, OUTSIDE)) == [{1}, set()]


def test_client_can_be_placed_on_the_minority_or_majority_side():
    sides = SIDES["minority"], SIDES["majority"]
    assert links(resolve("0,4|1,2,3", 5, 0), sides, 5) == [{1, 2, 3}, {0, 4}]


def test_unplugged_server_or_client_loses_all_of_its_links():
    assert links(resolve("unplug", 3, 1), (0, OUTSIDE), 3) == [{1}, {1}]  # the leader's machine
    assert links(resolve("unplug", 3, 1, (3,)), (0, OUTSIDE), 3) == [{0, 1, 2}, set()]


def test_outside_clients_succeed_during_a_partition_and_minority_side_clients_fail():
    during = [op for op in simulate(trial(), 1).history if 4_500_000 < op.invoke < 7_900_000]
    asked = {
        name: {op.node for op in during if op.session in who and op.type == "ok"}
        for name, who in (("out", (0, 1)), ("near", (2, 3)))
    }
    assert asked == {"out": {1, 2, 3}, "near": set()}


@pytest.mark.repeats
@pytest.mark.parametrize("policy", ["abd", "cassandra", "etcd", "redis", "zookeeper"])
def test_remote_clients_give_the_same_digest_with_lookahead_windows(policy):
    scenario = contended(trial(policy, workload={"rate": 5}))
    assert simulate(scenario, 3).digest() == simulate_in_windows(scenario, 3).digest()


def test_remote_clients_replace_the_node_local_clients_except_for_final_reads():
    history = simulate(trial(), 1).history
    assert {op.session for op in history if not op.final} == {0, 1, 2, 3}
    assert {op.node for op in history if op.final} == {0, 1, 2, 3, 4}
    assert all(op.session is None for op in history if op.final)


@pytest.mark.parametrize(
    ("client", "complaint"),
    [
        ({"beside": 7}, "clients.beside: 7 is not accepted; it takes a node from 0 to 4, minority"),
        ({"knows": [9]}, r"clients.knows: \[9\] is not accepted; it takes nodes from 0 to 4"),
        ({"count": 0}, "clients.count: 0 is not accepted; it takes a whole number from 1"),
        ({"library": "kazo"}, "clients.library: 'kazo' is not accepted; it takes one of balancer"),
        ({"library": "json:dumps"}, "takes a subclass of capray.policies.clients.base.Library"),
        (
            {"library": "nowhere:Mine"},
            "'nowhere:Mine' is not accepted; its module cannot be imported",
        ),
        (
            {"settings": {"stick": 1}},
            "setting: 'stick' is not accepted; it takes one of etcd's",
        ),
        ({"at": "5s"}, "unknown field 'at.*it takes name, beside, knows"),
    ],
)
def test_invalid_client_configuration_is_rejected(client, complaint):
    with pytest.raises(InputError, match=complaint):
        from_dict(trial(clients=[client]))
