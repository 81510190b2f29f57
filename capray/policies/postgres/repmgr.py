"""repmgrd beside a standby: repmgr 5, repmgrd-physical.c (monitor_streaming_standby,
try_primary_reconnect, do_election, promote_self), repmgr-action-standby.c; manual 27.3.

Decides: which standby is promoted, and when; whom the others follow then.
May not know: the log, clients.

- A look at another server is a PQping of its own: answered, refused at once, or given up after
  connect_timeout, 2 s.
- After one that failed come `reconnect_attempts` more, with a pause between them, then the
  election.
- Each standby judges for itself whom it would promote: whoever has most of the log, then the
  highest priority, then the lowest number.
- Nobody is promoted by a standby that reaches no more than half of the primary's standbys, itself
  among them, or none in the primary's location.
- The promotion looks for a primary itself first ("this replication cluster already has an active
  primary server"). Then the new one tells the others to follow it.
- Who is not told within a minute, or has no majority, goes on looking for the old primary, or a
  new.

So with one standby six attempts end 50 s after a first refusal, and 66 to 68 s after packets began
to
vanish: eight looks of 2 s, five pauses of 10 s, and up to monitor_interval_secs before the first.

Nobody fences the old primary, and nobody brings it back ("repmgr node rejoin" is a command for its
operator): `rejoin = "rewind"` has him do so as soon as the two meet.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.common.generator_threads import Thread, Wait, sleep
from capray.policies.postgres.server import PRIMARY, STANDBY
from capray.policies.postgres.settings import PostgresSettings
from capray.policies.postgres.wal import Fork
from capray.replica import RESPONSE, Message, messages_in

if TYPE_CHECKING:
    from capray.policies.postgres.replica import Postgres

PING_US = 2_000_000  # connect_timeout, which try_primary_reconnect sets where conninfo has none
NOTIFICATION_US = 60_000_000  # primary_notification_timeout
REGISTERED = "registered"  # the journal's record of them


class Ping(Message, frozen=True):
    """A manager looks at another server, and says what its own is: a primary, on this timeline,
    which left the older ones at these forks."""

    client = between_servers = True
    id: int
    primary: bool
    timeline: int
    forks: tuple[Fork, ...]


class Pong(Message, frozen=True):
    """The server accepts connections (PQPING_OK), is a primary or not, and has the log up to
    `lsn`."""

    kind = RESPONSE
    client = between_servers = True
    id: int
    primary: bool
    lsn: int = 0


class Follow(Message, frozen=True):
    """A new primary tells a standby to follow it (notify_follow_primary)."""

    client = between_servers = True


class Register(Message, frozen=True):
    """A standby is there, or there again, or for good not (repmgr standby register, unregister)."""

    client = between_servers = True
    node: int
    there: bool = True


MESSAGES = messages_in(__name__)


def probe_connection_name(node: int) -> str:
    """The name of the connection by which a node's manager looks at another server."""
    return f"look of {node}"


class Manager:
    """Looks after the server on its node."""

    def __init__(self, owner: Postgres) -> None:
        self.owner = owner
        self.settings: PostgresSettings = owner.settings
        self.server = owner.server
        self.others = owner.others
        self.threads = owner.threads
        self.registered: set[int] = set()  # those that an election counts
        self.promotes = False  # the own server, by an election
        self.asked = 0  # the newest look's number
        self.asks = -1  # whom it is about
        self.heard = dict.fromkeys(self.others, 0)  # when something last came from each

    def count(self, members: tuple[int, ...]) -> None:
        """The nodes that are there as the trial begins."""
        self.registered = {node for node in self.others if node in members}

    def begin(self) -> None:
        """The server has taken up a role."""
        state, settings = self.server.state, self.settings
        self.heard = dict.fromkeys(self.others, self.owner.elapsed)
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

    # ---- a look at another server ----------------------------------------------------------------
    def ask(self, peer: int) -> None:
        """Look at another server, on a new connection."""
        self.asked += 1
        self.asks = peer
        self.owner.close_named(peer, probe_connection_name(self.owner.node))
        log, leads = self.server.log, self.server.state == PRIMARY
        self._tell(peer, Ping(self.asked, leads, log.timeline, log.forks))

    def _tell(self, peer: int, message: Message) -> None:
        self.owner.send_named(peer, probe_connection_name(self.owner.node), message)

    def ping(self, peer: int) -> Thread[Pong | None]:
        """Ask, and wait for the answer; null: there is none."""
        self.ask(peer)
        return (yield Wait(("pong", self.asked), PING_US)) or None

    def answered(self, message: Pong) -> None:
        """Another server is there."""
        self.threads.tell(("pong", message.id), message)

    def refused(self, peer: int) -> None:
        """Nobody listens there."""
        if peer == self.asks:
            self.threads.tell(("pong", self.asked), False)

    # ---- a standby's manager ---------------------------------------------------------------------
    def watch_primary(self) -> Thread[None]:
        """monitor_streaming_standby."""
        while True:
            yield from sleep(self.settings.monitor_interval_us)
            primary = self.server.upstream
            if (yield from self.ping(primary)) or (yield from self.reconnects()):
                continue
            wins = yield from self.wins()
            if wins and not (yield from self.ping(primary)):
                self.promote()
                return
            if wins is None or (wins is False and not (yield Wait("follow", NOTIFICATION_US))):
                yield from self.find_primary()

    def reconnects(self) -> Thread[bool]:
        """try_primary_reconnect: whether the primary is back, or has a successor already."""
        primary = self.server.upstream
        for attempt in range(self.settings.reconnect_attempts):
            if attempt:
                yield from sleep(self.settings.reconnect_interval_us)
            if (yield from self.ping(primary)) or self.server.upstream != primary:
                return True
        return False

    def watch_silence(self) -> Thread[None]:
        """Another manager's rule: `failover_timeout`."""
        while True:
            yield from sleep(self.settings.monitor_interval_us)
            primary = self.server.upstream
            silence = self.owner.elapsed - self.heard[primary]
            if silence >= self.settings.failover_timeout_us and (yield from self.wins()):
                self.promote()
                return
            self.ask(primary)

    def wins(self) -> Thread[bool | None]:
        """do_election: whether this standby is to be promoted; null: nobody is."""
        settings, me, primary = self.settings, self.owner.node, self.server.upstream
        siblings = sorted(self.registered - {primary})
        location = settings.location(primary)
        mine = best = (self.server.log.lsn, settings.priority(me), -me)
        seen = [me]
        for node in siblings:
            answer = yield from self.ping(node)
            if answer is None:
                continue
            if answer.primary:
                self.follow(node)
                return None
            seen.append(node)
            if settings.priority(node):
                best = max(best, (answer.lsn, settings.priority(node), -node))
        near = any(settings.location(node) == location for node in seen)
        if self.server.upstream != primary or not near or 2 * len(seen) <= len(siblings) + 1:
            return None
        return best == mine and settings.priority(me) > 0

    def promote(self) -> None:
        """promote_self."""
        self.registered.discard(self.server.upstream)
        self.promotes = True
        self.server.promote()

    def find_primary(self) -> Thread[None]:
        """Degraded monitoring, without another election: until the primary is back, or another
        server is one."""
        while not (yield from self.ping(self.server.upstream)):
            for node in sorted(self.registered - {self.server.upstream}):
                answer = yield from self.ping(node)
                if answer is not None and answer.primary:
                    self.follow(node)
                    return
            yield from sleep(self.settings.monitor_interval_us)

    def follow(self, primary: int) -> None:
        """repmgr standby follow."""
        if self.server.state == STANDBY and primary != self.server.upstream:
            self.registered.discard(self.server.upstream)
            self.heard[primary] = self.owner.elapsed
            self.server.follow(primary)
            self.threads.tell("follow")

    def register(self) -> None:
        """This standby is new, or was a primary: the others are to count it."""
        if self.settings.promotion == "automatic":
            siblings = tuple(sorted(self.registered - {self.server.upstream}))
            for node in siblings:
                self._tell(node, Register(self.owner.node))

    def on_register(self, src: int, message: Register) -> None:
        """An election counts this server from now on, or does no more."""
        (self.registered.add if message.there else self.registered.discard)(message.node)
        self.owner.persist((REGISTERED, 0, sorted(self.registered)), sync=False)

    # ---- a primary's -----------------------------------------------------------------------------
    def notify_followers(self) -> Thread[None]:
        """The other standbys are told to follow the new primary; who is not reached is not told."""
        for node in sorted(self.registered):
            if (yield from self.ping(node)):
                self._tell(node, Follow())

    def meet_others(self) -> Thread[None]:
        """An operator looks whether an old primary is back, and has it follow."""
        while True:
            yield from sleep(self.settings.monitor_interval_us)
            for node in self.others:
                self.ask(node)
