"""A Sentinel's state for one monitored process, which is a Redis server or another Sentinel.

`Watched` manages the connections to the process, tracks its pings, and decides when it is
subjectively down. It corresponds to sentinelRedisInstance and instanceLink in sentinel.c of Redis
7.0. A Sentinel has a command connection to every process, and also a Pub/Sub connection to every
Redis.

In this model a Redis normally relays only the hellos that carry new information (see sentinel.py),
so a healthy Pub/Sub connection can be quiet. Each PONG therefore says when the last hello was
published, and the Sentinel uses that time to decide whether the Pub/Sub connection is idle.
"""

import msgspec

from capray.policies.redis.messages import NOBODY, Ping, Subscribe
from capray.policies.redis.node_connections import (
    COMMANDS,
    HELLOS,
    MIN_RECONNECT_US,
    SENTINEL,
    Link,
)
from capray.policies.redis.settings import RedisSettings
from capray.replica import LONG_AGO_US, Message, Replica

PING_PERIOD_US = 1_000_000
INFO_PERIOD_US = 10_000_000
PUBLISH_PERIOD_US = 2_000_000
SUBSCRIBER_SILENCE_US = 3 * PUBLISH_PERIOD_US
NOT_SENT, SENT, IN_PROGRESS, DONE = range(4)  # the stages of reconfiguring a replica


class Watched(msgspec.Struct, eq=False):
    """What a Sentinel knows about the Redis on `node`, or about its Sentinel if `sentinel` is set.

    All times are in microseconds on the clock of the monitoring Sentinel's node.
    """

    node: int
    sentinel: bool
    owner: Replica
    unlinked: bool = False  # whether the connections start closed
    commands: Link = msgspec.UNSET  # type: ignore[assignment]
    subscription: Link | None = None
    published_at: int = (
        LONG_AGO_US  # the time of the subscription's last message or connection attempt
    )
    act_ping: int = 0  # when the oldest unanswered ping was sent, or 0 if there is none
    last_ping: int = 0
    last_pong: int = 0
    last_avail: int = 0
    last_publish: int = LONG_AGO_US
    last_reconn: int = LONG_AGO_US
    buffer: list[Message] = []  # commands that wait for the connection
    due: int = LONG_AGO_US  # the timer skips this process until this time
    s_down: bool = False
    s_down_since: int = LONG_AGO_US
    # The following fields apply to a Redis server.
    master: int = NOBODY  # the primary that it reported following, or NOBODY for a primary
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
    reconf: int = NOT_SENT
    reconf_at: int = 0
    late: bool = False  # whether its reconfiguration timed out, which counts as done
    # The following fields apply to another Sentinel.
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
        """Close the connections and forget all state (sentinelResetMasterAndChangeAddress).

        Until its next INFO response, the process is assumed to follow `master`.
        """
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
        """Whether any connection to the process is closed and is not being reopened."""
        commands, subscription = self.commands, self.subscription
        return not (
            (commands.open or commands.dialling)
            and (subscription is None or subscription.open or subscription.dialling)
        )

    @property
    def dialling(self) -> bool:
        """Whether a connection attempt to the process is pending."""
        return self.commands.dialling or (
            self.subscription is not None and self.subscription.dialling
        )

    def send(self, message: Message) -> None:
        """Send a command, or queue it if the command connection is still being opened."""
        self.commands.send(message)
        if self.commands.dialling:
            self.buffer.append(message)

    def post(self, message: Message) -> None:
        """Send a periodic command, or drop it if the command connection is not open."""
        self.commands.send(message)

    def ping(self, now: int) -> None:
        """Send a PING, and remember the time of the oldest unanswered PING."""
        self.post(Ping(self.sentinel))
        self.last_ping = now
        if not self.act_ping:
            self.act_ping = now

    def pong(self, now: int, quiet_us: int, is_error: bool = False) -> None:
        """Record a response to PING. `quiet_us` is the time since the last hello on that Redis.

        An error keeps the connection open, but leaves the ping unanswered, so the process is
        marked down after `down_after` (sentinelPingReplyCallback).
        """
        self.last_pong = now
        if not is_error:
            self.last_avail, self.act_ping = now, 0
        if self.subscription is not None and self.subscription.open:
            self.published_at = max(self.published_at, now - quiet_us)
        if self.s_down or self.dialling:
            self.due = LONG_AGO_US

    def reconnect(self, now: int) -> None:
        """Reopen the closed connections, at most once per second (sentinelReconnectInstance)."""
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
        """Send the queued commands or subscribe to hellos, now that the connection `name` is
        open.
        """
        if name == self.commands.name and self.commands.connected():
            self._flush(now)
        elif self.subscription is not None and name == self.subscription.name:
            if self.subscription.connected():
                self._subscribe()
            self.due = LONG_AGO_US

    def hears(self, now: int) -> bool:
        """Return whether this Sentinel is subscribed to the watched server's hello channel.

        Sentinels announce themselves to each other on that channel. If the subscription is open,
        `now` is recorded as the time of its latest message.
        """
        if self.subscription is None or not self.subscription.open:
            return False
        self.published_at = now
        return True

    def _subscribe(self) -> None:
        if self.subscription is not None:
            self.subscription.send(Subscribe())

    def _flush(self, now: int) -> None:
        """Send a ping and the queued commands on a new connection, and make a hello and INFO
        due.
        """
        self.due = LONG_AGO_US
        self.last_publish = self.info_asked = LONG_AGO_US
        self.ping(now)
        waiting, self.buffer = self.buffer, []
        for message in waiting:
            self.commands.send(message)

    def disconnected_from(self, name: str) -> None:
        """Mark the connection `name` as closed after it was reset or refused."""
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
        """Close the connections that seem dead, so that they are opened again.

        The command connection is closed if a ping has been unanswered for half of `down_after_us`.
        The subscription is closed after 6 s without a message. Connections younger than 15 s stay
        open.
        """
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
        """Return how long a ping has been unanswered, or how long the process has been
        unreachable.
        """
        if self.act_ping:
            return now - self.act_ping
        return now - self.last_avail if self.disconnected else 0

    def check_down(self, now: int, settings: RedisSettings, is_master: bool) -> None:
        """Update whether the process is subjectively down (SDOWN).

        A process is down if it has been unresponsive for `down_after`. The primary is also down if
        it has reported itself as a replica for `down_after` plus two INFO periods.
        """
        down_after_us = settings.down_after_us
        turned = is_master and self.master != NOBODY
        down = self.silence(now) > down_after_us or (
            turned and now - self.role_since > down_after_us + 2 * INFO_PERIOD_US
        )
        if down and not self.s_down:
            self.s_down_since = now
        self.s_down = down

    def next_due(self, now: int, settings: RedisSettings, info_period_us: int) -> int:
        """Return the next time at which the Sentinel's timer has work to do for this process.

        The timer skips the process until then to save CPU time. An arriving message can make it due
        earlier.
        """
        if self.disconnected:
            return max(now, self.last_reconn + PING_PERIOD_US) if self.s_down else now
        if self.s_down and not self.act_ping:
            return now
        down_after_us = settings.down_after_us
        period = down_after_us if down_after_us < PING_PERIOD_US else PING_PERIOD_US
        due = self.last_publish + PUBLISH_PERIOD_US
        if (pinged := self.last_pong + period) < due:
            due = _sooner(due, pinged, self.last_ping + period // 2)
        if self.subscription is not None:
            if (informed := self.info_at + info_period_us) < due:
                due = _sooner(due, informed, self.info_asked + PING_PERIOD_US)
            if (silent := self.published_at + SUBSCRIBER_SILENCE_US) < due:
                due = _sooner(due, silent, self.subscription.conn_time + MIN_RECONNECT_US)
        if self.act_ping:
            if (half := self.act_ping + down_after_us // 2) < due:
                due = _sooner(due, half, self.commands.conn_time + MIN_RECONNECT_US)
            if not self.s_down and self.act_ping + down_after_us < due:
                return self.act_ping + down_after_us
        return due


def _sooner(due: int, first: int, second: int) -> int:
    """Return the later of the times `first` and `second`, but at most `due`.

    The caller guarantees that `first` is before `due`.
    """
    if second >= due:
        return due
    return first if first > second else second
