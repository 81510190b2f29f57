"""Adding and removing the servers of a ZooKeeper ensemble.

The sources are "Dynamic Reconfiguration" in the manual of version 3.8, Leader.isQuorumSynced,
Leader.tryToCommit and PrepRequestProcessor. With `reconfig_enabled`, which is off by default, a
change is a transaction:

- A joining server learns the leader from the others' votes, and catches up without having a vote.
- The leader rejects the change if no quorum of the new ensemble is synchronized with it, or while
  another change is in progress.
- From the proposal on, every transaction needs a quorum of both the old and the new ensemble.

Without `reconfig_enabled`, the operator restarts the servers one by one with a new configuration
file, and restarts the leader last. A change during that procedure begins it again with a file that
includes both changes. Several new servers then start with the same file. If they are a majority of
its servers, they elect a leader with an empty history, as the manual warns.

ZooKeeper accepts a server that returns with an empty disk under its old name. That server looks
like a new one, and votes with an empty history.

The simulated operator submits one transaction at a time, retries a rejected change every second for
10 s, and stops a removed server. Its plan survives a server's crash, because a server starts with
the newest file on its disk. A server that was down or unreachable when the file was distributed
gets the file once it exchanges votes with a server that has it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from msgspec.structs import astuple

from capray.policies.zookeeper.zab_messages import (
    CONFIGURATION,
    REQUESTED,
    Answer,
    Configure,
    Notification,
    Proposal,
    Reconfig,
)
from capray.replica import Change

if TYPE_CHECKING:
    from capray.policies.zookeeper.replica import ZooKeeper

TRY_US = 1_000_000
TRIES = 10
STOP_US = 1_000_000  # the delay before the operator stops a removed server
OPERATOR = "operator"  # the name of a connection that no restart closes
NO_LEADER = "no leader answered"
STOPPED = "stopped: it is no member any more"


def members_to_mask(members: tuple[int, ...]) -> int:
    """Return a bit mask in which the bit of each member is set."""
    return sum(1 << member for member in members)


def mask_to_members(mask: int) -> tuple[int, ...]:
    """Return the numbers of the servers whose bits are set in `mask`."""
    return tuple(member for member in range(mask.bit_length()) if mask >> member & 1)


class Members:
    """The membership changes that an operator is carrying out through one server."""

    def __init__(self, peer: ZooKeeper) -> None:
        self.peer = peer
        self.requested: dict[int, Change] = {}  # the fault's number -> the requested change
        self.tries = 0
        self.refusal = NO_LEADER
        self.planned = 0  # the ensemble in the configuration file for the next restart
        self.revision = -1  # the number of the fault that produced that file
        self.is_new = False  # whether this server was added and has no file that lists it yet

    def recover(self, stored: dict[str, Any]) -> None:
        """Resume unfinished membership changes after a restart, from values `stored` on disk."""
        peer = self.peer
        if CONFIGURATION in stored:
            self.planned, self.revision = stored[CONFIGURATION]
            if not self.planned >> peer.node & 1:
                peer.exit(STOPPED, removed=True)
                return
            peer.adopt(self.planned)
        self.is_new = not peer.ensemble >> peer.node & 1
        changes = [Change(*fields) for fields in stored.get(REQUESTED, ())]
        self.requested = {change.fault: change for change in changes}
        self.ask_anew()

    def awaits_restart(self) -> bool:
        """Return whether this server still needs a restart to apply a changed server list."""
        return self.planned not in (0, self.peer.ensemble)

    def _store(self, name: str, value: object, sync: bool = False) -> None:
        """Write the state of a membership change to disk, unless the disk is full."""
        if not self.peer.is_disk_full:
            self.peer.persist((name, value), sync)

    def _plan(self, ensemble: int, revision: int) -> None:
        """Write a new list of servers, the bit mask `ensemble`, to this server's zoo.cfg.

        The list takes effect at the next restart.
        """
        if (ensemble, revision) != (self.planned or self.peer.ensemble, self.revision):
            self._store(CONFIGURATION, (ensemble, revision))
        self.planned = ensemble
        self.revision = revision

    def on_change(self, change: Change) -> None:
        """Start an operator's membership change, as a transaction or as a rolling restart."""
        if self.peer.settings.reconfig_enabled:
            self.requested[change.fault] = change
            self.ask_anew()
        else:
            self.restart_all(change)
        # The sync covers the new configuration file too, so the plan survives a power loss.
        self._store_requested(sync=True)

    # ---- Reconfiguration by a transaction --------------------------------------------------------
    def _store_requested(self, sync: bool = False) -> None:
        self._store(REQUESTED, [astuple(change) for change in self.requested.values()], sync)

    def _finish(self, fault: int, refusal: str = "") -> None:
        """Report whether a membership change succeeded, and submit the next waiting change."""
        self.peer.changed(self.requested.pop(fault), refusal)
        self._store_requested()
        self.peer.cancel_later(self.ask)
        self.ask_anew()

    def ask_anew(self) -> None:
        """Send the oldest waiting membership change to the leader, with a fresh retry count."""
        self.tries = 0
        self.refusal = NO_LEADER
        self.ask()

    def ask(self) -> None:
        """Send the oldest waiting membership change to the leader, and schedule a retry.

        Once the limit on attempts is reached, the change is reported as rejected.
        """
        if not self.requested:
            return
        fault, change = next(iter(self.requested.items()))
        if self.tries == TRIES:
            self._finish(fault, self.refusal)
            return
        self.tries += 1
        self.peer.later(TRY_US, self.ask)
        if self.peer.serving:
            joining, leaving = self.wanted(change)
            self.peer.send(self.peer.clients.leader, Reconfig(fault, joining, leaving))

    def wanted(self, change: Change) -> tuple[int, int]:
        """Return two bit masks: the servers that `change` adds, and those that it removes."""
        joining = 1 << change.newcomer if change.newcomer >= 0 else 0
        leaving = 0 if change.what == "add" else 1 << change.node
        return joining, leaving

    def on_reconfig(self, src: int, message: Reconfig) -> None:
        """On the leader, propose a reconfiguration or send back the reason for rejecting it."""
        leader = self.peer.leader
        if leader is not None:
            why = leader.reconfigure(src, message)
            if why:
                self.peer.send(src, Answer(why))

    def on_answer(self, src: int, message: Answer) -> None:
        """Remember why the leader rejected a membership change, to report it if retries fail."""
        self.refusal = message.why

    def committed(self, txn: Proposal) -> None:
        """Apply a committed membership change, and stop this server if it was removed."""
        peer = self.peer
        is_removed = (peer.ensemble & ~txn.value) >> peer.node & 1
        peer.adopt(txn.value)
        if txn.node == peer.node and txn.id in self.requested:
            self._finish(txn.id)
        if is_removed:
            self.planned = peer.ensemble
            self._store(CONFIGURATION, (self.planned, self.revision))
            peer.later(STOP_US, self.restart)

    # ---- Reconfiguration by a rolling restart ----------------------------------------------------
    def restart_all(self, change: Change) -> None:
        """Apply a membership change by a rolling restart with a new zoo.cfg, the leader last."""
        peer = self.peer
        joining, leaving = self.wanted(change)
        # The restarts of an unfinished change close the default connections, which loses messages.
        connection = OPERATOR if self.awaits_restart() else ""
        involved = (self.planned or peer.ensemble) | joining
        self._plan(involved & ~leaving, change.fault)
        leader = peer.clients.leader
        restart_order = sorted(mask_to_members(involved), key=lambda server: server == leader)
        pause = peer.settings.restart_pause_us
        for position, member in enumerate(restart_order):
            wait_us = 0 if leaving >> member & 1 else position * pause
            peer.send_named(member, connection, Configure(self.planned, wait_us, self.revision))
        peer.changed(change)

    def find_configuration(self) -> None:
        """Ask the ensemble's initial members for their list of servers, as this server joins.

        This models an operator who copies zoo.cfg to a new server. With `reconfig_enabled`, nothing
        is sent, because the leader supplies the list.
        """
        if not self.peer.settings.reconfig_enabled:
            for member in self.peer.first_members:
                if member != self.peer.node:
                    self.peer.send(member, Configure(0, 0))

    def on_configure(self, src: int, message: Configure) -> None:
        """Handle a new zoo.cfg from the operator or a peer, or a peer's request for a copy.

        If the new file changes the list of servers, this server schedules its restart. It ignores a
        file that is older than its own, or that was written before this server was added.
        """
        peer = self.peer
        if not message.ensemble:
            peer.send(src, Configure(self.planned or peer.ensemble, 0, self.revision))
            return
        is_listed = message.ensemble >> peer.node & 1
        if message.revision < self.revision or (self.is_new and not is_listed):
            return
        self._plan(message.ensemble, message.revision)
        self.is_new = False
        if message.ensemble == peer.ensemble:
            peer.cancel_later(self.restart)
        else:
            peer.later(message.wait_us, self.restart)

    def on_missed_configuration(self, src: int, vote: Notification) -> None:
        """Adopt the newer list of servers that a peer's election vote carries.

        This server missed an update of zoo.cfg, for example while it was down, and must restart to
        apply the list. If it is serving clients, it delays the restart according to its position in
        the list, so that several servers do not restart at once and break the quorum.
        """
        peer = self.peer
        wait_us = 0
        if peer.serving:
            earlier_servers = vote.ensemble & ((1 << peer.node) - 1)
            wait_us = (earlier_servers.bit_count() + 1) * peer.settings.restart_pause_us
        # The operator's own message may still be in flight, and then decides when to restart.
        configure = Configure(vote.ensemble, wait_us, vote.revision)
        peer.later(TRY_US, self._configure_if_missed, src, configure)

    def _configure_if_missed(self, src: int, message: Configure) -> None:
        if message.revision > self.revision:
            self.on_configure(src, message)

    def restart(self) -> None:
        """Restart this server with the server list in its new zoo.cfg, or stop it if not listed."""
        if self.planned >> self.peer.node & 1:
            self.peer.adopt(self.planned)
            self.peer.look()
        else:
            self.peer.exit(STOPPED, removed=True)
