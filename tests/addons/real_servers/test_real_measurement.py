"""The parts of a real trial that need no server: the relay's decisions and a replica's log."""

import asyncio

import pytest

from capray.addons.real_servers import ConnectionPool, LogEntry, Rejected
from capray.addons.real_servers.network.relay import Impairment, PacketPath
from capray.addons.real_servers.replica_log import ReplicaLog
from capray.scenario.scenario import from_dict

FORWARD, BACKWARD = (0, 1), (1, 0)


def path_with(link=None, **effects):
    link = link or {"latency": {"shape": "constant", "value": "1ms"}}
    path = PacketPath(from_dict({"policy": "etcd", "nodes": 3, "link": link}), seed=4)
    path.rules[0] = Impairment(frozenset([FORWARD]), **effects)
    return path


def test_an_asymmetric_partition_drops_packets_only_in_the_blocked_direction():
    path = path_with(loss=1.0)
    assert path.arrivals_us(FORWARD, 100, 0) == [] and path.is_blocked(FORWARD)
    assert path.arrivals_us(BACKWARD, 100, 0) == [1000] and not path.is_blocked(BACKWARD)
    assert path.rules[0].counts == {"dropped": 1}


def test_packets_are_delayed_by_the_inter_region_latency_and_stay_in_order():
    path = path_with("wan-3dc")
    arrivals = [path.arrivals_us((0, 2), 100, now_us)[0] for now_us in range(50)]
    assert 53_950 < arrivals[0] < 56_000 and arrivals == sorted(set(arrivals))


def test_a_bandwidth_limited_link_queues_packets():
    path = path_with(bandwidth=10_000, delay_us=5000)
    assert [path.arrivals_us(FORWARD, 500, 0) for _ in range(2)] == [[56_000], [106_000]]


def test_loss_duplication_and_reordering_affect_their_fraction_of_the_packets():
    path = path_with(loss=0.2, duplication=0.5, reordering=0.25, delay_us=9000)
    packets = [(now_us, path.arrivals_us(FORWARD, 60, now_us)) for now_us in range(0, 20_000, 10)]
    delays = [arrival - now_us for now_us, arrivals in packets for arrival in arrivals]
    assert sum(not arrivals for _, arrivals in packets) == pytest.approx(400, rel=0.2)
    assert len(delays) == pytest.approx(2400, rel=0.1) and set(delays) == {1000, 10_000}
    assert delays.count(10_000) == pytest.approx(600, rel=0.2)


def versions_after(*readings):
    """Return the versions that a replica's log has after these successive states."""
    log = ReplicaLog(node=1)
    for at_us, entries in enumerate(readings):

        async def read_log(start, entries=entries):
            return [LogEntry(*entry) for entry in entries[start:]]

        assert asyncio.run(log.refresh(read_log, lambda at_us=at_us: at_us))
    return [(v.at, v.kind, v.value, v.order, v.superseded) for v in log.versions]


def test_a_growing_log_applies_each_write_once():
    first, second = ("x", "7"), ("x", "8")
    assert versions_after([first], [first], [first, second]) == [
        (0, "apply", 7, (0, 0), ()),
        (2, "apply", 8, (0, 1), (7,)),
    ]


def test_a_resynchronized_replica_discards_its_divergent_writes():
    shared = ("x", "7", 1)
    assert versions_after([shared, ("x", "8", 1), ("y", "9", 1)], [shared, ("x", "5", 2)])[3:] == [
        (1, "discard", 9, (1, 2), ()),
        (1, "discard", 8, (1, 1), ()),
        (1, "apply", 5, (2, 1), (7,)),
    ]


def test_a_replica_that_restarts_empty_discards_everything():
    assert versions_after([("x", "7")], [])[1:] == [(1, "discard", 7, (0, 0), ())]


def test_the_pool_reuses_only_healthy_connections_and_rejects_if_connecting_fails():
    available, closed, broken = ["second", "first"], [], set()

    async def connect(host, port):
        return available.pop()

    async def is_broken(connection):
        return connection in broken

    async def close(connection):
        closed.append(connection)

    async def borrow(error=None):
        async with pool.borrow("server", 1) as connection:
            if error:
                raise error
            return connection

    pool = ConnectionPool(connect, is_broken, close)
    assert [asyncio.run(borrow()), asyncio.run(borrow())] == ["first", "first"]
    broken.add("first")
    with pytest.raises(TimeoutError):
        asyncio.run(borrow(TimeoutError()))
    assert closed == ["first", "second"]
    with pytest.raises(Rejected, match="could not connect"):
        asyncio.run(borrow())
