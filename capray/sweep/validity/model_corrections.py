"""List the bug fixes in capray's simulation that changed the results of released versions.

Each fix is a `ModelCorrection` in `CORRECTIONS`. One example is "A server now takes a measured
start time, also after a crash." A fix has a revision number, and a results directory stores the
latest revision that its trials include. If a rerun gives another result, `capray reproduce` can
therefore name the newer fixes that may explain the difference.

When you fix a released model, add an entry with the next revision. Its function `applies` should
accept only the scenarios that the fix can change, because a resumed sweep reruns and replaces their
trials. Fixes of metrics are listed in `measures/corrections.py`.
"""

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from capray.measures.corrections import has_readers_under_faults, writes_with_ttl
from capray.policies import POLICIES
from capray.record.operation_kinds import LOCKS, READS
from capray.scenario.fault_kinds import kind_named
from capray.scenario.fault_kinds.nodes import DiskFull
from capray.scenario.first_defaults import settings_at_revision
from capray.scenario.scenario import Scenario
from capray.simulation.net.settling import LIMIT_US
from capray.sweep.specification.axes import is_field_of_link


class ModelCorrection(NamedTuple):
    """One correction of a model.

    Attributes:
        revision: The first revision that has the correction. Version 0.4.0 has the revision 0.
        policies: The policies whose trials can change.
        rule: A sentence that says what the model does now.
        applies: A function that says whether the correction can change a scenario's trials.
        changes_record: A function that says whether more than the nodes' roles can then change.
        may_change_row: A function that says whether a trial with this stored row can then change.
    """

    revision: int
    policies: tuple[str, ...]
    rule: str
    applies: Callable[[Scenario], bool] = lambda _: True
    changes_record: Callable[[Scenario], bool] = lambda _: True
    may_change_row: Callable[[Mapping[str, Any]], bool] = lambda _: True


def _can_follow_a_failover(scenario: Scenario) -> bool:
    has_later_target = len(scenario.faults) > 1 or scenario.requests
    return bool(scenario.policy_class.has_leader and has_later_target)


def _changes_members(scenario: Scenario) -> bool:
    return any(kind_named(fault.kind).changes_members for fault in scenario.faults)


def _may_restart(scenario: Scenario) -> bool:
    kinds = (kind_named(fault.kind) for fault in scenario.faults)
    return any(kind.guarantee_group == "crash" or kind.changes_members for kind in kinds)


def _restarts_with(setting: str, value: object) -> Callable[[Scenario], bool]:
    return lambda scenario: (
        _may_restart(scenario) and getattr(scenario.policy_settings, setting, None) == value
    )


def _is_unscripted_with(setting: str, value: object) -> Callable[[Scenario], bool]:
    return lambda scenario: (
        not scenario.scripted and getattr(scenario.policy_settings, setting, None) == value
    )


def _fills_disk(scenario: Scenario) -> bool:
    return any(kind_named(fault.kind) is DiskFull for fault in scenario.faults)


def _rolls_over_changing_members(scenario: Scenario) -> bool:
    has_rolling_restart = any(kind_named(fault.kind).is_procedure for fault in scenario.faults)
    return has_rolling_restart and _changes_members(scenario)


def _has_past_reads(scenario: Scenario) -> bool:
    settings = scenario.policy_settings
    return any(getattr(settings, name, 0) for name in ("past_reads", "past_read_timeouts"))


def _can_purge_expired_values(scenario: Scenario) -> bool:
    """Return whether a trial may purge expired values, which happens `gc_grace` after their write.

    This needs writes with a TTL, and a trial that lasts `gc_grace` on some node's clock, including
    that clock's skew and drift.
    """
    if not writes_with_ttl(scenario):
        return False
    length_us = scenario.end_us + (LIMIT_US if scenario.runs_until_settled else 0)
    drift_us = length_us * sum(map(abs, scenario.clock_drift_ppm)) // 1_000_000
    offsets_us = [*scenario.clock_offset_us, *(fault.offset_us for fault in scenario.faults)]
    gc_grace_us: int = getattr(scenario.policy_settings, "gc_grace_us", 0)
    return gc_grace_us <= length_us + drift_us + sum(map(abs, offsets_us))


def _can_read_an_expiry_time(scenario: Scenario) -> bool:
    locks = {request.key for request in scenario.requests if request.f in LOCKS}
    read = {request.key for request in scenario.requests if request.f in READS}
    read.update(f"k{number}" for number in range(scenario.workload.keys))
    return writes_with_ttl(scenario) or bool(locks & read)


def _may_use_remote_hosts(scenario: Scenario) -> bool:
    clients = scenario.remote_clients
    return any(getattr(client.settings, "used_hosts_per_remote_dc", 0) for client in clients)


def _can_be_extended(scenario: Scenario) -> bool:
    return scenario.runs_until_settled and bool(scenario.faults)


def _checks_read_only_nodes(scenario: Scenario) -> bool:
    has_read_only_nodes = scenario.profile.read_only_roles(scenario.policy_settings)
    return bool(has_read_only_nodes and scenario.faults) and not scenario.scripted


def _limits_past_heartbeats(scenario: Scenario) -> bool:
    settings = scenario.policy_settings
    limit_us = getattr(settings, "fd_max_interval_us", None)
    has_limit = limit_us != settings_at_revision(type(settings), 0).get("fd_max_interval_us")
    return has_limit and bool(getattr(settings, "past_reads", 0))


CORRECTIONS = (
    ModelCorrection(
        1,
        ("cassandra", "kafka", "mongodb", "mysql", "patroni", "zookeeper"),
        "A server now takes a measured start time, also after a crash.",
        _may_restart,
    ),
    ModelCorrection(
        1,
        tuple(POLICIES),
        "A response from before a restart no longer completes a remote client's new request.",
        lambda scenario: bool(scenario.clients) and _may_restart(scenario),
    ),
    ModelCorrection(
        1,
        tuple(POLICIES),
        "A rolling restart now skips the nodes that were removed.",
        _rolls_over_changing_members,
    ),
    ModelCorrection(
        1,
        ("cassandra",),
        "A membership change now survives restarts, and is synced to disk.",
        _changes_members,
    ),
    ModelCorrection(
        1,
        ("cassandra",),
        "A response from before a restart no longer completes a new write.",
        _may_restart,
    ),
    ModelCorrection(1, ("cloudnativepg",), "Standbys cannot reconnect during a smart shutdown."),
    ModelCorrection(1, ("cloudnativepg",), "A replaced primary now makes a fast shutdown."),
    ModelCorrection(
        1, ("cloudnativepg",), "A full disk no longer causes a failover.", _may_restart
    ),
    ModelCorrection(
        1,
        ("cloudnativepg",),
        "Clients hold no connection to a standby, and a one-off request opens its own.",
        lambda scenario: bool(scenario.clients or scenario.requests),
    ),
    ModelCorrection(
        1,
        ("etcd",),
        "A membership change now continues after a restart or a full disk.",
        _changes_members,
    ),
    ModelCorrection(1, ("kafka",), "A controller no longer persists its resignation."),
    ModelCorrection(1, ("kafka",), "A new controller gives no session to a fenced broker."),
    ModelCorrection(
        1, ("mongodb",), "A secondary that loses its sync source now sends its heartbeats early."
    ),
    ModelCorrection(
        1, ("patroni",), "Standbys now attach to the next primary before its promotion."
    ),
    ModelCorrection(
        1,
        ("postgres",),
        "A rewind closes all connections, and no standby follows an older timeline.",
    ),
    ModelCorrection(
        1, ("postgres",), "An empty server now fails repmgr's checks.", _changes_members
    ),
    ModelCorrection(
        1,
        ("redis",),
        "The seed now selects the phase of the Sentinels' pings, unless ping_phase is set.",
    ),
    ModelCorrection(
        1,
        ("redis",),
        "A new node follows the current primary, and a Sentinel saves the known members.",
        _changes_members,
    ),
    ModelCorrection(
        1,
        ("redis",),
        "A resynchronization now also discards what a primary wrote between two restarts.",
        _may_restart,
    ),
    ModelCorrection(
        1,
        ("redis",),
        "A server that was promoted with a full disk now stores writes as soon as it has room.",
        _fills_disk,
    ),
    ModelCorrection(
        1,
        ("zookeeper",),
        "A crashed or new server now loads its data before it votes.",
        _may_restart,
    ),
    ModelCorrection(
        1,
        ("zookeeper",),
        "A membership change now survives crashes, and is synced to disk.",
        _changes_members,
    ),
    ModelCorrection(
        2,
        tuple(POLICIES),
        "Pending work now prolongs a trial even if a fault never ends.",
        lambda scenario: (
            scenario.runs_until_settled and not all(it.for_us for it in scenario.faults)
        ),
    ),
    ModelCorrection(
        3,
        tuple(POLICIES),
        "In a database without a leader, a random minority can now contain node 0.",
        lambda scenario: (
            not scenario.policy_class.has_leader
            and any(fault.shape.startswith("random-minority") for fault in scenario.faults)
        ),
    ),
    ModelCorrection(
        4,
        ("cassandra",),
        "Past reads now also settle the dynamic snitch, apply from the start, and end at a restart.",
        _has_past_reads,
    ),
    ModelCorrection(
        4, ("cassandra",), "A seed now joins the ring without bootstrapping.", _changes_members
    ),
    ModelCorrection(
        4,
        ("kafka",),
        "Brokers without racks are now shuffled after each round of topic partitions.",
        lambda scenario: not (scenario.zones or scenario.given_settings.get("broker_rack")),
    ),
    ModelCorrection(
        4,
        ("zookeeper",),
        "A server now refuses a client that has seen a later zxid.",
        lambda scenario: bool(scenario.clients) or _may_restart(scenario),
    ),
    ModelCorrection(
        4,
        tuple(POLICIES),
        "`leader` now means the node that leads, and not a former leader that claimed the role last.",
        _can_follow_a_failover,
    ),
    ModelCorrection(
        4,
        tuple(POLICIES),
        "A write from before the last fault ended no longer prolongs a trial.",
        lambda scenario: bool(scenario.faults) and not scenario.scripted,
    ),
    ModelCorrection(
        5,
        ("dynamo",),
        "A sibling that loses under last-write-wins now counts as a discarded write.",
        lambda scenario: scenario.given_settings.get("client") == "last-write-wins",
    ),
    ModelCorrection(
        6,
        ("postgres",),
        "A restarted standby now takes no part in a failover until its primary has responded.",
        _restarts_with("promotion", "automatic"),
    ),
    ModelCorrection(
        6,
        ("patroni",),
        "A restarted member now accepts no primary in failsafe mode until it has reached etcd.",
        _restarts_with("failsafe_mode", True),
    ),
    ModelCorrection(
        6,
        ("mysql",),
        "A restarted Orchestrator now waits for three polls before it promotes a replica.",
        _restarts_with("failover_asks_replicas", True),
    ),
    ModelCorrection(
        7,
        ("kafka",),
        "A broker's role now follows only the first topic partition.",
        lambda scenario: scenario.workload.keys > 1 or bool(scenario.requests),
        lambda scenario: _can_follow_a_failover(scenario) or scenario.runs_until_settled,
    ),
    ModelCorrection(
        8,
        ("cassandra",),
        "An expired value is now purged after gc_grace, as a tombstone is.",
        _can_purge_expired_values,
    ),
    ModelCorrection(
        8,
        ("redis",),
        "A node's own client now reads a value with a TTL without its expiry time, until it expires.",
        _can_read_an_expiry_time,
    ),
    ModelCorrection(
        9,
        ("cassandra",),
        "Cassandra's driver now connects to the remote hosts that it discovers.",
        _may_use_remote_hosts,
    ),
    ModelCorrection(
        10,
        tuple(POLICIES),
        "A trial now also waits for a named client whose reads still fail.",
        lambda scenario: scenario.runs_until_settled and has_readers_under_faults(scenario),
    ),
    ModelCorrection(
        11,
        ("cassandra",),
        "The seed now selects each node's phase in the whole cycle of hints.",
        _is_unscripted_with("hinted_handoff", True),
    ),
    ModelCorrection(
        11,
        ("cassandra",),
        "The seed now selects the phase of the commit log's periodic sync.",
        _is_unscripted_with("commitlog_sync", "periodic"),
    ),
    ModelCorrection(
        11,
        ("cassandra",),
        "The seed now selects the phase of the driver's heartbeats.",
        lambda scenario: bool(scenario.clients) and not scenario.scripted,
    ),
    ModelCorrection(
        11,
        ("mysql",),
        "The seed now selects the phase of the redo log's periodic sync.",
        _is_unscripted_with("syncs_each_commit", False),
    ),
    ModelCorrection(
        12,
        ("cassandra",),
        "Hints are now flushed 1 s before their dispatch, as after a real server's start.",
        _is_unscripted_with("hinted_handoff", True),
    ),
    ModelCorrection(
        12,
        ("cassandra",),
        "With past_reads, the failure detector now starts with a full window of heartbeats.",
        lambda scenario: bool(getattr(scenario.policy_settings, "past_reads", 0)),
    ),
    ModelCorrection(
        12,
        ("cassandra",),
        "A node that is decommissioned now transfers its hints to a peer.",
        _changes_members,
    ),
    ModelCorrection(
        12,
        tuple(POLICIES),
        "A trial without leaders now continues until the replicas agree.",
        lambda scenario: _can_be_extended(scenario) and not scenario.policy_class.has_leader,
    ),
    ModelCorrection(
        12,
        tuple(POLICIES),
        "A trial in which no request ever succeeded is no longer extended.",
        _can_be_extended,
        may_change_row=lambda row: not row.get("availability_before"),
    ),
    ModelCorrection(
        13,
        ("mysql",),
        "A read-only replica that rejects its own client's writes no longer prolongs a trial.",
        _checks_read_only_nodes,
    ),
    ModelCorrection(
        13,
        ("cassandra",),
        "With past_reads, the failure detector now starts without intervals above fd_max_interval.",
        _limits_past_heartbeats,
    ),
    ModelCorrection(
        13,
        ("mysql",),
        "A crashed group member now asks to join every 5 s, and rejoins once XCom has reconnected.",
        _restarts_with("replication", "group"),
    ),
    ModelCorrection(
        14,
        ("mysql",),
        "Orchestrator now waits until the replicas notice a silent source, as without a heartbeat table.",
        lambda scenario: all(
            getattr(scenario.policy_settings, name, None)
            for name in ("failover_asks_replicas", "promote_after_us")
        ),
    ),
    ModelCorrection(
        14,
        ("mysql",),
        "A restarted group member now gives up if it has not joined 60 s after its start.",
        _restarts_with("replication", "group"),
    ),
    ModelCorrection(
        14,
        ("cassandra",),
        "A starting node now waits up to 10 s while more than one peer in its data centre is down.",
        lambda scenario: scenario.nodes > 2 and _may_restart(scenario),
    ),
    ModelCorrection(
        14,
        ("postgres",),
        "In a story, the first write at a rewound primary now reaches the new primary.",
        lambda scenario: (
            scenario.scripted and getattr(scenario.policy_settings, "rejoin", None) == "rewind"
        ),
    ),
    ModelCorrection(
        15,
        ("kafka",),
        "The topic partitions of up to 1,000 keys now exist at the start, instead of only 100.",
        lambda scenario: scenario.workload.keys > 100 and any(scenario.rates),
    ),
    ModelCorrection(
        15,
        ("redis",),
        "A client's refused connection now has another error than a connection that broke.",
        lambda scenario: bool(scenario.clients) and _may_restart(scenario),
    ),
)
# This correction changes the scenarios themselves, so only a sweep's specification shows whether it
# applies (`has_corrected_link_axis`).
LINK_AXIS_CORRECTION = ModelCorrection(
    10,
    tuple(POLICIES),
    "An axis such as loss now keeps the link's other values, and no longer sets a latency of 1 ms.",
)
REVISION = max(correction.revision for correction in (*CORRECTIONS, LINK_AXIS_CORRECTION))


def has_corrected_link_axis(spec: Mapping[str, Any]) -> bool:
    """Return whether a stored sweep may be affected by an old bug in varying network parameters.

    `spec` is the specification of that sweep.

    With that bug, an axis such as `loss` reset the link's other fields. A sweep with such an axis
    is affected if no `base` sets its link, or if the whole link is an axis too.
    """
    for grid in spec.get("grids", ()):
        over = grid.get("over", {})
        if not any(map(is_field_of_link, over)):
            continue
        is_fixed = any("link" in it.get("base", {}) for it in (spec, grid)) or all(
            "link" in variant.get("base", {}) for variant in spec["variants"]
        )
        if not is_fixed or {"link", "scenario.link"} & over.keys():
            return True
    return False
