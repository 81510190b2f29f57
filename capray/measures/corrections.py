"""The corrections that have changed the values of metrics, so that older results can be recognised.

A manifest stores the revision of the metrics with which its rows were computed. To correct a metric
of a released version, add an entry with the next revision number to `CORRECTIONS`.

Keep `applies` narrow, because it also decides which stored trials a resumed sweep reruns and replaces.
"""

from collections.abc import Callable, Container, Sequence
from typing import Any, NamedTuple, Protocol

from capray.measures.measure import definition_of
from capray.record.operation_kinds import (
    CONDITIONAL,
    COUNTS,
    DELETES,
    EXPIRING,
    READS,
    REMOVALS,
    WRITES,
)
from capray.scenario.fault_kinds import kind_named


class ScenarioFacts(Protocol):
    """The part of a `Scenario` that corrections read, because this layer cannot import the class."""

    @property
    def faults(self) -> Sequence[Any]: ...
    @property
    def requests(self) -> Sequence[Any]: ...
    @property
    def clients(self) -> Sequence[Any]: ...
    @property
    def workload(self) -> Any: ...
    @property
    def policy_class(self) -> Any: ...
    @property
    def policy_settings(self) -> Any: ...
    def placement(self, key: str) -> tuple[int, ...]: ...


class Correction(NamedTuple):
    """One correction of metrics.

    Attributes:
        revision: The first revision that has the correction.
        metrics: The metrics whose values can change.
        rule: A sentence that says how the metrics are computed now.
        applies: A function that says whether the correction can change a scenario's results.
        is_only_for_real_trials: Whether the correction changes no simulated trial.
    """

    revision: int
    metrics: tuple[str, ...]
    rule: str
    applies: Callable[[ScenarioFacts], bool] = lambda _: True
    is_only_for_real_trials: bool = False


def _can_move_replicas(scenario: ScenarioFacts) -> bool:
    kinds = (kind_named(fault.kind) for fault in scenario.faults)
    return any(kind.changes_members and not kind.erases_disk for kind in kinds)


def _replica_orders(scenario: ScenarioFacts) -> set[tuple[int, ...]]:
    keys = {f"k{number}" for number in range(scenario.workload.keys)}
    keys.update(request.key for request in scenario.requests)
    return set(map(scenario.placement, keys))


def _routes_keys_by_replica_order(scenario: ScenarioFacts) -> bool:
    if scenario.policy_class.has_leader or not (scenario.clients and scenario.faults):
        return False
    orders = _replica_orders(scenario)
    return len(set(map(frozenset, orders))) < len(orders) or _can_move_replicas(scenario)


def _may_have_several_shards(scenario: ScenarioFacts) -> bool:
    if not scenario.faults:
        return False
    if scenario.policy_class.keeps_logs(scenario.policy_settings) or _can_move_replicas(scenario):
        return True
    orders = _replica_orders(scenario)
    return len(orders if scenario.policy_class.has_leader else set(map(frozenset, orders))) > 1


def _requests_any(scenario: ScenarioFacts, operations: Container[str]) -> bool:
    return any(request.f in operations for request in scenario.requests)


def writes_with_ttl(scenario: ScenarioFacts) -> bool:
    """Return whether the clients of a scenario write values that have a TTL."""
    return bool(scenario.workload.ttl_us) or _requests_any(scenario, EXPIRING)


def _deletes_keys(scenario: ScenarioFacts) -> bool:
    can_delete = scenario.policy_class.deletes(scenario.policy_settings) in DELETES
    return bool(can_delete and scenario.workload.delete_share) or _requests_any(scenario, DELETES)


def _increments(scenario: ScenarioFacts) -> bool:
    return bool(scenario.workload.increments) or _requests_any(scenario, COUNTS)


def _has_clients_with_other_writes(scenario: ScenarioFacts) -> bool:
    compares = scenario.workload.update_share or _requests_any(scenario, WRITES & CONDITIONAL)
    has_others = writes_with_ttl(scenario) or _deletes_keys(scenario) or _increments(scenario)
    merges = scenario.policy_class.merges_writes(scenario.policy_settings)
    return bool(scenario.clients and (compares or has_others or merges))


def has_readers_under_faults(scenario: ScenarioFacts) -> bool:
    """Return whether a scenario has faults, and named clients whose workload can include reads."""
    usual_share = scenario.workload.read_share
    shares = (usual_share if it.read_share is None else it.read_share for it in scenario.clients)
    has_readers = any(shares) or (scenario.clients and _requests_any(scenario, READS))
    return bool(scenario.faults and has_readers)


def _has_group_of_several(scenario: ScenarioFacts) -> bool:
    return bool(scenario.faults) and any(group.count > 1 for group in scenario.clients)


def _may_have_only_separated_clients(scenario: ScenarioFacts) -> bool:
    """Return whether a partition might separate all readers, or all writers, from the serving side.

    The answer is based only on the scenario's faults and on where it places its clients.
    """
    if not scenario.faults or all(group.beside is None for group in scenario.clients):
        return False
    steady = {
        group.beside
        for group in scenario.clients
        if group.read_share is None and (group.rate or 0) >= 1
    }
    has_both_sides = len(scenario.faults) == 1 and {"majority", "minority"} <= steady
    return not (None in steady or has_both_sides)


def _can_restart_nodes(scenario: ScenarioFacts) -> bool:
    kinds = (kind_named(fault.kind) for fault in scenario.faults)
    return any(kind.is_node_down or kind.is_procedure for kind in kinds)


def _has_flapping_partition(scenario: ScenarioFacts) -> bool:
    return any(fault.cycle_us for fault in scenario.faults)


def _removes_elements(scenario: ScenarioFacts) -> bool:
    can_remove = scenario.policy_class.deletes(scenario.policy_settings) in REMOVALS
    return bool(can_remove and scenario.workload.delete_share) or _requests_any(scenario, REMOVALS)


# The metrics that depend on which writes were acknowledged, and on which of them were lost.
_OF_ACKNOWLEDGED_WRITES = (
    *("lost_writes", "lost_writes_during", "lost_write_time", "lost_writes_provable"),
    *("unavailable_writes", "unchecked_writes", "forgotten_writes", "never_visible_writes"),
    *(
        "discarded_writes",
        "conflicts",
        "write_outage",
        "read_outage",
        "outage_unresolved",
        "convergence",
    ),
    *("stale_read_fraction", "stale_reads_ordered", "staleness_max_ordered"),
)
CORRECTIONS = (
    Correction(
        1,
        (
            "lost_writes",
            "lost_writes_during",
            "forgotten_writes",
            "never_visible_writes",
            "conflicts",
        ),
        "A write that only a deposed leader has now counts as lost.",
    ),
    Correction(
        1,
        ("lost_write_time",),
        "The writes of other clients no longer interrupt the time in which a client lost writes.",
    ),
    Correction(
        1,
        ("convergence",),
        "Repair by the final reads no longer counts, and a replica that still shows a lost write "
        "has not converged.",
    ),
    Correction(1, ("linearizable",), "A trial in which no operation succeeded is now unknown."),
    Correction(
        2,
        (
            "write_outage",
            "read_outage",
        ),
        "The outage now follows the serving side of each fault and the worst shard, and a write "
        "that is later lost no longer ends it.",
    ),
    Correction(
        2,
        ("divergence_area", "divergence_final", "convergence"),
        "A replica that restarts empty after a full disk no longer counts as holding the write "
        "that it could not store.",
    ),
    Correction(
        3,
        ("convergence",),
        "A replica that has stopped receiving later writes has not converged.",
    ),
    Correction(
        3,
        ("stale_read_fraction", "stale_reads_ordered", "staleness_max_ordered"),
        "A lost write no longer supersedes a write that began after it was acknowledged.",
    ),
    Correction(
        3,
        (
            "lost_writes",
            "lost_writes_during",
            "lost_writes_seen",
            "lost_write_time",
            "forgotten_writes",
            "never_visible_writes",
            "discarded_writes",
            "conflicts",
            "write_outage",
            "read_outage",
            "durable_write_outage",
        ),
        "A write that only stopped servers have is now unavailable, and its loss is unknown. "
        "A final poll at a deposed leader no longer proves the loss of a record.",
    ),
    Correction(
        4,
        (
            "availability",
            "timeout_fraction",
            "latency",
            "operations",
            "lost_writes_during",
            "stale_reads",
            "provably_stale_read_fraction",
            "staleness_max",
            "versions_behind_max",
            "stale_read_fraction",
            "stale_reads_ordered",
            "staleness_max_ordered",
        ),
        "A remote client's request now counts for the client's own side of a partition.",
    ),
    Correction(
        4,
        (
            "write_outage",
            "read_outage",
        ),
        "The worst of several equal sides or local data centres now decides the outage, a remote "
        "client on another side does not count, and an idle shard recovers with the cluster.",
    ),
    Correction(4, ("lost_write_time",), "A lost write without latency no longer has an RPO of 0."),
    Correction(
        4,
        ("unsettled",),
        "A fault that never ends no longer hides pending work, and more remedies are reported.",
    ),
    Correction(
        5,
        ("recovery_first", "first_write"),
        "The wait for a client's next request no longer counts as recovery time.",
    ),
    Correction(
        5,
        (
            "write_outage",
            "read_outage",
        ),
        "A data centre that was wholly down no longer has an outage while it starts.",
    ),
    Correction(
        5,
        ("lost_writes_provable",),
        "A read from before the recovery no longer stands in for a final read.",
    ),
    Correction(
        5,
        ("unsettled",),
        "A write from before the last fault ended no longer shows that a node cannot serve writes.",
    ),
    Correction(
        5,
        ("unsettled",),
        "A standby that needs removed WAL is no longer blamed on use_pg_rewind.",
    ),
    Correction(
        6,
        ("write_outage", "read_outage", "lost_write_time"),
        "Keys now form one shard only if they had the same replicas throughout the trial.",
        _can_move_replicas,
    ),
    Correction(
        6,
        ("allowed_availability", "allowed_worst_node"),
        "The bound is now unknown if a membership change moves replicas.",
        _can_move_replicas,
    ),
    Correction(
        7,
        ("write_outage", "read_outage", "outage_unresolved", "lost_write_time"),
        "With remote clients, keys now form one shard only if their replicas have the same order.",
        _routes_keys_by_replica_order,
    ),
    Correction(
        7,
        (
            *_OF_ACKNOWLEDGED_WRITES,
            *(
                "linearizable",
                "gamma",
                "stale_reads",
                "provably_stale_read_fraction",
                "stale_by",
                "staleness_max",
            ),
            *("versions_behind_max", "divergence_area", "divergence_final"),
            *("read_your_writes_violations", "monotonic_reads_violations"),
            *("monotonic_writes_violations", "writes_follow_reads_violations"),
            *("lost_updates", "conditions_applied"),
        ),
        "A write whose TTL outlasts the trial is now checked as a plain write.",
        writes_with_ttl,
    ),
    Correction(
        7,
        ("ttl_expired_early", "ttl_expired_late"),
        "The rounding of a TTL, a delete and a lagging replica no longer count as a wrong expiry.",
        writes_with_ttl,
    ),
    Correction(
        7,
        _OF_ACKNOWLEDGED_WRITES,
        "An acknowledged delete now counts as a write, and is lost if the deleted value is back.",
        _deletes_keys,
    ),
    Correction(
        7,
        ("lost_updates", "duplicate_increments", "unchecked_writes"),
        "The loss of increments is now unknown if a counter has no final read.",
        _increments,
    ),
    Correction(
        7,
        ("client_monotonic_reads", "client_read_your_writes"),
        "A remote client's session guarantees now consider every kind of write, and deletes.",
        _has_clients_with_other_writes,
    ),
    Correction(
        7,
        (
            *("lost_writes", "lost_writes_during", "lost_write_time"),
            *("never_visible_writes", "unchecked_writes"),
        ),
        "The loss of writes is now unknown if every replica of a set still has a removed element.",
        _removes_elements,
    ),
    Correction(
        8,
        (
            "write_outage",
            "read_outage",
            "outage_unresolved",
            "outage_lower_bound",
            "recovery_first",
        ),
        "Each named group of clients now has its own outage and recovery, whichever servers it "
        "reaches, and its idle time proves no outage.",
        lambda scenario: bool(scenario.clients and scenario.faults),
    ),
    Correction(
        8,
        ("lost_writes_provable",),
        "A write that a running real replica holds is no longer lost, and the loss on real servers "
        "is unknown without a log or final reads.",
        is_only_for_real_trials=True,
    ),
    Correction(
        9,
        (
            "write_outage",
            "read_outage",
            "outage_unresolved",
            "outage_lower_bound",
            "recovery_first",
        ),
        "Each named client now has its own outage and recovery, which its group no longer hides.",
        _has_group_of_several,
    ),
    Correction(
        9,
        ("write_outage", "read_outage", "outage_unresolved", "outage_lower_bound"),
        "If no client is on the serving side, the other named clients now decide the outage.",
        _may_have_only_separated_clients,
    ),
    Correction(
        9,
        ("unsettled",),
        "A cluster has not settled while the reads of a named client still fail.",
        has_readers_under_faults,
    ),
    Correction(
        10,
        ("convergence", "lost_writes_provable"),
        "The time to converge now runs from the last heal until no replica is behind again, and "
        "includes later and unacknowledged writes.",
        lambda scenario: bool(scenario.faults),
    ),
    Correction(
        10,
        ("first_write", "recovery_first", "recovery_last"),
        "The recovery from a flapping partition now counts from its last heal.",
        _has_flapping_partition,
    ),
    Correction(
        10,
        ("discarded_writes",),
        "The number of overwritten writes no longer depends on the order in which replicas receive "
        "the writes, nor on the length of the observation.",
        lambda scenario: bool(scenario.faults) or not scenario.policy_class.has_leader,
    ),
    Correction(
        10,
        ("write_outage", "read_outage", "outage_unresolved", "outage_lower_bound"),
        "A restarted node that does not accept connections yet is no longer an outage of a shard.",
        _can_restart_nodes,
    ),
    Correction(
        11,
        ("slowest_node_write_outage",),
        "The slowest node's outage now follows the rule of named clients, a slow link no longer "
        "hides it, and an idle node's outage no longer counts as endless.",
        lambda scenario: bool(scenario.faults),
    ),
    Correction(
        11,
        ("no_leader",),
        "A leader now needs a majority of the current voters instead of all nodes.",
        lambda scenario: bool(scenario.faults and scenario.policy_class.has_leader),
    ),
    # Neither of the next two needs a fault, and any policy can have a timeout or a slow start.
    Correction(
        11,
        ("timeout_fraction", "never_worked"),
        "A timeout that a server or a driver reports now counts as a timeout.",
    ),
    Correction(
        11,
        (
            *("boot", "latency", "operations", "availability", "availability_worst_node"),
            *("region_latency", "timeout_fraction", "failover", "recovery_first"),
        ),
        "A start during which requests only waited is now left out, like one with failures.",
    ),
    Correction(
        11,
        ("waited_for_heal",),
        "A request now counts if it waited for any heal of a flapping partition.",
        _has_flapping_partition,
    ),
    Correction(
        11,
        ("convergence",),
        "The lag that replicas had before the first fault now includes replaced and pending writes.",
        lambda scenario: bool(scenario.faults),
    ),
    Correction(
        11,
        ("unsettled",),
        "An unsettled trial now names a cause that can lose writes, if it has one.",
        lambda scenario: bool(scenario.faults),
    ),
    # A slow link or a short timeout makes requests time out even without a fault.
    Correction(
        12,
        ("timeout_fraction", "never_worked"),
        "A request now counts as timed out if its policy or driver says so, whatever the words of "
        "its error are. That includes connect timeouts, and reads whose connection broke.",
    ),
    # Only imported histories and early real trials are judged by the texts of their errors.
    Correction(
        13,
        ("timeout_fraction", "never_worked"),
        "A read now counts as timed out if its error says that the connection was lost or closed.",
        lambda _: False,
    ),
    Correction(
        14,
        ("outage_unresolved", "outage_lower_bound"),
        "The outage of a shard with few requests is now only an upper bound.",
        _may_have_several_shards,
    ),
)
REVISION = max(correction.revision for correction in CORRECTIONS)
# A row has the columns of these metrics only if they cast doubt on another value. Each metric maps to
# the first revision at which all results could have it.
RARE_METRICS = {
    "unsettled": 3,
    "never_worked": 5,
    "loss_reaches_start": 10,
    "outage_lower_bound": 10,
    "requests_to_resolve": 10,
    "unchecked_writes": 10,
}


def is_known_at_revision(column: str, revision: int) -> bool:
    """Return whether a row of this `revision` lacks a rare column only because it did not apply.

    Any other column that a row lacks may be newer than the row.
    """
    definition = definition_of(column)
    return bool(definition and RARE_METRICS.get(definition.measure, revision + 1) <= revision)
