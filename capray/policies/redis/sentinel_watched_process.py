"""A process as the Sentinel that watches it knows it, and the links to it: sentinel.c 7.0,
sentinelRedisInstance and instanceLink.

Decides: when the process is pinged, when it is subjectively down, when a link is closed and dialled
again.
May not know: elections.

A Redis has two links, for commands and for Pub/Sub; a Sentinel has the first only.
Simplified: how long nothing came on a Pub/Sub link is read off the pongs (a Redis says when
anything was last published there), for a Redis relays here only hellos that bring news
(sentinel.py).
"""

from __future__ import annotations

import msgspec

from capray.policies.redis.connections import COMMANDS, HELLOS, MIN_RECONNECT_US, SENTINEL, Link
from capray.policies.redis.messages import NOBODY, Ping, Subscribe
from capray.policies.redis.settings import RedisSettings
from capray.replica import LONG_AGO_US, Message, Replica

PING_PERIOD_US = 1_000_000
INFO_PERIOD_US = 10_000_000
PUBLISH_PERIOD_US = 2_000_000
SUBSCRIBER_SILENCE_US = 3 * PUBLISH_PERIOD_US
NOT_TOLD, SENT, IN_PROGRESS, DONE = range(4)  # a replica's reconfiguration in a failover


class Watched(msgspec.Struct, eq=False):
    """A Redis or (`sentinel`) a Sentinel on `node`. Times are microseconds of this node's clock."""

    node: int
    sentinel: bool
    owner: Replica
    unlinked: bool = False  # its links are closed at first
    commands: Link = msgspec.UNSET  # type: ignore[assignment]
    subscription: Link | None = None
    published_at: int = (
        LONG_AGO_US  # the newest message on the subscription, or when it was dialled
    )
    act_ping: int = 0  # when the first ping without an answer was sent; 0: none
    last_ping: int = 0
    last_pong: int = 0
    last_avail: int = 0
    last_publish: int = LONG_AGO_US
    last_reconn: int = LONG_AGO_US
    buffer: list[Message] = []  # commands that wait for the connection
    due: int = LONG_AGO_US  # nothing is to be done before
    s_down: bool = False
    s_down_since: int = LONG_AGO_US
    # a Redis
    master: int = NOBODY  # what it reported: the primary that it follows
    role_since: int = 0
    master_since: int = 0
    info_at: int = LONG_AGO_US
    info_asked: int = LONG_AGO_US
    link_up: bool = True
    link_down_us: int = 0
    priority: int = 100
    offset: int = 0
    runid: int = 0
    promoted: bool = False
    reconf: int = NOT_TOLD
    reconf_at: int = 0
    late: bool = False  # it was told for too long: it counts as done
    # a Sentinel
    says_down: bool = False
    answered_at: int = LONG_AGO_US
    asked_at: int = LONG_AGO_US
    leader: int = NOBODY
    leader_epoch: int = 0

    def __post_init__(self) -> None:
        is_open, what = not self.unlinked, SENTINEL if self.sentinel else COMMANDS
        self.commands = Link(self.owner, self.node, what, is_open)
        if not self.sentinel:
            self.subscription = Link(self.owner, self.node, HELLOS, is_open)

    def reset(self, now: int, master: int) -> None:
        """A new instance with new links (sentinelResetMasterAndChangeAddress): taken for what the
        configuration says until INFO tells."""
        self.commands.close()
        if self.subscription is not None:
            self.subscription.close()
        fresh = Watched(self.node, self.sentinel, self.owner, unlinked=True)
        for field in self.__struct_fields__:
            setattr(self, field, getattr(fresh, field))
        self.act_ping = self.last_avail = self.last_pong = self.role_since = self.master_since = now
        self.master = master

    # ---- the links -------------------------------------------------------------------------------
    @property
    def disconnected(self) -> bool:
        """Some link is closed: nothing is sent until both are dialled."""
        one, other = self.commands, self.subscription
        return not ((one.open or one.dialling) and (other is None or other.open or other.dialling))

    @property
    def dialling(self) -> bool:
        """Some link waits for an answer to a try."""
        return self.commands.dialling or (
            self.subscription is not None and self.subscription.dialling
        )

    def send(self, message: Message) -> None:
        """A command; while the link is being dialled it waits."""
        self.commands.send(message)
        if self.commands.dialling:
            self.buffer.append(message)

    def post(self, message: Message) -> None:
        """A command that is sent again and again: not kept while the link is being dialled."""
        self.commands.send(message)

    def ping(self, now: int) -> None:
        """PING; one that is never answered counts from the first."""
        self.post(Ping(self.sentinel))
        self.last_ping = now
        if not self.act_ping:
            self.act_ping = now

    def pong(self, now: int, quiet_us: int) -> None:
        """Take in a PONG; nothing was published on the channel for `quiet_us`."""
        self.last_pong = self.last_avail = now
        self.act_ping = 0
        if self.subscription is not None and self.subscription.open:
            self.published_at = max(self.published_at, now - quiet_us)
        if self.s_down or self.dialling:
            self.due = LONG_AGO_US

    def reconnect(self, now: int) -> None:
        """sentinelReconnectInstance(): closed links are dialled, at most once a second."""
        if now - self.last_reconn >= PING_PERIOD_US and self.disconnected:
            self.last_reconn = now
            if self.commands.closed:
                self.commands.connect(now)
                self.ping(now)
            if self.subscription is not None and self.subscription.closed:
                self.subscription.connect(now)
                self.published_at = now
                if self.subscription.open:
                    self._subscribe()

    def connected(self, name: str, now: int) -> None:
        """The other side has answered the dial of one of the links."""
        if name == self.commands.name and self.commands.connected():
            self._flush(now)
        elif self.subscription is not None and name == self.subscription.name:
            if self.subscription.connected():
                self._subscribe()
            self.due = LONG_AGO_US

    def hears(self, now: int) -> bool:
        """Something comes on its channel; whether it gets here: only where the subscription is
        open."""
        if self.subscription is None or not self.subscription.open:
            return False
        self.published_at = now
        return True

    def _subscribe(self) -> None:
        if self.subscription is not None:
            self.subscription.send(Subscribe())

    def _flush(self, now: int) -> None:
        """The command link is open: what was buffered goes out, a ping first, with the newest hello
        and INFO."""
        self.due = LONG_AGO_US
        self.last_publish = self.info_asked = LONG_AGO_US
        self.ping(now)
        waiting, self.buffer = self.buffer, []
        for message in waiting:
            self.commands.send(message)

    def disconnected_from(self, name: str) -> None:
        """One of the links was reset, or its dial refused."""
        if name == self.commands.name:
            self._close_commands()
        elif self.subscription is not None and name == self.subscription.name:
            self.subscription.close()
            self.due = LONG_AGO_US

    def _close_commands(self) -> None:
        self.commands.close()
        self.buffer.clear()
        self.due = LONG_AGO_US

    # ---- checks ----------------------------------------------------------------------------------
    def check_links(self, now: int, down_after_us: int) -> None:
        """Close the command link where a ping has had no answer for half of down-after, the
        subscription where nothing came for 6 s; new links are spared."""
        half = down_after_us // 2
        unanswered = self.act_ping and now - self.act_ping > half and now - self.last_pong > half
        if unanswered and self.commands.stale(now):
            self._close_commands()
        listens = self.subscription
        unheard = now - self.published_at > SUBSCRIBER_SILENCE_US
        if listens is not None and unheard and listens.stale(now):
            listens.close()
            self.due = LONG_AGO_US

    def silence(self, now: int) -> int:
        """For how long it has not answered a ping, or not been connected."""
        if self.act_ping:
            return now - self.act_ping
        return now - self.last_avail if self.disconnected else 0

    def check_down(self, now: int, settings: RedisSettings, is_master: bool) -> None:
        """SDOWN, by silence, or of a primary that reports to be a replica for long."""
        patience = settings.down_after_us
        turned = is_master and self.master != NOBODY
        down = self.silence(now) > patience or (
            turned and now - self.role_since > patience + 2 * INFO_PERIOD_US
        )
        if down and not self.s_down:
            self.s_down_since = now
        self.s_down = down

    def next_due(self, now: int, settings: RedisSettings, info_period_us: int) -> int:
        """The next instant at which anything is to be done or to be noticed, if nothing arrives
        before."""
        if self.disconnected:
            return max(now, self.last_reconn + PING_PERIOD_US) if self.s_down else now
        if self.s_down and not self.act_ping:
            return now
        patience = settings.down_after_us
        period = patience if patience < PING_PERIOD_US else PING_PERIOD_US
        due = self.last_publish + PUBLISH_PERIOD_US
        if (pinged := self.last_pong + period) < due:
            due = _sooner(due, pinged, self.last_ping + period // 2)
        if self.subscription is not None:
            if (informed := self.info_at + info_period_us) < due:
                due = _sooner(due, informed, self.info_asked + PING_PERIOD_US)
            if (silent := self.published_at + SUBSCRIBER_SILENCE_US) < due:
                due = _sooner(due, silent, self.subscription.conn_time + MIN_RECONNECT_US)
        if self.act_ping:
            if (half := self.act_ping + patience // 2) < due:
                due = _sooner(due, half, self.commands.conn_time + MIN_RECONNECT_US)
            if not self.s_down and self.act_ping + patience < due:
                return self.act_ping + patience
        return due


def _sooner(due: int, one: int, other: int) -> int:
    """When `one`, which is before `due`, and `other` have both come; `due` if that is sooner."""
    if other >= due:
        return due
    return one if one > other else other
