"""Draw random fault schedules and settings that both real servers and the simulation can run.

A schedule depends only on its database and its number, so a larger sample contains the smaller one.
The settings shorten the databases' timeouts, because a fault of a few seconds would otherwise cause
no failover, and a real trial takes as long as its scenario.
"""

from __future__ import annotations

import zlib
from collections.abc import Sequence
from typing import Any, TypeVar

from capray.replica.random_streams import Stream
from capray.sweep.grid import Grid, Sweep, Variant

T = TypeVar("T")
NODES = 3
DURATION_S = 48  # The last fault ends after at most 40 s, which leaves some time to recover.
FIRST_FAULT_S, LAST_FAULT_S = 4, 16
FAULT_DURATIONS_S = (2, 4, 7, 10, 14, 24)
BLOCKED_LINKS = (
    *(["0-1"], ["0-2"], ["1-2"], ["0>1"], ["1>0"], ["2>0"]),
    *(["0>1", "0>2"], ["1>0", "2>0"], ["0-1", "1>2"]),
)

_SENTINEL = {"down_after": "3s", "failover_timeout": "8s"}
_OPERATOR = {"promote_after": "5s", "errant_transactions": "discard"}
_PATRONI = {"ttl": "20s", "loop_wait": "2s", "retry_timeout": "4s"}  # 20 s is Patroni's lowest ttl.
_KAFKA = {"broker_session_timeout": "4s", "broker_heartbeat_interval": "1s"}
_QUORUM = {"read_consistency": "QUORUM", "write_consistency": "QUORUM"}
_ONE = {"read_consistency": "ONE", "write_consistency": "ONE"}
SETTINGS: dict[str, tuple[dict[str, Any], ...]] = {
    "etcd": (
        {},
        {"pre_vote": True},
        {"read_consistency": "serializable"},
        {"election_timeout": "2s"},
    ),
    "redis": (
        _SENTINEL,
        {"down_after": "5s"},
        {**_SENTINEL, "min_replicas_to_write": 1, "min_replicas_max_lag": "3s"},
        {**_SENTINEL, "appendonly": "everysec"},
    ),
    "zookeeper": (
        {},
        {"tick_time": "1s"},
        {"tick_time": "500ms"},
        {"tick_time": "1s", "read_mode": "sync"},
    ),
    "mongodb": (
        {"w": 1},
        {"w": 1, "election_timeout": "4s"},
        {"election_timeout": "4s"},
        {"election_timeout": "4s", "read_concern": "majority"},
    ),
    "mysql": (
        {**_OPERATOR, "replication": "async"},
        {**_OPERATOR, "replication": "semisync"},
        {**_OPERATOR, "replication": "semisync", "rpl_semi_sync_source_timeout": "3s"},
        {"replication": "group"},
    ),
    "patroni": (
        _PATRONI,
        {**_PATRONI, "synchronous_mode": True},
        {**_PATRONI, "failsafe_mode": True},
    ),
    "cassandra": (_ONE, _QUORUM, {**_ONE, "hinted_handoff": False}),
    "kafka": (
        {"acks": "1"},
        {**_KAFKA, "acks": "1"},
        {**_KAFKA, "min_insync_replicas": 2},
        {**_KAFKA, "replica_lag_time_max": "10s"},
    ),
}


def _pick(stream: Stream, choices: Sequence[T]) -> T:
    return choices[stream.below(len(choices))]


def _random_fault(stream: Stream, at_s: int) -> dict[str, Any]:
    # Node 0 is twice as likely as each other node, because it is usually the first leader.
    nodes = [_pick(stream, (0, 0, 1, 2))]
    isolation = {"shape": "isolate", "nodes": nodes}
    links = {"links": _pick(stream, BLOCKED_LINKS)}
    flapping = {**isolation, "period": _pick(stream, ("1s", "3s"))}
    others = [{"kind": kind, "nodes": nodes} for kind in ("crash-process", "crash-host", "pause")]
    faults: list[dict[str, Any]] = [isolation, isolation, links, links, flapping, *others]
    fault = _pick(stream, faults)
    return {**fault, "at": f"{at_s}s", "for": f"{_pick(stream, FAULT_DURATIONS_S)}s"}


def random_schedule(policy: str, number: int) -> Variant:
    """Return a configuration of `policy` with random settings and one to three random faults.

    >>> random_schedule("etcd", 7) == random_schedule("etcd", 7) != random_schedule("etcd", 8)
    True
    """
    stream = Stream(number, "schedule", zlib.crc32(policy.encode()))
    seconds = range(FIRST_FAULT_S, LAST_FAULT_S + 1)
    starts = sorted({_pick(stream, seconds) for _ in range(_pick(stream, (1, 2, 2, 3)))})
    return Variant(
        label=f"{policy}-{number}",
        policy=policy,
        settings=_pick(stream, SETTINGS[policy]),
        shape="none",
        base={"faults": [_random_fault(stream, at_s) for at_s in starts]},
    )


def build_sweep(policies: Sequence[str], numbers: range) -> Sweep:
    """Return a sweep with one trial for each of the numbered schedules of each policy.

    The policies alternate, so that an interrupted sweep has covered all of them equally.
    """
    return Sweep(
        name="differential",
        variants=tuple(
            random_schedule(policy, number) for number in numbers for policy in policies
        ),
        grids=(Grid(nodes=(NODES,), durations=(f"{DURATION_S}s",)),),
        seeds=1,
        at_us=0,
        after_us=0,
        base={"workload": {"rate": 5, "keys": 5}, "quiet": "4s"},
    )
