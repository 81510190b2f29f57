"""Find the acknowledged writes that hinted handoff did not deliver, so that a repair is needed.

A workload with few keys soon overwrites such writes, and its replicas then agree again. A real table
has rows that nobody writes again, so this module follows each write instead of each key.
"""

from __future__ import annotations

from bisect import bisect_left
from typing import TYPE_CHECKING, NamedTuple

from capray.errors import show_us
from capray.replica import SECOND

if TYPE_CHECKING:
    from capray.policies.cassandra.settings import CassandraSettings
    from capray.replica.profile import Record

# After a fault, gossip must mark a node as up, and the delivery of hints needs two periodic runs.
DELIVERY_US = 25 * SECOND
# After these faults, the node itself keeps the trial unsettled until gossip has marked it as up.
RESTARTS = ("crash-host", "crash-process", "stop", "rolling-restart")
ZOMBIE_WARNING = (
    " After gc_grace, however, a repair also spreads the deleted rows that such a replica still has, "
    "because the other replicas have purged their tombstones. If the table has deletes or TTLs, "
    "remove that node, wipe it and bootstrap it again instead."
)


class MissedWrite(NamedTuple):
    """An acknowledged write or delete, with its start and the replicas that never received it."""

    at: int
    replicas: frozenset[int]


def find_missed_writes(record: Record) -> list[MissedWrite]:
    """Return the acknowledged writes that some replica never received, in the order of time."""
    # A node that took over token ranges has received only the newest value of each key. A seed that
    # received nothing has a warning of its own.
    streamed = {event.node for event in record.members if event.what in ("received", "warns")}
    receivers: dict[tuple[str, str], set[int]] = {}
    tombstones: dict[str, list[tuple[int, str]]] = {}  # by key, each with its first arrival
    for version in record.versions or ():
        name = repr(version.order if version.value is None else version.value)
        if version.value is None and (version.key, name) not in receivers:
            tombstones.setdefault(version.key, []).append((version.at, name))
        receivers.setdefault((version.key, name), set()).add(version.node)
    missed = []
    for op in record.history:
        kind = op.kind
        if op.type != "ok" or op.key is None or not (kind.writes or kind.deletes):
            continue
        name = repr(kind.value_in(op.value))
        if kind.deletes:  # A tombstone does not name its request, so the key's next one stands in.
            of_key = tombstones.get(op.key, [])
            index = bisect_left(of_key, (op.invoke, ""))
            name = of_key[index][1] if index < len(of_key) else ""
        received = receivers.get((op.key, name))
        if received and (lacking := frozenset(record.placement[op.key]) - received - streamed):
            missed.append(MissedWrite(op.invoke, lacking))
    return missed


def _may_hold_hints(record: Record) -> bool:
    """Return whether the trial may have ended before all stored hints were delivered."""
    return bool(record.unsettled) or any(
        fault.until is None
        or (fault.kind not in RESTARTS and record.end - fault.until < DELIVERY_US)
        for fault in record.faults
    )


def _was_repaired(settings: CassandraSettings, record: Record, first_missed_at: int) -> bool:
    """Return whether scheduled repairs have run after the faults, and the replicas have caught up.

    Catching up alone shows nothing, because later writes can cover the missed ones. A record does not
    list the repairs, so either their interval must have passed or an old write must have arrived.
    """
    if not settings.anti_entropy_interval_us:
        return False
    healed_at = max(record.end if it.until is None else it.until for it in record.faults)
    has_run = record.end - healed_at >= settings.anti_entropy_interval_us
    written_at: dict[tuple[str, tuple[int, ...]], int] = {}
    newest: dict[tuple[str, int], tuple[int, ...]] = {}
    for version in record.versions or ():
        if version.key and version.kind == "apply":
            newest[version.key, version.node] = version.order
            first_at = written_at.setdefault((version.key, version.order), version.at)
            has_run |= first_missed_at <= first_at < healed_at <= version.at
    return has_run and all(
        newest.get((key, node), ()) >= order
        for (key, order), at in written_at.items()
        if at < healed_at
        for node in record.placement[key]
    )


def needs_repair(settings: CassandraSettings, record: Record) -> bool:
    """Return whether replicas missed writes that neither hints nor a scheduled repair delivered."""
    if not describe_needed_repair(settings, record):
        return False
    return not _was_repaired(settings, record, find_missed_writes(record)[0].at)


def describe_needed_repair(settings: CassandraSettings, record: Record) -> str:
    """Return a note on why replicas lack acknowledged writes, or "" if nothing is left to do."""
    missed = find_missed_writes(record) if record.faults else []
    if not missed:
        return ""
    may_hold_hints = _may_hold_hints(record)
    expired = "may have expired" if may_hold_hints else "expired"
    is_past_gc_grace = record.end - missed[0].at > settings.gc_grace_us
    if not settings.hinted_handoff:
        cause = "Hinted handoff is disabled"
    elif missed[-1].at - min(fault.at for fault in record.faults) > settings.max_hint_window_us:
        cause = f"The hint window of {show_us(settings.max_hint_window_us)} {expired}"
    elif is_past_gc_grace:
        cause = f"Hints {expired} after the gc_grace of {show_us(settings.gc_grace_us)}"
    elif may_hold_hints or all(fault.groups or fault.blocked for fault in record.faults):
        return ""
    else:
        cause = "Hints were lost when their coordinator went down"
    if _was_repaired(settings, record, missed[0].at):
        repaired = f"{cause}, but a scheduled repair made the replicas converge."
        return repaired + ZOMBIE_WARNING if is_past_gc_grace else ""
    writes = f"{len(missed):,} acknowledged {'write' if len(missed) == 1 else 'writes'}"
    remedy = (
        "the next scheduled repair" if settings.anti_entropy_interval_us else "`nodetool repair`"
    )
    return (
        f"{cause}, and {writes} did not reach every replica. Without a hint, a row that is not "
        f"written again needs {remedy}.{ZOMBIE_WARNING if is_past_gc_grace else ''}"
    )
