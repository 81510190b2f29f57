"""Look up the values that each replica held at a given instant, and the final content of logs.

The values are reconstructed from the versions in a trial's record, for example to evaluate the
story expectation `A holds x = 1`.
"""

from itertools import chain
from typing import Any

import msgspec

from capray.measures.checkers.value_equality import canonical
from capray.measures.inputs.leadership_spans import (
    leaders_at,
    newest_leader_at,
    promotions,
    records_by_shard,
)
from capray.measures.inputs.phases import nodes_without_data
from capray.measures.inputs.replica_version_intervals import Tombstone, build_key_versions
from capray.measures.inputs.surviving_writes import replicas_that_may_return
from capray.measures.inputs.transaction_ledger import is_transaction_attempt, ledger_at
from capray.record.record import Record
from capray.scenario.fault_kinds import KindsWith, kind_named

DOWN = KindsWith("ends_process")
__all__ = ["is_down", "leaders_at", "replica_values_at"]


def replica_values_at(record: Record, key: str, at_us: int) -> dict[int, list[Any]] | None:
    """Return the newest values of `key` on each replica at time `at_us`.

    Each list holds no value, one value, several siblings or the elements of a set. A counter's list
    holds its total. Crashed replicas are omitted. Returns None if the record has no replica
    versions, or if `key` is a table row that no transaction read or wrote.
    """
    if any(is_transaction_attempt(op) and key in op.value["rows"] for op in record.history):
        return _row_at(record, key, at_us)
    if not record.versions:
        return None
    known = [
        version for version in record.versions if version.at <= at_us and version.key in (key, "")
    ]
    operations = [op for op in record.history if op.key == key and op.invoke <= at_us]
    part = msgspec.structs.replace(record, versions=known, history=operations)
    of_key = (build_key_versions(part) or {}).get(key)
    replicas = _replicas_at(record, key, at_us)
    up = [node for node in replicas if not is_down(record, node, at_us)]
    held = {node: [] if of_key is None else _plain(of_key.newest(node)) for node in up}
    counted = any(
        op.key == key and op.f == "read" and _is_number(op.result) for op in record.history
    )
    if of_key is not None and of_key.merges and counted:  # the key is a counter
        return {node: [sum(values)] for node, values in held.items()}
    return held


def _replicas_at(record: Record, key: str, at_us: int) -> list[int]:
    """Return the replicas of `key` at time `at_us`.

    The record has the final placement, so this function undoes the later membership changes. A node
    that was removed later counts if it ever stored the key.
    """
    replicas = set(record.placement.get(key, range(record.nodes)))
    holders = {version.node for version in record.versions or () if version.key == key}
    for fault in reversed(record.faults):
        kind = kind_named(fault.kind)
        if fault.at <= at_us or fault.note or not kind.changes_members or kind.erases_disk:
            continue
        subject, newcomer = fault.nodes[0], fault.nodes[-1]
        if subject != newcomer:
            replicas = {subject if node == newcomer else node for node in replicas}
        elif kind.adds_member:
            replicas.discard(newcomer)
        else:
            replicas |= holders
    return sorted(replicas)


def _row_at(record: Record, row: str, at_us: int) -> dict[int, list[Any]] | None:
    """Return the value of a table row on each live replica at time `at_us`, or None if no
    transaction read or wrote the row.
    """
    steps = (step for op in record.history if is_transaction_attempt(op) for step in op.result)
    read = (step[2] for step in steps if step[1] == row and step[3] is None)
    written = (version.superseded[0] for version in record.versions or () if version.key == row)
    first = next(chain(read, written), None)
    up = [node for node in record.placement["k0"] if not is_down(record, node, at_us)]
    held = {node: [ledger_at(record, node, at_us).now.get(row, first)] for node in up}
    return None if first is None else held


def logs_at_end(record: Record, with_unavailable: bool = True) -> dict[str | None, dict[int, Any]]:
    """Return the final content of each log as a mapping from offset to value.

    The content comes from the live replica whose last record has the newest leader epoch, with ties
    broken by the highest offset. A log is empty if no live replica has any of its records.

    If a log is offline, the replicas that may return count too, unless `with_unavailable` is false.
    """
    logs: dict[tuple[str, int], dict[int, tuple[int, Any]]] = {}
    for version in record.versions or ():
        if not version.key:  # after a restart, the replica reports its records again
            logs = {place: log for place, log in logs.items() if place[1] != version.node}
            continue
        log, (offset, epoch) = logs.setdefault((version.key, version.node), {}), version.order
        if version.kind == "merge":
            log[offset] = epoch, version.value
        elif log.get(offset) == (epoch, version.value):  # the record was truncated
            del log[offset]
    furthest: dict[str | None, tuple[int, int, int]] = {}
    down = nodes_without_data(record.faults, DOWN, record.end)
    returning = _returning_replicas_of_offline_logs(record, down) if with_unavailable else {}
    for (key, node), log in logs.items():
        if node in down and node not in returning.get(key, ()):
            continue
        last = max(log, default=-1)
        place = (log[last][0] if log else -1, last, node)
        furthest[key] = max(place, furthest.get(key, place))
    empty: dict[str | None, dict[int, Any]] = {op.key: {} for op in record.history}
    return empty | {
        key: {offset: value for offset, (_, value) in logs[str(key), node].items()}
        for key, (_, _, node) in furthest.items()
    }


def logs_polled_at_a_deposed_leader(record: Record) -> set[str]:
    """Return the logs whose final polls missed the end of the log because of a split brain.

    In such a log, the newer of two leaders has appended a record that no final poll returned.
    """
    polls = [op for op in record.history if op.final and op.type == "ok"]
    if not polls:
        return set()
    polled_at = polls[0].invoke
    promoted_at: dict[int, int] = {}
    for shard in records_by_shard(record):
        if len(leaders_at(shard, polled_at)) > 1:
            newest = newest_leader_at(shard, polled_at)
            promoted_at.update((node, at) for at, node in promotions(shard) if node == newest)
    if not promoted_at:
        return set()
    known = {(op.key, canonical(value)) for op in polls for _, value in op.result}
    missed = set()
    for version in record.versions or ():
        entry = version.key, canonical(version.value)
        if (
            entry not in known
            and promoted_at.get(version.node, polled_at) <= version.at < polled_at
        ):
            missed.add(version.key)
        known.add(entry)  # Only the leader's copy, which is the first, counts.
    return missed


def _returning_replicas_of_offline_logs(record: Record, down: set[int]) -> dict[str, set[int]]:
    """Return, for each log that may be offline at the end, its replicas that may come back.

    These replicas are down, but may still have their data. A log may be offline if some shard has
    no leader and no final poll of the log succeeded.
    """
    if not down or all(leaders_at(shard, record.end - 1) for shard in records_by_shard(record)):
        return {}
    served = {op.key for op in record.history if op.final and op.type == "ok"}
    return {
        key: replicas_that_may_return(record, replicas, down)
        for key, replicas in record.placement.items()
        if key not in served
    }


def _is_number(value: Any) -> bool:
    return isinstance(value, int) and not isinstance(value, bool)


def _plain(values: list[Any]) -> list[Any]:
    """Return the values without tombstones, sorted by their text."""
    return sorted((value for value in values if not isinstance(value, Tombstone)), key=str)


def is_down(record: Record, node: int, at_us: int) -> bool:
    """Return whether the process of `node` is down at time `at_us` because of a crash or a stop."""
    return node in nodes_without_data(record.faults, DOWN, at_us)
