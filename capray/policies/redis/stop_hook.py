"""The scripts that two Helm charts run on a primary before Kubernetes sends SIGTERM.

Both scripts run SENTINEL FAILOVER once, and then check every second whether it has taken effect.

- `failover` uses the Sentinel on its own node, and waits until its Redis has become a replica. Writes
  continue meanwhile, so the last ones are lost. If the command is refused, the script ends at once.
  Kubernetes stops a pod's containers in parallel, so a Sentinel without a hook of its own exits
  before it has promoted anybody (`sentinel_outlives_hook`).
- `pause-and-failover` first runs CLIENT PAUSE WRITE for longer than it waits. It reaches a Sentinel
  through the chart's Service, which a terminating pod leaves, and waits until the Sentinels name
  another primary. In the model, the Sentinel on its own node answers those checks.

Sources: trigger-failover-if-master.sh of DandyDeveloper's chart redis-ha 4.39, that chart's pull
request 377, and prestop-redis.sh and prestop-sentinel.sh of Bitnami's chart redis.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.redis.messages import NOBODY, ForceFailover
from capray.policies.redis.shutdown import TICK_US

if TYPE_CHECKING:
    from capray.policies.redis.replica import Redis

POLL_US = 1_000_000


class StopHook:
    """The steps from the request to stop a node until its processes get SIGTERM."""

    def __init__(self, owner: Redis) -> None:
        self.owner = owner
        self.pauses_writes = owner.settings.stop_hook == "pause-and-failover"
        self.give_up_at = 0

    def run(self) -> None:
        """Run the hook if this node is the primary, and then begin the shutdown."""
        owner = self.owner
        self.give_up_at = owner.elapsed + owner.settings.stop_hook_timeout_us
        if owner.settings.stop_hook == "none" or not self._is_primary():
            owner.shutdown.begin()
        elif self.pauses_writes:
            self._pause_and_fail_over()
        else:
            self._fail_over()

    def _pause_and_fail_over(self) -> None:
        owner = self.owner
        owner.shutdown.pause_writes()
        ready = [
            peer for peer in owner.sentinel.sentinels if peer.commands.open and not peer.s_down
        ]
        if ready:
            ready[owner.stream.below(len(ready))].send(ForceFailover())
        self._wait_for_failover()

    def _fail_over(self) -> None:
        owner = self.owner
        refusal = owner.sentinel.failover.start_forced()
        if refusal:
            owner.shutdown.begin()
            return
        if not owner.settings.sentinel_outlives_hook:
            owner.later(owner.stream.below(TICK_US), owner.shutdown.stop_sentinel)
        self._wait_for_failover()

    def _wait_for_failover(self) -> None:
        if self._is_primary() and self.owner.elapsed < self.give_up_at:
            self.owner.later(POLL_US, self._wait_for_failover)
        else:
            self.owner.shutdown.begin()

    def _is_primary(self) -> bool:
        owner = self.owner
        if self.pauses_writes and owner.sentinel.current_master != owner.node:
            return False
        return owner.server.is_running and owner.server.master == NOBODY
