"""The kubelet, which reports its node to the API server and probes the instance every 10 s.

- The readiness probe succeeds while the server accepts new connections. The pod is not ready after
  three failures in a row, or as soon as its container exits.
- The liveness probe of a primary fails if the API server and at least one instance are unreachable.
  The manual reads as if all instances must be unreachable, but the code stops at the first failure.
  After enough failures in a row, the kubelet sends SIGTERM and then restarts the container.

Sources: CloudNativePG 1.30, pkg/specs/pods.go, and liveness.go, pinger.go and cache.go in
pkg/management/postgres/webserver/probes.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.cloudnativepg.control_plane import CONTAINER
from capray.policies.common.generator_threads import Thread, Wait, sleep
from capray.replica import SECOND

if TYPE_CHECKING:
    from capray.policies.cloudnativepg.replica import CloudNativePg

REPORT_PERIOD_US = PROBE_PERIOD_US = 10 * SECOND
READINESS_FAILURES = 3  # Kubernetes' default failureThreshold
API_CHECK_US, INSTANCE_CHECK_US = SECOND // 2, SECOND  # the timeouts of the isolation check


class Kubelet:
    """The agent of one node. A node without an instance only keeps its watch of the API alive."""

    def __init__(self, owner: CloudNativePg) -> None:
        self.owner = owner
        self.is_ready = False
        self.is_deleted = False
        self.lacks_space = False  # whether the pod has not been ready since an exit on a full disk
        self.liveness_failures = 0

    def start(self, first_report_us: int) -> None:
        """Start to report after `first_report_us`, and to probe at a random phase."""
        owner = self.owner
        self._connect()
        owner.threads.start("reports", self._report_regularly(first_report_us))
        if owner.node in owner.servers:
            owner.threads.start("readiness", self._probe_readiness())
        if owner.node in owner.servers and len(owner.servers) > 1:
            owner.threads.start("liveness", self._probe_liveness())

    def set_status(self, is_ready: bool, is_deleted: bool = False) -> None:
        """Change the pod's status, and report a change at once."""
        before = self._status()
        self.is_ready = is_ready
        self.is_deleted |= is_deleted
        if is_ready:
            self.lacks_space = False
        if self._status() != before:
            self.owner.threads.tell("pod changed")

    def note_container_exit(self) -> None:
        """Report that the pod is not ready, and whether its exit code means a full disk."""
        before = self._status()
        self.is_ready = False
        self.lacks_space = self.owner.is_disk_full
        if self._status() != before:
            self.owner.threads.tell("pod changed")

    def _status(self) -> tuple[bool, bool, bool]:
        return self.is_ready, self.is_deleted, self.lacks_space

    def _connect(self) -> None:
        owner = self.owner
        if owner.node in owner.servers and owner.node != owner.caller.api_node:
            owner.connect_named(owner.caller.api_node, CONTAINER)

    def _report_regularly(self, pause_us: int) -> Thread[None]:
        owner = self.owner
        while True:
            yield Wait("pod changed", pause_us)
            began = owner.elapsed
            status = self._status()
            is_updated = self.is_deleted and owner.is_in_rolling_restart
            if (yield from owner.caller.call("report", *status, is_updated)):
                self._connect()
            is_current = status == self._status()
            pause_us = max(0, began + REPORT_PERIOD_US - owner.elapsed) if is_current else 0

    def _probe_readiness(self) -> Thread[None]:
        failures = 0
        yield from sleep(self.owner.stream.below(PROBE_PERIOD_US))
        while True:
            failures = 0 if self.owner.accepts_clients() else failures + 1
            if not failures or failures >= READINESS_FAILURES:
                self.set_status(is_ready=not failures)
            yield from sleep(PROBE_PERIOD_US)

    def _probe_liveness(self) -> Thread[None]:
        owner = self.owner
        yield from sleep(owner.stream.below(PROBE_PERIOD_US))
        while owner.settings.isolation_check:
            began = owner.elapsed
            is_isolated = yield from self._is_isolated()
            self.liveness_failures = self.liveness_failures + 1 if is_isolated else 0
            if self.liveness_failures * PROBE_PERIOD_US >= owner.settings.liveness_probe_timeout_us:
                self.liveness_failures = 0
                owner.manager.terminate(grace_us=owner.settings.probe_grace_us)
            yield from sleep(max(0, began + PROBE_PERIOD_US - owner.elapsed))

    def _is_isolated(self) -> Thread[bool]:
        owner = self.owner
        if not owner.server.is_primary:
            return False
        if (yield from owner.caller.call("get", timeout_us=API_CHECK_US)):
            return False
        for node in owner.servers:
            if node != owner.node and not (
                yield from owner.caller.inspect(node, INSTANCE_CHECK_US)
            ):
                return True
        return False
