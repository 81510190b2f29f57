"""The API server of Kubernetes with its node controller, which decides whether a pod is ready.

- A pod is not ready once its node has been silent for the grace period. The node controller checks
  that every 5 s, and kubelets report every 10 s, so the default of 50 s gives 40 to 55 s.
- A pod is not ready as soon as its container exits. The instance manager exits with the postmaster,
  and releases the primary's lease. A crash of the simulated process also ends the kubelet, so the
  end of an otherwise unused connection stands for the kubelet's report.
- The Service `-rw` leads to the pod that the operator has labelled as the primary, if it is ready.

Sources: CloudNativePG 1.30, its page on failover, and cmd.go and lease/runnable.go in
internal/cmd/manager/instance/run.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from msgspec.structs import astuple, replace

from capray.policies.cloudnativepg.api import (
    NOBODY,
    ApiRequest,
    ApiResponse,
    ClusterState,
    api_connection_name,
)
from capray.policies.cloudnativepg.operator import STATUS_TIMEOUT_US, Operator
from capray.policies.common.generator_threads import Thread, sleep
from capray.policies.postgres.standby_names import Names

if TYPE_CHECKING:
    from capray.policies.cloudnativepg.replica import CloudNativePg

NODE_MONITOR_PERIOD_US = 5_000_000
CONTAINER = "container"  # the name of the connection whose end reveals a container's exit
STORED = "api"  # the tag of the API server's journal records


class ControlPlane:
    """The API server's objects, and the calls that change them."""

    def __init__(self, owner: CloudNativePg) -> None:
        self.owner = owner
        self.state = owner.state
        self.labelled = self.state.current  # the pod with the label of the primary, or NOBODY
        self.ready = set(owner.servers)
        self.deleted: set[int] = set()  # the pods that are being deleted
        self.full: set[int] = set()  # the pods that have exited on a full disk
        self.restarts_in_place = False  # whether a rolling update has deleted the primary's pod
        # the object `FailoverQuorum`, which holds the primary's synchronous_standby_names
        self.quorum = owner.settings.standby_names(owner.servers[1:], owner.servers)
        self.heard: dict[int, int] = {}  # when each instance's node last reported
        self.operator = Operator(self)
        self.verbs: dict[str, Callable[..., str | None]] = {
            "get": lambda node: None,
            "report": self._report,
            "take lease": self._take_lease,
            "release lease": self._release_lease,
            "promoted": self._promoted,
            "set quorum": self._set_quorum,
            "switchover": self.operator.switch_over,
        }

    def start(self, silences_us: dict[int, int]) -> None:
        """Start the controllers. `silences_us` is the age of each node's last report."""
        self.heard = {node: self.owner.elapsed - age for node, age in silences_us.items()}
        self.owner.threads.start("node monitor", self._monitor_nodes())
        if self.owner.settings.reconciliation_loop:
            self.owner.threads.start("operator", self.operator.run())

    def recover(self, stored: tuple[Any, ...]) -> None:
        """Restore the objects from the last journal record."""
        fields, self.labelled, deleted, self.restarts_in_place, quorum, full = stored
        self.full = set(full)
        self.state = ClusterState(*fields)
        self.ready, self.deleted, self.quorum = set(self.state.ready), set(deleted), quorum

    def update(self, **changes: int) -> None:
        """Store changed objects. If the nodes can see the change, tell them and the operator."""
        ready = tuple(sorted(self.ready - self.deleted))
        endpoint = self.labelled if self.labelled in ready else NOBODY
        state = replace(self.state, endpoint=endpoint, ready=ready, **changes)
        is_changed = state != self.state
        self.state = replace(state, version=state.version + is_changed)
        objects = self.labelled, sorted(self.deleted), self.restarts_in_place, self.quorum
        if self.owner.is_disk_full and self.owner.node not in self.owner.servers:
            self.owner.exit("the API server cannot store its objects")
        self.owner.persist((STORED, 0, (astuple(self.state), *objects, sorted(self.full))))
        if is_changed:
            for node in range(self.owner.nodes):
                self.owner.send_named(node, api_connection_name(node), self.state)
        self.operator.wake()

    def on_request(self, src: int, request: ApiRequest) -> None:
        refusal = self.verbs[request.verb](src, *request.arguments) or ""
        response = ApiResponse(request.id, self.state, refusal)
        self.owner.send_named(src, api_connection_name(src), response)

    # ---- nodes and pods --------------------------------------------------------------------------
    def _monitor_nodes(self) -> Thread[None]:
        owner = self.owner
        yield from sleep(owner.stream.below(NODE_MONITOR_PERIOD_US))
        while True:
            limit = owner.elapsed - owner.settings.node_monitor_grace_period_us
            if silent := {node for node in self.ready if self.heard[node] < limit}:
                self.ready -= silent
                self.update()
            yield from sleep(NODE_MONITOR_PERIOD_US)

    def _report(
        self, node: int, is_ready: bool, is_deleted: bool, is_full: bool, is_updated: bool
    ) -> None:
        """Note a kubelet's report. `is_updated` means that a rolling update deleted the pod."""
        if node not in self.heard:
            return
        self.heard[node] = self.owner.elapsed
        before = node in self.ready, node in self.deleted, node in self.full
        if (is_ready, is_deleted, is_full) == before:
            return
        (self.full.add if is_full else self.full.discard)(node)
        (self.ready.add if is_ready else self.ready.discard)(node)
        (self.deleted.add if is_deleted else self.deleted.discard)(node)
        self.restarts_in_place |= is_updated and node == self.state.current == self.state.target
        self.update()

    def on_container_exit(self, node: int) -> None:
        """Mark a pod as not ready, and release the lease if the postmaster has crashed."""
        if node in self.ready:
            self.ready.discard(node)
            self.update()
        # A deleted pod has released the lease itself, unless it was killed after its grace period.
        if self.state.holder == node and node not in self.deleted:
            self.owner.threads.start(f"exit of {node}", self._release_unless_rebooted(node))

    def _release_unless_rebooted(self, node: int) -> Thread[None]:
        """Release the lease, unless the connection ended because its host has booted again."""
        if not (yield from self.owner.caller.inspect(node, STATUS_TIMEOUT_US)):
            self._release_lease(node)

    # ---- the calls of the instance managers ------------------------------------------------------
    def _take_lease(self, node: int, renewals: int) -> str:
        """Renew or take a lease that is free, or has not changed since it had `renewals`."""
        state = self.state
        if state.holder not in (node, NOBODY) and state.renewals != renewals:
            return "another instance holds the lease"
        self.state = replace(state, renewals=state.renewals + 1)
        if state.holder != node:
            self.update(holder=node)
        return ""

    def _release_lease(self, node: int) -> None:
        if self.state.holder == node:
            self.update(holder=NOBODY)

    def _promoted(self, node: int) -> None:
        if self.state.target == node:
            self.update(current=node)

    def _set_quorum(self, node: int, names: Names | None) -> None:
        if self.state.target == node:
            self.quorum = names
            self.update()
