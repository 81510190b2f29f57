"""Oplog replication between MongoDB members: sync sources, progress reports and rollbacks.

Each secondary pulls the oplog from a sync source, which is any member that is ahead of it
(`Fetcher`). The source streams new entries (`OplogCursors`), and the secondary reports its progress
back (`Reporter`). Three rules matter in a network partition:

- A secondary leaves an unreachable source only after its cursor has timed out (10 s) and a new
  cursor has timed out too (7 s), as the logs of a real MongoDB 8.3.7 show. It skips the second try
  if it knows of a better source by then.
- A report to an unreachable source blocks all later reports for 30 s. Meanwhile the new primary
  learns of this member's progress only from heartbeats, so a `majority` write takes up to 2 s.
- Reports carry the sender's term as they are forwarded towards the primary. So a primary never
  counts entries that a member copied after it had voted for another candidate.

In this model a batch has no size limit, a rollback takes no time, and a secondary does not switch
to a source just because that source is nearer.

Sources: topology_coordinator.cpp of MongoDB 8.0 (_chooseNearbySyncSource, shouldChangeSyncSource),
oplog_fetcher.cpp and sync_source_feedback.cpp; "Oplog Fetching", "Update Position Commands",
"Commit Point Propagation" and "Rollback" in repl/README.md; Zhou and Mu, NSDI 2021.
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
    STARTUP2,
    Batch,
    Diverged,
    Fetch,
    Noted,
    Position,
    Report,
)

if TYPE_CHECKING:
    from capray.policies.mongodb.replica import MongoDB

NETWORK_US = 5_000_000  # kNetworkTimeoutBufferMS, added to the time that the source may wait
FIND_US = 2_000_000  # oplogRetriedFindMaxSeconds
REPORT_US = 30_000_000  # reporter.cpp: syncSourceFeedbackNetworkTimeoutSecs
LAG_US = 30_000_000  # maxSyncSourceLagSecs
AS_NEAR_US = 5_000  # changeSyncSourceThresholdMillis


class Fetcher:
    """Chooses a member's sync source, and pulls the oplog from that source."""

    def __init__(self, me: MongoDB) -> None:
        self.me = me
        # The interval between empty batches, and between reports, while nothing is written.
        self.idle_us = me.settings.election_timeout_us // 2
        self.source: Peer | None = None
        self.line: PeerConnection | None = None
        self.may_restart = False  # one restart, as in oplogFetcherSteadyStateMaxFetcherRestarts
        self.needs_resync = False  # whether the member has exited instead of rolling back

    # ---- choosing a sync source ------------------------------------------------------------------
    def look_for_source(self) -> None:
        """Choose a sync source if this member has none: the nearest member that is ahead of it.

        The primary is preferred unless another member is more than 5 ms nearer. A member that lags
        by over 30 s is chosen only if there is no other. Without `chaining_allowed`, a secondary
        chooses only the primary. An arbiter and a writable primary choose no source.
        """
        me = self.me
        if self.source is not None or me.state == ARBITER or me.is_writable:
            return
        ahead = self._ahead()
        if not me.settings.chaining_allowed and me.state != PRIMARY:
            ahead = [peer for peer in ahead if peer.node == me.primary]
        ahead = [peer for peer in ahead if not self._lags(peer.last)] or ahead
        if ahead:
            self.follow(
                min(
                    ahead,
                    key=lambda peer: peer.ping_us - (AS_NEAR_US if peer.state == PRIMARY else 0),
                )
            )

    def _ahead(self) -> list[Peer]:
        holders = (peer for peer in self.me.peers.values() if peer.state in (PRIMARY, SECONDARY))
        return [peer for peer in holders if peer.last > self.me.oplog.last]

    def _lags(self, last: Position) -> bool:
        """Return whether an oplog that ends at `last` is over 30 s behind a member that is up."""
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
        """Stop replicating from the current sync source, without choosing a new source."""
        if self.line is not None:
            self.line.close()
        self.source = self.line = None

    def _should_leave(self, source: Peer, batch: Batch) -> bool:
        """Return whether this member should leave `source`, which has just sent all that it has.

        A primary is always kept. A secondary is left if chaining is disabled, if it has no other
        member as its own source, or if it lags far behind.
        """
        me = self.me
        if batch.primary == source.node:
            return False
        unchained = not me.settings.chaining_allowed and me.state != PRIMARY
        return unchained or batch.source in (NOBODY, me.node) or self._lags(me.oplog.last)

    # ---- responses from the sync source ----------------------------------------------------------
    def _take(self, answer: Batch | Diverged | str) -> None:
        """Handle a batch, a divergence or a failure of the oplog cursor.

        A failed cursor is restarted once, unless its source is down and another member is ahead of
        this member.
        """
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
            self._change_source(source)

    def _reject_source(self, source: Peer) -> None:
        """Look for another sync source, and exclude `source` until it responds to a heartbeat."""
        source.last = self.me.oplog.entries[0].at
        self.leave()
        self.look_for_source()

    def _change_source(self, source: Peer) -> None:
        """Leave `source`, and send heartbeats early if no other is known (chooseNewSyncSource)."""
        self._reject_source(source)
        if self.source is None:
            for peer in self.me.peers.values():
                if peer is not source:
                    peer.beat_early()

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
            if me.state == STARTUP2:
                me.finish_initial_sync()
        me.commit(min(batch.committed, me.oplog.last))
        if batch.entries:
            me.progressed()
        if self._should_leave(source, batch):
            self._change_source(source)
        me.election.look_whether_caught_up()

    def _apply(self, up_to: Position) -> None:
        self.me.oplog.apply(up_to)
        self.me.progressed()

    def _roll_back(self, source: Peer, divergence: Diverged) -> None:
        """Roll back to the common point with a sync source whose oplog has diverged.

        The member leaves the source instead if the source is not ahead, or if committed entries
        would be lost. A new primary ends its catch-up instead. The member exits if the rollback
        would exceed `rollback_time_limit`.
        """
        me = self.me
        common = me.oplog.common_point(divergence.ends)
        if divergence.ends[-1] <= me.oplog.last or common < me.committed:
            self._reject_source(source)
        elif me.state == PRIMARY:  # it won the election with this oplog, so it keeps it
            me.become_writable()
        elif me.oplog.last[1] - common[1] > me.settings.rollback_time_limit_us:
            self.needs_resync = True
            me.exit("not willing to roll back so much: it needs a new copy of the data")
        else:
            me.readers.end_all()
            me.oplog.roll_back(common)
            self._fetch()


class Reporter:
    """Reports the oplog progress of this member and of its live peers to the sync source.

    Only one report is outstanding at a time, even if the sync source changes meanwhile.
    """

    def __init__(self, me: MongoDB) -> None:
        self.me = me
        self.next = Alarm(me, self._send)
        self.is_waiting = False  # whether the last report is still unacknowledged
        self.has_news = False
        self.line: PeerConnection | None = None  # the connection of the last report

    def report(self) -> None:
        """Send a report after the current instant's events, or once the pending report has
        ended.
        """
        self.has_news = True
        if not self.is_waiting:
            self.next.set(0)

    def _send(self) -> None:
        me = self.me
        if me.fetcher.source is not None:
            self.is_waiting, self.has_news = True, False
            # This is `Peer.is_alive`, which would take a tenth of a trial's time on 25 nodes.
            since = me.elapsed - me.settings.election_timeout_us
            others = [peer.progress for peer in me.peers.values() if peer.heard > since]
            alive = (me.progress(), *others)
            self.line = me.lines.to(me.fetcher.source.node, "reports")
            self.line.ask(self._take, REPORT_US, Report, me.term, alive)

    def _take(self, _: Noted | str) -> None:
        self.is_waiting = False
        self.next.set(0 if self.has_news else self.me.fetcher.idle_us)


class Cursor:
    """A sync source's oplog cursor for one reader, which remembers what has been sent."""

    def __init__(self, me: MongoDB, reader: int, asked: Fetch) -> None:
        self.me = me
        self.reader = reader
        self.asked = asked
        self.after = asked.after
        self.committed = me.committed
        self.idle = Alarm(me, self.send)

    def send(self) -> None:
        """Send the reader a batch with all newly applied entries and the current commit point."""
        me, source = self.me, self.me.fetcher.source
        entries = tuple(
            entry for entry in me.oplog.behind(self.after) if entry.at <= me.oplog.applied
        )
        about = me.term, self.after, entries, me.committed, me.primary
        me.answer(self.reader, self.asked, Batch, *about, NOBODY if source is None else source.node)
        self.after, self.committed = max(self.after, me.oplog.applied), me.committed
        self.idle.set(me.fetcher.idle_us)


class OplogCursors:
    """The oplog cursors that a member serves as the sync source of other members."""

    def __init__(self, me: MongoDB) -> None:
        self.me = me
        self.cursors: dict[int, Cursor] = {}

    def on_fetch(self, src: int, asked: Fetch) -> None:
        me = self.me
        self.hung_up(src, asked.line)
        if me.maintenance.is_quiescing:  # The handshake of the reader's new connection fails.
            me.hang_up(src, asked.line)
        elif me.oplog.has(asked.after):
            self.cursors[src] = Cursor(me, src, asked)
            self.cursors[src].send()
        else:
            me.answer(src, asked, Diverged, me.term, me.oplog.ends())

    def feed(self) -> None:
        """Send a batch to each reader that lacks an applied entry or the current commit point."""
        applied, committed = self.me.oplog.applied, self.me.committed
        for cursor in self.cursors.values():
            if cursor.after < applied or cursor.committed < committed:
                cursor.send()

    def hung_up(self, reader: int, name: str) -> None:
        if reader in self.cursors and self.cursors[reader].asked.line == name:
            self.cursors.pop(reader).idle.stop()

    def end_all(self) -> None:
        """Close all oplog cursors and their connections, so that each reader has to start again."""
        for reader, cursor in list(self.cursors.items()):
            self.hung_up(reader, cursor.asked.line)
            self.me.hang_up(reader, cursor.asked.line)
