"""Automatic failover by repmgrd, which monitors the primary and elects a standby to promote.

- Each check of another server is a PQping on a new connection. It is answered, is refused at once,
  or times out after connect_timeout (2 s).
- After a failed check, repmgrd makes `reconnect_attempts` more checks with pauses between them, and
  then holds an election.
- Each standby determines the winner by itself: the standby with the most WAL, then the highest
  priority, then the lowest node index.
- A standby elects nobody unless it reaches more than half of the standbys, counting itself, and at
  least one standby in the primary's location.
- Before it is promoted, the winner checks the primary once more ("this replication cluster already
  has an active primary server"). It then tells the other standbys to follow it.
- A standby that has no majority, or is not notified within a minute, keeps looking for the old
  primary or a new primary.
- A standby never follows a primary on an older timeline than its own.
- repmgrd exits if its standby's primary is unreachable when repmgrd starts. A restarted standby
  therefore holds no election, is no candidate and follows no new primary until its own primary has
  responded once. The model assumes that a supervisor keeps restarting repmgrd.

With one standby and six attempts, failover therefore comes 50 s after the first refused connection.
If packets are dropped, it comes after 66 to 68 s: eight checks of 2 s, five pauses of 10 s, and up
to monitor_interval_secs before the first check.

repmgr neither fences the old primary nor brings it back, because "repmgr node rejoin" is an
operator's command. With `rejoin = "rewind"`, the operator runs it as soon as the two servers can
reach each other.

Sources: repmgr 5, repmgrd-physical.c (monitor_streaming_standby, try_primary_reconnect,
do_election, promote_self) and repmgr-action-standby.c; PostgreSQL manual 27.3.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.common.generator_threads import Thread, Wait, sleep
from capray.policies.postgres.recovery import background_work
from capray.policies.postgres.server import PRIMARY, STANDBY
from capray.policies.postgres.settings import PostgresSettings
from capray.policies.postgres.wal import Fork
from capray.replica import RESPONSE, Message, PendingWork, messages_in

if TYPE_CHECKING:
    from capray.policies.postgres.replica import Postgres

NOTIFICATION_US = 60_000_000  # primary_notification_timeout
REGISTERED = "registered"  # tags the journal record of the removed and the registered nodes


class Ping(Message, frozen=True):
    """A check of another server, with the role, timeline and history of the sender's server."""

    client = between_servers = True
    id: int
    primary: bool
    timeline: int
    forks: tuple[Fork, ...]


class Pong(Message, frozen=True):
    """The response to a `Ping` (PQPING_OK), with the server's role, last LSN and timeline."""

    kind = RESPONSE
    client = between_servers = True
    id: int
    primary: bool
    lsn: int = 0
    timeline: int = 1
    has_repmgrd: bool = True


class Follow(Message, frozen=True):
    """A new primary's request that a standby follow it (notify_follow_primary)."""

    client = between_servers = True


class Register(Message, frozen=True):
    """Registers a standby, or unregisters it if `there` is false (repmgr standby register)."""

    client = between_servers = True
    node: int
    there: bool = True


MESSAGES = messages_in(__name__)


def probe_connection_name(node: int) -> str:
    """Return the name of the connection on which `node` checks other servers."""
    return f"look of {node}"


class Manager:
    """The repmgrd process beside one server, together with the operator's rejoin checks."""

    def __init__(self, owner: Postgres) -> None:
        self.owner = owner
        self.settings: PostgresSettings = owner.settings
        self.server = owner.server
        self.others = owner.others
        self.threads = owner.threads
        self.registered: set[int] = set()  # the other servers that count in an election
        self.removed: set[int] = set()  # the servers that an operator has unregistered
        self.promotes = False  # whether this server is being promoted after an election
        self.check_id = 0  # the number of the latest check
        self.checked_node = -1  # the node of the latest check
        self.heard = dict.fromkeys(self.others, 0)  # when each server last sent a message
        self.has_lost_primary = False  # whether the latest checks of the primary have failed
        self.is_degraded = False  # whether an election since then has produced no primary
        self.is_running = True  # whether repmgrd has been able to start since the last restart
        self.rivals: dict[int, int] = {}  # when each other primary on this timeline was last seen

    def count(self, members: tuple[int, ...]) -> None:
        """Register the other servers that are members at the start of the trial."""
        self.registered = {node for node in self.others if node in members}

    def restart(self) -> None:
        """Keep a restarted standby's repmgrd down until the primary responds."""
        uses_repmgrd = (
            self.settings.promotion == "automatic" and not self.settings.failover_timeout_us
        )
        self.is_running = not (uses_repmgrd and self.server.state == STANDBY)

    def hear(self, src: int) -> None:
        """Record a message from the server on `src`. A message of the primary lets repmgrd start."""
        self.heard[src] = self.owner.elapsed
        if src == self.server.upstream:
            self.is_running = True

    def begin(self) -> None:
        """Restart the monitoring threads to suit the role that the server has just taken."""
        state, settings = self.server.state, self.settings
        self.heard = dict.fromkeys(self.others, self.owner.elapsed)
        self.has_lost_primary = self.is_degraded = False
        for name in ("standby", "primary", "notify"):
            self.threads.end(name)
        if state == STANDBY and settings.promotion == "automatic":
            watch = self.watch_silence if settings.failover_timeout_us else self.watch_primary
            self.threads.start("standby", watch())
        elif state == PRIMARY and self.server.log.forks and settings.rejoin == "rewind":
            self.threads.start("primary", self.meet_others())
        if state == PRIMARY and self.promotes:
            self.promotes = False
            self.threads.start("notify", self.notify_followers())

    def pending_work(self) -> PendingWork | None:
        """Return the failover that is under way, or its outcome if that needs an operator."""
        if self.server.is_primary:
            return self._second_primary() or self._too_few_standbys()
        if self.server.state != STANDBY:
            return None
        if self.is_degraded and not self.is_running:
            return background_work(
                "had restarted without its primary, so repmgrd could not start",
                "restore its connection to that primary, or promote or repoint it by hand",
            )
        if self.is_degraded:
            return background_work(
                "reached no primary, and repmgr could not elect one",
                "restore its connection to a primary, or promote a standby by hand",
            )
        if self.has_lost_primary:
            return PendingWork("had lost its primary, and repmgr had not completed a failover")
        return None

    def _too_few_standbys(self) -> PendingWork | None:
        """Describe commits that wait forever, because their synchronous standbys were removed."""
        names = self.server.senders.names
        if names is None or self.settings.synchronous_commit in ("local", "off"):
            return None
        # A replaced primary is not registered until it has rejoined.
        standbys = self.registered | ({self.server.upstream} - self.removed - {-1, self.owner.node})
        if sum(names.priority(node) > 0 for node in standbys) >= names.number:
            return None
        what = "waited for more synchronous standbys than the cluster had"
        remedy = "add a standby, or change synchronous_standby_names"
        return PendingWork(what, remedy, can_lose_writes=False)

    def _second_primary(self) -> PendingWork | None:
        """Describe another primary that nobody will rewind, if this primary knows of one."""
        server = self.server
        since = self.owner.elapsed - 2 * self.settings.monitor_interval_us
        for node, seen_at in self.rivals.items():
            if seen_at >= since:
                what = f"and node {node} were both primaries on the same timeline"
                remedy = "stop one of them and clone it from the other"
                return PendingWork(what, remedy, can_cause_outage=False)
        former = server.upstream  # A promoted server keeps its last upstream.
        if self.settings.rejoin == "never" and former not in (-1, *server.senders.accepted):
            what = f"had replaced node {former}, which remains a second primary whenever it runs"
            remedy = f"stop node {former} and rejoin it with pg_rewind"
            is_asynchronous = self.settings.names is None
            return PendingWork(what, remedy, is_asynchronous, can_cause_outage=False)
        return None

    # ---- checking another server -----------------------------------------------------------------
    def ask(self, peer: int) -> None:
        """Send a `Ping` to `peer` on a new connection, without waiting for the response."""
        self.check_id += 1
        self.checked_node = peer
        self.owner.close_named(peer, probe_connection_name(self.owner.node))
        log, leads = self.server.log, self.server.state == PRIMARY
        self._tell(peer, Ping(self.check_id, leads, log.timeline, log.forks))

    def _tell(self, peer: int, message: Message) -> None:
        self.owner.send_named(peer, probe_connection_name(self.owner.node), message)

    def ping(self, peer: int) -> Thread[Pong | None]:
        """Check `peer` and return its response, or None after a refusal or a timeout."""
        self.ask(peer)
        return (yield Wait(("pong", self.check_id), self.settings.conninfo_timeout_us)) or None

    def answered(self, message: Pong) -> None:
        """Pass a server's `Pong` to the repmgrd thread that waits for it."""
        self.threads.tell(("pong", message.id), message)

    def refused(self, peer: int) -> None:
        """Fail the current check if `peer` has refused its connection."""
        if peer == self.checked_node:
            self.threads.tell(("pong", self.check_id), False)

    # ---- on a standby ----------------------------------------------------------------------------
    def watch_primary(self) -> Thread[None]:
        """Monitor the primary, and hold an election if it is lost (monitor_streaming_standby)."""
        while True:
            self.has_lost_primary = self.is_degraded = False
            yield from sleep(self.settings.monitor_interval_us)
            primary = self.server.upstream
            if (yield from self.ping(primary)):
                continue
            if not self.is_running:
                yield from self.wait_for_start()
                continue
            if (yield from self.reconnects()):
                continue
            wins = yield from self.wins()
            if wins and not (yield from self.ping(primary)):
                self.promote()
                return
            if wins is None or (wins is False and not (yield Wait("follow", NOTIFICATION_US))):
                yield from self.find_primary()

    def wait_for_start(self) -> Thread[None]:
        """Try to start repmgrd again and again, until the primary has responded."""
        self.is_degraded = True
        while not self.is_running:
            yield from sleep(self.settings.monitor_interval_us)
            self.ask(self.server.upstream)

    def reconnects(self) -> Thread[bool]:
        """Retry the primary, and return whether it is back or has already been replaced.

        This follows try_primary_reconnect.
        """
        primary = self.server.upstream
        self.has_lost_primary = True
        for attempt in range(self.settings.reconnect_attempts):
            if attempt:
                yield from sleep(self.settings.reconnect_interval_us)
            if (yield from self.ping(primary)) or self.server.upstream != primary:
                return True
        return False

    def watch_silence(self) -> Thread[None]:
        """Monitor the primary, and hold an election once it was silent for `failover_timeout`."""
        while True:
            yield from sleep(self.settings.monitor_interval_us)
            primary = self.server.upstream
            silence = self.owner.elapsed - self.heard[primary]
            self.has_lost_primary = silence > 2 * self.settings.monitor_interval_us
            is_overdue = silence >= self.settings.failover_timeout_us
            if is_overdue and (yield from self.wins()):
                self.promote()
                return
            self.is_degraded = is_overdue and self.server.upstream == primary
            self.ask(primary)

    def wins(self) -> Thread[bool | None]:
        """Hold an election, and return whether this standby wins it (do_election).

        Return None if the election has no result, because the standby lacks a quorum, sees no
        standby (itself included) in the primary's location, or has found a new primary to follow.
        """
        settings, me, primary = self.settings, self.owner.node, self.server.upstream
        siblings = sorted(self.registered - {primary})
        location = settings.location(primary)
        mine = best = (self.server.log.lsn, settings.priority(me), -me)
        seen = [me]
        for node in siblings:
            answer = yield from self.ping(node)
            if answer is None:
                continue
            if self.can_follow(answer):
                self.follow(node)
                return None
            seen.append(node)
            if settings.priority(node) and answer.has_repmgrd and not answer.primary:
                best = max(best, (answer.lsn, settings.priority(node), -node))
        near = any(settings.location(node) == location for node in seen)
        if self.server.upstream != primary or not near or 2 * len(seen) <= len(siblings) + 1:
            return None
        return best == mine and settings.priority(me) > 0

    def can_follow(self, other: Pong) -> bool:
        """Return whether `other` is a primary whose timeline is not older (check_node_can_follow)."""
        return other.primary and other.timeline >= self.server.log.timeline

    def promote(self) -> None:
        """Promote this standby, and stop counting the old primary in elections (promote_self)."""
        self.registered.discard(self.server.upstream)
        self.promotes = True
        self.server.promote()

    def find_primary(self) -> Thread[None]:
        """Wait until the primary is back or another server is the primary (degraded monitoring)."""
        while not (yield from self.ping(self.server.upstream)):
            for node in sorted(self.registered - {self.server.upstream}):
                answer = yield from self.ping(node)
                if answer is not None and self.can_follow(answer):
                    self.follow(node)
                    return
            self.is_degraded = True
            yield from sleep(self.settings.monitor_interval_us)

    def follow(self, primary: int) -> None:
        """Make this standby follow `primary` (repmgr standby follow)."""
        if self.is_running and self.server.state == STANDBY and primary != self.server.upstream:
            self.registered.discard(self.server.upstream)
            self.heard[primary] = self.owner.elapsed
            self.is_degraded = False
            self.server.follow(primary)
            self.threads.tell("follow")

    def register(self) -> None:
        """Ask the other standbys to count this new or rewound standby in elections, if promotion is
        automatic.
        """
        if self.settings.promotion == "automatic":
            siblings = tuple(sorted(self.registered - {self.server.upstream}))
            for node in siblings:
                self._tell(node, Register(self.owner.node))

    def on_register(self, src: int, message: Register) -> None:
        """Add a server to the registered servers or remove it, and persist both lists."""
        if message.there:
            self.registered.add(message.node)
        else:
            self.registered.discard(message.node)
            self.removed.add(message.node)
        self.owner.persist((REGISTERED, sorted(self.removed), sorted(self.registered)), sync=False)

    # ---- on a primary ----------------------------------------------------------------------------
    def notify_followers(self) -> Thread[None]:
        """Tell each reachable standby to follow this new primary. There are no retries."""
        for node in sorted(self.registered):
            answer = yield from self.ping(node)
            if answer is not None and answer.timeline <= self.server.log.timeline:
                self._tell(node, Follow())

    def meet_others(self) -> Thread[None]:
        """Ping the other servers periodically, so that an old primary that returns is rewound."""
        while True:
            yield from sleep(self.settings.monitor_interval_us)
            for node in self.others:
                self.ask(node)
