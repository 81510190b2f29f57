"""Say when lost or unchecked writes may be due to a policy's missing call of `Replica.applied`.

Unreported writes still count as lost, because a store that acknowledges a write and then drops it leaves
the same record. The output of a trial and of a search shows the warning.
"""

from collections.abc import Mapping
from typing import Any

from capray.measures.checkers.value_equality import canonical
from capray.measures.inputs.replica_version_intervals import written_value
from capray.measures.inputs.trial_data import TrialData, trial_data_of
from capray.measures.readings import NO_VERSIONS, why_loss_is_unknown
from capray.record.record import Record


def describe_unreported_writes(
    policy: type, record: Record, seen: TrialData | None = None
) -> list[str]:
    """Return a note if no replica of a custom policy reported some lost writes, or else nothing.

    `seen` is the analysis that found the losses, if that is not the record's usual one.
    """
    if policy.__module__.startswith("capray.") or record.real is not None:
        return []
    seen = seen or trial_data_of(record)
    lost = [op for op in map(seen.history.__getitem__, seen.lost) if op.f != "txn"]
    if not lost:
        return []
    reported = {(version.key, canonical(version.value)) for version in record.versions or ()}
    count = sum((op.key, written_value(op)) not in reported for op in lost)
    if not count:
        return []
    share = "any" if count == len(lost) else f"{count:,}"
    writes = "the lost write" if len(lost) == 1 else f"{share} of the {len(lost):,} lost writes"
    note = (
        f"No replica reported {writes}. Either the policy never stores such a write, or a call of "
        "`applied` is missing, for example with late=True for a write that a newer one has "
        'overtaken. See "Reporting what a replica stores" on the manual\'s page own-policy.md.'
    )
    return [note]


def explain_unknown_loss(metrics: Mapping[str, Any], policy: str) -> str:
    """Return why a trial's lost writes are unknown, and name the call that a custom policy lacks."""
    reason = why_loss_is_unknown(metrics)
    if reason == NO_VERSIONS and ":" in policy:
        return f"{reason} (a policy reports them with `applied`)"
    return reason
