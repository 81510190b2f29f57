"""Ballot leader election (Ng, Haridi and Carbone, "Omni-Paxos", EuroSys 2023, section 5).

In each round, a server asks all other servers for their ballots. A server that hears from a
majority, counting itself, is quorum-connected, and only such a server raises its ballot. The
highest ballot leads. The leader needs neither votes nor an up-to-date log. A server follows only a
leader that it hears directly.

The two classes differ in when a server raises its ballot. `Election` follows the library since
version 0.2.2 (ballot_leader_election.rs). `PaperElection` follows the paper's artifact
(haraldng/omnipaxos-artifacts, ble.rs) and published accounts of the paper.
"""

from typing import ClassVar

from capray.policies.omnipaxos.messages import NO_BALLOT, Ballot, HeartbeatReply
from capray.replica import majority


class Election:
    """One server's state in Omni-Paxos' leader election.

    `recovered` is the promised ballot that a restarted server found on its disk.
    """

    # whether a server is content with a leader that it just promised
    trusts_promises: ClassVar[bool] = True

    def __init__(self, node: int, nodes: int, recovered: Ballot = NO_BALLOT) -> None:
        self.majority = majority(nodes)
        restarted = recovered != NO_BALLOT
        number = 0 if restarted else 1  # A restarted leader must not reuse its old ballot.
        self.ballot: Ballot = (number, node)
        self.leader: Ballot = recovered if restarted else self.ballot
        self.happy = True
        self.round = 0
        self.replies: list[HeartbeatReply] = []

    def answer(self, round: int) -> HeartbeatReply:
        """Answer another server's heartbeat request."""
        return HeartbeatReply(round, self.ballot, self.leader, self.happy)

    def hear(self, reply: HeartbeatReply) -> None:
        """Collect a heartbeat reply, unless the reply belongs to an earlier round."""
        # A late reply does not show that its sender is reachable now.
        if reply.round == self.round:
            self.replies.append(reply)

    def end_round(self, promise: Ballot) -> Ballot | None:
        """Evaluate the finished round of heartbeats, and begin the next round.

        `promise` is the highest ballot that this server has promised. Return this server's ballot
        if this server leads, and None otherwise.
        """
        if self.round == 0:  # No heartbeat has been sent yet.
            self.begin_round()
            return None
        self.judge()
        if promise > self.leader:  # That leader's Prepare arrived before its heartbeat.
            self.leader = promise
            self.happy = self.happy or self.trusts_promises
        self.begin_round()
        return self.ballot if self.leader == self.ballot else None

    def begin_round(self) -> None:
        """Begin a new round of heartbeats, and discard the replies of the previous round."""
        self.round += 1
        self.replies = []

    def judge(self) -> None:
        """Choose the leader from this round's replies, and raise this server's ballot if needed."""
        self.leader = max([self.leader, *(reply.ballot for reply in self.replies)])
        self.happy = self.is_content()
        if not self.happy and self.may_stand():
            self.ballot = self.leader = (self.leader[0] + 1, self.ballot[1])
            self.happy = True

    def is_content(self) -> bool:
        """Return whether this server sees no need for a new leader.

        A follower is content if it hears its leader and that leader is content. A leader is content
        if a majority can follow it, or if another server is content with a higher ballot.
        """
        if self.leader != self.ballot:
            return any(reply.ballot == self.leader and reply.happy for reply in self.replies)
        followers = sum(reply.leader <= self.ballot for reply in self.replies)
        if followers + 1 >= self.majority:
            return True
        return any(reply.leader > self.ballot and reply.happy for reply in self.replies)

    def may_stand(self) -> bool:
        """Return whether this server is quorum-connected and hears no server that is content."""
        quorum = len(self.replies) + 1 >= self.majority
        # A content peer still hears a working leader. Raising the ballot anyway would depose that
        # leader only because this server has lost its link to it.
        return quorum and not any(reply.happy for reply in self.replies)


class PaperElection(Election):
    """The paper's election, which counts only the ballots of quorum-connected servers."""

    trusts_promises = False

    def judge(self) -> None:
        self.happy = len(self.replies) + 1 >= self.majority
        if not self.happy:
            return
        top = max([self.ballot, *(reply.ballot for reply in self.replies if reply.happy)])
        if top >= self.leader:
            self.leader = top
        else:  # The leader is gone or has no quorum, so this ballot may win the next round.
            self.ballot = (self.leader[0] + 1, self.ballot[1])
