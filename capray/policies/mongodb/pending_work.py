"""What a MongoDB member still has to do after a fault, which decides when a trial can end."""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.mongodb.messages import ARBITER, NOBODY, NOWHERE, PRIMARY, STARTUP, STARTUP2
from capray.replica import PendingWork

if TYPE_CHECKING:
    from capray.policies.mongodb.connections import PeerConnection
    from capray.policies.mongodb.replica import MongoDB

OVERDUE_US = 2_000_000  # How long a response may take on a healthy network, chosen for capray.


def find_pending_work(member: MongoDB) -> PendingWork | None:
    """Return the first reason why this member has not settled, or None."""
    if member.fetcher.needs_resync:
        what = "had exited because its rollback exceeded rollback_time_limit"
        return PendingWork(
            what, "delete its data and restart it for an initial sync", can_cause_outage=False
        )
    if member.state == STARTUP:
        return PendingWork("had an empty disk, and was still waiting for the set's configuration")
    if member.state == STARTUP2:
        if all(peer.state in (ARBITER, STARTUP, STARTUP2) for peer in member.peers.values()):
            return PendingWork("found no member with data", "restore the replica set from a backup")
        return PendingWork("was still in its initial sync")
    if what := _describe_election(member) or _describe_replication(member):
        return PendingWork(what, can_lose_writes=_can_lose_writes(member))
    return None


def _describe_election(member: MongoDB) -> str:
    """Describe an election or a takeover that is under way or still to come, or return ""."""
    priorities = member.election.priorities
    if member.primary == NOBODY or member.election.votes is not None:
        return "was still waiting for an election"
    if member.state == PRIMARY and not member.accepts_writes:
        return "was the primary, but did not accept writes yet"
    if priorities[member.node] > priorities[member.primary]:
        return "was still waiting to take over because of its higher priority"
    for peer in member.peers.values():
        if peer.is_up and _is_overdue(peer.line):
            return f"was still waiting for its heartbeat to node {peer.node} to time out"
    return ""


def _describe_replication(member: MongoDB) -> str:
    """Describe why a member that knows its primary does not replicate normally, or return ""."""
    if member.state in (PRIMARY, ARBITER):
        return ""
    if member.oplog.last[0] < member.term:
        return "had not yet replicated from the new primary"
    if member.reporter.line is not None and _is_overdue(member.reporter.line):
        return "was still waiting for a progress report to time out"
    return ""


def _is_overdue(connection: PeerConnection) -> bool:
    return connection.then is not None and connection.owner.elapsed - connection.since > OVERDUE_US


def _can_lose_writes(member: MongoDB) -> bool:
    """Return whether an election or a rollback could cost an acknowledged write."""
    # A member that has just restarted does not know which concerns its last writes had.
    has_just_restarted = member.committed == NOWHERE and member.state != ARBITER
    is_journaled = member.settings.write_concern_majority_journal_default
    return member.commands.has_weak_writer or has_just_restarted or not is_journaled
