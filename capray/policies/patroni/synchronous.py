"""Patroni's synchronous mode: patroni/ha.py (process_sync_replication), postgresql/sync.py.

Decides: which standby commits wait for, and who may be promoted.
May not know: who leads.

- The choice stands in two places: synchronous_standby_names, and the key `sync`. The name is set
  first and removed last, so that nobody is promoted who may lack a commit.
- Only a member can be chosen (sync.py, current_state). So a standby that has fallen silent is
  dropped when its key has run out, after `ttl`, though its connection lasts for wal_sender_timeout.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.common.generator_threads import Thread, sleep
from capray.policies.patroni.etcd_keyspace import Put
from capray.policies.postgres.standby_names import Names

if TYPE_CHECKING:
    from capray.policies.patroni.agent import Agent

SYNC = "sync"  # -> the primary, and the standby that has all it acknowledged (-1: none)
SETTLE_US = 2_000_000  # process_sync_replication: time for the new name to take effect
ANY_STANDBY = Names(False, 1, ())


class SynchronousMode:
    """The choice of the synchronous standby."""

    def __init__(self, agent: Agent) -> None:
        self.on = agent.settings.synchronous_mode
        # synchronous_standby_names where no standby is there
        self.nobody = ANY_STANDBY if agent.settings.synchronous_mode_strict else None
        self.instance = agent.instance
        self.client = agent.client
        self.members = agent.members

    def may_race(self, node: int) -> bool:
        """Whether this member may be promoted: in synchronous mode the last primary and its
        synchronous standby."""
        pair = self.client.value(SYNC)
        return not self.on or pair is None or node in pair

    def led(self, node: int) -> bool:
        """Whether it is the last primary, which may be ahead of its standby."""
        pair = self.client.value(SYNC)
        return self.on and pair is not None and pair[0] == node

    def take_over(self, node: int) -> Thread[bool]:
        """A new leader says so before it is promoted, and waits for no standby yet."""
        if not self.on:
            return True
        if not (yield from self._write(node, -1)):
            return False
        self.instance.set_names(self.nobody)
        return True

    def process(self) -> Thread[None]:
        """process_sync_replication, at each turn of the leader."""
        if not self.on:
            return
        node, pair = self.instance.owner.node, self.client.value(SYNC)
        current = pair[1] if pair is not None and pair[0] == node else -1
        picked = self._pick(current)
        if picked == current and (picked >= 0 or self.instance.names == self.nobody):
            return
        if picked != current and current >= 0 and not (yield from self._write(node, -1)):
            return
        if picked < 0:
            self.instance.set_names(self.nobody)
            return
        self.instance.set_names(Names(False, 1, (picked,)))
        needed = self.instance.log.lsn
        if not self._has(picked, needed):
            yield from sleep(SETTLE_US)
        if self._has(picked, needed):
            yield from self._write(node, picked)

    def _pick(self, current: int) -> int:
        """Of the members that stream the present one, else whoever has most (current_state)."""
        connected = self.instance.senders.connected
        standbys = self.members.listed.intersection(connected)
        if current in standbys:
            return current
        return max(standbys, key=lambda node: (connected[node].flush, -node), default=-1)

    def _has(self, node: int, lsn: int) -> bool:
        standby = self.instance.senders.connected.get(node)
        return standby is not None and standby.flush >= lsn

    def _write(self, leader: int, standby: int) -> Thread[bool]:
        """The key, if nobody else has changed it."""
        held = self.client.cells.get(SYNC)
        revision = 0 if held is None else held.revision
        return (yield from self.client.submit(Put(SYNC, [leader, standby], revision=revision)))
