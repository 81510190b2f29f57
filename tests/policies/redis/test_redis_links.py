"""When a Sentinel gives a connection up, and dials it anew, as it was seen on the wire: five Redis
7.0.15 with Sentinels in network namespaces, Linux 6.18, a cut of 20 s.

There one Sentinel's connections to a cut-off Redis were tried (seconds from the cut): the command
link from 3.5 on, and anew from 18.6; the subscription from 6.1 on; a Sentinel's link to another from
3.1, anew from 18.2. (When a dial's SYN is repeated, tests/simulation has.)
"""

from capray.policies.redis.node_connections import MIN_RECONNECT_US, connection_name
from capray.policies.redis.sentinel_watched_process import Watched
from capray.policies.redis.settings import RedisSettings
from capray.replica import CONNECT, Replica
from capray.replica.random_streams import Stream
from capray.replica.replica import SEND_ON

S = 1_000_000
TICK = 50_000
SETTINGS = RedisSettings(down_after_us=5 * S, quorum=3)


class Node:
    """A node whose peer 1 answers no more from second 0 on."""

    def __init__(self, sentinel: bool = False) -> None:
        self.owner = Replica(0, 2, None, Stream(0, "test"))
        self.owner.now = self.cut = 100 * S
        self.watched = Watched(1, sentinel, self.owner)
        self.watched.published_at = self.owner.now
        self.watched.ping(self.owner.now)
        self.watched.pong(self.owner.now, 0)
        self.watched.last_ping = self.owner.now
        self.watched.act_ping = self.owner.now + S // 2  # sent half a second later, and lost
        self.dials: dict[str, list[float]] = {}  # by connection, seconds from the cut

    def run(self, seconds: float) -> None:
        """The Sentinel's timer, to so many seconds after the cut."""
        while self.owner.now < self.cut + seconds * S:
            self.owner.now += TICK
            self.watched.reconnect(self.owner.now)
            self.watched.check_links(self.owner.now, SETTINGS.down_after_us)
            for effect in self.owner.effects:
                if effect[0] == CONNECT:
                    at = round((self.owner.now - self.cut) / S, 1)
                    self.dials.setdefault(effect[2], []).append(at)
            self.owner.effects.clear()

    def sent(self) -> list[str]:
        return [type(effect[2]).__name__ for effect in self.owner.effects if effect[0] == SEND_ON]


def test_an_unresponsive_command_link_reconnects_at_half_of_down_after_and_15_s_later() -> None:
    node = Node(sentinel=True)
    node.run(21)
    assert node.dials == {"sentinel of 0": [3.1, 18.2]}


def test_a_subscription_is_closed_after_six_seconds_of_silence() -> None:
    node = Node()
    node.run(17)
    assert node.dials == {"commands of 0": [3.1], "hellos of 0": [6.1]}


def test_command_and_pubsub_links_open_independently_and_send_ping_or_subscribe_first() -> None:
    node = Node()
    node.run(7)
    node.watched.connected(connection_name("hellos", 0), node.owner.now)
    assert node.watched.dialling and node.sent() == ["Subscribe"]
    node.watched.connected(connection_name("commands", 0), node.owner.now)
    assert not node.watched.dialling and node.sent() == ["Subscribe", "Ping"]


def test_a_link_younger_than_fifteen_seconds_is_not_closed_for_silence() -> None:
    node = Node(sentinel=True)
    node.watched.commands.conn_time = node.cut - MIN_RECONNECT_US + 10 * S  # five seconds old
    node.run(9.9)
    assert node.dials == {}
    node.run(10.2)
    assert node.dials
