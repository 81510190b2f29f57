"""Members of an ensemble that come and go (ZooKeeper 3.8, "Dynamic Reconfiguration"; Leader.java,
isQuorumSynced and tryToCommit; PrepRequestProcessor, OpCode.reconfig).

Decides: what an administrator does, and when a server goes by another ensemble.
May not know: how votes are counted, what a leader proposes.

With `reconfig_enabled`, which is off in 3.8 as it comes:
- A newcomer finds the leader by the others' votes, follows it without a vote, and is brought in
  step.
- The change is a transaction. A leader refuses it where no quorum of the new ensemble is in step
  with it ("No quorum of new config is connected and up-to-date"), and while another is under way.
- From its proposal on a quorum of the old ensemble and one of the new must have each transaction.

Without it, as most still do: every server is restarted with another configuration file, one after
another, the leader last.

An empty disk under the old name is taken without a question: nothing tells it from a server that
has just been founded, and it votes with the history that it has, which is none.

The administrator, who is no part of ZooKeeper, tries a refused change again each second, for 10 s,
and stops who was removed.
Simplified: a leader that is removed stops, and there is an election (a real one names its
successor); a restart takes no time of its own.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.zookeeper.zab_messages import Answer, Configure, Proposal, Reconfig
from capray.replica import Change

if TYPE_CHECKING:
    from capray.policies.zookeeper.replica import ZooKeeper

TRY_US = 1_000_000
TRIES = 10
STOP_US = 1_000_000  # until who was removed is stopped
NO_LEADER = "no leader answered"
STOPPED = "stopped: it is no member any more"


def members_to_mask(members: tuple[int, ...]) -> int:
    """The members as a mask."""
    return sum(1 << member for member in members)


def mask_to_members(mask: int) -> tuple[int, ...]:
    """The members whose bits are set."""
    return tuple(member for member in range(mask.bit_length()) if mask >> member & 1)


class Members:
    """The changes of members that an administrator has under way at one server."""

    def __init__(self, peer: ZooKeeper) -> None:
        self.peer = peer
        self.asked: dict[int, Change] = {}  # by its number
        self.tries = 0
        self.refusal = NO_LEADER
        self.planned = 0  # the ensemble of the configuration file that this server restarts with

    def on_change(self, change: Change) -> None:
        """An administrator asks for a change at this server."""
        if not self.peer.settings.reconfig_enabled:
            self.restart_all(change)
            return
        self.asked[change.fault] = change
        self.tries, self.refusal = 0, NO_LEADER
        self.ask()

    # ---- by a transaction ------------------------------------------------------------------------
    def ask(self) -> None:
        """Have the leader propose what is asked, again and again."""
        if not self.asked:
            return
        fault, change = next(iter(self.asked.items()))
        if self.tries == TRIES:
            self.peer.changed(self.asked.pop(fault), self.refusal)
            return
        self.tries += 1
        self.peer.later(TRY_US, self.ask)
        if self.peer.serving:
            joining, leaving = self.wanted(change)
            self.peer.send(self.peer.clients.leader, Reconfig(fault, joining, leaving))

    def wanted(self, change: Change) -> tuple[int, int]:
        """The servers that join and those that leave, as masks."""
        joining = 1 << change.newcomer if change.newcomer >= 0 else 0
        return joining, 0 if change.what == "add" else 1 << change.node

    def on_reconfig(self, src: int, message: Reconfig) -> None:
        """As leader: propose it, or say why not."""
        leader = self.peer.leader
        if leader is not None:
            why = leader.reconfigure(src, message)
            if why:
                self.peer.send(src, Answer(why))

    def on_answer(self, src: int, message: Answer) -> None:
        self.refusal = message.why

    def committed(self, txn: Proposal) -> None:
        """Another ensemble is in force. An administrator stops who is not of it."""
        peer = self.peer
        peer.adopt(txn.value)
        if txn.node == peer.node and txn.id in self.asked:
            peer.changed(self.asked.pop(txn.id))
            peer.never(self.ask)
        if not peer.ensemble >> peer.node & 1:
            self.planned = peer.ensemble
            peer.later(STOP_US, self.restart)

    # ---- by a restart of all ---------------------------------------------------------------------
    def restart_all(self, change: Change) -> None:
        """Restart every server with another configuration file, the leader last."""
        peer = self.peer
        joining, leaving = self.wanted(change)
        ensemble = (peer.ensemble | joining) & ~leaving
        leader = peer.clients.leader
        everyone = sorted(mask_to_members(peer.ensemble | joining), key=lambda one: one == leader)
        pause = peer.settings.restart_pause_us
        for place, member in enumerate(everyone):
            peer.send(member, Configure(ensemble, 0 if leaving >> member & 1 else place * pause))
        peer.changed(change)

    def find_configuration(self) -> None:
        """An administrator copies the others' configuration file to a machine without one."""
        if not self.peer.settings.reconfig_enabled:
            for member in self.peer.first_members:
                if member != self.peer.node:
                    self.peer.send(member, Configure(0, 0))

    def on_configure(self, src: int, message: Configure) -> None:
        """This server's configuration file is another from its next start on; with no ensemble
        named, it is copied."""
        if not message.ensemble:
            self.peer.send(src, Configure(self.planned or self.peer.ensemble, 0))
            return
        if message.ensemble == self.peer.ensemble:
            return
        self.planned = message.ensemble
        self.peer.later(message.wait_us, self.restart)

    def restart(self) -> None:
        """The administrator restarts this server, or stops it for good."""
        if self.planned >> self.peer.node & 1:
            self.peer.adopt(self.planned)
            self.peer.look()
        else:
            self.peer.exit(STOPPED, removed=True)
