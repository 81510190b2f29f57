"""What an etcd member still has to do after a fault, which decides when a trial can end."""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.etcd.raft_messages import NONE
from capray.replica import PendingWork

if TYPE_CHECKING:
    from capray.policies.etcd.replica import Etcd


def find_pending_work(server: Etcd) -> PendingWork | None:
    """Return the first reason why this member has not settled, or None."""
    members = server.members
    # If one of these two states costs the quorum, the other members report the outage.
    if server.has_lost_log:
        remedy = "remove the member and add it again with etcdctl"
        return PendingWork(
            "had exited because its log was lost",
            remedy,
            can_lose_writes=False,
            can_cause_outage=False,
        )
    if members.dormant and not members.founds:
        what = "had an empty disk, and no member had contacted it"
        remedy = "add it to a healthy cluster with etcdctl"
        return PendingWork(what, remedy, can_lose_writes=False, can_cause_outage=False)
    if what := _describe_recovery(server):
        # Only the vote of a member with an empty disk can elect a leader that lacks a commit.
        return PendingWork(what, can_lose_writes=members.joins)
    return None


def _describe_recovery(server: Etcd) -> str:
    """Describe an election, a start or a membership change that is under way, or return ""."""
    raft = server.raft
    if raft.lead == NONE:
        return "was still waiting for a leader"
    if server.published >= 0:
        return "was still catching up with the leader"
    if server.members.commands or server.members.interrupted:
        return "was still carrying out a membership change"
    if server.node in raft.learners:
        return "was still a learner"
    if not _hears(server, raft.lead):
        return "had lost contact with its leader"
    if raft.lead == server.node and sum(_hears(server, node) for node in raft.voters) < raft.quorum:
        return "was still leading without a quorum"
    return ""


def _hears(server: Etcd, node: int) -> bool:
    """Return whether the stream from `node` is open and has missed at most one keepalive."""
    silent_us = server.elapsed - server.streams.heard[node]
    is_recent = silent_us <= server.settings.stream_timeout_us * 2 // 3
    return node == server.node or (server.streams.reads[node] and is_recent)
