"""Judge a trial from its result row, and give the kind of anomaly and the unit of each column.

A trial's findings are its anomalies and the checks that could not be made. Every summary gets them
from `findings_of`, and may say "no anomaly" or "consistent" only if there are none. The findings
follow from the `kind` in each metric's definition, so a new metric needs no code here.
"""

from collections.abc import Mapping
from functools import lru_cache
from typing import Literal, NamedTuple

from capray.measures.definition import Anomaly
from capray.measures.directions import is_anomaly_total
from capray.measures.measure import definition_of
from capray.measures.reading_types import Doubt
from capray.measures.readings import (
    Metrics,
    is_flag_of_bound,
    is_needed_for_readings,
    is_possible_loss,
    read,
    timed_metric_of,
)

Unit = Literal["us", "share", "count", "word"]
# Older results have no count of the stale reads that only the write order shows.
_STALE_FRACTIONS = (
    "stale_read_fraction_during",
    "provably_stale_read_fraction_during",
    "stale_read_fraction",
    "provably_stale_read_fraction",
)


class Findings(NamedTuple):
    """What went wrong in one trial.

    Attributes:
        anomalies: The columns that show each kind of anomaly, with the worst kind first.
        unchecked: The kinds that the trial neither shows nor rules out.
    """

    anomalies: Mapping[Anomaly, tuple[str, ...]]
    unchecked: tuple[Anomaly, ...]

    @property
    def worst(self) -> Anomaly | None:
        """The worst kind of anomaly, or None if the trial has none."""
        return next(iter(self.anomalies), None)


class RemembersFindings:
    """The base class of a read-only row, which `findings_of` then needs to judge only once.

    A report asks for the findings of every trial again for each choice in its menus.
    """

    __slots__ = ("known_findings",)

    def __init__(self) -> None:
        """Create a row that has not been judged yet."""
        self.known_findings: Findings | None = None


def findings_of(row: Metrics) -> Findings:
    """Return the anomalies of a trial, and the checks that could not be made.

    >>> findings_of({"anomalies": 15, "money_lost": 164, "conflicts": 2}).worst.name
    'MONEY'
    """
    if not isinstance(row, RemembersFindings):
        return _judge(row)
    if row.known_findings is None:
        row.known_findings = _judge(row)
    return row.known_findings


def _judge(row: Metrics) -> Findings:
    anomalies: dict[Anomaly, tuple[str, ...]] = {}
    for column, kind in _anomaly_columns(tuple(row)):
        if row[column] and _is_finding(row, column, kind):
            anomalies[kind] = (*anomalies.get(kind, ()), column)
    is_checked = {
        Anomaly.LOST_WRITES: _is_loss_known(row),
        Anomaly.NOT_LINEARIZABLE: is_linearizable(row),
    }
    unchecked = (kind for kind in is_checked if not is_checked[kind] and kind not in anomalies)
    return _shared_findings(tuple(anomalies.items()), tuple(unchecked))


@lru_cache(maxsize=1024)
def _shared_findings(
    anomalies: tuple[tuple[Anomaly, tuple[str, ...]], ...], unchecked: tuple[Anomaly, ...]
) -> Findings:
    """Return one object for all trials with equal findings, to save memory in a large result."""
    return Findings(dict(anomalies), unchecked)


def is_linearizable(row: Metrics) -> bool:
    """Return whether a trial's row shows that the history was linearizable.

    The verdict `valid` is not enough if no request succeeded that could have revealed a violation.
    """
    return read(row, "linearizable").exact is True


def has_trivial_verdict(row: Metrics) -> bool:
    """Return whether linearizability is unknown because no read or no write of a trial succeeded."""
    return bool(row.get("linearizable")) and Doubt.NO_EVIDENCE in read(row, "linearizable").doubts


def anomaly_kind_of(column: str) -> Anomaly | None:
    """Return the kind of anomaly that a column reports, or None if it reports none."""
    definition = definition_of(column)
    return None if definition is None or is_flag_of_bound(column) else definition.kind


def unit_of(column: str) -> Unit:
    """Return the unit of a column. A custom metric declares its unit with a suffix.

    >>> [unit_of(name) for name in ("availability_during", "ok_fraction", "wait_us", "shares_sold")]
    ['share', 'share', 'us', 'count']
    """
    if column.endswith("_us"):
        return "us"
    if column.endswith(("_fraction", "_share")) or timed_metric_of(column) != column:
        return "share"
    definition = definition_of(column)
    if definition is None or definition.how in ("us", "count"):
        return "count"
    return "share" if definition.how == "share" else "word"


def is_needed_for_findings(column: str) -> bool:
    """Return whether `findings_of` needs `column`, so that a summary must keep it in memory."""
    return is_needed_for_readings(column) or column in _STALE_FRACTIONS or is_anomaly_total(column)


@lru_cache(maxsize=1024)
def _anomaly_columns(columns: tuple[str, ...]) -> list[tuple[str, Anomaly]]:
    """Return (column, kind of anomaly) for each column that can show one, worst kind first."""
    kinds = {column: anomaly_kind_of(column) for column in filter(is_anomaly_total, columns)}
    kinds |= {column: Anomaly.STALE_READS for column in _STALE_FRACTIONS if column in columns}
    return [(column, kind) for kind in Anomaly for column in kinds if kinds[column] is kind]


def _is_finding(row: Metrics, column: str, kind: Anomaly) -> bool:
    """Return whether the value of `column` in `row` should be reported as an anomaly.

    The caller has checked that the value is neither 0 nor null. Such a value can still be harmless,
    as the verdict `valid` is. It can also be redundant, as `lost_writes_provable` is if the more
    exact `lost_writes` is known.
    """
    if kind is Anomaly.NOT_LINEARIZABLE:
        return bool(row[column] == "invalid")
    if kind is Anomaly.DISCARDED_WRITES:  # No client could tell them from overwritten writes.
        return not is_linearizable(row)
    if column == "lost_writes_provable":  # The history cannot tell lost from discarded writes.
        return row.get("lost_writes") is None
    if column == "harmful":  # This total includes two kinds that have columns of their own.
        return not (row.get("transfers_lost") or row.get("duplicate_transfers"))
    return not is_possible_loss(column)


def _is_loss_known(row: Metrics) -> bool:
    if read(row, "lost_writes").doubts.keys() == {Doubt.NO_EVIDENCE}:
        return True  # No write was acknowledged, so none was lost.
    lost = read(row, "lost_writes", needs_evidence=False)
    return not lost.doubts and (lost.exact is not None or row.get("transfers_lost") is not None)
