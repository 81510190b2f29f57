"""Cassandra's Python driver, a sentence of its source a test.

Six nodes in two data centres, 0 2 4 and 1 3 5; a key is on nodes 2, 3, 5, 0, in the ring's order.
"""

from collections.abc import Iterator
from typing import Any

import pytest
from support.contention import contended

from capray.measures.measure import measure
from capray.policies.cassandra.client_library import CassandraDriver, DriverSettings
from capray.policies.cassandra.messages import PEERS, REFUSED
from capray.policies.clients.messages import Answer, Call
from capray.replica.messages import Request
from capray.replica.random_streams import Stream
from capray.replica.replica import CLOSE, CONNECT, REPLY, SEND
from capray.simulation.trial import simulate

S = 1_000_000
NODES = [(node, node % 2) for node in range(6)]


class Driver(CassandraDriver):
    """A driver whose servers are played by the test."""

    def __init__(self, knows: tuple[int, ...] = (0, 1, 2, 3, 4, 5), **settings: Any) -> None:
        super().__init__(6, 6, DriverSettings(**settings), Stream(1, "driver"), knows)
        self.replicas_of = lambda key: (2, 3, 5, 0)
        self.numbers: Iterator[int] = iter(range(1, 100))

    def done(self, tag: int) -> list[Any]:
        """The effects of a kind since the last look."""
        done = [effect[1:] for effect in self.effects if effect[0] == tag]
        self.effects = [effect for effect in self.effects if effect[0] != tag]
        return done

    def learn(self, *servers: int) -> None:
        """These answer what they were asked of the nodes."""
        for server, call in self.done(SEND):
            if call.request.key == PEERS and server in servers:
                self.on_message(server, Answer(call.request.id, "ok", NODES))

    def asks(self, f: str = "read", value: Any = None) -> tuple[int, int]:
        """A user asks: the node that is asked, and the request's number."""
        self.on_request(Request(next(self.numbers), f, "x", value, 0))
        return self.asked_last()

    def asked_last(self) -> tuple[int, int]:
        """The node that was last asked something for a user, and the request's number."""
        calls = [
            (to, call.request.id)
            for to, call in self.done(SEND)
            if isinstance(call, Call) and call.request.key != PEERS
        ]
        return calls[-1] if calls else (-1, -1)


def started(near: int = 0, **settings: Any) -> Driver:
    driver = Driver(**settings)
    driver.on_start()
    driver.learn(near)
    return driver


def test_replicas_are_tried_in_ring_order_unless_shuffle_replicas_is_set() -> None:
    """TokenAwarePolicy: "If shuffle_replicas is truthy, these replicas will be yielded in a random
    order." """
    assert {started().asks()[0] for _ in range(9)} == {2}
    shuffling = started(shuffle_replicas=True)
    assert {shuffling.asks()[0] for _ in range(20)} == {0, 2}


@pytest.mark.parametrize(("remote", "then"), [(0, []), (1, [1]), (2, [1, 3])])
def test_nodes_of_other_data_centres_are_ignored_by_default(remote: int, then: list[int]) -> None:
    """DCAwareRoundRobinPolicy: "By default, all remote hosts are ignored." """
    driver = started(used_hosts_per_remote_dc=remote)
    assert driver._plan("x") == [2, 0, 4, *then]


def test_local_data_centre_defaults_to_that_of_the_first_reachable_contact_point() -> None:
    """The same: "If not specified, the driver will choose a local_dc based on the first host among
    Cluster.contact_points having a valid DC." """
    assert started(near=5)._plan("x") == [3, 5, 1]
    assert started(near=5, local=(0, 4))._plan("x") == [0, 4]


def test_driver_discovers_all_peers_from_the_first_reachable_node() -> None:
    """ControlConnection: "SELECT * FROM system.peers" """
    driver = Driver(knows=(4,))
    driver.on_start()
    assert driver._plan("x") == [4]
    driver.learn(4)
    assert driver.done(CONNECT) == [(0,), (2,)]
    driver.on_connected(2)
    assert driver.asks()[0] == 2


def test_connection_errors_always_retry_on_the_next_host_but_unavailable_only_once() -> None:
    """RetryPolicy.on_request_error: "triggers a retry on the next host in the query plan";
    on_unavailable: "if this is the first retry"."""
    driver = started()
    assert driver.asks()[0] == 2
    for lost, following in ((2, 0), (0, 4)):
        driver.on_disconnected(lost)
        to, number = driver.asked_last()
        assert to == following
    driver.on_message(4, Answer(number, "fail", None, "UNAVAILABLE"))
    assert driver.done(REPLY) == [(number, "fail", None, "UNAVAILABLE")]
    driver = started()
    for server in (2, 0):
        number = driver.asks()[1] if server == 2 else driver.asked_last()[1]
        driver.on_message(server, Answer(number, "fail", None, "UNAVAILABLE"))
    assert driver.done(REPLY) == [(number, "fail", None, "UNAVAILABLE")]


def test_write_sent_on_a_broken_connection_is_indeterminate() -> None:
    driver = started()
    driver.asks("write", 1)
    driver.on_disconnected(2)
    number = driver.asked_last()[1]
    driver.on_message(0, Answer(number, "fail", None, "UNAVAILABLE"))
    assert driver.done(REPLY)[0][1] == "info"


def test_write_to_a_closed_port_moves_to_the_next_host_and_is_not_indeterminate() -> None:
    driver = started()
    first, number = driver.asks("write", 1)
    driver.on_message(first, Answer(number, "fail", None, REFUSED))
    assert driver.done(CLOSE) == [(2,)]
    assert driver.asked_last() == (0, number)
    driver.on_message(0, Answer(number, "fail", None, "UNAVAILABLE"))
    assert driver.done(REPLY) == [(number, "fail", None, "UNAVAILABLE")]


def test_idle_connection_is_closed_if_its_heartbeat_gets_no_response() -> None:
    """Cluster.idle_heartbeat_interval: "It also helps discover bad connections early in low-traffic
    scenarios." """
    driver = started()
    driver.heard = {0, 1, 2, 3}
    driver._beat()
    driver.learn(5)
    driver._end_of_beat()
    assert driver.done(CLOSE) == [(4,)]


def trial(fault: dict[str, Any], seed: int, **more: Any) -> Any:
    """What four clients outside of the fault got, at ONE."""
    scenario = {"policy": "cassandra", "nodes": 3, "clients": [{"count": 4}], "faults": [fault]}
    return measure(simulate(contended({**scenario, **more}), seed))


@pytest.mark.repeats
@pytest.mark.parametrize("seed", [11, 12])
def test_clients_that_share_a_coordinator_stay_linearizable_during_a_partition(
    seed: int,
) -> None:
    cut = {"shape": "1|0,2", "at": "5s", "for": "8s"}
    found = trial(cut, seed, workload={"rate": 8}, duration="35s")
    assert found["stale_reads"] == 0 and found["linearizable"] == "valid"


def test_driver_stays_available_while_its_only_contact_point_restarts() -> None:
    """Told of one node alone, and learnt the others: nobody notices that it is down."""
    crash = {"kind": "crash-process", "nodes": [2], "at": "5s", "for": "2s"}
    clients = [{"count": 2, "knows": [2]}]
    assert trial(crash, 3, clients=clients, duration="20s")["availability"] == 1
