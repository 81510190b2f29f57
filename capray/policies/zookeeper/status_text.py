"""Describe the current activity of a ZooKeeper server in plain words, for `capray play`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.replica import majority
from capray.replica.status_text import Activity, node_placeholder, nodes_not_in_mask

if TYPE_CHECKING:
    from capray.policies.zookeeper.replica import ZooKeeper
    from capray.policies.zookeeper.zab_leader import Leader


def describe_server(peer: ZooKeeper) -> Activity:
    """Describe a server's current role, and name the servers that it is waiting for."""
    if peer.is_inactive:
        return Activity("is exiting" if peer.process.is_exiting else "is loading its data")
    if peer.leader is not None:
        return peer.leader.describe_activity()
    quorum = majority(peer.voter_count)
    needed = f"{quorum} of {peer.voter_count} machines"
    if peer.learner is None:
        agreeing = peer.election.agreeing() & ~peer.observer_mask
        serves_reads = peer.clients.is_read_only and not peer.clients.syncs
        service = "only answers reads" if serves_reads else "refuses its clients"
        return Activity(
            f"has no leader, and {service}: {needed} must agree on one, {agreeing.bit_count()} did",
            nodes_not_in_mask(peer.nodes, agreeing | peer.observer_mask | 1 << peer.node),
            needs=quorum,
            lacks=f"has no leader, so it refuses writes{'' if serves_reads else ' and reads'}",
        )
    leader = peer.learner.leader
    if not peer.serving:
        return Activity(
            f"has elected {node_placeholder(leader)}, and refuses its clients until it leads",
            (leader,),
        )
    if peer.clients.entries:
        status = f"has passed a request on to {node_placeholder(leader)}, which asks {needed}"
        return Activity(status, (leader,), needs=quorum)
    status = f"follows {node_placeholder(leader)}, and answers reads from its own copy"
    return Activity(status, (leader,), reads=1)


def describe_leader(leader: Leader) -> Activity:
    """Describe whether a leader is idle, or is waiting for followers or for acknowledgements."""
    peer = leader.peer
    nodes = peer.nodes
    observer_mask = peer.observer_mask
    quorum = majority(peer.voter_count)
    needed = f"{quorum} of {peer.voter_count} machines"
    alive = tuple(sorted([peer.node, *leader.learners]))
    if not peer.serving:
        connected = sum(1 << sid for sid in alive)
        others = nodes_not_in_mask(nodes, connected | observer_mask)
        return Activity(f"was elected, and serves when {needed} follow", others, alive)
    if leader.acks:
        logged = next(iter(leader.acks.values()))
        status = f"leads: {needed} must write it down, {logged.bit_count()} did"
        awaited = nodes_not_in_mask(nodes, logged | leader.me | observer_mask)
        return Activity(status, awaited, alive, needs=quorum)
    return Activity(f"leads: a write needs {needed}", (), alive, reads=1, writes=quorum)
