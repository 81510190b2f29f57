"""What a server refuses: whether it may, what its client makes of it, and what waits behind it."""

from typing import Any

import pytest
from support.contention import contended

from capray.record.record import Operation
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate

S = 1_000_000


def story(steps: str, **setup: Any) -> list[Operation]:
    """The operations of a story about a ZooKeeper ensemble of three, of which C leads."""
    load = {"rate": 0, "deadline": "40s"}
    told = story_from_dict({"policy": "zookeeper", "nodes": 3, "workload": load, "steps": steps})
    return simulate(told.scenario(), 1).history


def test_rejected_zookeeper_write_does_not_block_later_requests_of_the_session() -> None:
    """ZooKeeper Programmer's Guide, Consistency Guarantees: updates from a client will be applied in
    the order that they were sent. CommitProcessor holds a session's later requests only until the
    earlier one is committed, an error transaction among them."""
    history = story("""
        5s      ann writes x = 7 at B
        8s      ann writes x = 9 if 8 at B
        8000ms  ann reads x at B
        8000ms  ann reads y at B
    """)
    assert [one.type for one in history] == ["ok", "fail", "ok", "ok"]
    assert history[2].result == 7 and history[3].complete < 8.1 * S


def test_conditional_write_at_an_isolated_zookeeper_leader_is_indeterminate() -> None:
    """PrepRequestProcessor, pRequestHelper: a setData with an old version becomes an error
    transaction; ProposalRequestProcessor proposes it as any other. So the client hears nothing until
    the server steps down, and then of a lost connection."""
    history = story("""
        5s   ann writes x = 7 at C
        8s   ann writes x = 9 if 8 at C
        10s  partition C|A,B for 25s
        11s  ann writes x = 9 if 8 at C
    """)
    assert [one.type for one in history] == ["ok", "fail", "info"]
    assert history[2].error == "connection loss"


@pytest.mark.extended
def test_etcd_client_retries_a_rejected_read_at_the_next_member() -> None:
    """clientv3, isSafeRetryImmutableRPC: "immutable requests (e.g. Get) should be retried unless
    it's an obvious server-side error"; "request timed out" and "leader changed" are Unavailable."""
    scenario = contended(
        {
            "policy": "etcd",
            "nodes": 3,
            "duration": "50s",
            "clients": [{"count": 6}],
            "workload": {"rate": 4, "deadline": "20s"},
            "faults": [{"shape": "isolate-leader", "at": "8s", "for": "30s"}],
        }
    )
    asked = [one for one in simulate(scenario, 3).history if 10 * S < one.invoke < 24 * S]
    reads, writes = ([one for one in asked if one.f == f] for f in ("read", "write"))
    assert sum(one.type == "ok" for one in reads) > 0.85 * len(reads)
    assert sum(one.type == "ok" for one in writes) < 0.8 * len(writes)  # a third is asked in vain
    assert not any((one.error or "").startswith("etcdserver") for one in reads)


@pytest.mark.parametrize(("knows", "out_for"), [([0], 2), ([0, 1], 10)])
def test_nginx_ignores_fail_timeout_for_a_single_upstream_server(
    knows: list[int], out_for: int
) -> None:
    """ngx_http_upstream_get_round_robin_peer: a group of one server (`peers->single`) has no
    fail_timeout."""
    scenario = contended(
        {
            "policy": "abd",
            "nodes": 5,
            "duration": "30s",
            "clients": [{"count": 3, "knows": knows}],
            "workload": {"rate": 10},
            "faults": [{"kind": "crash-process", "nodes": [0], "at": "5s", "for": "2s"}],
        }
    )
    at_0 = [
        one.complete for one in simulate(scenario, 2).history if one.node == 0 and one.type == "ok"
    ]
    back = min(at for at in at_0 if at > 6 * S)
    assert out_for - 0.1 < back / S - 5 < out_for + 0.6


def test_kazoo_reconnect_backoff_grows_beyond_a_minute() -> None:
    """kazoo/client.py, _RETRY_COMPAT_DEFAULTS: max_delay 3,600 s; 60 s is KazooRetry's own default,
    which the client does not use."""
    scenario = contended(
        {
            "policy": "zookeeper",
            "nodes": 3,
            "duration": "1000s",
            "clients": [{"count": 5}],
            "workload": {"rate": 0.2},
            "faults": [{"kind": "crash-process", "nodes": [0, 1, 2], "at": "5s", "for": "420s"}],
        }
    )
    history = simulate(scenario, 4).history
    back = [
        min(
            one.complete
            for one in history
            if one.session == who and one.type == "ok" and one.complete > 425 * S
        )
        for who in range(5)
    ]
    assert 490 * S < max(back) < 900 * S
