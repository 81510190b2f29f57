"""ZooKeeper's observers, which serve clients without voting.

The sources are the guide "ZooKeeper Observers", and Observer and ObserverZooKeeperServer of
version 3.8.

- An observer finds the leader by asking the voters (zab_election.py), and then synchronizes and
  times out like a follower. It therefore stops serving when the voters lose their quorum.
- It receives no proposals and acknowledges none. The leader sends it each transaction after the
  commit (Leader.inform).
- It applies that transaction without waiting for its own disk (commitRequest).
- After it has lost its leader, it waits for a random time before it asks the voters again
  (waitForObserverElectionDelay).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.zookeeper.zab_learner import SERVING, SYNCHRONIZING, Learner
from capray.policies.zookeeper.zab_messages import Inform, UpToDate

if TYPE_CHECKING:
    from capray.policies.zookeeper.replica import ZooKeeper

MAX_ELECTION_DELAY_US = 200_000  # zookeeper.observer.election.DelayMs


class Observer(Learner):
    """The observer role of a ZooKeeper server, from finding a leader until losing that leader."""

    def __init__(self, peer: ZooKeeper, leader: int) -> None:
        super().__init__(peer, leader)
        self.early_informs: list[Inform] = []  # those that arrived before UPTODATE
        self.handlers[Inform] = self.on_inform

    def on_up_to_date(self, message: UpToDate) -> None:
        """Start to serve clients, and apply the commits that arrived while catching up."""
        super().on_up_to_date(message)
        early_informs = self.early_informs
        self.early_informs = []
        for inform in early_informs:
            self.on_inform(inform)

    def on_inform(self, message: Inform) -> None:
        """Apply and log a committed transaction, or buffer it until this observer serves."""
        peer = self.peer
        txn = message.txn
        db = peer.db
        if self.stage != SERVING:
            if self.stage >= SYNCHRONIZING:
                self.early_informs.append(message)
        elif db.follows(txn.zxid):
            db.append(txn)
            peer.committed(db.commit())
            # The write comes last, because later effects would wait for the disk.
            peer.persist(txn)
        else:
            peer.look()
