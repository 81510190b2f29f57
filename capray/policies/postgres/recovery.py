"""Describe what a PostgreSQL server still has to do after a fault, whichever tool manages it."""

from capray.policies.postgres.senders import Obstacle
from capray.policies.postgres.server import PROMOTING, STANDBY, STOPPING, Server
from capray.replica import PendingWork


def background_work(what: str, remedy: str = "", peers: tuple[int, ...] = ()) -> PendingWork:
    """Return work that by itself neither loses a write nor interrupts the primary."""
    return PendingWork(what, remedy, can_lose_writes=False, can_cause_outage=False, peers=peers)


def server_work(
    server: Server, rebuild: str, rewind_us: int = 0, why_no_rewind: str = ""
) -> PendingWork | None:
    """Return a server's unfinished change of role, or the reason why replication has not resumed.

    `rebuild` is the remedy for a standby that cannot follow. If the managing tool rewinds such a
    standby by itself, `rewind_us` is the time within which it does so. Otherwise `why_no_rewind`
    can give the reason, which concerns only a standby that has diverged.
    """
    rebuild_diverged = f"{rebuild}, because {why_no_rewind}" if why_no_rewind else rebuild
    if server.is_empty:
        return background_work("was still waiting for a base backup")
    if server.process == STOPPING:
        return PendingWork("was still shutting down, and waiting for its standbys")
    if server.process:
        return PendingWork("had not started PostgreSQL again")
    if server.state == PROMOTING:
        return PendingWork("was still being promoted")
    if server.state == STANDBY and server.receiver.is_on_other_branch:
        return background_work(_diverged_from(server.upstream), rebuild_diverged)
    if stranded := _stranded_standbys(server, rebuild, rebuild_diverged, rewind_us):
        return stranded
    if server.state == STANDBY and not server.has_caught_up:
        return background_work("had not resumed streaming from a primary")
    return None


def _diverged_from(primary: int) -> str:
    return f"had diverged from the primary (node {primary}), and could not follow it"


def _stranded_standbys(
    server: Server, rebuild: str, rebuild_diverged: str, rewind_us: int
) -> PendingWork | None:
    """Describe the standbys that `server` keeps rejecting. They do not learn the reason."""
    obstacles = {
        node: rejection.obstacle
        for node, rejection in server.senders.current_rejections().items()
        if rejection.last_at - rejection.first_at >= rewind_us
    }
    if not obstacles:
        return None
    upstream = server.owner.node
    peers = tuple(sorted(obstacles))
    kinds = set(obstacles.values())
    if Obstacle.NOT_PRIMARY in kinds:
        if not server.has_caught_up:
            return None  # This server may be about to be promoted.
        what = f"still followed node {upstream}, which was not the primary"
        return background_work(what, "point it at the primary", peers)
    if kinds == {Obstacle.DIVERGED}:
        return background_work(_diverged_from(upstream), rebuild_diverged, peers)
    what = f"needed WAL that the primary (node {upstream}) did not have"
    return background_work(what, rebuild, peers)
