"""The operator, which chooses the next primary in a failover or a switchover.

- It never fails over while the primary's pod is ready, even if it cannot reach that pod. It then
  waits for `failover_delay`.
- It asks one instance after another for its status, and waits 2 s for each unreachable instance.
- With `failover_quorum`, it proceeds only if R + W > N. N standbys are listed in
  synchronous_standby_names, W of them acknowledge each commit, and R are reachable and ready.
- It takes the old primary out of the Service, and waits until no reachable standby has a WAL
  receiver. It then chooses the highest received LSN, the highest replayed LSN and the first name,
  in that order. No lag is too large.
- It waits for the chosen standby until that standby is promoted or its pod is deleted.
- It does not fail over while a rolling update restarts the primary in place, or while any instance
  is down because of a full disk (ensureNoFailoverOnFullDisk).

Sources: CloudNativePG 1.30, internal/controller: cluster_controller.go (evaluatePodReadinessGuards,
handleSwitchover), replicas.go, replicas_quorum.go, cluster_status.go and cluster_upgrade.go
(updatePrimaryPod). The order of the instances is `Less` in pkg/postgres/status.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.cloudnativepg.api import NOBODY, PENDING, InstanceStatus
from capray.policies.common.generator_threads import FOREVER, Thread, Wait
from capray.replica import SECOND

if TYPE_CHECKING:
    from capray.policies.cloudnativepg.control_plane import ControlPlane

STATUS_TIMEOUT_US = 2 * SECOND  # connectionTimeout in webserver/client/remote/remote.go
SOON_US, LATER_US = SECOND, 10 * SECOND  # the two usual values of RequeueAfter


def most_advanced(statuses: dict[int, InstanceStatus]) -> int:
    """Return the primary if there is one, and otherwise the standby that would be promoted."""

    def rank(node: int) -> tuple[int, ...]:
        status = statuses[node]
        return status.is_primary, status.received, status.replayed, -node

    return max(statuses, key=rank)


class Operator:
    """The reconciliation loop of one `Cluster`."""

    def __init__(self, plane: ControlPlane) -> None:
        self.plane = plane
        self.owner = plane.owner
        self.is_due = False  # whether an object has changed since the current pass began
        self.lacks_quorum = False  # whether the latest pass has stopped at the quorum check
        self.failing_since: int | None = None

    def wake(self) -> None:
        """Begin another pass, now or after the current one."""
        self.is_due = True
        self.owner.threads.tell("objects changed")

    def run(self) -> Thread[None]:
        while True:
            self.is_due = False
            pause_us = yield from self._reconcile()
            if not self.is_due:
                yield Wait("objects changed", pause_us)

    def _reconcile(self) -> Thread[int]:
        """Run one pass, and return the time until the next pass if no object changes."""
        plane, before = self.plane, self.plane.state
        current, target = before.current, before.target
        if target not in (current, PENDING, *plane.deleted):
            return FOREVER
        if plane.restarts_in_place and len(before.ready) == len(self.owner.servers):
            plane.restarts_in_place = False
            plane.update()
        if target == current == before.endpoint:
            self.failing_since = None
            self.lacks_quorum = False
            return FOREVER  # No status could cause a failover, so the model asks for none.
        statuses = yield from self.read_statuses()
        if (plane.state.current, plane.state.target) != (current, target):
            return SOON_US
        if sum(status.is_primary for status in statuses.values()) > 1:
            return 5 * SECOND  # The old primary must first notice that it was replaced.
        if target == current != plane.labelled:
            plane.labelled = current
            plane.update()
        return self._choose_target(statuses) if statuses else LATER_US

    def read_statuses(self) -> Thread[dict[int, InstanceStatus]]:
        """Return the status of each running instance that responds."""
        statuses = {}
        for node in sorted(set(self.owner.servers) - self.plane.deleted):
            status = yield from self.owner.caller.inspect(node, STATUS_TIMEOUT_US)
            if status and status.is_running:
                statuses[node] = status
        return statuses

    def _choose_target(self, statuses: dict[int, InstanceStatus]) -> int:
        """Take the next step of a failover if one is due, and return the time until the next."""
        plane, state, best = self.plane, self.plane.state, most_advanced(statuses)
        self.lacks_quorum = False
        if best not in state.ready or plane.restarts_in_place or plane.full - plane.deleted:
            return LATER_US
        if state.current in state.ready and state.current not in statuses:
            return LATER_US
        if best == state.current:
            if state.target != best:
                plane.update(target=best)
            return FOREVER
        if self.failing_since is None:
            self.failing_since = self.owner.elapsed
        if self.owner.elapsed - self.failing_since < self.owner.settings.failover_delay_us:
            return SOON_US
        if self.owner.settings.failover_quorum and not self.has_quorum(statuses):
            self.lacks_quorum = True
            if state.target != state.current:
                plane.update(target=state.current)
            return SOON_US
        is_receiving = any(status.has_receiver for status in statuses.values())
        if state.target != (target := PENDING if is_receiving else best):
            self._set_target(target)
        return SOON_US

    def has_quorum(self, statuses: dict[int, InstanceStatus]) -> bool:
        """Return whether one of the promotable standbys must have every acknowledged commit."""
        if (names := self.plane.quorum) is None:
            return False
        promotable = set(names.nodes).intersection(statuses, self.plane.state.ready)
        return len(promotable) + names.number > len(names.nodes)

    def _set_target(self, target: int) -> None:
        self.plane.labelled = NOBODY
        self.plane.update(target=target)

    def switch_over(self, caller: int, to: int) -> str:
        """Make `to` the target primary, as `kubectl cnpg promote` does, or return why not."""
        if not self.owner.settings.reconciliation_loop:
            return "the reconciliation loop is disabled"
        if to not in self.owner.servers:
            return f"node {to} runs no instance"
        if to == self.plane.state.target:
            return f"node {to} is already the primary"
        self._set_target(to)
        return ""
