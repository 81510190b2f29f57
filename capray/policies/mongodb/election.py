"""Who becomes primary, when it takes writes, and when it steps down.

Decides: when a member stands, whom it votes for, how long the winner catches up.
May not know: documents, clients.
Source: topology_coordinator.cpp of 8.0 (processReplSetRequestVotes, _shouldTakeOverPrimary,
latestKnownOpTimeSinceHeartbeatRestart, isSafeToStepDown), replication_coordinator_impl_elect_v1.cpp,
repl/README.md ("Elections").

- A refused connection hastens nothing: a secondary stands when it has had no news of a primary.
- The winner takes no write before every member has answered a new heartbeat or is marked down. A
  silent one holds it up until the attempt under way has had its time.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from capray.policies.mongodb.connections import Alarm
from capray.policies.mongodb.heartbeats import Peer
from capray.policies.mongodb.messages import (
    ARBITER,
    NOBODY,
    PRIMARY,
    SECONDARY,
    UNKNOWN,
    AskVote,
    StepUp,
    Vote,
)
from capray.replica import LONG_AGO_US, majority

if TYPE_CHECKING:
    from capray.policies.mongodb.replica import MongoDB

OFFSET_PERCENT = 15  # replElectionTimeoutOffsetLimitFraction
FRESH_US = 2_000_000  # priorityTakeoverFreshnessWindowSeconds
HAND_OVER_US, FROZEN_US = 10_000_000, 60_000_000  # rs.stepDown(): its two default periods


class Election:
    """One member's part in elections."""

    def __init__(self, me: MongoDB) -> None:
        self.me = me
        self.settings = settings = me.settings
        self.voters = [peer for peer in me.peers.values() if peer.node in settings.voters(me.nodes)]
        self.needed = majority(len(settings.voters(me.nodes)))
        self.priorities = [settings.priority(node, me.nodes) for node in range(me.nodes)]
        self.voted_in = 0  # the last term in which it gave its vote
        self.asked: set[int] = set()  # whose votes are outstanding
        self.votes: set[int] | None = None  # those that it has; None: it does not stand
        self.frozen_until = LONG_AGO_US
        self.is_handing_over = False
        self.liveness_checked_us = LONG_AGO_US  # when the primary last looked for overdue members
        self.timeout = Alarm(me, self._no_primary)
        self.takeover = Alarm(me, self._take_over)
        self.catch_up = Alarm(me, self._end_catch_up)
        self.liveness = Alarm(me, self._look_who_lives)

    # ---- when a member stands --------------------------------------------------------------------
    def heard_of_primary(self) -> None:
        """Wait for a whole time-out from now on, and a random part more."""
        self.timeout.set(self._a_while(self.settings.election_timeout_us))

    def _a_while(self, least_us: int) -> int:
        most = self.settings.election_timeout_us * OFFSET_PERCENT // 100
        return least_us + self.me.stream.below(most)

    def _no_primary(self) -> None:
        self.heard_of_primary()
        self.stand()

    def consider_takeover(self, primary: Peer) -> None:
        """Plan to stand against a primary of lower priority, or one that is stuck in its catch-up
        with less than this member has."""
        mine = self.priorities[self.me.node]
        if self.takeover.is_set():
            return
        if self.priorities[primary.node] < mine:
            rank = sum(other > mine for other in self.priorities)
            self.takeover.set(self._a_while((rank + 1) * self.settings.election_timeout_us))
        elif self._is_stuck(primary):
            self.takeover.set(self.settings.catch_up_takeover_delay_us)

    def _is_stuck(self, primary: Peer) -> bool:
        return primary.last < self.me.oplog.last < (self.me.term, 0)

    def _take_over(self) -> None:
        me, primary = self.me, self.me.peers.get(self.me.primary)
        if primary is None:
            return
        mine, newest = me.oplog.last, max(peer.last for peer in me.peers.values() if peer.is_up)
        is_fresh = mine >= (newest[0], newest[1] - FRESH_US)
        outranks = self.priorities[primary.node] < self.priorities[me.node]
        if (outranks and is_fresh) or (self._is_stuck(primary) and mine >= newest):
            self.stand()

    def _sees_majority(self) -> bool:
        """Return whether this member and the voters that are up form a majority."""
        return 1 + sum(peer.is_up for peer in self.voters) >= self.needed

    def may_stand(self) -> bool:
        me = self.me
        is_free = self.votes is None and me.elapsed >= self.frozen_until
        is_electable = me.state == SECONDARY and self.priorities[me.node] > 0
        return is_electable and is_free and self._sees_majority()

    def stand(self, dry_run: bool = True) -> None:
        """First ask who would vote for it, in the old term: a vain try disturbs nobody."""
        if not self.may_stand():
            return
        self.me.role("candidate")
        if dry_run:
            self._ask_votes(dry_run=True)
        else:
            self._begin_term()

    def _begin_term(self) -> None:
        me = self.me
        me.term = self.voted_in = me.term + 1
        self.votes = set()
        me.store_vote(me.term, partial(self._own_vote_is_stored, me.term))

    def _own_vote_is_stored(self, term: int) -> None:
        if self.me.term == term and self.votes is not None:
            self._ask_votes(dry_run=False)

    def _ask_votes(self, dry_run: bool) -> None:
        me = self.me
        self.votes, self.asked = {me.node}, {peer.node for peer in self.voters}
        for peer in self.voters:
            then, wait = (
                partial(self._take_vote, peer.node, dry_run),
                self.settings.election_timeout_us,
            )
            me.lines.to(peer.node, "votes").ask(
                then, wait, AskVote, me.term, me.oplog.last, dry_run
            )
        self._count(dry_run)

    def _take_vote(self, node: int, dry_run: bool, vote: Vote | str) -> None:
        self.asked.discard(node)
        if isinstance(vote, Vote):
            self.me.hear_term(vote.term)
            if not dry_run:  # the members that respond get a new timeout (resetMemberTimeouts)
                self.me.peers[node].heard = self.me.elapsed
            if vote.granted and self.votes is not None:
                self.votes.add(node)
        self._count(dry_run)

    def _count(self, dry_run: bool) -> None:
        if self.votes is None:
            return
        if len(self.votes) >= self.needed:
            self._stop_asking()
            (self._begin_term if dry_run else self._win)()
        elif not self.asked:
            self.withdraw()

    def _stop_asking(self) -> None:
        for node in sorted(self.asked):
            self.me.lines.to(node, "votes").close()
        self.votes, self.asked = None, set()

    def withdraw(self) -> None:
        """It has lost, or its term is over."""
        self.takeover.stop()
        if self.votes is not None:
            self._stop_asking()
            self.me.role("follower")

    # ---- whom it votes for -----------------------------------------------------------------------
    def on_ask_vote(self, src: int, asked: AskVote) -> None:
        me = self.me
        granted = self.grants(src, asked)
        answer = partial(me.answer, src, asked, Vote, me.term, granted)
        if granted and not asked.dry_run:
            self.voted_in = asked.term
            me.store_vote(asked.term, answer)
        else:
            answer()

    def grants(self, candidate: int, asked: AskVote) -> bool:
        """A secondary votes against a primary that it hears; an arbiter does not."""
        me = self.me
        if asked.term < me.term or asked.last < me.oplog.last:
            return False
        if not asked.dry_run and self.voted_in == asked.term:
            return False
        has_primary = me.state == ARBITER and me.primary not in (NOBODY, candidate)
        return not (has_primary and self.priorities[me.primary] >= self.priorities[candidate])

    # ---- from the win to the first write ---------------------------------------------------------
    def _win(self) -> None:
        me, limit = self.me, self.settings.catch_up_timeout_us
        me.become_primary()
        for peer in me.peers.values():
            peer.has_answered = False
            peer.beat_early()
        if limit is not None:
            self.catch_up.set(limit)
        self.look_whether_caught_up()

    def look_whether_caught_up(self) -> None:
        me = self.me
        if me.state != PRIMARY or me.is_writable:
            return
        peers = me.peers.values()
        if all(
            peer.has_answered and not (peer.is_up and peer.last > me.oplog.last) for peer in peers
        ):
            self._end_catch_up()

    def _end_catch_up(self) -> None:
        self.catch_up.stop()
        self.me.become_writable()

    # ---- when a primary steps down ---------------------------------------------------------------
    def lead(self) -> None:
        """Stop the timers of a secondary, and start to check the liveness of the other members."""
        self.timeout.stop()
        self.takeover.stop()
        self.liveness_checked_us = self.me.elapsed
        self._look_who_lives()

    def follow(self) -> None:
        self.catch_up.stop()
        self.liveness.stop()
        self.is_handing_over = False
        self.heard_of_primary()

    def _look_who_lives(self) -> None:
        """Step down if a member has just become overdue and no majority of the voters is up.

        A member is overdue when nothing has been heard of it for `election_timeout`, and it is
        then marked down. A member whose heartbeats have failed counts as down too, even if it is
        not overdue yet (checkMemberTimeouts, setMemberAsDown). Failed heartbeats alone never make
        the primary step down.
        """
        if self.needed == 1:
            return
        me, timeout_us = self.me, self.settings.election_timeout_us
        overdue = [peer for peer in me.peers.values() if not peer.is_alive]
        previous_check_us, self.liveness_checked_us = self.liveness_checked_us, me.elapsed
        if any(peer.heard + timeout_us > previous_check_us for peer in overdue):
            for peer in overdue:
                peer.state = UNKNOWN
            if not self._sees_majority():
                me.become_secondary()
                return
        heard_us = [peer.heard for peer in me.peers.values() if peer.is_alive]
        self.liveness.set(min(heard_us, default=me.elapsed) + timeout_us - me.elapsed)

    def hand_over(self) -> None:
        """Begin rs.stepDown(): stop accepting writes, and wait up to 10 s for a successor.

        While it waits, the primary rejects writes and tells drivers that it is a secondary. The
        writes that are waiting for their write concern are interrupted (canAcceptWrites is false
        in the mode kAttemptingStepDown).
        """
        if not self.me.is_writable:
            return
        self.is_handing_over = True
        self.look_for_heir()
        if self.is_handing_over:
            self.me.later(HAND_OVER_US, self._keep_the_lead)
            self.me.commands.changed()

    def _keep_the_lead(self) -> None:
        """Accept writes again if rs.stepDown() has found no successor in time."""
        if self.is_handing_over:
            self.is_handing_over = False
            self.me.commands.changed()

    def look_for_heir(self) -> None:
        """Complete rs.stepDown() if a majority has applied the whole oplog and one of those
        members is electable.

        A member is electable if its priority is above 0 and heartbeats show it as a secondary
        (_isCaughtUpAndElectable). The electable member with the highest priority is asked to call
        an election at once (chooseElectionHandoffCandidate).
        """
        me = self.me
        caught_up = [peer for peer in self.voters if peer.progress.applied == me.oplog.last]
        electable = [
            peer.node
            for peer in caught_up
            if peer.state == SECONDARY and self.priorities[peer.node]
        ]
        if electable and len(caught_up) + 1 >= self.needed:
            successor = max(electable, key=lambda node: self.priorities[node])
            self.frozen_until = me.elapsed + FROZEN_US
            me.become_secondary()
            me.lines.to(successor, "step up").ask(lambda _: None, HAND_OVER_US, StepUp, me.term)

    def on_step_up(self, src: int, asked: StepUp) -> None:
        if asked.term == self.me.term:
            self.stand(dry_run=False)
