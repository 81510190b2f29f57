"""KRaft, the pull-based Raft variant that elects Kafka's controller and replicates its metadata.

The sources are KafkaRaftClient, QuorumState, LeaderState, FollowerState and ProspectiveState.

- A follower that gets no response for controller.quorum.fetch.timeout.ms becomes *prospective* and
  requests pre-votes. A voter that has fetched from its current leader refuses. With a majority of
  pre-votes, the node becomes a *candidate* and raises the epoch.
- A leader resigns if no majority has fetched from it for 1.5 times that timeout.
- A leader that shuts down resigns, and names its successors in order of their progress. The first
  successor becomes prospective at once, and the others after a backoff.
- A node that runs no controller follows as an observer, and asks a random voter if the leader does
  not respond.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Protocol

from capray.policies.kafka.connections import Connections, backoff
from capray.policies.kafka.kraft.metadata import NOBODY, Entry, MetadataLog, Record
from capray.policies.kafka.messages import (
    FENCED_EPOCH,
    BeginQuorumEpoch,
    EndQuorumEpoch,
    FetchedMetadata,
    FetchMetadata,
    Question,
    QuorumEpochBegun,
    Vote,
    Voted,
)
from capray.policies.kafka.settings import KafkaSettings
from capray.replica import Replica, majority

UNATTACHED, FOLLOWER, PROSPECTIVE = "unattached", "follower", "prospective"
CANDIDATE, LEADER, RESIGNED = "candidate", "leader", "resigned"
FETCH_WAIT_US = 500_000  # KafkaRaftClient.MAX_FETCH_WAIT_MS
BACKOFF_US = 100_000  # RETRY_BACKOFF_BASE_MS
RETRY_US = 20_000  # controller.quorum.retry.backoff.ms
RECONNECT_US = (50_000, 500_000)  # KafkaRaftManager.buildNetworkClient
SHUTDOWN_TIMEOUT_US = 5_000_000  # KafkaRaftClientDriver.initiateShutdown


class QuorumListener(Protocol):
    """The interface through which KRaft reports commits and leadership, and sends responses."""

    def committed(self, offset: int, record: Record) -> None: ...
    def leads(self) -> None: ...
    def leads_no_more(self) -> None: ...
    def answer(self, src: int, question: Question, kind: Any, *about: Any) -> None: ...


class Quorum:
    """One node's KRaft state machine, as a voter or as an observer."""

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
        self.has_fetched = False  # whether a fetch from the current leader has succeeded
        self.fetched_at = 0  # when a fetch last succeeded
        self.guide = NOBODY  # the voter from which an observer fetches
        self.calm = 0  # the end of the backoff after a rejected fetch
        self.granted: dict[int, bool] = {}  # the responses in the current vote or pre-vote
        self.saved_epoch = 0  # the newest epoch in which this node's vote for itself is on disk
        self.elections = 0  # consecutive elections lost
        self.ends: dict[int, int] = {}  # on the leader, each voter's log end offset
        self.heard: set[int] = set()  # on the leader, voters heard since the last quorum check
        self.greeted: set[int] = set()  # on the leader, voters recently sent BeginQuorumEpoch
        self.parked: dict[int, FetchMetadata] = {}  # on the leader, delayed fetch requests
        # on the leader, the end offset and callback of each uncommitted write
        self.writes: list[tuple[int, Callable[[bool], None]]] = []
        self.on_closed: Callable[[], None] | None = None  # set during a shutdown
        self.successors: tuple[int, ...] = ()  # on a leader that has resigned to shut down
        self.uninformed: list[int] = []  # the successors that have not acknowledged the resignation

    @property
    def others(self) -> list[int]:
        return [node for node in self.voters if node != self.owner.node]

    @property
    def commit(self) -> int:
        return self.log.commit

    # ---- the log ---------------------------------------------------------------------------------
    def begin(self, entries: tuple[Entry, ...], leader: int) -> None:
        """Start as part of a running quorum, with `entries` committed and `leader` leading epoch
        1.
        """
        self.log.take(0, entries)
        self.log.commit_to(self.log.end)
        self.epoch = 1
        if leader == self.owner.node:
            self.lead()
        else:
            self.follow(1, leader)

    def restart(self, entries: tuple[Entry, ...], journal: list[Any]) -> None:
        """Restore the metadata log and the quorum state from disk, and rejoin the quorum."""
        self.log.take(0, entries)
        self.log.commit_to(self.log.end)
        for what, *about in journal:
            if what == "quorum":
                self.epoch, self.voted, self.leader = about
            elif what == "metadata":
                self.log.take(*about)
        if not self.others:  # KafkaRaftClient.initialize
            self._run()
        # A leader serves its entries before they are on its disk, so a crash may have lost some
        # that followers hold. Leading the same epoch again could put different entries at those
        # offsets.
        elif self.leader == self.owner.node:
            self._resign()
        elif self.leader == NOBODY:
            self._lose_leader(self.epoch)
        else:
            self.follow(self.epoch, self.leader)

    def append(self, records: list[Record], then: Callable[[bool], None]) -> None:
        """Append metadata records as the leader. `then` later receives whether they were
        committed.
        """
        self.log.save(self.log.end, tuple(Entry(self.epoch, record) for record in records))
        self.writes.append((self.log.end, then))
        # The leader counts its own copy only once it is on disk. Otherwise a host crash could leave
        # a committed record on less than a majority.
        self.owner.when_synced(self._flushed, self.epoch, self.log.end)
        self._answer_parked()

    def _flushed(self, epoch: int, end: int) -> None:
        if self.state == LEADER and self.epoch == epoch:
            self.ends[self.owner.node] = end
            self._maybe_commit()

    def _maybe_commit(self) -> None:
        """Commit up to the offset that a majority holds, if that includes a record of this epoch.

        The source is LeaderState.maybeUpdateHighWatermark.
        """
        agreed = sorted(self.ends.values(), reverse=True)[self.majority - 1]
        # A record of an earlier epoch can be on a majority and still be truncated by a later
        # leader.
        if agreed <= self.commit or agreed <= self.log.epochs.starts[-1][1]:
            return
        begins = self.commit <= self.log.epochs.starts[-1][1]
        self.log.commit_to(agreed)
        self._answer_parked()
        # The controller starts only now, because it must have applied the records of all earlier
        # epochs before it decides anything.
        if begins:
            self.server.leads()
        while self.writes and self.writes[0][0] <= self.commit:
            self.writes.pop(0)[1](True)

    # ---- roles -----------------------------------------------------------------------------------
    def _become(self, state: str, epoch: int, leader: int, voted: int = NOBODY) -> None:
        """Change the KRaft state, and persist the epoch, the vote and the leader if they
        changed.
        """
        was, before = self.state, (self.epoch, self.voted, self.leader)
        # The vote is kept within an epoch, because a second vote could elect a second leader.
        if epoch == self.epoch and voted == NOBODY:
            voted = self.voted
        self.state, self.epoch, self.leader, self.voted = state, epoch, leader, voted
        # On disk, a resigned node stays its epoch's leader, so that its next process raises the
        # epoch too (QuorumState.transitionToResigned).
        if state != RESIGNED and before != (epoch, voted, leader):
            self.owner.persist(("quorum", epoch, voted, leader))
        self.granted = {}
        self.has_fetched = False
        if was == LEADER:
            self._end_term()
        if self.on_closed is not None:
            self.owner.later(0, self._continue_shutdown)

    def _end_term(self) -> None:
        parked, self.parked = self.parked, {}
        writes, self.writes = self.writes, []
        for src, question in parked.items():
            self._refuse_fetch(src, question)
        self.server.leads_no_more()
        for _, then in writes:
            then(False)

    def _wait(self, us: int) -> None:
        """Restart the timer of the current KRaft state, which replaces any earlier timer."""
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
        """Become prospective, and request pre-votes without raising the epoch."""
        self._become(PROSPECTIVE, self.epoch, self.leader)
        self._collect()

    def _run(self) -> None:
        """Become a candidate in the next epoch, and request votes."""
        self._become(CANDIDATE, self.epoch + 1, NOBODY, self.owner.node)
        self.owner.when_synced(self._own_vote_saved, self.epoch)
        self._collect()

    def _own_vote_saved(self, epoch: int) -> None:
        self.saved_epoch = epoch
        if self.state == CANDIDATE and sum(self.granted.values()) >= self.majority:
            self._win()

    def _win(self) -> None:
        """Lead, unless this node's own vote is not on disk yet.

        Kafka's single thread blocks while it writes a vote. Here other votes can arrive meanwhile,
        and a leader that lost its own vote in a crash could help to elect a second leader.
        """
        if self.saved_epoch == self.epoch or not self.others:
            self.lead()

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
            self.owner.cancel_later(self._time_is_up)
        # Without a record of this epoch, the records of earlier epochs could not be committed.
        self.append([None], lambda _: None)
        # Replication is pulled, so the voters must be told from whom to fetch.
        self._greet()

    def _check_us(self) -> int:
        """Return the check-quorum timeout in microseconds
        (LeaderState.CHECK_QUORUM_TIMEOUT_FACTOR).
        """
        return self.settings.controller_quorum_fetch_timeout_us * 3 // 2

    def _resign(self) -> None:
        self._become(RESIGNED, self.epoch, NOBODY)
        self._wait(self._election_us())

    def _time_is_up(self) -> None:
        if self.on_closed is not None:
            return  # A node that shuts down begins no election.
        if not self.votes:
            self._ask_another()
        elif self.state in (FOLLOWER, UNATTACHED, CANDIDATE):
            self._stand()
        elif self.state == PROSPECTIVE:
            self._lose_election()
        elif self.state == LEADER:
            self._resign()
        # The epoch is raised because other nodes would otherwise keep fetching from this node
        # (pollResigned).
        elif self.state == RESIGNED:
            self._lose_leader(self.epoch + 1)

    # ---- shutting down ---------------------------------------------------------------------------
    def shut_down(self, on_closed: Callable[[], None]) -> None:
        """Call `on_closed` once another node leads, or after 5 s (maybeCompleteShutdown)."""
        self.on_closed = on_closed
        self.owner.later(SHUTDOWN_TIMEOUT_US, on_closed)
        self._continue_shutdown()

    def _continue_shutdown(self) -> None:
        assert self.on_closed is not None
        if not (self.votes and self.others) or self.leader not in (NOBODY, self.owner.node):
            self.on_closed()
        elif self.state == LEADER:
            self.uninformed = sorted(self.others, key=lambda node: -self.ends[node])
            self.successors = tuple(self.uninformed)
            self._resign()
            self.act()

    def _ended(self, node: int, answer: QuorumEpochBegun | None) -> None:
        if answer is not None and node in self.uninformed:
            self.uninformed.remove(node)
            if answer.epoch > self.epoch:
                self._hear(answer.epoch, answer.leader)

    def on_end(self, src: int, request: EndQuorumEpoch) -> None:
        """Shorten the fetch timeout, because the leader has resigned (endEpochElectionBackoff)."""
        if request.epoch >= self.epoch:
            self._hear(request.epoch, src)
        if self.state == FOLLOWER and (self.epoch, self.leader) == (request.epoch, src):
            position = request.successors.index(self.owner.node)
            most_us = self.settings.controller_quorum_election_backoff_max_us
            self._wait(most_us >> (len(request.successors) - position) if position else 0)
        self.server.answer(src, request, QuorumEpochBegun, "", self.epoch, self.leader)

    # ---- outgoing requests -----------------------------------------------------------------------
    def act(self) -> None:
        """Send the vote, announcement or fetch requests of the current state (pollCurrentState)."""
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
        elif self.state == RESIGNED:
            for node in self.uninformed:
                if self.net.ready(node):
                    then = partial(self._ended, node)
                    self.net.ask(node, then, EndQuorumEpoch, self.epoch, self.successors)

    def _greet(self) -> None:
        """Announce this node's leadership to all voters, and repeat after half the fetch
        timeout.
        """
        if self.state == LEADER:
            self.greeted = set()
            self.owner.later(self.settings.controller_quorum_fetch_timeout_us // 2, self._greet)
            self.act()

    def _fetch(self) -> None:
        """Fetch new metadata entries from the leader, or as an observer from the chosen voter."""
        node = self.leader if self.votes else self.guide
        if self.owner.elapsed < self.calm:
            self.net.wake_in(self.calm - self.owner.elapsed)
        elif node != NOBODY and self.net.ready(node):
            about = self.epoch, self.log.epochs.last, self.log.end, self.commit
            self.net.ask(node, partial(self._fetched, self.log.end), FetchMetadata, *about)

    def _ask_another(self) -> None:
        """Make an observer fetch from a random voter, which can name the current leader."""
        self.guide = self.voters[self.owner.stream.below(len(self.voters))]
        self._wait(self.settings.controller_quorum_fetch_timeout_us)
        self.act()

    # ---- elections -------------------------------------------------------------------------------
    def _hear(self, epoch: int, leader: int) -> bool:
        """Adopt a newer epoch or leader from a message, and return whether the state changed.

        The source is maybeHandleCommonResponse.
        """
        # A follower may still name this node after its resignation, which is no news.
        reveals_leader = self.leader == NOBODY and leader not in (NOBODY, self.owner.node)
        if epoch > self.epoch or (epoch == self.epoch and reveals_leader):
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
            self._run() if self.state == PROSPECTIVE else self._win()
        elif len(self.voters) - list(self.granted.values()).count(False) < self.majority:
            self._lose_election()

    def _lose_election(self) -> None:
        """Back off after a lost election, or return to the known leader, if any, after a
        pre-vote.
        """
        if self.state == CANDIDATE:
            most = self.settings.controller_quorum_election_backoff_max_us
            self._wait(backoff(self.owner, (BACKOFF_US, most), self.elections))
            self.elections += 1
        elif self.leader != NOBODY:
            self.follow(self.epoch, self.leader)
        else:
            self._lose_leader(self.epoch)

    def on_vote(self, src: int, asked: Vote) -> None:
        """Respond to a vote or pre-vote request (handleVoteRequest).

        A node with a less up-to-date log is refused. A vote also requires that this node knows no
        leader and has not voted for another node, and a pre-vote requires that no leader is active.
        """
        if asked.epoch > self.epoch:
            self._lose_leader(asked.epoch)
        newer = (asked.last_epoch, asked.end) >= (self.log.epochs.last, self.log.end)
        if asked.pre:
            free = self.state != LEADER and not (self.state == FOLLOWER and self.has_fetched)
        else:
            free = self.voted == src or (self.voted == self.leader == NOBODY)
        granted = asked.epoch == self.epoch and newer and free
        answer = src, asked, Voted, "", self.epoch, self.leader, granted
        if granted and not asked.pre and self.voted == src:
            # The request was repeated, so the vote may still be on its way to the disk.
            self.owner.when_synced(self.server.answer, *answer)
            return
        if granted and not asked.pre:
            self._become(UNATTACHED, self.epoch, NOBODY, src)
            self._wait(self._election_us())
        self.server.answer(*answer)

    def on_begin(self, src: int, asked: BeginQuorumEpoch) -> None:
        if asked.epoch >= self.epoch:
            self._hear(asked.epoch, src)
        self.server.answer(src, asked, QuorumEpochBegun, "", self.epoch, self.leader)

    def _begun(self, answer: QuorumEpochBegun | None) -> None:
        if answer is not None:
            self._hear(answer.epoch, answer.leader)

    # ---- fetching --------------------------------------------------------------------------------
    def on_fetch(self, src: int, asked: FetchMetadata) -> None:
        """Respond to a metadata fetch as the leader, waiting up to 500 ms if there is nothing
        new.
        """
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

    def _parts(self, request: FetchMetadata) -> tuple[int, int] | None:
        return self.log.epochs.parts(request.last_epoch, request.end, self.log.end)

    def _hear_voter(self, src: int, request: FetchMetadata) -> None:
        self.heard.add(src)
        # The leader itself completes the majority.
        if len(self.heard) >= self.majority - 1:
            self.heard = set()
            self._wait(self._check_us())
        # A fetch offset acknowledges the records before it only if the voter's log has not
        # diverged.
        if not self._parts(request):
            self.ends[src] = request.end
            self._maybe_commit()

    def _stop_waiting(self, src: int, number: int) -> None:
        request = self.parked.get(src)
        if request is not None and request.number == number:
            self._answer_fetch(src, self.parked.pop(src))

    def _answer_parked(self) -> None:
        for src in list(self.parked):
            self._answer_fetch(src, self.parked.pop(src))

    def _answer_fetch(self, src: int, request: FetchMetadata) -> None:
        parts = self._parts(request)
        entries = () if parts else tuple(self.log.entries[request.end :])
        about = self.epoch, self.leader, self.commit, parts, entries
        self.server.answer(src, request, FetchedMetadata, "", *about)

    def _refuse_fetch(self, src: int, request: FetchMetadata) -> None:
        about = self.epoch, self.leader, 0, None, ()
        self.server.answer(src, request, FetchedMetadata, FENCED_EPOCH, *about)

    def _fetched(self, end: int, answer: FetchedMetadata | None) -> None:
        """Append the fetched metadata entries, or truncate the log where it diverges."""
        if answer is None or self._hear(answer.epoch, answer.leader):
            return
        if answer.error:
            self.calm = self.owner.elapsed + RETRY_US
            return
        # The entries continue the log as it ended when the fetch was sent. If the end has moved
        # since, they would land at the wrong offsets.
        if self.state != FOLLOWER or answer.epoch != self.epoch or end != self.log.end:
            return
        self.has_fetched = True
        self.fetched_at = self.owner.elapsed
        self._wait(self.settings.controller_quorum_fetch_timeout_us)
        if answer.parts is not None:
            epoch, end = answer.parts
            self.log.save(min(end, self.log.epochs.end_of(epoch, self.log.end)[1]), ())
        elif answer.entries:
            self.log.save(self.log.end, answer.entries)
        self.log.commit_to(answer.commit)
