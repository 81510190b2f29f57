"""How the oplog gets from member to member: each pulls it from one that is ahead, and reports back.

Decides: who copies from whom, when a source is left, and what is rolled back.
May not know: who waits for a write.
Source: topology_coordinator.cpp of 8.0 (_chooseNearbySyncSource, shouldChangeSyncSource),
oplog_fetcher.cpp, sync_source_feedback.cpp, repl/README.md ("Oplog Fetching", "Update Position
Commands", "Commit Point Propagation", "Rollback"); Zhou and Mu, NSDI 2021.

- A silent source is left when its cursor has timed out, and a new one has too: 10 and 7 s, as the
  logs of a real 8.3.7 show. The second try is saved where a better source is known by then.
- A report to a silent source holds up all later ones for 30 s. Until then the new primary learns by
  heartbeats alone what this member has, and a write for a majority takes up to 2 s.
- Reports travel upstream with the sender's term. So a primary never counts what a member copied
  after it had voted for another.
Simplified: a batch has no limit; a source is not left for a nearer one; a rollback takes no time.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.mongodb.connections import Alarm, PeerConnection
from capray.policies.mongodb.heartbeats import Peer
from capray.policies.mongodb.messages import (
    ARBITER,
    NOBODY,
    PRIMARY,
    SECONDARY,
    Batch,
    Diverged,
    Fetch,
    Noted,
    Position,
    Report,
)

if TYPE_CHECKING:
    from capray.policies.mongodb.replica import MongoDB

NETWORK_US = 5_000_000  # kNetworkTimeoutBufferMS: beyond what the source may wait
FIND_US = 2_000_000  # oplogRetriedFindMaxSeconds
REPORT_US = 30_000_000  # reporter.cpp: syncSourceFeedbackNetworkTimeoutSecs
LAG_US = 30_000_000  # maxSyncSourceLagSecs
AS_NEAR_US = 5_000  # changeSyncSourceThresholdMillis


class Fetcher:
    """The side that pulls."""

    def __init__(self, me: MongoDB) -> None:
        self.me = me
        self.idle_us = me.settings.election_timeout_us // 2  # of an empty batch, and of a report
        self.source: Peer | None = None
        self.line: PeerConnection | None = None
        self.may_restart = False  # oplogFetcherSteadyStateMaxFetcherRestarts: once

    # ---- whom it copies from ---------------------------------------------------------------------
    def look_for_source(self) -> None:
        """The nearest of those that are ahead; the primary where that is as near."""
        me = self.me
        if self.source is not None or me.state == ARBITER or me.is_writable:
            return
        ahead = self._ahead()
        if not me.settings.chaining_allowed and me.state != PRIMARY:
            ahead = [peer for peer in ahead if peer.node == me.primary]
        ahead = [peer for peer in ahead if not self._lags(peer.last)] or ahead
        if ahead:
            self.follow(min(ahead, key=lambda p: p.ping_us - AS_NEAR_US * (p.state == PRIMARY)))

    def _ahead(self) -> list[Peer]:
        holders = (peer for peer in self.me.peers.values() if peer.state in (PRIMARY, SECONDARY))
        return [peer for peer in holders if peer.last > self.me.oplog.last]

    def _lags(self, last: Position) -> bool:
        """Whether a log is far behind that of a member that is up."""
        return any(
            peer.is_up and peer.last[1] > last[1] + LAG_US for peer in self.me.peers.values()
        )

    def follow(self, source: Peer) -> None:
        self.source, self.line = source, self.me.lines.to(source.node, "oplog")
        self.may_restart = True
        self._fetch()
        self.me.reporter.report()

    def _fetch(self) -> None:
        assert self.line is not None
        self.line.ask(self._take, FIND_US + NETWORK_US, Fetch, self.me.term, self.me.oplog.last)

    def leave(self) -> None:
        """Copy from nobody; heartbeats will show from whom."""
        if self.line is not None:
            self.line.close()
        self.source = self.line = None

    def _is_useless(self, source: Peer, batch: Batch) -> bool:
        """Whether nothing more is to be had of a source that has just sent all it has."""
        me = self.me
        if batch.primary == source.node:
            return False
        unchained = not me.settings.chaining_allowed and me.state != PRIMARY
        return unchained or batch.source in (NOBODY, me.node) or self._lags(me.oplog.last)

    # ---- what comes ------------------------------------------------------------------------------
    def _take(self, answer: Batch | Diverged | str) -> None:
        source, line = self.source, self.line
        assert source is not None and line is not None
        if isinstance(answer, Batch) and answer.after == self.me.oplog.last:
            line.listen(self._take, self.idle_us + NETWORK_US)
            self._take_batch(source, answer)
        elif isinstance(answer, Diverged):
            self._roll_back(source, answer)
        elif self.may_restart and (source.is_up or not self._ahead()):
            self.may_restart = False
            line.close()
            self._fetch()
        else:
            self._leave_for_good(source)

    def _leave_for_good(self, source: Peer) -> None:
        """It is not chosen again before it has answered a heartbeat."""
        source.last = self.me.oplog.entries[0].at
        self.leave()
        self.look_for_source()

    def _take_batch(self, source: Peer, batch: Batch) -> None:
        me = self.me
        self.may_restart = True
        if batch.primary != NOBODY and batch.term == me.term and me.state != PRIMARY:
            me.election.heard_of_primary()
        if batch.entries:
            me.oplog.write(batch.entries)
            me.oplog.flush(now=True)
            if me.settings.apply_time_us:
                me.later(me.settings.apply_time_us, self._apply, me.oplog.last)
            else:
                me.oplog.apply(me.oplog.last)
        me.commit(min(batch.committed, me.oplog.last))
        if batch.entries:
            me.progressed()
        if self._is_useless(source, batch):
            self._leave_for_good(source)
        me.election.look_whether_caught_up()

    def _apply(self, up_to: Position) -> None:
        self.me.oplog.apply(up_to)
        self.me.progressed()

    def _roll_back(self, source: Peer, theirs: Diverged) -> None:
        """Only for a log that is ahead, and never what is known to be committed."""
        me = self.me
        common = me.oplog.common_point(theirs.ends)
        if theirs.ends[-1] <= me.oplog.last or common < me.committed:
            self._leave_for_good(source)
        elif me.state == PRIMARY:  # it has won with what it has
            me.become_writable()
        elif me.oplog.last[1] - common[1] > me.settings.rollback_time_limit_us:
            me.exit("not willing to roll back so much: it needs a new copy of the data")
        else:
            me.readers.end_all()
            me.oplog.roll_back(common)
            self._fetch()


class Reporter:
    """Tells the source how far all are: one report at a time, whoever the source is by then."""

    def __init__(self, me: MongoDB) -> None:
        self.me = me
        self.next = Alarm(me, self._send)
        self.is_waiting = False  # for the last report's answer
        self.has_news = False

    def report(self) -> None:
        """As soon as it can, and all that happens at this instant has."""
        self.has_news = True
        if not self.is_waiting:
            self.next.set(0)

    def _send(self) -> None:
        me = self.me
        if me.fetcher.source is not None:
            self.is_waiting, self.has_news = True, False
            alive = (me.progress(), *(peer.progress for peer in me.peers.values() if peer.is_alive))
            line = me.lines.to(me.fetcher.source.node, "reports")
            line.ask(self._take, REPORT_US, Report, me.term, alive)

    def _take(self, _: Noted | str) -> None:
        self.is_waiting = False
        self.next.set(0 if self.has_news else self.me.fetcher.idle_us)


class Cursor:
    """What one reader has been sent."""

    def __init__(self, me: MongoDB, reader: int, asked: Fetch) -> None:
        self.me = me
        self.reader = reader
        self.asked = asked
        self.after = asked.after
        self.committed = me.committed
        self.idle = Alarm(me, self.send)

    def send(self) -> None:
        """All that is new: entries that are applied here, and the commit point."""
        me, source = self.me, self.me.fetcher.source
        entries = tuple(one for one in me.oplog.behind(self.after) if one.at <= me.oplog.applied)
        about = me.term, self.after, entries, me.committed, me.primary
        me.answer(self.reader, self.asked, Batch, *about, NOBODY if source is None else source.node)
        self.after, self.committed = max(self.after, me.oplog.applied), me.committed
        self.idle.set(me.fetcher.idle_us)


class OplogCursors:
    """The side that is pulled from."""

    def __init__(self, me: MongoDB) -> None:
        self.me = me
        self.cursors: dict[int, Cursor] = {}

    def on_fetch(self, src: int, asked: Fetch) -> None:
        me = self.me
        self.hung_up(src, asked.line)
        if me.oplog.has(asked.after):
            self.cursors[src] = Cursor(me, src, asked)
            self.cursors[src].send()
        else:
            me.answer(src, asked, Diverged, me.term, me.oplog.ends())

    def feed(self) -> None:
        applied, committed = self.me.oplog.applied, self.me.committed
        for cursor in self.cursors.values():
            if cursor.after < applied or cursor.committed < committed:
                cursor.send()

    def hung_up(self, reader: int, name: str) -> None:
        if reader in self.cursors and self.cursors[reader].asked.line == name:
            self.cursors.pop(reader).idle.stop()

    def end_all(self) -> None:
        """Who has read here must begin anew."""
        for reader, cursor in list(self.cursors.items()):
            self.hung_up(reader, cursor.asked.line)
            self.me.hang_up(reader, cursor.asked.line)
