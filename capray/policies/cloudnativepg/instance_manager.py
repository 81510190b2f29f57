"""The instance manager, which starts, promotes, stops and rewinds the server in its pod.

- The target primary takes a released lease at once, and any other lease after it has seen that
  lease unchanged for `lease_duration`. It promotes its server once the WAL receiver is down.
- A primary that cannot renew the lease keeps running. It makes a fast shutdown once it learns that
  it is no longer the target, and a smart shutdown if it only sees another holder of the lease.
- SIGTERM begins a smart shutdown, which refuses new connections. Open connections keep working
  until they end or the timeout expires, even if the instance learns that it was replaced.
- After a shutdown, the manager releases the lease and exits, and the container restarts. If the
  disk is full, the exit code says so, and the server does not start until there is room.
- A former primary starts only when the failover is complete, and runs pg_rewind first. A standby is
  never rewound, so a standby that is ahead of the new primary cannot follow it.

Sources: CloudNativePG 1.30, instance_controller.go (reconcilePrimary, reconcileOldPrimary) and
instance_startup.go in internal/management/controller, lifecycle.go and lease/runnable.go in
internal/cmd/manager/instance/run, and pkg/management/postgres/instance.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.cloudnativepg.api import NOBODY
from capray.policies.cloudnativepg.operator import STATUS_TIMEOUT_US
from capray.policies.common.generator_threads import FOREVER, Thread, Wait, sleep
from capray.policies.postgres.receiver import IDLE
from capray.policies.postgres.server import PRIMARY, SHUT_DOWN, STANDBY, STOPPED
from capray.policies.postgres.standby_names import Names
from capray.replica import SECOND

if TYPE_CHECKING:
    from capray.policies.cloudnativepg.replica import CloudNativePg

CHANGED = "cluster changed"  # the event for a new `ClusterState`
RETRY_US = SECOND  # RetryUntilWalReceiverDown, and the pause between other attempts
PG_CTL_POLL_US = 100_000
START_US = SECOND  # the time that a container and its server need to start, chosen for capray
ROLE_THREADS = ("start", "role", "lease", "names")


class InstanceManager:
    """The first process of an instance's container."""

    def __init__(self, owner: CloudNativePg) -> None:
        self.owner = owner
        self.server = owner.server
        self.settings = owner.settings
        self.threads = owner.threads
        self.call = owner.caller.call
        self.has_lease = False  # whether this process has ever taken the lease
        self.is_terminating = False

    # ---- starting --------------------------------------------------------------------------------
    def manage(self) -> None:
        """Begin to reconcile a server that is running or is about to run."""
        self.server.names = self._wanted_names()
        self.threads.start("role", self._reconcile_role())
        if self.settings.synchronous_number:
            self.threads.start("names", self._reconcile_names())

    def start_container(self) -> None:
        """Start the stopped server as soon as its role is known."""
        self.has_lease = self.is_terminating = False
        self.threads.start("start", self._start())

    def _start(self) -> Thread[None]:
        owner, server = self.owner, self.server
        yield from sleep(START_US)
        while not ((yield from self.call("get")) and (yield from self._prepare_data())):
            yield from sleep(RETRY_US)
        server.names = self._wanted_names()
        # Any upstream starts the WAL receiver, which then connects to the Service.
        server.start_again(*((PRIMARY, -1) if server.was_primary else (STANDBY, owner.node)))
        self.manage()

    def _prepare_data(self) -> Thread[bool]:
        """Clone or rewind the data directory if necessary, and return whether it can start."""
        owner, server, state = self.owner, self.server, self.owner.state
        if owner.is_disk_full:
            owner.kubelet.note_container_exit()
            return False
        if not server.is_empty and (not server.was_primary or state.target == owner.node):
            return True
        if state.endpoint in (NOBODY, owner.node):
            return False
        if server.is_empty:
            return (yield from owner.backup.copy(state.endpoint))
        status = yield from owner.caller.inspect(state.endpoint, STATUS_TIMEOUT_US, with_wal=True)
        if not (status and status.wal):
            return False
        server.copy_branch(*status.wal)
        server.was_primary = False
        return True

    # ---- the role --------------------------------------------------------------------------------
    def _reconcile_role(self) -> Thread[None]:
        owner, server = self.owner, self.server
        while True:
            state, pause_us = owner.state, FOREVER
            if server.is_primary and state.target != owner.node:
                owner.later(0, self._shut_down, 0, 0)
            elif server.is_primary and self.has_lease and state.holder not in (owner.node, NOBODY):
                owner.later(0, self.terminate)
            elif state.target == owner.node:
                pause_us = yield from self._become_primary()
            if owner.state.version == state.version:
                yield Wait(CHANGED, pause_us)

    def _become_primary(self) -> Thread[int]:
        """Take the next step towards being the current primary, and return the time to the next."""
        owner, server = self.owner, self.server
        if self.settings.lease_duration_us and not self.threads.alive("lease"):
            self.threads.start("lease", self._hold_lease())
        if self.settings.lease_duration_us and not self.has_lease:
            return FOREVER
        if server.state == STANDBY and server.receiver.state == IDLE:
            server.promote()
        if not server.is_primary:
            return RETRY_US
        if owner.state.current != owner.node and not (yield from self.call("promoted")):
            return RETRY_US
        return FOREVER

    def _hold_lease(self) -> Thread[None]:
        """Take the lease and keep renewing it (tryTakeOver, runLeaderElection)."""
        owner, period_us = self.owner, self.settings.lease_retry_period_us
        seen, seen_at = -1, 0
        while True:
            has_expired = owner.elapsed - seen_at >= self.settings.lease_duration_us
            expected = seen if has_expired and not self.has_lease else -1
            response = yield from self.call("take lease", expected, timeout_us=period_us)
            if response and response.refusal and response.state.renewals != seen:
                seen, seen_at = response.state.renewals, owner.elapsed
            if response and not response.refusal and not self.has_lease:
                self.has_lease = True
                self.threads.tell(CHANGED)
            yield from sleep(period_us)

    def _wanted_names(self) -> Names | None:
        standbys = [node for node in self.owner.servers if node != self.owner.node]
        # The manager learns from the operator which pods are ready.
        ready = self.owner.state.ready if self.settings.reconciliation_loop else standbys
        return self.settings.standby_names(standbys, ready)

    def _reconcile_names(self) -> Thread[None]:
        """Keep synchronous_standby_names up to date.

        With `failover_quorum`, a primary clears the published value before it applies a new one, so
        that the operator never judges by a value that is not in force.
        """
        server, published = self.server, None
        while True:
            wanted = self._wanted_names()
            is_published = self.settings.failover_quorum and server.is_primary
            if wanted != server.names:
                if not is_published or (yield from self.call("set quorum", None)):
                    server.names, published = wanted, None
                    if server.is_primary:
                        server.senders.require(wanted)
                    continue
            elif not is_published or published == wanted:
                yield Wait(CHANGED)
                continue
            elif (yield from self.call("set quorum", wanted)):
                published = wanted
                continue
            yield from sleep(RETRY_US)

    # ---- stopping --------------------------------------------------------------------------------
    def terminate(self, grace_us: int = 0) -> None:
        """Handle SIGTERM. The kubelet kills the container after `grace_us`, unless that is 0."""
        self._shut_down(self.settings.smart_shutdown_us, grace_us)

    def _shut_down(self, smart_us: int, grace_us: int) -> None:
        if not self.is_terminating:
            self.is_terminating = True
            for name in ("start", "role"):
                self.threads.end(name)
            self.threads.start("stop", self._stop(smart_us, grace_us))

    def _stop(self, smart_us: int, grace_us: int) -> Thread[None]:
        owner, server, began = self.owner, self.server, self.owner.elapsed
        smart_us = min(smart_us, grace_us or smart_us)
        while owner.has_sessions() and owner.elapsed - began < smart_us:
            yield from sleep(min(PG_CTL_POLL_US, began + smart_us - owner.elapsed))
        while server.state not in ("", PRIMARY, STANDBY):  # A promotion completes first.
            yield from sleep(PG_CTL_POLL_US)
        is_killed = 0 < grace_us <= owner.elapsed - began
        server.stop(fast=not is_killed, error=SHUT_DOWN)
        while server.process != STOPPED and not is_killed:
            left_us = max(0, began + grace_us - owner.elapsed) if grace_us else FOREVER
            is_killed = not (yield Wait("server stopped", left_us))
        for name in ROLE_THREADS:
            self.threads.end(name)
        if is_killed:
            for node in list(server.senders.connected):
                server.senders.hang_up(node)
        elif self.has_lease:
            yield from self.call("release lease", timeout_us=self.settings.lease_retry_period_us)
        if owner.kubelet.is_deleted:
            owner.finish_stop()
            return
        owner.kubelet.note_container_exit()
        self.start_container()
