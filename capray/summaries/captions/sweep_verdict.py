"""Write the sentence that counts the anomalies of a sweep, from all its trials."""

from collections.abc import Mapping, Sequence

from capray.common.plain_data import Row
from capray.common.theme import bracket_qualifier, format_count
from capray.measures.findings import findings_of
from capray.measures.readings import read
from capray.summaries.points.applicability import is_loss_measurable
from capray.sweep.notes.anomalous_trials import (
    count_anomalies,
    describe_anomaly,
    describe_configuration,
)


def is_fully_checked(row: Row) -> bool:
    """Return whether both a trial's linearizability and its loss of writes could be checked."""
    return not findings_of(row).unchecked and is_loss_measurable(row)


def describe_sweep_verdict(rows: Sequence[Row], names: Mapping[str, str]) -> str:
    """Return a sentence that counts the configurations with anomalies or incomplete checks.

    `names` maps each configuration's label to its display name.
    """
    worst = next(iter(count_anomalies(rows)), None)
    if worst is None:
        return _describe_absence(rows, names)
    if len(names) == 1:
        return describe_configuration(bracket_qualifier(*names.values()), [worst], rows)
    anomalous = {row["label"] for row in rows if findings_of(row).anomalies}
    unchecked = {row["label"] for row in rows if not is_fully_checked(row)} - anomalous
    count = f"{len(anomalous):,} of {len(names):,} configurations"
    sentence = f"Across {format_count(len(rows), 'trial')}, {count} "
    with_worst = len({row["label"] for row in rows if findings_of(row).worst is worst})
    predicate = describe_anomaly(worst, with_worst)
    if len(anomalous) == 1:
        sentence += f"had anomalies: {bracket_qualifier(names[anomalous.pop()])} {worst.value}"
    elif with_worst == len(anomalous):
        sentence += predicate
    else:
        sentence += f"had anomalies ({format_count(with_worst, 'configuration')} {predicate})"
    if unchecked:
        sentence += f", and {format_count(len(unchecked), 'other')} could not be fully checked"
    return f"{sentence}."


def _describe_absence(rows: Sequence[Row], names: Mapping[str, str]) -> str:
    """Return the sentence for a sweep in which no check found an anomaly."""
    trials = format_count(len(rows), "trial")
    subject = bracket_qualifier(*names.values()) if len(names) == 1 else ""
    if unchecked := sum(not is_fully_checked(row) for row in rows):
        scope = f"{unchecked:,} of {trials}" if len(rows) > 1 else "The only trial"
        scope += f" of {subject}" if subject else ""
        return f"{scope} could not be fully checked, so anomalies are not ruled out."
    sentence = f"Across {trials}, none of the {len(names):,} configurations had an anomaly"
    if subject:
        sentence = f"{subject} had no anomaly in {trials}"
    if diverged := sum(read(row, "convergence_us").never_ended for row in rows):
        sentence += f", but the replicas did not converge in {format_count(diverged, 'trial')}"
    return f"{sentence}."
