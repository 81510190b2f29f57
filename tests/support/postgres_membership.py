"""Stories in which PostgreSQL servers join and leave, for the tests of repmgr and Patroni."""

from __future__ import annotations

from capray.measures.inputs.replica_values import replica_values_at
from capray.record.record import Record

S = 1_000_000
ONE_GB = {"database_size": 1_000_000_000, "backup_rate": 100_000_000}  # 10 s


def said(record: Record, what: str) -> list[tuple[int, float]]:
    return [(one.node, one.at / S) for one in record.members if one.what == what]


def is_up_to_date(record: Record, node: int) -> bool:
    """Whether it has in the end what the primary has."""
    held = [replica_values_at(record, key, record.end) or {} for key in ("k0", "k1", "k2")]
    return all(rows[node] == rows[0] != [] for rows in held)
