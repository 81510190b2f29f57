"""A MongoDB replica set, after the server's source of 8.0 and its repl/README.md.

Decides: what a member is (primary, secondary, arbiter), its term, and what is committed.
May not know: what its parts decide.

    heartbeats.py  who is up           oplog.py     what a member holds
    election.py    who leads           fetcher.py   how that gets to the others
    commands.py    reads and writes    driver.py    a client, one beside each member
    driver_server_selection.py         which member the client sends a request to

A key is a document. Left out: shards, transactions, changes of the configuration, tags, hidden and
delayed members, flow control, the watchdog of disks, and what a jump of the clock does to timers.
A member whose disk was emptied copies the whole oplog, and is a secondary meanwhile.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from capray.policies.mongodb.commands import Commands
from capray.policies.mongodb.connections import PeerConnections
from capray.policies.mongodb.driver import LEVELS, Driver
from capray.policies.mongodb.election import Election
from capray.policies.mongodb.fetcher import Fetcher, OplogCursors, Reporter
from capray.policies.mongodb.heartbeats import Peer
from capray.policies.mongodb.messages import (
    ARBITER,
    FIRST,
    MESSAGES,
    NOBODY,
    NOWHERE,
    PRIMARY,
    SECONDARY,
    Answer,
    AskVote,
    Entry,
    Fetch,
    Heartbeat,
    Hello,
    Noted,
    Position,
    Progress,
    Question,
    Read,
    Report,
    Status,
    StepUp,
    Write,
)
from capray.policies.mongodb.oplog import Oplog
from capray.policies.mongodb.settings import MongoSettings
from capray.policies.mongodb.status_text import describe_status
from capray.replica import Doing, Replica, Request, Stream

NOOP_US = 10_000_000  # periodicNoopIntervalSecs


class MongoDB(Replica):
    """One mongod, and the driver of the client beside it."""

    name = "mongodb"
    claims = (
        "with w=majority nothing that was confirmed is lost, and with linearizable reads each "
        "document has one truth; with w=1 a cut-off primary confirms for 10 s what is rolled back "
        "(MongoDB manual 8.0, Write Concern, Read Concern)"
    )
    has_leader = True
    datagrams = False
    Settings = MongoSettings
    MESSAGES = MESSAGES
    # the parts that a variant may replace
    ELECTION, COMMANDS = Election, Commands
    settings: MongoSettings

    def __init__(self, node: int, nodes: int, settings: MongoSettings, stream: Stream) -> None:
        super().__init__(node, nodes, settings, stream)
        self.state = ARBITER if node in settings.arbiters else SECONDARY
        self.is_writable = False  # a primary that has caught up
        self.term = 1
        self.primary = NOBODY  # whom it takes for the primary of this term
        self.committed: Position = NOWHERE
        self.cluster_time = 0
        self.default_w = settings.default_w(nodes)
        self.write_majority = settings.write_majority(nodes)
        self.callers: set[tuple[int, str]] = set()  # the connections that stand
        self.lines = PeerConnections(self)
        self.peers = {peer: Peer(self, peer) for peer in range(nodes) if peer != node}
        self.oplog = Oplog(self, self.progressed)
        self.election = self.ELECTION(self)
        self.fetcher, self.reporter, self.readers = (
            Fetcher(self),
            Reporter(self),
            OplogCursors(self),
        )
        self.commands = self.COMMANDS(self)
        self.driver = Driver(self, self.lines, settings, self._tell_client)
        self.handlers: dict[type, Callable[[int, Any], None]] = {
            Heartbeat: self._on_heartbeat,
            Report: self._on_report,
            AskVote: self.election.on_ask_vote,
            StepUp: self.election.on_step_up,
            Fetch: self.readers.on_fetch,
            Hello: self.commands.on_hello,
            Read: self.commands.on_read,
            Write: self.commands.on_write,
        }

    @property
    def accepts_writes(self) -> bool:
        """Whether this member is a primary that has caught up and is not in rs.stepDown()."""
        return self.is_writable and not self.election.is_handing_over

    @classmethod
    def placement(cls, key: str, nodes: int, settings: Any) -> tuple[int, ...]:
        holders: tuple[int, ...] = settings.holders(nodes)
        return holders

    @classmethod
    def deletes(cls, settings: Any) -> str:
        return "delete"

    @classmethod
    def answers(cls, settings: Any) -> tuple[str, ...]:
        return "cas", "increment"

    @classmethod
    def levels(cls, settings: Any) -> tuple[str, ...]:
        return tuple(LEVELS)

    def peek(self, key: str) -> Any:
        return self.oplog.read(key, self.oplog.applied)

    def doing(self) -> Doing:
        return describe_status(self)

    # ---- a process's life ------------------------------------------------------------------------
    def on_start(self) -> None:
        """The set has its first primary, and all follow it."""
        self.primary, self.committed = self.settings.first_primary(self.nodes), FIRST
        for peer in self.peers.values():
            peer.start(self.primary)
        if self.primary == self.node:
            self.state, self.is_writable = PRIMARY, True
            self.role("leader")
            self.election.lead()
            self.later(self.stream.below(NOOP_US), self._keep_the_log_going, FIRST)
            if self.settings.step_down_at_us:
                self.later(self.settings.step_down_at_us, self.election.hand_over)
        else:
            self.role("follower")
            self.election.follow()
            if self.state == SECONDARY:
                self.fetcher.follow(self.peers[self.primary])
        self.driver.start(range(self.nodes))

    def on_restart(self, journal: list[Any]) -> None:
        """It knows its last vote and its oplog; not what is committed, nor who leads."""
        self.oplog.recover(journal)
        self.election.voted_in = max((term for what, term in journal if what == "vote"), default=0)
        self.term = max(self.election.voted_in, self.oplog.last[0])
        self.role("follower")
        self.election.follow()
        for peer in self.peers.values():
            peer.beat()
        self.driver.start(range(self.nodes))
        if not self.election.voters:  # the only voter waits for nobody
            self.election.stand(dry_run=False)

    def store_vote(self, term: int, then: Callable[[], None]) -> None:
        """Nobody learns of a vote before the disk has it."""
        self.later(0, self._write_vote, term, then)

    def _write_vote(self, term: int, then: Callable[[], None]) -> None:
        self.persist(("vote", term))
        self.when_synced(then)

    # ---- roles -----------------------------------------------------------------------------------
    def become_primary(self) -> None:
        """It has won, and catches up."""
        self.state, self.primary = PRIMARY, self.node
        self.role("elected")
        self.election.lead()

    def become_writable(self) -> None:
        """It applies what it has, and writes the first entry of its term."""
        self.fetcher.leave()
        self.election.catch_up.stop()
        self.oplog.apply(self.oplog.last)
        self.is_writable = True
        self.role("leader")
        self.later(NOOP_US, self._keep_the_log_going, self.log())
        self.commands.changed()
        self.progressed()

    def become_secondary(self) -> None:
        """It steps down. Its connections stay."""
        self.state, self.primary, self.is_writable = SECONDARY, NOBODY, False
        self.role("follower")
        self.election.follow()
        self.commands.changed()

    def hear_term(self, term: int) -> None:
        """A higher term, in whatever message, ends what this member was in its own."""
        if term > self.term:
            self.term, self.primary = term, NOBODY
            self.election.withdraw()
            if self.state == PRIMARY:
                self.become_secondary()

    # ---- the oplog, and what of it is committed --------------------------------------------------
    def log(
        self, key: str | None = None, value: Any = None, write: tuple[int, int] | None = None
    ) -> Position:
        """The primary writes an entry, at a cluster time that never goes back."""
        self.cluster_time = max(self.now, self.cluster_time + 1, self.oplog.last[1] + 1)
        self.oplog.write((Entry((self.term, self.cluster_time), key, value, write),))
        self.oplog.apply(self.oplog.last)
        self.oplog.flush(now=False)
        return self.oplog.last

    def _keep_the_log_going(self, seen: Position) -> None:
        """An idle primary writes a no-op."""
        if self.is_writable and seen[0] == self.term:
            if self.oplog.last == seen and self.accepts_writes:
                self.log()
                self.progressed()
            self.later(NOOP_US, self._keep_the_log_going, self.oplog.last)

    def progress(self) -> Progress:
        """Up to 7.0 only what is applied counts towards a majority."""
        oplog = self.oplog
        if self.state == ARBITER:
            return Progress(self.node)
        counts = oplog.last if self.settings.version >= 8 else oplog.applied
        return Progress(self.node, oplog.applied, counts, min(oplog.durable, counts))

    def progressed(self) -> None:
        """This member, or one that it has heard of, has more of the oplog than before."""
        if self.is_writable:
            self._count_copies()
        else:
            self.reporter.report()
        self.readers.feed()
        self.commands.go_on()
        if self.election.is_handing_over:
            self.election.look_for_heir()

    def _count_copies(self) -> None:
        """A primary commits only entries of its own term, and all before them with these."""
        told = [self.progress(), *(peer.progress for peer in self.election.voters)]
        by_journal = self.settings.write_concern_majority_journal_default
        positions = sorted(one.durable if by_journal else one.written for one in told)
        if (most := positions[-self.write_majority])[0] == self.term:
            self.committed = max(self.committed, most)

    def commit(self, position: Position) -> None:
        """Another member says that so much of this one's oplog is committed."""
        if position > self.committed:
            self.committed = position
            self.readers.feed()
            self.commands.go_on()

    # ---- heartbeats and reports ------------------------------------------------------------------
    def _on_heartbeat(self, src: int, beat: Heartbeat) -> None:
        self.peers[src].heard = self.elapsed
        about = self.term, self.state, self.oplog.applied, self.progress(), self.committed
        self.answer(src, beat, Status, *about)
        if beat.leads and beat.term == self.term and self.primary != src:
            self.peers[src].beat_early()

    def heartbeat_ended(self, peer: Peer, status: Status | None) -> None:
        """A member has answered, or is marked down."""
        if peer.state == PRIMARY and peer.term == self.term:
            self.primary = peer.node
            self.election.heard_of_primary()
            self.election.consider_takeover(peer)
        elif self.primary == peer.node:
            self.primary = NOBODY
        if self.is_writable:
            self.progressed()
        elif status is not None and status.committed[0] == self.oplog.last[0]:
            self.commit(min(status.committed, self.oplog.last))  # one term, so the same branch
        self.fetcher.look_for_source()
        self.election.look_whether_caught_up()

    def _on_report(self, src: int, report: Report) -> None:
        self.answer(src, report, Noted, self.term)
        has_news = False
        for progress in report.members:
            if progress.member != self.node:
                has_news |= self.peers[progress.member].tell(progress)
        if self.is_writable or has_news:
            self.progressed()

    # ---- messages --------------------------------------------------------------------------------
    def answer(self, src: int, asked: Question, kind: type[Answer], *about: Any) -> None:
        """Answer on the connection that a question came by, if that still stands."""
        if kind.client or (src, asked.line) in self.callers:
            self.send_named(src, asked.line, kind(asked.line, asked.number, *about))

    def hang_up(self, peer: int, name: str) -> None:
        self.callers.discard((peer, name))
        self.close_named(peer, name)

    def on_message(self, src: int, message: Any) -> None:
        if not message.client:
            self.hear_term(message.term)
        if isinstance(message, Answer):
            self.lines.answered(src, message)
        else:
            self.handlers[type(message)](src, message)

    def on_connected(self, peer: int, name: str = "") -> None:
        self.callers.add((peer, name))
        self.lines.connected(peer, name)

    def on_disconnected(self, peer: int, name: str = "") -> None:
        self.callers.discard((peer, name))
        self.readers.hung_up(peer, name)
        self.commands.hung_up(peer, name)
        self.lines.disconnected(peer, name)

    def on_request(self, request: Request) -> None:
        self.driver.ask(request)

    def _tell_client(self, request: Request, outcome: str, value: Any, error: str | None) -> None:
        self.reply(request.id, outcome, value, error)
