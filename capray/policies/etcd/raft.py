"""Raft's log replication, commitment, snapshots and ReadIndex, as in etcd-io/raft.

The sources are raft.go, read_only.go and the tracker package, sections 5.3, 5.4.2 and 7 of the
extended Raft paper (Ongaro and Ousterhout, ATC 2014), and section 6.4 of Ongaro's thesis.

`Raft` does no I/O. It leaves its output in `outbox`, `unsaved`, `commit`, `snapshot` and
`read_state`, where the next Ready collects it (ready.py).

A leader counts its own copy of an entry as soon as it has appended the entry (appendEntry). Since
3.6 it waits until the entry is saved, and then sends itself a MsgAppResp. In both cases no effect
is visible before the entry is on the leader's disk, because the effects belong to the next Ready.

A follower that rejects an append includes a hint where to retry. Before etcd 3.5 the hint is the
follower's last index, so the leader probes back one entry at a time. Since 3.5 the hint skips the
entries whose terms cannot match.

For a linearizable read, the leader notes its commit index, confirms its leadership with a round of
heartbeats, and returns the index. A new leader postpones reads until it has committed an entry of
its own term.

To transfer leadership, the leader stops taking proposals, brings the target up to date, and tells it
to start an election at once (thesis, section 3.10).
"""

from typing import Any

from capray.policies.etcd.raft_election import FOLLOWER, LEADER, Elections, Host
from capray.policies.etcd.raft_log import COMPACTED
from capray.policies.etcd.raft_messages import (
    CONFIGURE,
    NONE,
    Append,
    AppendResponse,
    Committed,
    Entry,
    HardState,
    Heartbeat,
    HeartbeatResponse,
    InstallSnapshot,
    ReadIndex,
    ReadIndexResponse,
    TimeoutNow,
)
from capray.policies.etcd.raft_progress import PROBE, REPLICATE, SNAPSHOT, Progress
from capray.policies.etcd.raft_quorum import committed_index
from capray.policies.etcd.settings import EtcdSettings
from capray.replica import majority
from capray.replica.random_streams import Stream

FORGOTTEN = (
    "tocommit({}) is out of range [lastIndex({})]. Was the raft log corrupted, truncated, or lost?"
)


class Raft(Elections):
    """The Raft state machine of one etcd member, which adds log replication to `Elections`."""

    def __init__(
        self, node: int, nodes: int, settings: EtcdSettings, stream: Stream, host: Host
    ) -> None:
        super().__init__(node, nodes, settings, stream, host)
        self.commit = 0
        self.applied_to = 0  # the last index applied to the store
        self.stable = 0  # the last index handed to the disk
        # a snapshot from the leader, which the next Ready saves and restores
        self.snapshot: InstallSnapshot | None = None
        self.progress: dict[int, Progress] = {}
        # On the leader, the last matching index on each voter's disk. Before 3.6, the leader's own
        # index includes entries that are only in memory.
        self.matches: dict[int, int] = dict.fromkeys(self.voters, 0)
        self.pending_change = 0  # on the leader, the last index that may be a membership change
        # On the leader, maps (reader, round) to [commit index, bit mask of confirmations], oldest
        # first.
        self.unconfirmed: dict[tuple[int, int], list[int]] = {}
        # on the leader, reads that wait for the first commit of its term
        self.postponed: list[tuple[int, int]] = []
        # the newest confirmed read round and its index, which the next Ready delivers
        self.read_state: tuple[int, int] | None = None
        self.handlers.update(
            {
                Append: self.on_append,
                AppendResponse: self.on_append_response,
                Heartbeat: self.on_heartbeat,
                HeartbeatResponse: self.on_heartbeat_response,
                InstallSnapshot: self.on_snapshot,
                ReadIndexResponse: self.on_read_index_response,
            }
        )

    # ---- leading ---------------------------------------------------------------------------------
    def lead_begins(self) -> None:
        """Start leading by probing all followers with an empty entry of the new term.

        See section 5.4.2 of the Raft paper and section 6.4 of the thesis.
        """
        limit = self.settings.max_inflight
        # The leader knows nothing about its followers' logs. It assumes that they are complete,
        # which costs one rejected probe if it is wrong, instead of sending the whole log.
        self.progress = {peer: Progress(self.log.last + 1, limit) for peer in self.peers}
        self.matches = dict.fromkeys(self.voters, 0)
        # An earlier leader may have left an unapplied membership change anywhere in the log, and
        # two changes at once could create disjoint quorums. Assuming that the last entry is such a
        # change avoids a search, and at worst refuses changes until the log is applied.
        self.matches[self.node] = self.pending_change = self.log.last
        # Entries of earlier terms commit only together with an entry of this term. Without the
        # empty entry, they and all linearizable reads would wait for a client's next write.
        self.lead_append(Entry(self.term, NONE, 0, "", None))

    def lead_ends(self) -> None:
        self.progress = {}
        self.unconfirmed = {}
        self.postponed = []

    def lead_append(self, entry: Entry) -> None:
        """Append an entry to the leader's log, and send it to the followers (stepLeader, MsgProp).

        A membership change becomes an empty entry while another change may be pending. A leader
        that has been removed from the cluster drops the entry.
        """
        if not self.promotable:
            return
        if entry.request == CONFIGURE:
            if self.pending_change > self.applied_to:
                entry = Entry(self.term, NONE, 0, "", None)
            else:
                self.pending_change = self.log.last + 1
        before = Append(self.term, self.log.last, self.log.last_term, (entry,), self.commit)
        self.log.append(before.entries)
        self.unsaved.append(before)
        if self.settings.hears_itself:
            self.say(self.node, AppendResponse(self.term, self.log.last))
        else:
            self.count_own(self.log.last)
        self.append_to_all()

    def count_own(self, index: int) -> bool:
        """Count the leader's own log up to `index`, and return whether the commit index
        advanced.
        """
        if self.promotable:
            self.matches[self.node] = index
        return self.maybe_commit(index)

    def append_to_all(self) -> None:
        for peer in self.peers:
            self.send_append(peer, True)

    def send_append(self, peer: int, even_if_empty: bool) -> bool:
        """Send a follower the entries that it lacks, and return whether anything was sent.

        If those entries have been compacted, a snapshot is sent instead.
        """
        progress = self.progress[peer]
        before = progress.next - 1
        if (before == self.log.last and not even_if_empty) or progress.paused():
            return False
        log_term = self.log.term(before)
        if log_term == COMPACTED:
            return self.send_snapshot(peer, progress)
        entries = self.log.after(before, self.settings.max_entries)
        if not entries and not even_if_empty:
            return False
        progress.sent(len(entries))
        self.say(peer, Append(self.term, before, log_term, entries, self.commit))
        return True

    def send_snapshot(self, peer: int, progress: Progress) -> bool:
        """Send a snapshot to a recently active follower, and return whether it was sent (section
        7).
        """
        if not progress.active:
            return False
        index, rows = self.applied_to, self.host.rows()
        progress.become_snapshot(index)
        members = self.voters, self.learners
        self.say(peer, InstallSnapshot(self.term, index, self.log.term(index), rows, *members))
        return True

    def beat(self) -> None:
        self.beat_with(*self.newest_read())

    def beat_with(self, reader: int, round: int) -> None:
        """Send all followers a heartbeat that carries the given read round.

        The commit index in each heartbeat is capped at the follower's last matching index.
        """
        commit = self.commit
        for peer in self.peers:
            # A heartbeat has no log position for the follower to check. Beyond `match`, the
            # follower may hold entries of a deposed leader, and must not commit them.
            match = self.progress[peer].match
            self.say(peer, Heartbeat(self.term, min(commit, match), reader, round))

    def quorum_active(self) -> bool:
        active = int(self.promotable)
        for peer, progress in self.progress.items():
            active += progress.active and peer not in self.learners
            # The flag is reset so that each check needs fresh responses. Otherwise an isolated
            # leader would never step down.
            progress.active = False
        return active >= self.quorum

    def transfer_leadership(self, target: int) -> None:
        """Start to hand leadership to the voter `target` (stepLeader, MsgTransferLeader)."""
        if target == self.transferee:
            return
        if target == self.node:
            self.transferee = NONE
            return
        self.transferee = target
        # The next quorum check abandons the transfer, so it moves a whole election timeout away.
        if self.ticking:
            self.elapsed = 0
        else:
            self.host.later(self.settings.election_timeout_us, self.on_election_timer)
        if self.progress[target].match == self.log.last:
            self.say(target, TimeoutNow(self.term))
        else:
            self.send_append(target, True)

    def unreachable(self, peer: int) -> None:
        """Return a follower to the probe state, because messages to it may have been lost."""
        progress = self.progress.get(peer)
        if progress is None:
            return
        if progress.state == REPLICATE:
            progress.become_probe()
        self.snapshot_lost(peer)

    def snapshot_lost(self, peer: int) -> None:
        """Record that the snapshot being sent to `peer`, if any, has failed (ReportSnapshot)."""
        progress = self.progress.get(peer)
        if progress is not None and progress.state == SNAPSHOT:
            progress.snapshot_failed()

    # ---- commitment ------------------------------------------------------------------------------
    def maybe_commit(self, index: int) -> bool:
        """Advance the commit index after a log matched up to `index`, and return whether it moved.

        Only entries of the leader's own term are committed by counting replicas (section 5.4.2).
        """
        if index <= self.commit:
            return False
        agreed = committed_index(self.matches.values())
        # An entry of an earlier term can be on a majority and still be overwritten, because a
        # member with a newer last term can win an election without it (figure 8 of the paper).
        if agreed <= self.commit or self.log.term(agreed) != self.term:
            return False
        first = self.log.term(self.commit) != self.term
        self.commit_to(agreed)
        if first:
            self.leads_for_reads()
        return True

    def commit_to(self, index: int) -> None:
        """Raise the commit index to `index`, or exit as etcd does if the log is shorter than
        that.
        """
        if index > self.log.last:  # raft/log.go, commitTo
            self.host.exit(FORGOTTEN.format(index, self.log.last))
            return
        self.commit = max(self.commit, index)

    def on_append_response(self, src: int, message: AppendResponse) -> None:
        if self.state != LEADER:
            return
        if src == self.node:  # since 3.6, the leader acknowledges its own disk write
            if self.count_own(message.index):
                self.append_to_all()
            return
        progress = self.progress.get(src)
        if progress is None:
            return
        progress.active = True
        if message.reject:
            hint = (
                self.log.find_by_term(message.hint, message.log_term)
                if self.settings.hints_by_term
                else message.hint
            )
            if progress.refused(message.index, hint):
                if progress.state == REPLICATE:
                    progress.become_probe()
                self.send_append(src, True)
            return
        paused = progress.paused()
        # A late or repeated acknowledgement says nothing new, and must not lower `match`.
        if not progress.update(message.index):
            return
        if progress.state == PROBE or (
            progress.state == SNAPSHOT and progress.match >= progress.pending_snapshot
        ):
            progress.become_replicate()
        elif progress.state == REPLICATE:
            progress.arrived(message.index)
        # Learners are not in `matches`, because they do not count towards a quorum.
        if src in self.matches:
            self.matches[src] = progress.match
        if self.maybe_commit(message.index):
            self.append_to_all()
        elif paused:
            self.send_append(src, True)
        while self.send_append(src, False):
            pass
        if src == self.transferee and progress.match == self.log.last:
            self.say(src, TimeoutNow(self.term))

    def on_heartbeat_response(self, src: int, message: HeartbeatResponse) -> None:
        if self.state != LEADER:
            return
        progress = self.progress.get(src)
        if progress is None:
            return
        progress.active = True
        progress.probed = False
        # If all appends in flight were lost, no acknowledgement would ever free the window. Each
        # heartbeat response therefore frees one slot.
        if progress.state == REPLICATE and progress.paused():
            progress.inflight.popleft()
        if progress.match < self.log.last:
            self.send_append(src, True)
        if message.reader != NONE:
            self.confirmed(src, message.reader, message.round)

    # ---- members ---------------------------------------------------------------------------------
    def configure(self, voters: tuple[int, ...], learners: tuple[int, ...]) -> None:
        """Switch Raft to a new set of voters and learners (switchToConfig).

        The leader probes a new member from the last entry. It counts the new member as active at
        first, so that the next quorum check does not make the leader step down.
        """
        self.voters, self.learners = voters, learners
        self.quorum = majority(len(voters))
        self.peers = [peer for peer in sorted((*voters, *learners)) if peer != self.node]
        self.promotable = self.node in voters
        if self.state != LEADER:
            return
        for peer in self.peers:
            if peer not in self.progress:
                self.progress[peer] = Progress(self.log.last, self.settings.max_inflight)
                self.progress[peer].active = True
        self.progress = {peer: self.progress[peer] for peer in self.peers}
        if self.transferee not in voters:
            self.transferee = NONE
        own = {self.node: self.log.last} if self.promotable else {}
        self.matches = own | {p: self.progress[p].match for p in self.peers if p in voters}
        if self.maybe_commit(self.log.last):
            self.append_to_all()
        else:
            for peer in self.peers:
                self.send_append(peer, False)

    def overrule(self, entries: list[Entry]) -> None:
        """Replace the uncommitted end of the log with `entries`, and commit them without a
        quorum.
        """
        if self.state != FOLLOWER:
            self.become_follower(self.term, NONE)
        self.log.truncate(self.commit)
        self.stable = min(self.stable, self.commit)
        if entries:
            before = Append(self.term, self.log.last, self.log.last_term, tuple(entries), 0)
            self.log.append(entries)
            self.unsaved.append(before)
            self.commit_to(self.log.last)

    # ---- following -------------------------------------------------------------------------------
    def hear_leader(self, src: int) -> None:
        """Accept `src` as the leader and restart the election timer (Raft paper, section 5.2)."""
        if self.state != FOLLOWER:
            self.become_follower(self.term, src)
        else:
            self.lead = src
            self.restart_timer()
        if not self.ticking:
            self.led_at = self.host.elapsed

    def on_heartbeat(self, src: int, message: Heartbeat) -> None:
        self.hear_leader(src)
        if message.commit > self.commit:
            self.commit_to(message.commit)
        self.say(src, HeartbeatResponse(self.term, message.reader, message.round))

    def on_append(self, src: int, message: Append) -> None:
        self.hear_leader(src)
        # Committed entries always match the leader's, and may have been compacted here. The
        # follower therefore reports its commit index instead of comparing them.
        if message.index < self.commit:
            self.say(src, AppendResponse(self.term, self.commit))
            return
        if not self.log.matches(message.index, message.log_term):
            hint = (
                self.log.find_by_term(message.index, message.log_term)
                if self.settings.hints_by_term
                else self.log.last
            )
            hint_term = max(0, self.log.term(hint))
            self.say(src, AppendResponse(self.term, message.index, True, hint, hint_term))
            return
        end = message.index + len(message.entries)
        if message.entries and (taken := self.log.merge(message.index, message.entries)):
            self.stable = min(self.stable, end - taken)
            self.unsaved.append(message)
        if message.commit > self.commit:
            # Only the entries up to `end` are known to match the leader's. Later entries may be
            # left over from a deposed leader.
            self.commit_to(min(message.commit, end))
        self.say(src, AppendResponse(self.term, end))

    def on_snapshot(self, src: int, message: InstallSnapshot) -> None:
        self.hear_leader(src)
        if message.index > self.commit:
            # If the log already has the snapshot's last entry, restoring the snapshot would discard
            # later entries that this follower may have acknowledged.
            if self.log.matches(message.index, message.log_term):
                self.commit_to(message.index)
            else:
                self.log.restore(message.index, message.log_term)
                self.commit, self.snapshot = message.index, message
                self.unsaved.append(message)
        self.say(src, AppendResponse(self.term, self.commit))

    # ---- reads: the leader's part ----------------------------------------------------------------
    def on_read_index(self, src: int, message: ReadIndex) -> None:
        """Handle a ReadIndex request as the leader, or forward this member's own request.

        Any other request is dropped.
        """
        if self.state == LEADER:
            self.confirm(src, message.round)
        elif self.lead != NONE and src == self.node:
            self.say(self.lead, message)

    def confirm(self, reader: int, round: int) -> None:
        """Start confirming leadership for a read, or postpone the read until the leader has
        committed an entry in its term.

        A single voter, or a leader that uses lease reads, responds without sending heartbeats.
        """
        # A new leader has all committed entries, but its commit index may be behind its
        # predecessor's. A read at that index could miss an acknowledged write.
        if self.log.term(self.commit) != self.term:
            self.postponed.append((reader, round))
        elif self.quorum == 1 or self.settings.read_only_option == "lease":
            self.hand_back(reader, round, self.commit)
        elif (reader, round) not in self.unconfirmed:
            self.unconfirmed[reader, round] = [self.commit, 1 << self.node]
            self.beat_with(reader, round)

    def newest_read(self) -> tuple[int, int]:
        return next(reversed(self.unconfirmed), (NONE, 0))

    def confirmed(self, peer: int, reader: int, round: int) -> None:
        """Count a heartbeat response for a read. A quorum confirms that read and all earlier
        ones.
        """
        read = self.unconfirmed.get((reader, round))
        if read is None or peer in self.learners:
            return
        read[1] |= 1 << peer
        if read[1].bit_count() < self.quorum:
            return
        # This heartbeat left after the earlier reads had arrived, so it also proves that no other
        # leader had been elected by then.
        for earlier in list(self.unconfirmed):
            self.hand_back(*earlier, self.unconfirmed.pop(earlier)[0])
            if earlier == (reader, round):
                return

    def hand_back(self, reader: int, round: int, index: int) -> None:
        if reader == self.node:
            self.read_state = (round, index)
        else:
            self.say(reader, ReadIndexResponse(self.term, round, index))

    def leads_for_reads(self) -> None:
        postponed, self.postponed = self.postponed, []
        for reader, round in postponed:
            self.confirm(reader, round)

    def on_read_index_response(self, src: int, message: ReadIndexResponse) -> None:
        """Accept the leader's read index, but only as a follower (raft.go, stepFollower)."""
        if self.state == FOLLOWER:
            self.read_state = (message.round, message.index)

    # ---- restart ---------------------------------------------------------------------------------
    def replay(self, journal: list[Any]) -> tuple[InstallSnapshot | None, int]:
        """Rebuild Raft's state from the write-ahead log after a restart.

        Return the newest snapshot, if there is one, and the commit index.
        """
        snapshot, commit = None, 0
        for record in journal:
            if isinstance(record, Append):
                self.log.merge(record.index, record.entries)
            elif isinstance(record, Committed):
                commit = record.index
            elif isinstance(record, HardState):
                self.term, self.vote = record.term, record.vote
            else:
                self.log.restore(record.index, record.log_term)
                snapshot, commit = record, max(commit, record.index)
        self.saved_term, self.saved_vote = self.term, self.vote
        self.stable = self.log.last
        self.commit = min(commit, self.log.last)
        return snapshot, self.commit
