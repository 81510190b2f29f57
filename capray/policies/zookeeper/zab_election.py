"""Fast leader election: ZooKeeper 3.8, FastLeaderElection.lookForLeader and QuorumCnxManager;
ZooKeeper Internals, "Leader Activation".

Decides: for whom this server votes, when it sends its vote again, when it takes an election for
decided.
May not know: what a leader does, whether a peer is reachable.

- A vote is (epoch, zxid, server id), compared in this order. A server votes for itself, takes over
  any better vote that it hears of, and says so to all.
- When a quorum says the same it waits `finalize_wait` for a better vote, and then leads or follows.
- Who is not looking answers a looking server with the vote that it settled on. A looking server
  joins when a quorum of such answers names a leader that itself answered so.
- Votes are sent again after a pause that doubles, from 200 ms to 60 s, and is counted from the last
  notification.

Votes have a connection of their own, which outlives a cut: what a server says in one comes when TCP
sends it again. Only the last vote for each peer is kept, and it is sent again on a new connection, as
QuorumCnxManager does. So the time until servers are back grows with the cut, in seconds (five servers
3.8.0 in namespaces):

    cut       |  10 | 15         | 20         | 30         | 60         | 90
    measured  |  .9 | 2.1 to 2.8 | 2.9 to 4.6 | 6.5 to 8.2 | 4.6 to 4.9 | 28 to 29
    simulated |  .5 | 1.7 to 3.3 | 3.7 to 5.5 | 6.7 to 8.6 | 3.4 to 4.7 | 27 to 28

After 20 s in which only one direction of a leader, or of a follower, was cut: 3.5 to 3.9 s,
simulated 3.2 to 3.9; a bridge: 3.6, simulated 3.4 to 3.6.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.zookeeper.zab_messages import FOLLOWING, LEADING, LOOKING, Notification

if TYPE_CHECKING:
    from capray.policies.zookeeper.replica import ZooKeeper

VOTES = "votes"  # the connection's name


def is_same_vote(a: Notification, b: Notification) -> bool:
    """Vote.equals: settled votes agree where leader and epoch do (ZOOKEEPER-1732); others in
    everything."""
    if a.leader != b.leader or a.epoch != b.epoch:
        return False
    return (a.state != LOOKING and b.state != LOOKING) or (a.zxid == b.zxid and a.round == b.round)


def supporters_mask(vote: Notification, votes: dict[int, Notification]) -> int:
    """The servers whose vote this is, as a mask."""
    return sum(1 << src for src, n in votes.items() if is_same_vote(n, vote))


class Channels:
    """QuorumCnxManager: a connection with each peer, and the last notification for it."""

    def __init__(self, peer: ZooKeeper) -> None:
        self.peer = peer
        self.up = [False] * peer.nodes
        self.dialling = [False] * peer.nodes
        self.last: list[Notification | None] = [None] * peer.nodes

    def tell(self, to: int, notification: Notification) -> None:
        """Send a peer this notification, or dial it first: then it gets the last one."""
        self.last[to] = notification
        if self.up[to]:
            self.peer.send_named(to, VOTES, notification)
        elif not self.dialling[to]:
            self.dialling[to] = True
            self.peer.connect_named(to, VOTES)
            self.peer.later(self.peer.settings.connection_timeout_us, self.give_up, to)

    def give_up(self, to: int) -> None:
        """A dial took too long; the next notification begins another."""
        self.dialling[to] = False
        self.peer.close_named(to, VOTES)

    def on_connected(self, to: int) -> None:
        """SendWorker: "send the lastMessage to ensure that the last message was received by the
        peer"."""
        self.up[to], self.dialling[to] = True, False
        self.peer.never(self.give_up, to)
        last = self.last[to]
        if last is not None:
            self.peer.send_named(to, VOTES, last)

    def on_disconnected(self, to: int) -> None:
        """The peer's process is gone, or a dial was refused: that one waits for the next
        notification."""
        was_up, self.up[to], self.dialling[to] = self.up[to], False, False
        self.peer.never(self.give_up, to)
        last = self.last[to]
        if was_up and self.peer.state == LOOKING and last is not None:
            self.tell(to, last)


class Election:
    """One server's part in the elections of its life."""

    def __init__(self, peer: ZooKeeper, channels: Channels) -> None:
        self.peer = peer
        self.channels = channels
        self.round = 0  # logicalclock
        # proposed while looking; settled on afterwards
        self.vote = Notification(peer.node, 0, 0, 0, LOOKING)
        self.received: dict[int, Notification] = {}  # recvset: this round's
        self.outside: dict[int, Notification] = {}  # outofelection: of those who are not looking
        self.pause_us = 0
        self.finalizing = False

    def start(self) -> None:
        """Look for a leader."""
        self.round += 1
        self.received.clear()
        self.outside.clear()
        self.finalizing = False
        self.pause_us = self.peer.settings.min_notification_us
        self._propose(self._own())
        if not self.finalizing:
            self.peer.later(self.pause_us, self.on_timer)

    def update_epoch(self, epoch: int) -> None:
        """updateElectionVote: answer those who look with the epoch that was established."""
        vote = self.vote
        self.vote = Notification(vote.leader, vote.zxid, epoch, vote.round, vote.state)

    # ---- events ----------------------------------------------------------------------------------
    def on_timer(self) -> None:
        """Nothing better came within the finalise wait; or nothing came at all, and votes are sent
        again."""
        if self.peer.state != LOOKING:  # the election was decided while the timer waited for a disk
            return
        if self.finalizing:
            self._decide(self.vote)
            return
        self._announce()
        self.pause_us = min(2 * self.pause_us, self.peer.settings.max_notification_us)
        if not self.finalizing:
            self.peer.later(self.pause_us, self.on_timer)

    def on_notification(self, src: int, n: Notification) -> None:
        """A vote, ours to count while we look, and to answer where its sender looks and is behind.
        Who has none is told ours."""
        if not self.peer.ensemble >> src & 1:
            if n.state == LOOKING:
                self.channels.tell(src, self.vote)
            return
        if self.peer.state != LOOKING:
            if n.state == LOOKING:
                self.channels.tell(src, self.vote)
            return
        if n.state == LOOKING and n.round < self.round:
            self.channels.tell(src, self.vote)
        if self.finalizing and not self.better(n, self.vote):
            self.peer.later(self.peer.settings.finalize_wait_us, self.on_timer)
            return
        self.finalizing = False
        if n.state == LOOKING:
            self._count(src, n)
        elif self._join(src, n):
            return
        if not self.finalizing:
            self.peer.later(self.pause_us, self.on_timer)

    def better(self, a: Notification, b: Notification) -> bool:
        """totalOrderPredicate: the newer epoch; in one epoch the longer history; then the larger
        server id."""
        return (a.epoch, a.zxid, a.leader) > (b.epoch, b.zxid, b.leader)

    def agreeing(self) -> int:
        """The servers that vote in this round as this one does."""
        return supporters_mask(self.vote, self.received)

    # ---- inside ----------------------------------------------------------------------------------
    def _own(self) -> Notification:
        peer = self.peer
        return Notification(peer.node, peer.db.last_zxid(), peer.current, self.round, LOOKING)

    def _propose(self, vote: Notification) -> None:
        """Vote so in this round, and tell all."""
        self.vote = Notification(vote.leader, vote.zxid, vote.epoch, self.round, LOOKING)
        self._announce()

    def _announce(self) -> None:
        for other in range(self.peer.nodes):
            if other != self.peer.node and self.peer.ensemble >> other & 1:
                self.channels.tell(other, self.vote)
        self._record(self.peer.node, self.vote)

    def _count(self, src: int, n: Notification) -> None:
        if n.round > self.round:
            self.round = n.round
            self.received.clear()
            own = self._own()
            self._propose(n if self.better(n, own) else own)
        elif n.round < self.round:
            return
        elif self.better(n, self.vote):
            self._propose(n)
        self._record(src, n)

    def _record(self, src: int, n: Notification) -> None:
        """Count a vote of this round; a quorum for ours starts the finalise wait."""
        self.received[src] = n
        if self.peer.is_quorum(self.agreeing()):
            self.finalizing = True
            self.peer.later(self.peer.settings.finalize_wait_us, self.on_timer)

    def _join(self, src: int, n: Notification) -> bool:
        """One who is not looking says whom it follows.  Returns whether that decided the
        election."""
        if n.round == self.round:
            self.received[src] = n
            if self._established(self.received, n):
                self._decide(n)
                return True
        self.outside[src] = n
        if self._established(self.outside, n):
            self.round = n.round
            self._decide(n)
            return True
        return False

    def _established(self, votes: dict[int, Notification], n: Notification) -> bool:
        """A quorum names the leader of `n`, and the leader itself says that it leads (checkLeader:
        or peers would elect a crashed server over and over)."""
        if n.leader == self.peer.node:
            leads = n.round == self.round
        else:
            leads = n.leader in votes and votes[n.leader].state == LEADING
        return leads and self.peer.is_quorum(supporters_mask(n, votes))

    def _decide(self, n: Notification) -> None:
        self.finalizing = False
        self.peer.never(self.on_timer)
        state = LEADING if n.leader == self.peer.node else FOLLOWING
        self.vote = Notification(n.leader, n.zxid, n.epoch, n.round, state)
        self.peer.elected(n.leader)
