"""Raft's terms and leader elections, with pre-vote and check-quorum, as in etcd-io/raft.

The sources are raft.go, sections 5.1, 5.2 and 5.4.1 of the Raft paper (Ongaro and Ousterhout, ATC
2014), and section 9.6 of Ongaro's thesis. `Raft` in raft.py extends the class defined here.

As in etcd, time is counted in ticks of one heartbeat interval. If `election_timeout_max` is set,
the election timeout uses a separate timer instead, as in the paper.
"""

from collections.abc import Callable
from typing import Any, Protocol

from capray.policies.etcd.raft_log import Log
from capray.policies.etcd.raft_messages import (
    NONE,
    Append,
    AppendResponse,
    HardState,
    Heartbeat,
    InstallSnapshot,
    PreVote,
    PreVoteResponse,
    Row,
    TimeoutNow,
    TransferVote,
    Vote,
    VoteResponse,
)
from capray.policies.etcd.raft_quorum import LOST, WON, tally
from capray.policies.etcd.settings import EtcdSettings
from capray.replica import Message, majority
from capray.replica.random_streams import Stream

FOLLOWER, PRE_CANDIDATE, CANDIDATE, LEADER = "follower", "pre-candidate", "candidate", "leader"
FROM_LEADER = (Append, Heartbeat, InstallSnapshot)


class Host(Protocol):
    """The interface that Raft needs from its server: a monotonic clock, timers and the store."""

    elapsed: int

    def later(self, delay_us: int, method: Callable[..., None], *about: Any) -> None: ...
    def cancel_later(self, method: Callable[..., None], *about: Any) -> None: ...
    def start_ticking(self, delay_us: int) -> None: ...
    def role(self, name: str) -> None: ...
    def rows(self) -> tuple[Row, ...]: ...
    def exit(self, why: str, removed: bool = False) -> None: ...


class Elections:
    """The part of a member's Raft state machine that handles terms, votes and roles."""

    # These methods are implemented by `Raft` in raft.py.
    lead_begins: Callable[[], None]  # called when this member is elected
    lead_ends: Callable[[], None]  # called when this member steps down
    beat: Callable[[], None]  # sends the leader's heartbeats
    quorum_active: Callable[[], bool]  # whether a quorum has responded since the last call

    def __init__(
        self, node: int, nodes: int, settings: EtcdSettings, stream: Stream, host: Host
    ) -> None:
        self.node = node
        self.settings = settings
        self.stream = stream
        self.host = host
        self.voters: tuple[int, ...] = tuple(range(nodes))
        self.learners: tuple[int, ...] = ()
        self.promotable = True  # whether this member is a voter and may become a candidate
        self.peers = [peer for peer in range(nodes) if peer != node]
        self.quorum = majority(nodes)
        self.log = Log()
        self.term = 0
        self.vote = NONE
        self.lead = NONE
        self.state = FOLLOWER
        self.transferee = NONE  # on the leader, the target of a leadership transfer
        self.saved_term = 0  # the term and vote in the write-ahead log
        self.saved_vote = NONE
        self.votes: dict[int, bool] = {}
        self.ticking = not settings.election_timeout_max_us
        # ticks since the election timer was restarted (a leader: since its last quorum check)
        self.elapsed = 0
        self.timeout = 0  # the randomized election timeout, in ticks
        self.led_at = 0  # when the leader was last heard, if ticks are not used
        self.unsaved: list[Any] = []  # records that the next Ready writes to disk
        self.outbox: list[tuple[int, Message]] = []  # (recipient, message) for the next Ready
        self.handlers: dict[type[Message], Callable[[int, Any], None]] = {
            PreVote: self.on_pre_vote,
            PreVoteResponse: self.on_pre_vote_response,
            Vote: self.on_vote,
            VoteResponse: self.on_vote_response,
            TimeoutNow: self.on_timeout_now,
            TransferVote: self.on_vote,
        }

    # ---- time ------------------------------------------------------------------------------------
    def start_clock(self) -> None:
        """Start a booting member's election timer.

        If ticks are used, they start at a random phase, and `initial_election_tick_advance`
        fast-forwards the timer so that the first election comes soon (adjustTicks in
        etcdserver/server.go). The model does this at once. etcd first checks every 50 ms, for up to
        5 s, whether it hears two other members, so a real member that boots in isolation campaigns
        later.
        """
        settings = self.settings
        self.redraw_timeout()
        if self.ticking:
            if settings.initial_election_tick_advance:
                self.elapsed = max(0, settings.election_ticks - (2 if self.peers else 1))
            self.host.start_ticking(1 + self.stream.below(settings.heartbeat_interval_us))

    def redraw_timeout(self) -> None:
        """Restart the election timer with a new random timeout."""
        settings = self.settings
        if self.ticking:
            self.elapsed = 0
            # With equal timeouts, the followers would campaign together and split the vote in every
            # term.
            self.timeout = settings.election_ticks + self.stream.below(settings.election_ticks)
        else:
            shortest, longest = settings.election_timeout_us, settings.election_timeout_max_us
            self.host.later(self.stream.between(shortest, longest), self.on_election_timer)

    def restart_timer(self) -> None:
        """Restart the election timer after hearing from the leader or granting a vote."""
        if self.ticking:
            self.elapsed = 0
        else:
            self.redraw_timeout()

    def tick(self) -> None:
        """Advance Raft's clock by one tick, which may trigger an election or a leader's
        heartbeat.
        """
        self.elapsed += 1
        if self.state != LEADER:
            if self.elapsed >= self.timeout and self.promotable:
                self.elapsed = 0
                self.stand()
            return
        if self.elapsed >= self.settings.election_ticks:
            self.elapsed = 0
            self.check_quorum()
        if self.state == LEADER:
            self.beat()

    def on_election_timer(self) -> None:
        """Start an election, or check the quorum as the leader, if ticks are not used."""
        if self.state == LEADER:
            self.host.later(self.settings.election_timeout_us, self.on_election_timer)
            self.check_quorum()
        else:
            self.redraw_timeout()
            if self.promotable:
                self.stand()

    def on_beat_timer(self) -> None:
        """Send the leader's heartbeats and schedule the next ones, if ticks are not used."""
        if self.state == LEADER:
            self.host.later(self.settings.heartbeat_interval_us, self.on_beat_timer)
            self.beat()

    def check_quorum(self) -> None:
        """Step down if check-quorum is on and no quorum has responded since the last check.

        A leadership transfer that has not succeeded by now is abandoned.
        """
        self.transferee = NONE
        if self.settings.check_quorum and not self.quorum_active():
            self.become_follower(self.term, NONE)

    def in_lease(self) -> bool:
        """Return whether vote requests are ignored because a leader was heard recently.

        This requires check-quorum, and lasts one election timeout (thesis, 4.2.3 and 6.4.1).
        """
        if not self.settings.check_quorum or self.lead == NONE:
            return False
        if self.ticking:
            return self.elapsed < self.settings.election_ticks
        return (
            self.state == LEADER
            or self.host.elapsed - self.led_at < self.settings.election_timeout_us
        )

    # ---- roles -----------------------------------------------------------------------------------
    def become_follower(self, term: int, lead: int) -> None:
        """Become a follower of `lead` in `term`. `lead` is NONE if no leader is known."""
        was = self.state
        # The vote is kept within a term. A candidate that steps down could otherwise vote a second
        # time, and two leaders could win the same term.
        if term != self.term:
            self.term, self.vote = term, NONE
        self.lead = lead
        self.votes = {}
        self.state = FOLLOWER
        if was == LEADER:
            self.transferee = NONE
            self.host.cancel_later(self.on_beat_timer)
            self.lead_ends()
        if self.settings.reset_timer_on_new_term or lead != NONE or was == LEADER:
            self.redraw_timeout()
        if was != FOLLOWER:
            self.host.role(FOLLOWER)

    def become_candidate(self) -> None:
        """Become a candidate in the next term, and vote for this member."""
        self.term += 1
        self.vote = self.node
        self.lead = NONE
        self.votes = {}
        self.state = CANDIDATE
        if self.ticking:
            self.redraw_timeout()
        self.host.role(CANDIDATE)

    def become_pre_candidate(self) -> None:
        """Enter the pre-vote phase, which changes neither the term nor the vote."""
        self.lead = NONE
        self.votes = {}
        self.state = PRE_CANDIDATE
        self.host.role(PRE_CANDIDATE)

    def become_leader(self) -> None:
        self.state = LEADER
        self.lead = self.node
        self.votes = {}
        if self.ticking:
            self.redraw_timeout()
        else:
            self.host.later(self.settings.election_timeout_us, self.on_election_timer)
            self.host.later(self.settings.heartbeat_interval_us, self.on_beat_timer)
        self.host.role(LEADER)
        self.lead_begins()

    # ---- output for the next Ready ---------------------------------------------------------------
    def save(self) -> None:
        """Queue the term and the vote for the write-ahead log if either has changed."""
        if self.saved_term != self.term or self.saved_vote != self.vote:
            self.saved_term, self.saved_vote = self.term, self.vote
            self.unsaved.append(HardState(self.term, self.vote))

    def say(self, peer: int, message: Message) -> None:
        """Queue a Raft message for the next Ready to send (r.msgs in etcd-io/raft)."""
        self.outbox.append((peer, message))

    # ---- terms (5.1) -----------------------------------------------------------------------------
    def step(self, src: int, message: Any) -> None:
        """Check the term of a Raft message, and dispatch the message to its handler (raft.go,
        Step).
        """
        if message.term == self.term or self.admit(src, message):
            self.handlers[type(message)](src, message)

    def admit(self, src: int, message: Any) -> bool:
        """Return whether to handle a message from another term, and adopt a higher term if
        required.
        """
        kind = type(message)
        if message.term < self.term:
            self.turn_away(src, kind)
            return False
        # A pre-vote and its approval carry a term that nobody has begun yet. Adopting that term
        # would depose the leader, which is what the pre-vote phase exists to prevent.
        if kind is Vote or kind is PreVote:
            # The request is ignored without adopting its term, so that a member that has lost only
            # its own link to the leader cannot force an election. A TransferVote is exempt.
            if self.in_lease():
                return False
            if kind is Vote:
                self.become_follower(message.term, NONE)
        elif kind is not PreVoteResponse or message.reject:
            self.become_follower(message.term, src if kind in FROM_LEADER else NONE)
        return True

    def turn_away(self, src: int, kind: type[Any]) -> None:
        """Reject a message from a lower term, and tell a stale leader or pre-candidate the term.

        A stale leader is told only with check-quorum or pre-vote. With those options, this member's
        vote requests do not raise the leader's term, so the leader has no other way to learn it.
        """
        if kind is Heartbeat or kind is Append:
            if self.settings.check_quorum or self.settings.asks_first:
                self.say(src, AppendResponse(self.term, 0))
        elif kind is PreVote:
            self.say(src, PreVoteResponse(self.term, True))

    # ---- elections (5.2) -------------------------------------------------------------------------
    def stand(self) -> None:
        """Start an election, with a pre-vote phase first if pre-vote is on."""
        if self.settings.asks_first:
            self.become_pre_candidate()
            for peer in self.other_voters():
                self.say(peer, PreVote(self.term + 1, self.log.last, self.log.last_term))
            self.count_itself(PreVoteResponse(self.term + 1, False))
        else:
            self.campaign()

    def on_timeout_now(self, src: int, message: TimeoutNow) -> None:
        """Start the election of a leadership transfer, which skips the pre-vote (stepFollower)."""
        if self.state == FOLLOWER and self.promotable:
            self.campaign(TransferVote)

    def campaign(self, request: type[Vote] = Vote) -> None:
        """Become a candidate, and request the votes of all other voters.

        The candidate's own vote is on disk before the requests leave, because only a leader sends
        before it saves.
        """
        self.become_candidate()
        for peer in self.other_voters():
            self.say(peer, request(self.term, self.log.last, self.log.last_term))
        self.count_itself(VoteResponse(self.term, False))

    def other_voters(self) -> list[int]:
        return [peer for peer in self.peers if peer not in self.learners]

    def count_itself(self, yes: PreVoteResponse | VoteResponse) -> None:
        """Count a candidate's own vote at once, or since 3.6 after it is saved (raft.go,
        campaign).
        """
        if self.settings.hears_itself:
            self.say(self.node, yes)
        else:
            self.count(self.node, True)

    def may_vote_for(self, src: int) -> bool:
        """Return whether this member has voted for `src`, or has not voted and knows no leader."""
        return self.vote == src or (self.vote == NONE and self.lead == NONE)

    def on_vote(self, src: int, message: Vote) -> None:
        newer = self.log.up_to_date(message.index, message.log_term)
        # Every committed entry is on a majority. Refusing a less up-to-date log therefore ensures
        # that the winner has all committed entries (section 5.4.1).
        granted = newer and self.may_vote_for(src)
        if granted:
            self.vote = src
            self.restart_timer()
        self.say(src, VoteResponse(self.term, not granted))

    def on_pre_vote(self, src: int, message: PreVote) -> None:
        newer = self.log.up_to_date(message.index, message.log_term)
        granted = newer and (message.term > self.term or self.may_vote_for(src))
        # An approval repeats the future term, because the pre-candidate would discard a response
        # from a term below its own. A rejection tells it this member's real term.
        self.say(src, PreVoteResponse(message.term if granted else self.term, not granted))

    def on_vote_response(self, src: int, message: VoteResponse) -> None:
        if self.state == CANDIDATE:
            self.count(src, not message.reject)

    def on_pre_vote_response(self, src: int, message: PreVoteResponse) -> None:
        if self.state == PRE_CANDIDATE:
            self.count(src, not message.reject)

    def count(self, voter: int, granted: bool) -> None:
        if voter not in self.voters:
            return
        self.votes.setdefault(voter, granted)
        yes = sum(self.votes.values())
        outcome = tally(yes, len(self.votes) - yes, len(self.voters))
        if outcome == WON and self.state == PRE_CANDIDATE:
            self.campaign()
        elif outcome == WON:
            self.become_leader()
        elif outcome == LOST:
            self.become_follower(self.term, NONE)
