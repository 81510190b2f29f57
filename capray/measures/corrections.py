"""The corrections that have changed the values of metrics, so that older results can be recognised.

A manifest stores the revision of the metrics with which its rows were computed. To correct a metric
of a released version, add an entry with the next revision number to `CORRECTIONS`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple, Protocol

from capray.measures.measure import current_name, definition_of
from capray.scenario.fault_kinds import kind_named
from capray.vocabulary import metric_names


class ScenarioFaults(Protocol):
    """The part of a `Scenario` that corrections read, because this layer cannot import the class."""

    @property
    def faults(self) -> Sequence[Any]: ...


class Correction(NamedTuple):
    """One correction of metrics.

    Attributes:
        revision: The first revision that has the correction.
        metrics: The metrics whose values can change.
        rule: A sentence that says how the metrics are computed now.
        applies: A function that says whether the correction can change a scenario's results.
    """

    revision: int
    metrics: tuple[str, ...]
    rule: str
    applies: Callable[[ScenarioFaults], bool] = lambda _: True


def _can_move_replicas(scenario: ScenarioFaults) -> bool:
    kinds = (kind_named(fault.kind) for fault in scenario.faults)
    return any(kind.changes_members and not kind.erases_disk for kind in kinds)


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
        ("gap",),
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
        ("stale_share_ordered", "stale_reads_ordered", "staleness_max_ordered"),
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
            "gap",
            "lasting_gap",
        ),
        "A write that only stopped servers have is now unavailable, and its loss is unknown. "
        "A final poll at a deposed leader no longer proves the loss of a record.",
    ),
    Correction(
        4,
        (
            "availability",
            "unanswered_share",
            "latency",
            "operations",
            "lost_writes_during",
            "stale_reads",
            "stale_share",
            "staleness_max",
            "versions_behind_max",
            "stale_share_ordered",
            "stale_reads_ordered",
            "staleness_max_ordered",
        ),
        "A remote client's request now counts for the client's own side of a partition.",
    ),
    Correction(
        4,
        ("gap",),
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
        ("gap",),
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
        ("gap", "lost_write_time"),
        "Keys now form one shard only if they had the same replicas throughout the trial.",
        _can_move_replicas,
    ),
    Correction(
        6,
        ("allowed_availability", "allowed_worst_node"),
        "The bound is now unknown if a membership change moves replicas.",
        _can_move_replicas,
    ),
)
REVISION = max(correction.revision for correction in CORRECTIONS)
# For a revision, the latest `since` date of the metrics that all its results could have.
NEWEST_METRICS = {3: "2026-12-29", 5: "2026-12-31", 6: "2026-12-31"}


def is_known_at_revision(column: str, revision: int) -> bool:
    """Return whether results of `revision` lack `column` only if it did not apply to their trial."""
    dates = [date for first, date in NEWEST_METRICS.items() if first <= revision]
    definition = definition_of(column)
    return bool(dates and definition and definition.since <= max(dates))


def corrections_since(
    revision: int, scenarios: Sequence[ScenarioFaults] | None = None
) -> list[Correction]:
    """Return the corrections after `revision` that apply to any of `scenarios`.

    If the scenarios are unknown (None), every later correction may apply.
    """
    return [
        correction
        for correction in CORRECTIONS
        if correction.revision > revision
        and (scenarios is None or any(map(correction.applies, scenarios)))
    ]


def describe_corrections(
    since_revision: int, columns: Iterable[str], scenarios: Sequence[ScenarioFaults] | None = None
) -> list[str]:
    """Return one line for each correction of `corrections_since` that concerns any of `columns`."""
    definitions = (definition_of(current_name(column)) for column in set(columns))
    present = {definition.measure for definition in definitions if definition is not None}
    lines = []
    for correction in corrections_since(since_revision, scenarios):
        names = [it for name in correction.metrics if name in present for it in metric_names(name)]
        if names:
            subject = f"{', '.join(names)} {'was' if len(names) == 1 else 'were'}"
            lines.append(f"{subject} corrected after these results were stored. {correction.rule}")
    return lines
