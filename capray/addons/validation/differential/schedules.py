"""Draw random fault schedules and settings that both real servers and the simulation can run.

A schedule depends only on its database and its number, so a larger sample contains the smaller one.
Faults that are entirely random rarely cause a failover or lose a write, and then almost any model
agrees with them. So the schedule's number selects the purpose of its main fault from `PURPOSES`.
The settings shorten the longer timeouts, because a real trial takes as long as its scenario.
"""

import math
import zlib
from collections.abc import Sequence
from enum import Enum, auto
from typing import Any, NamedTuple

from capray.addons.validation.differential.timeouts import failover_timeout_us
from capray.addons.validation.policy_presets import AS_MEASURED
from capray.replica import SECOND
from capray.replica.random_streams import Stream
from capray.scenario.scenario import from_dict
from capray.sweep.grid import Grid, Sweep, Variant
from capray.sweep.study_framework.measured_vs_published import group_by

NODES = 3
FIRST_FAULT_S, LAST_FAULT_S = 4, 16
FAULT_DURATIONS_S = (2, 4, 7, 10, 14)
RECOVERY_S = 16  # The clients continue for this long after the last fault.
# A real trial has the first seed, and its simulations follow. A second schedule begins halfway.
SEEDS_PER_SCHEDULE = 1000
# Most requests are writes, because an outage is measured only as precisely as writes follow each
# other. Each of Kafka's three brokers leads the topic partition of one key.
WORKLOAD = {"rate": 6, "read_share": 0.25, "keys": 3}


class Purpose(Enum):
    """What the main fault of a schedule is meant to cause."""

    LOSE_WRITES = auto()
    LOSE_AND_KILL = auto()
    KILL = auto()
    FAIL_OVER = auto()
    STOP_CLEANLY = auto()
    ANYTHING = auto()


PURPOSES = (
    Purpose.LOSE_WRITES,
    Purpose.FAIL_OVER,
    Purpose.LOSE_WRITES,
    Purpose.STOP_CLEANLY,
    Purpose.LOSE_WRITES,
    Purpose.ANYTHING,
)
# Kafka's clients wait for an unreachable leader for their own timeout, however soon it is replaced.
# The broker's timeout therefore decides an outage only if the leader's process is killed.
_KAFKA_PURPOSES = (
    Purpose.LOSE_WRITES,
    Purpose.KILL,
    Purpose.LOSE_AND_KILL,
    Purpose.STOP_CLEANLY,
    Purpose.LOSE_AND_KILL,
    Purpose.ANYTHING,
)
BLOCKED_LINKS = (
    *(["0-1"], ["0-2"], ["1-2"], ["0>1"], ["1>0"], ["2>0"]),
    *(["0>1", "0>2"], ["1>0", "2>0"], ["0-1", "1>2"]),
)
NODE_FAULTS = ("crash-process", "crash-host", "pause")
ISOLATION = {"shape": "isolate-leader"}

_SENTINEL = {"down_after": "5s", "failover_timeout": "8s"}
_OPERATOR = {"promote_after": "6s", "errant_transactions": "discard"}
_PATRONI = {"ttl": "20s", "loop_wait": "2s", "retry_timeout": "4s"}  # 20 s is Patroni's lowest ttl.
_KAFKA = {"broker_session_timeout": "6s", "broker_heartbeat_interval": "1s"}
_QUORUM = {"read_consistency": "QUORUM", "write_consistency": "QUORUM"}
_ONE = {"read_consistency": "ONE", "write_consistency": "ONE"}
# With these settings, an isolated leader acknowledges writes that a failover discards.
LOSSY_SETTINGS: dict[str, tuple[dict[str, Any], ...]] = {
    "redis": (
        _SENTINEL,
        {"down_after": "8s"},
        {**_SENTINEL, "min_replicas_to_write": 1, "min_replicas_max_lag": "3s"},
        {**_SENTINEL, "appendonly": "everysec"},
    ),
    "mongodb": ({"w": 1}, {"w": 1, "election_timeout": "6s"}),
    "mysql": (
        {**_OPERATOR, "replication": "async"},
        {**_OPERATOR, "replication": "semisync", "rpl_semi_sync_source_timeout": "3s"},
    ),
    "patroni": (_PATRONI, {**_PATRONI, "ttl": "28s"}),
    "kafka": ({"acks": "1"}, {**_KAFKA, "acks": "1"}),
}
SETTINGS: dict[str, tuple[dict[str, Any], ...]] = {
    "etcd": (
        {"election_timeout": "3s"},
        {"election_timeout": "3s", "pre_vote": True},
        {"election_timeout": "3s", "read_consistency": "serializable"},
        {"election_timeout": "4s"},
    ),
    "redis": LOSSY_SETTINGS["redis"],
    "zookeeper": ({}, {"tick_time": "1s"}, {"tick_time": "1s", "read_mode": "sync"}),
    "mongodb": (
        *LOSSY_SETTINGS["mongodb"][:1],
        {"election_timeout": "6s"},
        {"election_timeout": "6s", "read_concern": "majority"},
    ),
    "mysql": (
        {**_OPERATOR, "replication": "semisync"},
        {"replication": "group"},
        {"replication": "group", "group_replication_member_expel_timeout": "10s"},
    ),
    "patroni": (
        _PATRONI,
        {**_PATRONI, "synchronous_mode": True},
        {**_PATRONI, "ttl": "28s", "failsafe_mode": True},
    ),
    "cassandra": (_ONE, _QUORUM, {**_ONE, "hinted_handoff": False}),
    "kafka": (
        {"acks": "1"},
        {**_KAFKA, "min_insync_replicas": 2},
        {**_KAFKA, "replica_lag_time_max": "10s"},
    ),
}
# Short timeouts hide a halved one in two databases, so these get a second schedule for each number.
# etcd's members draw their timeouts from a range that a request's timeout blurs, and without
# pre-vote a returning member causes further elections. MongoDB's clients can need their heartbeat
# interval of 10 s to find the new primary, however soon it is elected.
LONG_TIMEOUTS: dict[str, tuple[dict[str, Any], ...]] = {
    "etcd": tuple({"election_timeout": it, "pre_vote": True} for it in ("8s", "10s")),
    "mongodb": ({"election_timeout": "20s"}, {"election_timeout": "20s", "w": 1}),
}


class _TimedFault(NamedTuple):
    fields: dict[str, Any]
    at_s: int
    for_s: int


def _pick[T](stream: Stream, choices: Sequence[T]) -> T:
    return choices[stream.below(len(choices))]


def _random_fault(stream: Stream, at_s: int) -> _TimedFault:
    # Node 0 is twice as likely as each other node, because it is usually the first leader.
    nodes = [_pick(stream, (0, 0, 1, 2))]
    isolation = {"shape": "isolate", "nodes": nodes}
    links = {"links": _pick(stream, BLOCKED_LINKS)}
    flapping = {**isolation, "period": _pick(stream, ("1s", "3s"))}
    others = [{"kind": kind, "nodes": nodes} for kind in NODE_FAULTS]
    faults: list[dict[str, Any]] = [isolation, isolation, links, links, flapping, *others]
    return _TimedFault(_pick(stream, faults), at_s, _pick(stream, FAULT_DURATIONS_S))


def _random_faults(stream: Stream, purpose: Purpose, timeout_s: int) -> list[_TimedFault]:
    """Draw two or three faults of any kind, or a long fault of the leader and perhaps another."""
    if purpose == Purpose.ANYTHING:
        seconds = range(FIRST_FAULT_S, LAST_FAULT_S + 1)
        starts = sorted({_pick(stream, seconds) for _ in range(_pick(stream, (2, 3)))})
        return [_random_fault(stream, at_s) for at_s in starts]
    kinds = {Purpose.STOP_CLEANLY: ("stop",), Purpose.FAIL_OVER: NODE_FAULTS}.get(
        purpose, ("crash-process",)
    )
    fields = {"kind": _pick(stream, kinds), "nodes": ["leader"]}
    # The fault outlasts the timeout, and also a random delay or an election that follows it.
    at_s, length_s = FIRST_FAULT_S + stream.below(3), timeout_s + 6 + _pick(stream, (0, 3, 6))
    if purpose == Purpose.LOSE_AND_KILL:
        return [_TimedFault(ISOLATION, at_s, 4), _TimedFault(fields, at_s + 3, length_s)]
    main = _TimedFault(ISOLATION if purpose == Purpose.LOSE_WRITES else fields, at_s, length_s)
    has_second = stream.below(3) == 0
    # The second fault is drawn even if it is not used, because later draws depend on that.
    second = _random_fault(stream, at_s + 1 + stream.below(length_s))
    return [main, second] if has_second else [main]


def _timeout_s(policy: str, settings: dict[str, Any]) -> int:
    healthy = from_dict({"policy": policy, "nodes": NODES, "settings": settings})
    return math.ceil(failover_timeout_us(healthy) / SECOND)


def _first_seed(policy: str, number: int) -> int:
    return SEEDS_PER_SCHEDULE * (number * len(SETTINGS) + list(SETTINGS).index(policy) + 1)


def _as_variant(
    label: str, policy: str, settings: dict[str, Any], faults: Sequence[_TimedFault], seed: int
) -> Variant:
    return Variant(
        label=label,
        policy=policy,
        settings=settings | AS_MEASURED.get(policy, {}),
        shape="none",
        base={
            "faults": [{**it.fields, "at": f"{it.at_s}s", "for": f"{it.for_s}s"} for it in faults]
        },
        about={"duration": f"{max(it.at_s + it.for_s for it in faults) + RECOVERY_S}s"},
        seed_offset=seed,
    )


def random_schedule(policy: str, number: int) -> Variant:
    """Return a configuration of `policy` with random settings and one to three random faults.

    Its `about` holds the length of the trial, and no other schedule has its seed.

    >>> random_schedule("etcd", 7) == random_schedule("etcd", 7) != random_schedule("etcd", 8)
    True
    """
    stream = Stream(number, "schedule", zlib.crc32(policy.encode()))
    purpose = (_KAFKA_PURPOSES if policy == "kafka" else PURPOSES)[number % len(PURPOSES)]
    loses_writes = purpose in (Purpose.LOSE_WRITES, Purpose.LOSE_AND_KILL)
    lossy = LOSSY_SETTINGS.get(policy) if loses_writes else None
    settings = _pick(stream, lossy or SETTINGS[policy])
    faults = _random_faults(stream, purpose, _timeout_s(policy, settings))
    return _as_variant(f"{policy}-{number}", policy, settings, faults, _first_seed(policy, number))


def long_timeout_schedule(policy: str, number: int) -> Variant:
    """Return a configuration from `LONG_TIMEOUTS` with one long fault of the leader."""
    stream = Stream(number, "long timeout", zlib.crc32(policy.encode()))
    settings = _pick(stream, LONG_TIMEOUTS[policy])
    timeout_s = _timeout_s(policy, settings)
    fault = _random_faults(
        stream, _pick(stream, (Purpose.LOSE_WRITES, Purpose.FAIL_OVER)), timeout_s
    )[0]
    if policy == "etcd":  # With a doubled timeout, its first election can take this long.
        fault = fault._replace(at_s=fault.at_s + 2 * timeout_s)
    seed = _first_seed(policy, number) + SEEDS_PER_SCHEDULE // 2
    return _as_variant(f"{policy}-{number}-long", policy, settings, [fault], seed)


def build_sweep(policies: Sequence[str], numbers: range) -> Sweep:
    """Return a sweep with one trial for each schedule that the policies have for these numbers."""
    schedules = [random_schedule(policy, number) for number in numbers for policy in policies]
    with_second = [policy for policy in policies if policy in LONG_TIMEOUTS]
    schedules += [long_timeout_schedule(it, number) for number in numbers for it in with_second]
    by_duration = group_by(schedules, lambda schedule: schedule.about["duration"])
    return Sweep(
        name="differential",
        variants=tuple(schedules),
        grids=tuple(
            Grid(nodes=(NODES,), durations=(duration,), labels=tuple(it.label for it in own))
            for duration, own in by_duration.items()
        ),
        seeds=1,
        at_us=0,
        after_us=0,
        base={"workload": WORKLOAD, "quiet": "4s"},
    )
