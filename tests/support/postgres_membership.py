"""Inspect trials in which PostgreSQL servers join and leave, under repmgr or Patroni."""

from capray.measures.inputs.replica_values import replica_values_at
from capray.record.record import Record

S = 1_000_000
ONE_GB = {"database_size": 1_000_000_000, "backup_rate": 100_000_000}  # A backup takes 10 s.


def membership_events(record: Record, what: str) -> list[tuple[int, float]]:
    """Return the node and the time in seconds of each membership event of the kind `what`."""
    return [(event.node, event.at / S) for event in record.members if event.what == what]


def is_up_to_date(record: Record, node: int) -> bool:
    """Return whether `node` ends the trial with the same values as the primary, which is node 0."""
    values_by_key = [replica_values_at(record, key, record.end) or {} for key in ("k0", "k1", "k2")]
    return all(rows[node] == rows[0] != [] for rows in values_by_key)
