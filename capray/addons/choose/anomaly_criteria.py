"""Make each kind of anomaly that `findings_of` reports count in the ranking of `capray choose`."""

from collections.abc import Sequence

from capray.addons.choose.comparison_metrics import LOST, Criterion
from capray.common.plain_data import Row
from capray.measures.definition import Anomaly
from capray.measures.findings import anomaly_kind_of, findings_of


def _build_criterion(kind: Anomaly) -> Criterion:
    return LOST._replace(
        head=("", ""),
        column=f"has_anomaly_{kind.name.lower()}",
        gains=lambda _: f"has fewer trials that {kind.value}",
        gives_up=lambda *_: f"trials that {kind.value}",
    )


# Wrong reads already count through stale reads and linearizability, which have a tolerance.
CRITERIA = {kind: _build_criterion(kind) for kind in Anomaly if not kind.is_of_reads}


def anomaly_columns(row: Row) -> dict[str, int]:
    """Return a column for each criterion, which is 1 if the trial has that kind of anomaly."""
    found = findings_of(row).anomalies
    return {criterion.column: int(kind in found) for kind, criterion in CRITERIA.items()}


def select_anomaly_criteria(rows: Sequence[Row], usual: Sequence[Criterion]) -> list[Criterion]:
    """Return a criterion for each kind of anomaly that the `usual` criteria miss in some trial."""
    kinds = {it.column: anomaly_kind_of(it.column) for it in usual} | {"money_wrong": Anomaly.MONEY}

    def is_counted(row: Row, kind: Anomaly) -> bool:
        return any(row.get(column) for column in kinds if kinds[column] is kind)

    return [
        criterion
        for kind, criterion in CRITERIA.items()
        if any(row.get(criterion.column) and not is_counted(row, kind) for row in rows)
    ]
