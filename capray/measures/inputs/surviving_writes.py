"""Determine which writes the cluster that serves at the end of a trial still has.

- If a leader is up at the end, its data is the cluster's data. In a split brain, this is the leader
  that was promoted last, because the other leaders were deposed and an operator must rebuild them.
- If the database has no leaders, every live replica serves.
- If the database has leaders but none is up, any live replica may become the next leader. A write
  still counts as lost if the last leader accepted writes without ever having had that write.

A write that exists only on a deposed leader, or on the replicas that still follow it, is therefore
lost, although those nodes store it and may even return it to their clients.
"""

from __future__ import annotations

from collections.abc import Mapping

from capray.measures.inputs.history_columns import HistoryColumns
from capray.measures.inputs.leadership_spans import newest_leader_at, promotions
from capray.measures.inputs.phases import FaultTimeline
from capray.measures.inputs.replica_version_intervals import KeyVersions
from capray.record.record import Record


def surviving_writes(
    record: Record,
    history: HistoryColumns,
    keys: Mapping[str, KeyVersions],
    calendar: FaultTimeline,
) -> dict[str, set[int]]:
    """Return, for each key, the numbers of the writes that the serving replicas hold or have
    replaced at the end of the trial.
    """
    up = calendar.up_at(record.end)
    leader = newest_leader_at(record, record.end - 1, among=up)
    if leader is not None:
        return {key: _kept_by(holdings, leader, up) for key, holdings in keys.items()}
    last = _last_writing_leader(record, keys)
    return {
        key: holdings.kept(up) & holdings.ever_had(last)
        if last is not None and last in holdings.replicas
        else holdings.kept(up)
        for key, holdings in keys.items()
    }


def _kept_by(holdings: KeyVersions, leader: int, up: frozenset[int]) -> set[int]:
    """Return the surviving writes of a key. The leader decides only if it is one of its replicas."""
    is_replica = leader in holdings.replicas or leader in holdings.on
    return holdings.kept_by_leader(leader) if is_replica else holdings.kept(up)


def _last_writing_leader(record: Record, keys: Mapping[str, KeyVersions]) -> int | None:
    """Return the last leader that was the first to apply a write after its promotion, or None.

    A new leader of a consensus protocol may not have applied its predecessor's last writes yet. It
    has done so when it applies a write of its own, so only then does its data prove a loss.
    """
    promoted = promotions(record)
    if len({node for _, node in promoted}) < 2:
        return None
    last_write_us: dict[int, int] = {}
    for holdings in keys.values():
        nodes = list(holdings.on)
        for write, column in holdings.origins:
            if holdings.acked[write] is not None:
                node = nodes[column]
                last_write_us[node] = max(last_write_us.get(node, -1), holdings.born[write])
    return next(
        (node for at, node in reversed(promoted) if last_write_us.get(node, -1) >= at), None
    )
