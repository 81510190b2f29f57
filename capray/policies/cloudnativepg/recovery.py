"""Describe what a CloudNativePG instance or the operator still has to do after a fault."""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.cloudnativepg.api import NOBODY
from capray.policies.cloudnativepg.control_plane import ControlPlane
from capray.policies.cloudnativepg.kubelet import REPORT_PERIOD_US
from capray.policies.postgres.recovery import server_work
from capray.replica import SECOND, PendingWork

if TYPE_CHECKING:
    from capray.policies.cloudnativepg.replica import CloudNativePg

REBUILD = "delete its pod and its volume, so that the operator clones the primary"


def node_work(owner: CloudNativePg) -> PendingWork | None:
    """Return the unfinished work of the control plane and of the instance on one node."""
    if owner.plane is None and owner.node == owner.caller.api_node:
        return PendingWork(
            "had lost the objects of Kubernetes", "restore the control plane", can_lose_writes=False
        )
    work = _operator_work(owner.plane) if owner.plane else None
    if work is None and owner.node in owner.servers:
        work = _instance_work(owner)
    settings = owner.settings
    is_flushed = settings.fsync and settings.synchronous_commit in ("on", "remote_apply")
    if work and is_flushed and (settings.failover_quorum or len(owner.servers) == 1):
        return work._replace(can_lose_writes=False)
    return work


def _operator_work(plane: ControlPlane) -> PendingWork | None:
    state = plane.state
    if state.target != state.current:
        return PendingWork("ran the operator, which had not completed a failover")
    if state.endpoint != NOBODY:
        silence_us = plane.owner.elapsed - plane.heard[state.endpoint]
        if silence_us > REPORT_PERIOD_US + SECOND:
            return PendingWork("ran Kubernetes, which had no recent report from the primary's node")
        return None
    if plane.operator.lacks_quorum:
        what = "ran the operator, which reached too few standbys for failoverQuorum"
        return PendingWork(what, "bring back an instance, or run `kubectl cnpg promote`")
    if not plane.owner.settings.reconciliation_loop:
        what = "ran the operator, which was disabled while the primary was not ready"
        return PendingWork(what, "remove the annotation cnpg.io/reconciliationLoop")
    return PendingWork("ran the operator, which had no ready primary")


def _instance_work(owner: CloudNativePg) -> PendingWork | None:
    server = owner.server
    is_target = owner.state.target == owner.node
    if owner.is_disk_full and not server.state:
        what = "could not start on its full disk, which also prevents any failover"
        return PendingWork(
            what, "enlarge its volume", can_lose_writes=False, can_cause_outage=is_target
        )
    if server.is_empty and is_target:
        what = "had lost its data, but was still the operator's choice as the primary"
        return PendingWork(what, "promote another instance, or restore a backup")
    if server.is_primary and owner.manager.is_terminating:
        return PendingWork("was still in a smart shutdown, and refused new connections")
    if owner.kubelet.liveness_failures:
        return PendingWork("had failed its latest liveness probe")
    if is_target and server.state and not server.is_primary:
        return PendingWork("was still waiting for the primary's lease")
    return server_work(server, REBUILD)
