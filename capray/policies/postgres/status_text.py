"""Describe the replication of a PostgreSQL server for the player, whichever tool manages it."""

from capray.policies.postgres.senders import Obstacle
from capray.policies.postgres.server import Server
from capray.replica import Activity
from capray.replica.status_text import node_placeholder


def describe_standby(server: Server) -> Activity:
    """Return the activity of a standby that has an upstream server."""
    upstream = node_placeholder(server.upstream)
    if server.receiver.is_on_other_branch:
        says = f"cannot follow {upstream}, because their logs have diverged"
    elif server.receiver.is_rejected:
        says = f"cannot follow {upstream}, which rejects it"
    else:
        says = f"{'copies' if server.streams else 'asks for'} the log of {upstream}"
    return Activity(f"is a standby: {says}", (server.upstream,))


def describe_primary(server: Server, says: str) -> Activity:
    """Return a primary's activity `says`, and name the standbys that it rejects as diverged.

    Only the primary can give that reason, because a standby does not learn it.
    """
    rejections = server.senders.current_rejections()
    diverged = sorted(node for node, it in rejections.items() if it.obstacle is Obstacle.DIVERGED)
    if diverged:
        names = ", ".join(map(node_placeholder, diverged))
        says += f"; rejects {names}, whose log has diverged and needs a rewind"
    return Activity(f"is the primary: {says}")
