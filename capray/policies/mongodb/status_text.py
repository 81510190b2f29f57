"""The sentence that describes what a MongoDB member is doing, which `capray play` shows."""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.mongodb.messages import ARBITER, NOBODY, PRIMARY, STARTUP, STARTUP2
from capray.replica.status_text import Activity, node_placeholder

if TYPE_CHECKING:
    from capray.policies.mongodb.replica import MongoDB

LEADERLESS = "has no leader"


def describe_status(me: MongoDB) -> Activity:
    """Describe a member's current role, and name the members that it is waiting for."""
    election = me.election
    if election.is_handing_over:
        return Activity("is stepping down, and rejects writes until a secondary has caught up")
    if me.maintenance.is_quiescing:
        return Activity("is shutting down, and sends clients elsewhere")
    if me.is_writable:
        return _describe_primary(me)
    if me.state == PRIMARY:
        silent = tuple(peer.node for peer in me.peers.values() if not peer.has_answered)
        return Activity(
            "is elected, and takes no write until it has asked all for newer ones", silent
        )
    if election.votes is not None:
        text = f"wants to lead: {election.needed} must vote for it"
        return Activity(
            text, tuple(sorted(election.awaited_voters)), needs=election.needed, lacks=LEADERLESS
        )
    if me.state == ARBITER:
        return Activity("votes, and keeps no copy")
    if me.state in (STARTUP, STARTUP2):
        return Activity("has an empty disk, and waits for a member to copy from")
    if me.primary == NOBODY:
        voters = tuple(peer.node for peer in election.voters)
        text = f"{LEADERLESS}: one needs {election.needed} votes"
        return Activity(text, voters, needs=election.needed, lacks=LEADERLESS)
    undone = len(me.oplog.rollback_file)
    aside = f"; {undone} of its own documents went into a rollback file" if undone else ""
    return Activity(f"follows {node_placeholder(me.primary)}{aside}", (me.primary,))


def _describe_primary(me: MongoDB) -> Activity:
    """Describe a writable primary: the write that it is waiting for, or else its write concern."""

    def copies(w: int | str) -> int:
        return me.write_majority if isinstance(w, str) else max(w, 1)

    for (w, _), line in me.commands.waiting.items():
        if line:
            behind = tuple(n for n, peer in me.peers.items() if peer.progress.durable < line[0].at)
            return Activity(f"leads: {copies(w)} must have the write", behind, needs=copies(w))
    writes = copies(me.default_w)
    reads = me.write_majority if me.settings.read_concern == "linearizable" else 1
    text = "confirms writes alone" if writes == 1 else f"a write needs {writes} machines"
    return Activity(f"leads: {text}", reads=reads, writes=writes)
