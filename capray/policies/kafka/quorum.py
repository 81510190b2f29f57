"""KRaft: the controllers' log, and who of them leads; Raft in which followers fetch (raft,
KafkaRaftClient, QuorumState, LeaderState, FollowerState, ProspectiveState).

Decides: the epoch, the vote, who leads; what is committed.
May not know: what a record means.

- A follower that its leader does not answer for controller.quorum.fetch.timeout.ms becomes
  *prospective* and asks whether it would be elected. Who has fetched from a leader says no. With a
  majority it becomes a *candidate*, and raises the epoch.
- A leader from which no majority has fetched for one and a half times as long resigns.
- Brokers without a controller follow as observers: where the leader is silent they ask others.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Protocol

from capray.policies.kafka.connections import Connections, backoff
from capray.policies.kafka.messages import (
    FENCED_EPOCH,
    BeginQuorumEpoch,
    FetchedMetadata,
    FetchMetadata,
    Question,
    QuorumEpochBegun,
    Vote,
    Voted,
)
from capray.policies.kafka.metadata import NOBODY, Entry, Record
from capray.policies.kafka.metadata_log import MetadataLog
from capray.policies.kafka.settings import KafkaSettings
from capray.replica import Replica, majority

UNATTACHED, FOLLOWER, PROSPECTIVE = "unattached", "follower", "prospective"
CANDIDATE, LEADER, RESIGNED = "candidate", "leader", "resigned"
FETCH_WAIT_US = 500_000  # KafkaRaftClient.MAX_FETCH_WAIT_MS
BACKOFF_US = 100_000  # RETRY_BACKOFF_BASE_MS
RETRY_US = 20_000  # controller.quorum.retry.backoff.ms
RECONNECT_US = (50_000, 500_000)  # KafkaRaftManager.buildNetworkClient


class QuorumListener(Protocol):
    """What the log's owner does with it."""

    def committed(self, offset: int, record: Record) -> None: ...
    def leads(self) -> None: ...
    def leads_no_more(self) -> None: ...
    def answer(self, src: int, question: Question, kind: Any, *about: Any) -> None: ...


class Quorum:
    """One node's part, as a voter or an observer."""

    def __init__(self, owner: Replica, server: QuorumListener, settings: KafkaSettings) -> None:
        self.owner = owner
        self.server = server
        self.settings = settings
        self.voters = settings.voters(owner.nodes)
        self.votes = owner.node in self.voters
        self.majority = majority(len(self.voters))
        timeout = settings.controller_quorum_request_timeout_us
        self.net = Connections(owner, "raft", self.act, timeout, reconnect_us=RECONNECT_US)
        self.state = UNATTACHED
        self.epoch = 0
        self.leader = NOBODY
        self.voted = NOBODY
        self.log = MetadataLog(owner, server.committed)
        self.has_fetched = False  # from the leader of this epoch
        self.guide = NOBODY  # an observer's: whom it asks
        self.calm = 0  # until then nothing is fetched: somebody has just refused
        self.granted: dict[int, bool] = {}  # prospective and candidate: the answers
        self.elections = 0  # that were lost, one after another
        self.ends: dict[int, int] = {}  # leader: up to where each voter has the log
        self.heard: set[int] = set()  # leader: who has fetched since the quorum was last checked
        self.greeted: set[int] = set()  # leader: who needs not be told of it now
        self.parked: dict[int, FetchMetadata] = {}  # leader: who waits for what comes next
        self.writes: list[tuple[int, Callable[[bool], None]]] = []  # leader: up to where, who waits

    @property
    def others(self) -> list[int]:
        return [node for node in self.voters if node != self.owner.node]

    @property
    def commit(self) -> int:
        return self.log.commit

    # ---- the log ---------------------------------------------------------------------------------
    def begin(self, entries: tuple[Entry, ...], leader: int) -> None:
        """The cluster has been up for a while: all have these, and follow this leader."""
        self.log.take(0, entries)
        self.log.commit_to(self.log.end)
        self.epoch = 1
        if leader == self.owner.node:
            self.lead()
        else:
            self.follow(1, leader)

    def restart(self, entries: tuple[Entry, ...], journal: list[Any]) -> None:
        """Go on from what the disk has: the log, and quorum-state."""
        self.log.take(0, entries)
        self.log.commit_to(self.log.end)
        for what, *about in journal:
            if what == "quorum":
                self.epoch, self.voted, self.leader = about
            elif what == "metadata":
                self.log.take(*about)
        if not self.others:  # KafkaRaftClient.initialize
            self._run()
        elif self.leader == self.owner.node:
            self._resign()
        elif self.leader == NOBODY:
            self._lose_leader(self.epoch)
        else:
            self.follow(self.epoch, self.leader)

    def append(self, records: list[Record], then: Callable[[bool], None]) -> None:
        """The leader writes; `then` is told whether it was committed."""
        self.log.save(self.log.end, tuple(Entry(self.epoch, record) for record in records))
        self.writes.append((self.log.end, then))
        self.owner.when_synced(self._flushed, self.epoch, self.log.end)
        self._answer_parked()

    def _flushed(self, epoch: int, end: int) -> None:
        if self.state == LEADER and self.epoch == epoch:
            self.ends[self.owner.node] = end
            self._maybe_commit()

    def _maybe_commit(self) -> None:
        """The newest offset that a majority has; a leader commits nothing before a record of its
        own epoch (LeaderState.maybeUpdateHighWatermark)."""
        agreed = sorted(self.ends.values(), reverse=True)[self.majority - 1]
        if agreed <= self.commit or agreed <= self.log.epochs.starts[-1][1]:
            return
        begins = self.commit <= self.log.epochs.starts[-1][1]
        self.log.commit_to(agreed)
        self._answer_parked()
        if begins:
            self.server.leads()
        while self.writes and self.writes[0][0] <= self.commit:
            self.writes.pop(0)[1](True)

    # ---- roles -----------------------------------------------------------------------------------
    def _become(self, state: str, epoch: int, leader: int, voted: int = NOBODY) -> None:
        """Leave one state for another; what must not be forgotten goes to disk."""
        was, before = self.state, (self.epoch, self.voted, self.leader)
        if epoch == self.epoch and voted == NOBODY:
            voted = self.voted
        self.state, self.epoch, self.leader, self.voted = state, epoch, leader, voted
        if before != (epoch, voted, leader):
            self.owner.persist(("quorum", epoch, voted, leader))
        self.granted = {}
        self.has_fetched = False
        if was == LEADER:
            self._end_term()

    def _end_term(self) -> None:
        parked, self.parked = self.parked, {}
        writes, self.writes = self.writes, []
        for src, question in parked.items():
            self._refuse_fetch(src, question)
        self.server.leads_no_more()
        for _, then in writes:
            then(False)

    def _wait(self, us: int) -> None:
        """The state's own timer: there is one at a time."""
        self.owner.later(us, self._time_is_up)

    def _election_us(self) -> int:
        least: int = self.settings.controller_quorum_election_timeout_us
        return least + self.owner.stream.below(least)

    def follow(self, epoch: int, leader: int) -> None:
        self._become(FOLLOWER, epoch, leader)
        self.elections, self.guide = 0, leader
        self._wait(self.settings.controller_quorum_fetch_timeout_us)
        self.act()

    def _lose_leader(self, epoch: int) -> None:
        self._become(UNATTACHED, epoch, NOBODY)
        self._wait(self._election_us())

    def _stand(self) -> None:
        """Ask whether there would be a majority."""
        self._become(PROSPECTIVE, self.epoch, self.leader)
        self._collect()

    def _run(self) -> None:
        """There would: stand for the next epoch."""
        self._become(CANDIDATE, self.epoch + 1, NOBODY, self.owner.node)
        self._collect()

    def _collect(self) -> None:
        self._wait(self._election_us())
        self._count(self.owner.node, True)
        self.act()

    def lead(self) -> None:
        self._become(LEADER, self.epoch, self.owner.node)
        self.elections = 0
        self.ends = dict.fromkeys(self.voters, 0)
        self.heard, self.greeted = set(), set()
        if self.others:
            self._wait(self._check_us())
        else:  # LeaderState.timeUntilCheckQuorumExpires
            self.owner.never(self._time_is_up)
        self.append([None], lambda _: None)
        self._greet()

    def _check_us(self) -> int:
        """LeaderState.CHECK_QUORUM_TIMEOUT_FACTOR"""
        return self.settings.controller_quorum_fetch_timeout_us * 3 // 2

    def _resign(self) -> None:
        self._become(RESIGNED, self.epoch, NOBODY)
        self._wait(self._election_us())

    def _time_is_up(self) -> None:
        if not self.votes:
            self._ask_another()
        elif self.state in (FOLLOWER, UNATTACHED, CANDIDATE):
            self._stand()
        elif self.state == PROSPECTIVE:
            self._lose_election()
        elif self.state == LEADER:
            self._resign()
        elif self.state == RESIGNED:  # in its own epoch others would go on asking it (pollResigned)
            self._lose_leader(self.epoch + 1)

    # ---- what is asked ---------------------------------------------------------------------------
    def act(self) -> None:
        """Ask what this state has to ask, of whoever can be asked now (pollCurrentState)."""
        self.net.poll()
        if self.state in (PROSPECTIVE, CANDIDATE):
            for node in self.others:
                if node not in self.granted and self.net.ready(node):
                    about = (
                        self.epoch,
                        self.log.epochs.last,
                        self.log.end,
                        self.state == PROSPECTIVE,
                    )
                    self.net.ask(node, partial(self._voted, node, self.epoch), Vote, *about)
        elif self.state == LEADER:
            for node in self.others:
                if node not in self.greeted and self.net.ready(node):
                    self.greeted.add(node)
                    self.net.ask(node, self._begun, BeginQuorumEpoch, self.epoch)
        elif self.state == FOLLOWER or not self.votes:
            self._fetch()

    def _greet(self) -> None:
        """Tell all voters who leads, each half of their time-out."""
        if self.state == LEADER:
            self.greeted = set()
            self.owner.later(self.settings.controller_quorum_fetch_timeout_us // 2, self._greet)
            self.act()

    def _fetch(self) -> None:
        """Ask the leader for what comes next; an observer can ask any voter."""
        node = self.leader if self.votes else self.guide
        if self.owner.elapsed < self.calm:
            self.net.wake_in(self.calm - self.owner.elapsed)
        elif node != NOBODY and self.net.ready(node):
            about = self.epoch, self.log.epochs.last, self.log.end, self.commit
            self.net.ask(node, partial(self._fetched, self.log.end), FetchMetadata, *about)

    def _ask_another(self) -> None:
        """An observer's leader is silent, or is none: any voter can say who leads."""
        self.guide = self.voters[self.owner.stream.below(len(self.voters))]
        self._wait(self.settings.controller_quorum_fetch_timeout_us)
        self.act()

    # ---- elections -------------------------------------------------------------------------------
    def _hear(self, epoch: int, leader: int) -> bool:
        """Somebody says who leads: whether that is news (maybeHandleCommonResponse)."""
        if epoch > self.epoch or (epoch == self.epoch and self.leader == NOBODY != leader):
            if leader in (NOBODY, self.owner.node):
                self._lose_leader(epoch)
            else:
                self.follow(epoch, leader)
            return True
        return False

    def _voted(self, node: int, epoch: int, answer: Voted | None) -> None:
        if answer is None or self._hear(answer.epoch, answer.leader):
            return
        if self.state in (PROSPECTIVE, CANDIDATE) and epoch == self.epoch == answer.epoch:
            self._count(node, answer.granted)

    def _count(self, node: int, granted: bool) -> None:
        self.granted[node] = granted
        if sum(self.granted.values()) >= self.majority:
            self._run() if self.state == PROSPECTIVE else self.lead()
        elif len(self.voters) - list(self.granted.values()).count(False) < self.majority:
            self._lose_election()

    def _lose_election(self) -> None:
        """A prospective one goes back to its leader, if it knows one; a candidate pauses, then asks
        again whether it should stand."""
        if self.state == CANDIDATE:
            most = self.settings.controller_quorum_election_backoff_max_us
            self._wait(backoff(self.owner, (BACKOFF_US, most), self.elections))
            self.elections += 1
        elif self.leader != NOBODY:
            self.follow(self.epoch, self.leader)
        else:
            self._lose_leader(self.epoch)

    def on_vote(self, src: int, asked: Vote) -> None:
        """Who has a leader, or has voted, grants nothing; nor to a shorter log (handleVoteRequest)."""
        if asked.epoch > self.epoch:
            self._lose_leader(asked.epoch)
        newer = (asked.last_epoch, asked.end) >= (self.log.epochs.last, self.log.end)
        if asked.pre:
            free = self.state != LEADER and not (self.state == FOLLOWER and self.has_fetched)
        else:
            free = self.voted == src or (self.voted == self.leader == NOBODY)
        granted = asked.epoch == self.epoch and newer and free
        if granted and not asked.pre and self.voted == NOBODY:
            self._become(UNATTACHED, self.epoch, NOBODY, src)
            self._wait(self._election_us())
        self.server.answer(src, asked, Voted, "", self.epoch, self.leader, granted)

    def on_begin(self, src: int, asked: BeginQuorumEpoch) -> None:
        if asked.epoch >= self.epoch:
            self._hear(asked.epoch, src)
        self.server.answer(src, asked, QuorumEpochBegun, "", self.epoch, self.leader)

    def _begun(self, answer: QuorumEpochBegun | None) -> None:
        if answer is not None:
            self._hear(answer.epoch, answer.leader)

    # ---- fetching --------------------------------------------------------------------------------
    def on_fetch(self, src: int, asked: FetchMetadata) -> None:
        """The leader answers at once what is new, else when something is, or after half a second."""
        if self.state != LEADER or asked.epoch != self.epoch:
            self._refuse_fetch(src, asked)
            return
        if src in self.ends:
            self._hear_voter(src, asked)
        if asked.end < self.log.end or asked.commit < self.commit or self._parts(asked):
            self._answer_fetch(src, asked)
        else:
            self.parked[src] = asked
            self.owner.later(FETCH_WAIT_US, self._stop_waiting, src, asked.number)

    def _parts(self, asked: FetchMetadata) -> tuple[int, int] | None:
        return self.log.epochs.parts(asked.last_epoch, asked.end, self.log.end)

    def _hear_voter(self, src: int, asked: FetchMetadata) -> None:
        self.heard.add(src)
        if len(self.heard) >= self.majority - 1:
            self.heard = set()
            self._wait(self._check_us())
        if not self._parts(asked):
            self.ends[src] = asked.end
            self._maybe_commit()

    def _stop_waiting(self, src: int, number: int) -> None:
        asked = self.parked.get(src)
        if asked is not None and asked.number == number:
            self._answer_fetch(src, self.parked.pop(src))

    def _answer_parked(self) -> None:
        for src in list(self.parked):
            self._answer_fetch(src, self.parked.pop(src))

    def _answer_fetch(self, src: int, asked: FetchMetadata) -> None:
        parts = self._parts(asked)
        entries = () if parts else tuple(self.log.entries[asked.end :])
        about = self.epoch, self.leader, self.commit, parts, entries
        self.server.answer(src, asked, FetchedMetadata, "", *about)

    def _refuse_fetch(self, src: int, asked: FetchMetadata) -> None:
        about = self.epoch, self.leader, 0, None, ()
        self.server.answer(src, asked, FetchedMetadata, FENCED_EPOCH, *about)

    def _fetched(self, end: int, answer: FetchedMetadata | None) -> None:
        """Take over what the leader has, or cut off what it has not."""
        if answer is None or self._hear(answer.epoch, answer.leader):
            return
        if answer.error:
            self.calm = self.owner.elapsed + RETRY_US
            return
        if self.state != FOLLOWER or answer.epoch != self.epoch or end != self.log.end:
            return
        self.has_fetched = True
        self._wait(self.settings.controller_quorum_fetch_timeout_us)
        if answer.parts is not None:
            epoch, end = answer.parts
            self.log.save(min(end, self.log.epochs.end_of(epoch, self.log.end)[1]), ())
        elif answer.entries:
            self.log.save(self.log.end, answer.entries)
        self.log.commit_to(answer.commit)
