"""Clients on machines of their own: where they stand, whom they reach, what the history says."""

import pytest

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


def test_a_cut_is_passed_by_who_stands_outside_and_not_by_who_stands_on_a_side():
    assert links(resolve("0|1", 2, 0), (0, OUTSIDE)) == [{1}, set()]


def test_a_side_can_be_named_by_its_size():
    sides = SIDES["minority"], SIDES["majority"]
    assert links(resolve("0,4|1,2,3", 5, 0), sides, 5) == [{1, 2, 3}, {0, 4}]


def test_an_unplugged_server_is_reached_by_nobody_and_an_unplugged_client_reaches_nobody():
    assert links(resolve("unplug", 3, 1), (0, OUTSIDE), 3) == [{1}, {1}]  # the leader's machine
    assert links(resolve("unplug", 3, 1, (3,)), (0, OUTSIDE), 3) == [{0, 1, 2}, set()]


def test_clients_outside_reach_all_servers_and_those_beside_only_their_side():
    during = [op for op in simulate(trial(), 1).history if 4_500_000 < op.invoke < 7_900_000]
    asked = {
        name: {op.node for op in during if op.session in who and op.type == "ok"}
        for name, who in (("out", (0, 1)), ("near", (2, 3)))
    }
    assert asked == {"out": {1, 2, 3}, "near": set()}


@pytest.mark.parametrize("policy", ["abd", "cassandra", "etcd", "redis", "zookeeper"])
def test_visitors_leave_the_same_bytes_in_windows(policy):
    scenario = from_dict(trial(policy, workload={"rate": 5}))
    assert simulate(scenario, 3).digest() == simulate_in_windows(scenario, 3).digest()


def test_the_nodes_own_clients_are_silent_and_every_node_reads_at_the_end():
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
        ({"library": "json:dumps"}, "takes a subclass of capray.clients.base.Library"),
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
def test_what_is_refused(client, complaint):
    with pytest.raises(InputError, match=complaint):
        from_dict(trial(clients=[client]))
