"""Elections in a MongoDB replica set, the catch-up of a new primary, and stepping down.

A secondary calls an election when it has not heard from a primary for `election_timeout` plus a
random offset of up to 15%. A refused connection does not shorten that wait. The candidate first
holds a dry run in the old term, and starts a new term only if a majority would vote for it.

Unless `catch_up_timeout` is set, the winner accepts no writes until every member has responded to a
new heartbeat or has been marked down. An unreachable member therefore delays the first write until
the pending heartbeat to that member times out.

Sources: topology_coordinator.cpp of MongoDB 8.0 (processReplSetRequestVotes,
_shouldTakeOverPrimary, latestKnownOpTimeSinceHeartbeatRestart, isSafeToStepDown),
replication_coordinator_impl_elect_v1.cpp, and "Elections" in repl/README.md.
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
    STARTUP,
    UNKNOWN,
    AskVote,
    Freeze,
    StepUp,
    Vote,
)
from capray.replica import LONG_AGO_US, majority

if TYPE_CHECKING:
    from capray.policies.mongodb.replica import MongoDB

OFFSET_PERCENT = 15  # replElectionTimeoutOffsetLimitFraction
FRESH_US = 2_000_000  # priorityTakeoverFreshnessWindowSeconds
# The defaults of rs.stepDown(): how long the primary waits for a successor, and how long it may not
# be elected again.
HAND_OVER_US, FROZEN_US = 10_000_000, 60_000_000


class Election:
    """The election state of one MongoDB member, as a candidate, a voter and a primary."""

    def __init__(self, me: MongoDB) -> None:
        self.me = me
        self.settings = settings = me.settings
        self.voters = [peer for peer in me.peers.values() if peer.node in settings.voters(me.nodes)]
        self.needed = majority(len(settings.voters(me.nodes)))
        self.priorities = [settings.priority(node, me.nodes) for node in range(me.nodes)]
        self.voted_in = 0  # the last term in which this member voted
        self.awaited_voters: set[int] = set()  # the voters that have not responded yet
        self.votes: set[int] | None = None  # the votes won, or None if it is not a candidate
        self.frozen_until = LONG_AGO_US
        self.is_handing_over = False
        self.liveness_checked_us = LONG_AGO_US  # when the primary last looked for overdue members
        self.timeout = Alarm(me, self._on_election_timeout)
        self.takeover = Alarm(me, self._take_over)
        self.catch_up = Alarm(me, self._end_catch_up)
        self.liveness = Alarm(me, self._check_liveness)

    # ---- calling an election ---------------------------------------------------------------------
    def heard_of_primary(self) -> None:
        """Restart the election timer with a full `election_timeout` plus a random offset."""
        self.timeout.set(self._add_random_offset(self.settings.election_timeout_us))

    def _add_random_offset(self, least_us: int) -> int:
        """Return `least_us` plus a random offset of up to 15% of `election_timeout`."""
        most = self.settings.election_timeout_us * OFFSET_PERCENT // 100
        return least_us + self.me.stream.below(most)

    def _on_election_timeout(self) -> None:
        # The timer restarts first, so that a member that cannot stand now, or loses, tries again.
        self.heard_of_primary()
        self.stand()

    def consider_takeover(self, primary: Peer) -> None:
        """Schedule a takeover if `primary` has a lower priority or is stuck in its catch-up.

        For a priority takeover, a member waits one election timeout, and one more for each member
        with a higher priority.
        """
        own_priority = self.priorities[self.me.node]
        if self.takeover.is_set():
            return
        if self.priorities[primary.node] < own_priority:
            rank = sum(other > own_priority for other in self.priorities)
            self.takeover.set(
                self._add_random_offset((rank + 1) * self.settings.election_timeout_us)
            )
        elif self._is_stuck(primary):
            self.takeover.set(self.settings.catch_up_takeover_delay_us)

    def _is_stuck(self, primary: Peer) -> bool:
        """Return whether `primary` is behind this member and has written nothing in its term
        yet.
        """
        return primary.last < self.me.oplog.last < (self.me.term, 0)

    def _take_over(self) -> None:
        """Call the scheduled takeover election if it is still justified and this oplog is
        recent.
        """
        me, primary = self.me, self.me.peers.get(self.me.primary)
        if primary is None:
            return
        own_last, newest = me.oplog.last, max(peer.last for peer in me.peers.values() if peer.is_up)
        is_fresh = own_last >= (newest[0], newest[1] - FRESH_US)
        outranks = self.priorities[primary.node] < self.priorities[me.node]
        if (outranks and is_fresh) or (self._is_stuck(primary) and own_last >= newest):
            self.stand()

    def _sees_majority(self) -> bool:
        """Return whether this member and the voters that are up form a majority."""
        return 1 + sum(peer.is_up for peer in self.voters) >= self.needed

    def may_stand(self) -> bool:
        """Return whether this member is electable, sees a majority and is not already a
        candidate.
        """
        me = self.me
        is_free = self.votes is None and me.elapsed >= self.frozen_until
        is_free = is_free and not me.maintenance.is_quiescing
        is_electable = me.state == SECONDARY and self.priorities[me.node] > 0
        return is_electable and is_free and self._sees_majority()

    def stand(self, dry_run: bool = True) -> None:
        """Call an election if this member is allowed to.

        With `dry_run`, the member first asks for votes without raising the term, so that a
        candidate that cannot win does not make the current primary step down.
        """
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
        # Votes are requested only once the own vote is on disk. A member that forgot it in a crash
        # could vote again in the same term.
        me.store_vote(me.term, partial(self._own_vote_is_stored, me.term))

    def _own_vote_is_stored(self, term: int) -> None:
        if self.me.term == term and self.votes is not None:
            self._ask_votes(dry_run=False)

    def _ask_votes(self, dry_run: bool) -> None:
        me = self.me
        self.votes, self.awaited_voters = {me.node}, {peer.node for peer in self.voters}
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
        self.awaited_voters.discard(node)
        if isinstance(vote, Vote):
            # The term is handled first, because a newer term ends the candidacy and the vote must
            # then not count.
            self.me.hear_term(vote.term)
            if not dry_run:  # the members that respond get a new timeout (resetMemberTimeouts)
                self.me.peers[node].heard = self.me.elapsed
            if vote.granted and self.votes is not None:
                self.votes.add(node)
        self._count(dry_run)

    def _count(self, dry_run: bool) -> None:
        """Advance this member's candidacy once a majority has voted for it.

        The member withdraws if all votes are in and it has no majority.
        """
        if self.votes is None:
            return
        if len(self.votes) >= self.needed:
            self._stop_asking()
            (self._begin_term if dry_run else self._win)()
        elif not self.awaited_voters:
            self.withdraw()

    def _stop_asking(self) -> None:
        # Closing the connections keeps a late dry-run vote from counting in the real election.
        for node in sorted(self.awaited_voters):
            self.me.lines.to(node, "votes").close()
        self.votes, self.awaited_voters = None, set()

    def withdraw(self) -> None:
        """Cancel this member's candidacy and any scheduled takeover, after a loss or a newer
        term.
        """
        self.takeover.stop()
        if self.votes is not None:
            self._stop_asking()
            self.me.role("follower")

    # ---- voting ----------------------------------------------------------------------------------
    def on_ask_vote(self, src: int, asked: AskVote) -> None:
        me = self.me
        granted = self.grants(src, asked)
        answer = partial(me.answer, src, asked, Vote, me.term, granted)
        if granted and not asked.dry_run:
            self.voted_in = asked.term
            # The response waits for the disk, so that a restarted member cannot vote twice in one
            # term. A dry run promises nothing and needs no write.
            me.store_vote(asked.term, answer)
        else:
            answer()

    def grants(self, candidate: int, asked: AskVote) -> bool:
        """Return whether this member votes for `candidate`.

        A member rejects an older term, an older oplog and a second vote in one term. An arbiter
        also rejects a candidate while it sees a primary of at least the same priority. A secondary
        votes even while it sees a primary. A member without a configuration never votes, and
        neither does a member that is shutting down.
        """
        me = self.me
        if me.state == STARTUP or me.maintenance.is_stopping:
            return False
        # Refusing an older oplog ensures that the winner has every write that a majority holds.
        if asked.term < me.term or asked.last < me.oplog.last:
            return False
        if not asked.dry_run and self.voted_in == asked.term:
            return False
        has_primary = me.state == ARBITER and me.primary not in (NOBODY, candidate)
        return not (has_primary and self.priorities[me.primary] >= self.priorities[candidate])

    # ---- the catch-up of a new primary -----------------------------------------------------------
    def _win(self) -> None:
        me, limit = self.me, self.settings.catch_up_timeout_us
        me.become_primary()
        for peer in me.peers.values():
            # The winner is only as recent as the members that voted for it. Fresh heartbeats show
            # whether another member has newer writes, which would otherwise be rolled back.
            peer.has_answered = False
            peer.beat_early()
        if limit is not None:
            self.catch_up.set(limit)
        self.look_whether_caught_up()

    def look_whether_caught_up(self) -> None:
        """End a new primary's catch-up if each member is marked down or has shown it is not
        ahead.
        """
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

    # ---- stepping down ---------------------------------------------------------------------------
    def lead(self) -> None:
        """Stop the timers of a secondary, and start to check the liveness of the other members."""
        self.timeout.stop()
        self.takeover.stop()
        self.liveness_checked_us = self.me.elapsed
        self._check_liveness()

    def follow(self) -> None:
        """Stop the timers of a primary, and start the election timer."""
        self.catch_up.stop()
        self.liveness.stop()
        self.is_handing_over = False
        self.heard_of_primary()

    def _check_liveness(self) -> None:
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

    def hand_over(self, wait_us: int = HAND_OVER_US) -> None:
        """Begin rs.stepDown(): stop accepting writes, and wait up to `wait_us` for a successor.

        While it waits, the primary rejects writes and tells drivers that it is a secondary. The
        writes that are waiting for their write concern are interrupted (canAcceptWrites is false
        in the mode kAttemptingStepDown).
        """
        if not self.me.is_writable:
            return
        self.is_handing_over = True
        self.look_for_heir()
        if self.is_handing_over:
            self.me.later(wait_us, self._abort_step_down)
            self.me.commands.changed()

    def _abort_step_down(self) -> None:
        """Accept writes again if rs.stepDown() has found no successor in time."""
        if self.is_handing_over:
            self.is_handing_over = False
            self.me.commands.changed()
            self.me.maintenance.end_switchover("no electable secondary has caught up")

    def look_for_heir(self) -> None:
        """Complete rs.stepDown() if a majority has applied the whole oplog and one of those
        members is electable.

        A member is electable if its priority is above 0 and heartbeats show it as a secondary
        that is not frozen (_isCaughtUpAndElectable). The electable member with the highest priority
        is asked to call an election at once (chooseElectionHandoffCandidate).
        """
        me = self.me
        caught_up = [peer for peer in self.voters if peer.progress.applied == me.oplog.last]
        electable = [
            peer.node
            for peer in caught_up
            if peer.state == SECONDARY and self.priorities[peer.node] and not peer.is_frozen
        ]
        if electable and len(caught_up) + 1 >= self.needed:
            successor = max(electable, key=lambda node: self.priorities[node])
            # Otherwise a former primary with the highest priority would take over again.
            self.frozen_until = me.elapsed + FROZEN_US
            me.become_secondary()
            me.lines.to(successor, "step up").ask(lambda _: None, HAND_OVER_US, StepUp, me.term)

    def on_freeze(self, src: int, request: Freeze) -> None:
        """Call no election for the requested time, or end such a period (replSetFreeze)."""
        until = max(self.frozen_until, self.me.elapsed + request.for_us)
        self.frozen_until = until if request.for_us else LONG_AGO_US

    def on_step_up(self, src: int, asked: StepUp) -> None:
        """Call an election without a dry run, as a primary that is stepping down has requested."""
        if asked.term == self.me.term:
            self.stand(dry_run=False)
