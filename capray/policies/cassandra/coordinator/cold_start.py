"""Recognise reads that failed only because the coordinators had hardly measured their peers.

In a new cluster, an unmeasured peer looks fastest to the dynamic snitch, so a coordinator can wait
for an unreachable peer although its own replica would do. With `past_reads`, it ranks itself first.
A read that needs a peer can choose an unreachable one in any cluster, so it does not count here.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.replica import SECOND

if TYPE_CHECKING:
    from capray.policies.cassandra.settings import CassandraSettings
    from capray.replica.profile import Record

# A cluster counts as new for this long, which is the half-life of its latency histograms.
NEW_FOR_US = 60 * SECOND


def has_failed_reads_in_new_cluster(settings: CassandraSettings, record: Record) -> bool:
    """Return whether an early partition made a read fail that needed no other node."""
    if settings.past_reads or not settings.dynamic_snitch or record.real:
        return False
    for partition in record.faults:
        if not partition.groups or partition.at >= NEW_FOR_US:
            continue
        until = partition.until or record.end
        # Another fault could explain a failure just as well.
        others = [(it.at, it.until or record.end) for it in record.faults if it is not partition]
        failed = {
            (op.node, op.key)
            for op in record.history
            if op.f == "read" and op.type != "ok" and op.node is not None and op.key is not None
            if partition.at <= op.invoke < until
            if not any(at <= (op.complete or until) and op.invoke < end for at, end in others)
        }
        for node, key in failed:
            own_replica = {node}.intersection(record.placement.get(key, ()))
            if _can_serve_read(settings, record.nodes, node, own_replica):
                return True
    return False


def _can_serve_read(
    settings: CassandraSettings, nodes: int, coordinator: int, replicas: set[int]
) -> bool:
    """Return whether `replicas` satisfy the consistency level of a coordinator's reads."""
    # A profile must not load the model at its import.
    from capray.policies.common.ring import EVERY, requirements

    centres = settings.datacenter_members(nodes)
    local = next((at for at, members in enumerate(centres) if coordinator in members), 0)
    return all(
        len(replicas if centre == EVERY else replicas.intersection(centres[centre])) >= count
        for centre, count in requirements(settings.read_consistency, settings.factors(nodes), local)
    )
