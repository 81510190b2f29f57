"""Membership changes in etcd 3.4 to 3.6, and the administrator who requests them.

The sources are server/etcdserver/server.go (AddMember, RemoveMember, PromoteMember, configure,
applyConfChange), api/membership/cluster.go, and raft.go of etcd-io/raft (stepLeader,
applyConfChange).

- A membership change is a log entry, and takes effect on each member when that member applies it.
- Only one change may be pending. The leader replaces a second change with an empty entry, so its
  request times out.
- A member rejects a change that would endanger the quorum (`--strict-reconfig-check`).
- A learner receives the log but does not vote. It can be promoted once it has 90% of the log.

The modelled administrator adds a member before starting its process. To replace a member, the
administrator removes it first, as in "How to replace a failed member" in etcd's documentation.
`member promote` is repeated every second, and a command times out after 5 s (etcdctl
--command-timeout). The new process starts as soon as a member connects to it.

An administrator outlives the member that received a command. The model therefore keeps unfinished
commands in that member's journal and in their log entries, and takes the remaining steps once the
member is healthy again.

A member that has lost its disk follows server.go (NewServer) and cluster_util.go
(isMemberBootstrapped). With the initial cluster state `new`, it exits if another member reports
within 1 s that it was bootstrapped before. With `existing`, it takes part until the leader sends a
commit index beyond its log, and then panics (raft/log.go, commitTo).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec

from capray.policies.etcd.raft_messages import CONFIGURE, NONE, Entry, Promote
from capray.replica import Change, majority

if TYPE_CHECKING:
    from capray.policies.etcd.replica import Etcd

HEALTH_US = 5_000_000  # server.go, HealthInterval
STOP_US = 1_000_000  # server.go, applyEntries: stopWithDelay
BOOTSTRAP_US = 1_000_000  # config.go, bootstrapTimeout
COMMAND_US = 5_000_000
PROMOTE_US = 1_000_000
PROMOTE = Promote()
READY = 9, 10  # server.go, readyPercent
UNHEALTHY = "etcdserver: unhealthy cluster"
TOO_FEW_STARTED = "etcdserver: re-configuration failed due to not enough started members"
EXISTS = "etcdserver: Peer URLs already exists"
NOT_FOUND = "etcdserver: member not found"
TIMED_OUT = "context deadline exceeded"
REMOVED = "the member has been permanently removed from the cluster"
BOOTSTRAPPED = "member {} has already been bootstrapped"


class CommandRecord(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The journal record with which an administrator's command begins or ends."""

    change: Change
    is_finished: bool


class Members:
    """An etcd member's view of the membership, and the changes that were requested through it."""

    def __init__(self, server: Etcd) -> None:
        self.server = server
        self.raft = server.raft
        self.started = set(range(server.nodes))  # members that have published their attributes
        self.removed: set[int] = set()
        self.commands: dict[int, Change] = {}  # pending commands, by the index of their fault
        self.interrupted: dict[int, Change] = {}  # the commands that an earlier process left
        self.recorded: set[int] = set()  # the faults of all commands in the journal
        self.dormant = False  # the disk is empty and the process has not started yet
        self.founds = False  # the member believes that it is bootstrapping a new cluster
        self.joins = False  # the member has not yet applied the entry that adds it
        self.fetched = 0  # bytes of entries and snapshots received while joining

    def go_by(self, members: tuple[int, ...]) -> None:
        """Set the initial membership, if some nodes of the trial are not members at first."""
        if len(members) < self.server.nodes:
            self.started = set(members)
            self.raft.configure(members, ())

    # ---- administrator commands ------------------------------------------------------------------
    def on_change(self, change: Change) -> None:
        """Start the membership change that an administrator has requested at this member."""
        if change.what == "force-new-cluster":
            self.stand_alone()
            self.server.changed(change)
            return
        self.commands[change.fault] = change
        self.ask(change.fault, "add" if change.what == "add" else "remove", change.node)

    def ask(self, fault: int, how: str, node: int) -> None:
        """Propose adding or removing `node`, or report why etcd rejects the change."""
        server = self.server
        learner = server.settings.new_members == "learner"
        why = self.may_add(node, learner) if how == "add" else self.may_remove(node)
        if why:
            self._finish(fault, why)
            return
        self._record(self.commands[fault], is_finished=False)
        server.later(COMMAND_US, self.on_timeout, fault)
        self.propose(fault, "learner" if how == "add" and learner else how, node)

    def _finish(self, fault: int, why: str = "") -> None:
        """End a command, with the reason `why` if it has failed."""
        change = self.commands.pop(fault)
        self.server.changed(change, why)
        self._record(change, is_finished=True)

    def _record(self, change: Change, is_finished: bool) -> None:
        # A real member writes no such record, so it must neither take time nor end the process.
        if not self.server.is_disk_full:
            self.recorded.add(change.fault)
            self.server.persist(CommandRecord(change, is_finished), sync=False)

    def recover(self, journal: list[Any]) -> list[Any]:
        """Remember the unfinished commands in `journal`, and return the records of Raft."""
        raft_records = []
        for record in journal:
            if not isinstance(record, CommandRecord):
                raft_records.append(record)
                continue
            self.recorded.add(record.change.fault)
            if record.is_finished:
                self.interrupted.pop(record.change.fault, None)
            else:
                self.interrupted[record.change.fault] = record.change
        return raft_records

    def resume_when_healthy(self) -> None:
        """Continue interrupted commands once every peer can have been connected for 5 s."""
        if self.interrupted:
            self.server.later(self.server.settings.dial_patience_us + HEALTH_US, self._resume)

    def _resume(self) -> None:
        """Take the first step of each interrupted command that the member list does not show."""
        members = {*self.raft.voters, *self.raft.learners}
        for fault, change in self.interrupted.items():
            self.commands[fault] = change
            if change.what != "add" and change.node in members:
                self.ask(fault, "remove", change.node)
            elif change.what != "remove" and change.newcomer not in members:
                self.ask(fault, "add", change.newcomer)
            else:
                self._finish(fault)
        self.interrupted.clear()

    def propose(self, fault: int, how: str, node: int) -> None:
        change = self.commands.get(fault)
        command = (change.what, change.node, change.by) if change else ()
        entry = Entry(0, self.server.node, CONFIGURE, how, [node, fault, *command])
        self.server.propose(self.server.elapsed + COMMAND_US, entry)

    def may_add(self, node: int, learner: bool) -> str:
        """Return etcd's error for adding `node` now, or "" if it may be added (mayAddMember).

        With `strict_reconfig_check`, this member must have been connected to all voters for 5 s. A
        quorum of the enlarged cluster must also have started, unless the new member is a learner or
        the second voter.
        """
        voters = self.raft.voters
        if node in voters or node in self.raft.learners:
            return EXISTS
        if not self.server.settings.strict_reconfig_check:
            return ""
        started, size = sum(voter in self.started for voter in voters), len(voters) + 1
        restoring = started == 1 and size == 2
        if not learner and not restoring and started < majority(size):
            return TOO_FEW_STARTED
        return "" if self.connected() == len(voters) else UNHEALTHY

    def may_remove(self, node: int) -> str:
        """Return etcd's error for removing `node` now, or "" if it may be removed
        (mayRemoveMember).

        With `strict_reconfig_check`, a voter may be removed only if a quorum of the remaining
        voters has started. If that voter is still connected, it may be removed only if the other
        connected voters form a quorum.
        """
        voters = self.raft.voters
        if node not in voters and node not in self.raft.learners:
            return NOT_FOUND
        if not self.server.settings.strict_reconfig_check or node not in voters:
            return ""
        remaining = [voter for voter in voters if voter != node]
        if sum(voter in self.started for voter in remaining) < majority(len(remaining)):
            return TOO_FEW_STARTED
        if node != self.server.node and not self.server.streams.connected[node]:
            return ""
        return "" if self.connected() - 1 >= majority(len(voters) - 1) else UNHEALTHY

    def connected(self) -> int:
        """Count the voters that have been connected to this member for 5 s, including itself."""
        server, since = self.server, self.server.elapsed - HEALTH_US
        return sum(
            voter == server.node or server.streams.connected_since(voter, since)
            for voter in self.raft.voters
        )

    def on_timeout(self, fault: int) -> None:
        """Fail a membership command that timed out, or retry the "add" step of a replacement."""
        change = self.commands.get(fault)
        if change is not None and change.what == "replace" and change.node in self.removed:
            self.ask(fault, "add", change.by)
        elif change is not None:
            self._finish(fault, TIMED_OUT)

    def ask_for_promotion(self) -> None:
        """Send `member promote` to the leader every second while this member is a learner."""
        if self.server.node in self.raft.learners:
            self.server.later(PROMOTE_US, self.ask_for_promotion)
            if self.raft.lead != NONE:
                self.server.send(self.raft.lead, PROMOTE)

    def on_promote(self, src: int, message: Promote) -> None:
        """Propose promoting a learner if it has caught up and enough members have started."""
        raft = self.raft
        progress = raft.progress.get(src)
        if progress is None or src not in raft.learners:
            return
        started = 1 + sum(voter in self.started for voter in raft.voters)
        enough = started >= majority(len(raft.voters) + 1)
        if progress.match * READY[1] >= raft.log.last * READY[0] and (
            enough or not self.server.settings.strict_reconfig_check
        ):
            self.propose(-1, "promote", src)

    # ---- applying a change -----------------------------------------------------------------------
    def apply(self, entry: Entry) -> None:
        """Apply a committed membership change to Raft and to the peer connections."""
        server = self.server
        raft = self.raft
        how = entry.key
        node, fault, *command = entry.value
        voters, learners = {*raft.voters} - {node}, {*raft.learners} - {node}
        if how != "promote":
            self.started.discard(node)
        if how == "remove":
            self.removed.add(node)
        else:
            self.removed.discard(node)
            (learners if how == "learner" else voters).add(node)
        raft.configure(tuple(sorted(voters)), tuple(sorted(learners)))
        if server.replaying:
            return
        server.report_members(raft.voters, raft.learners)
        if node == server.node:
            self.on_own_change(how)
        elif how == "remove":
            server.streams.remove_peer(node)
        else:
            server.streams.add_peer(node)
        if entry.node == server.node and fault in self.commands:
            self.go_on(fault, how)
        elif entry.node == server.node and command:
            self._recover_from_log(Change(fault, *command))

    def _recover_from_log(self, change: Change) -> None:
        """Remember a command whose journal record was lost in a host crash or on a full disk."""
        is_restarting = self.server.published >= 0 and not self.joins
        if is_restarting and change.fault not in self.recorded:
            self.interrupted[change.fault] = change
            self._record(change, is_finished=False)

    def on_own_change(self, how: str) -> None:
        """Handle a membership change that concerns this member itself.

        An added member has now caught up. A removed member stops 1 s later, unless it is still
        joining, because the entry then removed an earlier member on the same node.
        """
        if how == "remove" and not self.joins:  # a joining member ignores its predecessor's removal
            self.server.later(STOP_US, self.server.exit, REMOVED, True)
        elif how != "remove" and self.joins:
            self.joins = False
            self.server.received(self.fetched)
        if how == "learner":
            self.server.later(PROMOTE_US, self.ask_for_promotion)

    def go_on(self, fault: int, how: str) -> None:
        """Complete an administrator's command, or continue a replacement with its "add" step."""
        server, change = self.server, self.commands[fault]
        server.cancel_later(self.on_timeout, fault)
        if how == "remove" and change.what == "replace":
            self.ask(fault, "add", change.by)
        else:
            self._finish(fault)

    def stand_alone(self) -> None:
        """Discard uncommitted entries and remove all other members, as --force-new-cluster does.

        The source is restartAsStandaloneNode in raft.go.
        """
        raft = self.raft
        others = [peer for peer in (*raft.voters, *raft.learners) if peer != self.server.node]
        raft.overrule([Entry(raft.term, NONE, CONFIGURE, "remove", [peer, -1]) for peer in others])
        raft.start_clock()

    # ---- starting with an empty disk -------------------------------------------------------------
    def on_join(self, wiped: bool) -> None:
        """Prepare a member with an empty disk, which stays dormant until a peer connects.

        A wiped member with the initial cluster state `new` starts by itself after 1 s.
        """
        server = self.server
        self.go_by(server.first_members)
        self.dormant = self.joins = True
        self.founds = wiped and server.settings.initial_cluster_state == "new"
        if self.founds:
            server.later(BOOTSTRAP_US, self.start)

    def on_first_contact(self) -> None:
        """Start a dormant member when a peer connects, or exit if it was bootstrapping a
        cluster.
        """
        server = self.server
        if self.founds:
            server.exit(BOOTSTRAPPED.format(server.node))
        else:
            self.raft.configure(tuple(m for m in self.raft.voters if m != server.node), ())
            self.start()

    def start(self) -> None:
        """Start the member's process with an empty log."""
        self.dormant = False
        self.server.begin_again()
