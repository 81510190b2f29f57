"""What a MySQL server still has to do after a fault, and when only an operator can help.

The remedies follow manual 20.7.8 (a group without a majority) and 20.5.2 (restarting a group).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.mysql.group_member import ONLINE, RECOVERING, GroupMember
from capray.policies.mysql.receiver import STOPPED
from capray.policies.mysql.source import ReplicatingServer
from capray.replica import PendingWork, majority

if TYPE_CHECKING:
    from capray.policies.mysql.messages import View
    from capray.policies.mysql.replica import MySql

OVERDUE_US = 2_000_000  # How late a message may be on a healthy network, chosen for capray.
# Such a member does nothing more, and the other members report the state of the group.
GIVEN_UP = PendingWork(
    "had given up joining the group",
    "restart Group Replication on it once the group has a majority",
    can_lose_writes=False,
    can_cause_outage=False,
)


def find_pending_work(node: MySql) -> PendingWork | None:
    """Return the first reason why this node has not settled, or None."""
    server = node.server
    if server.waits_for_space:
        what = "was still waiting to repeat a write that found the disk full"
        return PendingWork(what, can_lose_writes=False)
    if isinstance(server, GroupMember):
        view = server.channel.view
        work = _outside_group(server) if view is None else _inside_group(server, view)
        if work is None or work is GIVEN_UP:
            return work
        return work._replace(can_lose_writes=not server.settings.syncs_each_commit)
    if not isinstance(server, ReplicatingServer):
        return None
    if server.operator.silent_us and server.settings.promote_after_us:
        return PendingWork("ran the failover tool, which was still waiting to promote a replica")
    return _as_source(server) if server.source == node.node else _as_replica(server)


def _as_source(server: ReplicatingServer) -> PendingWork | None:
    """Return the pending work of a server that considers itself the source."""
    settings = server.settings
    if not server.is_writable:
        return PendingWork("was the source, but was still read-only")
    if server.announced_epoch > server.epoch:
        what = "was still accepting writes although a replica had been promoted"
        if settings.errant_transactions == "discard":
            return PendingWork(what)
        remedy = "make it read-only and rebuild it from the new source"
        return PendingWork(what, remedy, can_cause_outage=False)
    if server.deadlines:
        began_at = server.deadlines[0][1] - settings.rpl_semi_sync_source_timeout_us
        if server.owner.elapsed - began_at > OVERDUE_US:
            what = "was still waiting for a semisynchronous replica"
            return PendingWork(what, can_lose_writes=False)
    for replica, dump in server.dumps.items():
        if dump.is_errant:
            what = f"had errant transactions that its source on node {server.source} lacked"
            remedy = f"rebuild node {replica} from the source"
            return PendingWork(
                what, remedy, can_lose_writes=False, can_cause_outage=False, peers=(replica,)
            )
    return None


def _as_replica(server: ReplicatingServer) -> PendingWork | None:
    """Return the pending work of a replica. Only a promotion can turn its lag into a loss."""
    receiver = server.receiver
    may_promote = bool(server.settings.promote_after_us)
    if receiver.state == STOPPED:
        what = f"had stopped trying to reach its source on node {server.source}"
        remedy = "run START REPLICA on it, or promote a replica if the source is gone"
        return PendingWork(what, remedy, can_lose_writes=may_promote, can_cause_outage=may_promote)
    heartbeat_at = receiver.heard_at + server.settings.replica_net_timeout_us // 2
    is_streaming = receiver.is_current and server.owner.elapsed <= heartbeat_at + OVERDUE_US
    if is_streaming and server.announced_epoch <= server.epoch:
        return None
    what = f"was still trying to reach its source on node {server.source}"
    if not may_promote:
        what += ", which only an operator can replace"
    return PendingWork(what, can_lose_writes=may_promote)


def _outside_group(member: GroupMember) -> PendingWork:
    """Return the pending work of a server that has left its group or has not joined it yet."""
    if member.state in (ONLINE, RECOVERING):
        return PendingWork("was still leaving the group that had expelled it")
    if not member.is_joining and len(member.channel.joiners) == len(member.others):
        remedy = "bootstrap the group again on the server with the most transactions"
        return PendingWork("found no group, because all members had left it", remedy)
    if member.has_given_up:
        return GIVEN_UP
    return PendingWork("was still trying to rejoin the group")


def _inside_group(member: GroupMember, view: View) -> PendingWork | None:
    """Return the pending work of a server that considers itself a member of `view`."""
    channel = member.channel
    if not channel.detector.has_majority():
        # A server that asks to join as a new incarnation will never vote in this view again.
        remaining = sum(
            channel.joiners.get(node, 0) <= incarnation
            for node, incarnation in view.members.items()
        )
        will_leave = member.settings.group_replication_unreachable_majority_timeout_us
        if will_leave or remaining >= majority(len(view.members)):
            return PendingWork("could not reach a majority of its group")
        remedy = "unblock the group with group_replication_force_members, or bootstrap it again"
        return PendingWork("was in a group that had lost its majority for good", remedy)
    if silent := view.members.keys() - channel.detector.responsive():
        return PendingWork(f"was still waiting for node {min(silent)} to respond or be expelled")
    if member.state == RECOVERING:
        return PendingWork("was still catching up with the group")
    if channel.slots.held or member.thread.pauses_us:
        return PendingWork("was still delayed by a member that had been silent")
    return None
