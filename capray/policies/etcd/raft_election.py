"""Raft's terms and elections (Ongaro and Ousterhout, ATC 2014, 5.1, 5.2, 5.4.1; Ongaro's thesis,
9.6), as etcd-io/raft has them (raft.go).

Decides: the term, the vote, who leads, when to stand; pre-vote, check-quorum and the lease it
gives; what of them is to be on disk.
May not know: what a log entry means, clients, connections, disks.
Time is counted in ticks of the heartbeat interval, as etcd does, or (`election_timeout_max`) by a
timer of its own, as in the paper.
"""

from __future__ import annotations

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
    """The server around Raft: its steady clock, and its store for a snapshot."""

    elapsed: int

    def later(self, delay_us: int, method: Callable[..., None], *about: Any) -> None: ...
    def never(self, method: Callable[..., None], *about: Any) -> None: ...
    def start_ticking(self, delay_us: int) -> None: ...
    def role(self, name: str) -> None: ...
    def rows(self) -> tuple[Row, ...]: ...
    def exit(self, why: str, removed: bool = False) -> None: ...


class Elections:
    """The part of Raft that knows terms and leaders."""

    # what the log's part adds (raft.py)
    lead_begins: Callable[[], None]  # this member has been elected
    lead_ends: Callable[[], None]  # it leads no longer
    beat: Callable[[], None]  # a leader's heartbeat is due
    quorum_active: Callable[[], bool]  # whether a leader has heard a quorum since it last asked

    def __init__(
        self, node: int, nodes: int, settings: EtcdSettings, stream: Stream, host: Host
    ) -> None:
        self.node = node
        self.settings = settings
        self.stream = stream
        self.host = host
        self.voters: tuple[int, ...] = tuple(range(nodes))
        self.learners: tuple[int, ...] = ()
        self.promotable = True  # it has a vote, and may stand
        self.peers = [peer for peer in range(nodes) if peer != node]
        self.quorum = majority(nodes)
        self.log = Log()
        self.term = 0
        self.vote = NONE
        self.lead = NONE
        self.state = FOLLOWER
        self.saved_term = 0  # what the journal holds
        self.saved_vote = NONE
        self.votes: dict[int, bool] = {}
        self.ticking = not settings.election_timeout_max_us
        # ticks since the election timer was restarted (a leader: since its last quorum check)
        self.elapsed = 0
        self.timeout = 0  # after so many ticks this member stands
        self.led_at = 0  # without ticks: when the leader was last heard
        self.unsaved: list[Any] = []  # what the next Ready is to journal
        self.outbox: list[tuple[int, Message]] = []  # what it is to send: to whom, what
        self.handlers: dict[type[Message], Callable[[int, Any], None]] = {
            PreVote: self.on_pre_vote,
            PreVoteResponse: self.on_pre_vote_response,
            Vote: self.on_vote,
            VoteResponse: self.on_vote_response,
        }

    # ---- time ------------------------------------------------------------------------------------
    def start_clock(self) -> None:
        """A member boots: its ticks begin somewhere in a tick, and its first election comes soon
        (adjustTicks in etcdserver/server.go). Simplified: at once; etcd looks each 50 ms for 5 s
        whether it hears two others and advances its ticks then, so that one that boots cut off
        stands later."""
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
            self.timeout = settings.election_ticks + self.stream.below(settings.election_ticks)
        else:
            shortest, longest = settings.election_timeout_us, settings.election_timeout_max_us
            self.host.later(self.stream.between(shortest, longest), self.on_election_timer)

    def restart_timer(self) -> None:
        """A sign of the leader, or a vote granted: restart the election timer."""
        if self.ticking:
            self.elapsed = 0
        else:
            self.redraw_timeout()

    def tick(self) -> None:
        """A heartbeat interval has passed on this member's clock."""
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
        """Without ticks: the election timeout has passed, or a leader's quorum check is due."""
        if self.state == LEADER:
            self.host.later(self.settings.election_timeout_us, self.on_election_timer)
            self.check_quorum()
        else:
            self.redraw_timeout()
            if self.promotable:
                self.stand()

    def on_beat_timer(self) -> None:
        """Without ticks: a leader's heartbeat is due."""
        if self.state == LEADER:
            self.host.later(self.settings.heartbeat_interval_us, self.on_beat_timer)
            self.beat()

    def check_quorum(self) -> None:
        """A leader that no quorum answers steps down."""
        if self.settings.check_quorum and not self.quorum_active():
            self.become_follower(self.term, NONE)

    def in_lease(self) -> bool:
        """Whether a leader was heard within an election timeout: then candidates are ignored
        (thesis, 4.2.3 and 6.4.1)."""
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
        """Follow `lead` (NONE: nobody yet) in `term`."""
        was = self.state
        if term != self.term:
            self.term, self.vote = term, NONE
        self.lead = lead
        self.votes = {}
        self.state = FOLLOWER
        if was == LEADER:
            self.host.never(self.on_beat_timer)
            self.lead_ends()
        if self.settings.reset_timer_on_new_term or lead != NONE or was == LEADER:
            self.redraw_timeout()
        if was != FOLLOWER:
            self.host.role(FOLLOWER)

    def become_candidate(self) -> None:
        """Stand for the next term, and vote for oneself."""
        self.term += 1
        self.vote = self.node
        self.lead = NONE
        self.votes = {}
        self.state = CANDIDATE
        if self.ticking:
            self.redraw_timeout()
        self.host.role(CANDIDATE)

    def become_pre_candidate(self) -> None:
        """Ask first; neither term nor vote changes."""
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

    # ---- what the next Ready takes ---------------------------------------------------------------
    def save(self) -> None:
        """Journal term and vote where they have changed."""
        if self.saved_term != self.term or self.saved_vote != self.vote:
            self.saved_term, self.saved_vote = self.term, self.vote
            self.unsaved.append(HardState(self.term, self.vote))

    def say(self, peer: int, message: Message) -> None:
        """Have the next Ready send it: Raft's own queue, r.msgs (ready.py says when that is)."""
        self.outbox.append((peer, message))

    # ---- terms (5.1) -----------------------------------------------------------------------------
    def step(self, src: int, message: Any) -> None:
        """Handle a message of a member's Raft, once the two agree on the term (raft.go, Step)."""
        if message.term == self.term or self.admit(src, message):
            self.handlers[type(message)](src, message)

    def admit(self, src: int, message: Any) -> bool:
        """A message of another term: take over a higher one, turn a lower one away. Returns whether
        the message is to be handled."""
        kind = type(message)
        if message.term < self.term:
            self.turn_away(src, kind)
            return False
        if kind is Vote or kind is PreVote:
            if self.in_lease():
                return False
            if kind is Vote:
                self.become_follower(message.term, NONE)
        elif kind is not PreVoteResponse or message.reject:
            self.become_follower(message.term, src if kind in FROM_LEADER else NONE)
        return True

    def turn_away(self, src: int, kind: type[Any]) -> None:
        """A message of a lower term. With check-quorum its leader is told of the higher term:
        candidates are ignored, nothing else would."""
        if kind is Heartbeat or kind is Append:
            if self.settings.check_quorum or self.settings.asks_first:
                self.say(src, AppendResponse(self.term, 0))
        elif kind is PreVote:
            self.say(src, PreVoteResponse(self.term, True))

    # ---- elections (5.2) -------------------------------------------------------------------------
    def stand(self) -> None:
        """The election timeout has passed without a leader."""
        if self.settings.asks_first:
            self.become_pre_candidate()
            for peer in self.other_voters():
                self.say(peer, PreVote(self.term + 1, self.log.last, self.log.last_term))
            self.count_itself(PreVoteResponse(self.term + 1, False))
        else:
            self.campaign()

    def campaign(self) -> None:
        """Ask everybody for their vote; by the time they read it one's own is on disk: who does not
        lead saves before it sends."""
        self.become_candidate()
        for peer in self.other_voters():
            self.say(peer, Vote(self.term, self.log.last, self.log.last_term))
        self.count_itself(VoteResponse(self.term, False))

    def other_voters(self) -> list[int]:
        return [peer for peer in self.peers if peer not in self.learners]

    def count_itself(self, yes: PreVoteResponse | VoteResponse) -> None:
        """A candidate counts its own vote at once; since 3.6 when the Ready that holds it is saved
        (raft.go, campaign)."""
        if self.settings.hears_itself:
            self.say(self.node, yes)
        else:
            self.count(self.node, True)

    def may_vote_for(self, src: int) -> bool:
        """Whether nobody else has this member's vote, or leads."""
        return self.vote == src or (self.vote == NONE and self.lead == NONE)

    def on_vote(self, src: int, message: Vote) -> None:
        newer = self.log.up_to_date(message.index, message.log_term)
        granted = newer and self.may_vote_for(src)
        if granted:
            self.vote = src
            self.restart_timer()
        self.say(src, VoteResponse(self.term, not granted))

    def on_pre_vote(self, src: int, message: PreVote) -> None:
        newer = self.log.up_to_date(message.index, message.log_term)
        granted = newer and (message.term > self.term or self.may_vote_for(src))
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
