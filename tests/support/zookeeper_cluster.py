"""Build small ZooKeeper ensembles over a fake link, and inspect their state."""

from typing import Any

from capray.policies.zookeeper.replica import ZooKeeper
from capray.policies.zookeeper.settings import ZooKeeperSettings
from capray.policies.zookeeper.zab_election import VOTES
from capray.policies.zookeeper.zab_log import Database
from capray.policies.zookeeper.zab_messages import (
    CREATE_SESSION,
    LOOKING,
    SET,
    Ack,
    AckEpoch,
    FollowerInfo,
    Forward,
    Notification,
    Proposal,
    make_zxid,
)
from capray.replica import SEND, SEND_ALL, SEND_ON
from capray.replica.random_streams import Stream
from capray.replica.testing import FakeLink


def drain_messages(
    server: ZooKeeper, kind: type[Any] | tuple[type[Any], ...]
) -> list[tuple[int, Any]]:
    """Remove all pending effects, and return (destination, message) for messages of type `kind`."""
    return [
        (effect[1], effect[2])
        for effect in drain_effects(server)
        if effect[0] == SEND and isinstance(effect[2], kind)
    ]


def elected_leader(nodes: int = 5) -> ZooKeeper:
    """Return node 0 as the elected leader, after followers 1 and 2 have acknowledged epoch 1.

    No server has acknowledged NEWLEADER yet.
    """
    server = standalone_server(nodes)
    server.on_start()
    server.elected(0)
    for src in (1, 2):
        server.on_message(src, FollowerInfo(0))
    for src in (1, 2):
        server.on_message(src, AckEpoch(1, 0, 0))
    return server


def broadcasting_leader(nodes: int = 5) -> ZooKeeper:
    """Return node 0 as the leader of a synchronized quorum. The tests' client has session 1."""
    server = elected_leader(nodes)
    for src in (0, 1, 2):
        server.on_message(src, Ack(make_zxid(1)))
    server.on_message(1, Forward(1, CREATE_SESSION, "", None, 0))
    for src in (0, 1, 2):
        server.on_message(src, Ack(make_zxid(1, 1)))
    drain_effects(server)
    return server


SECOND = 1_000_000


def ensemble(
    nodes: int = 3, policy: type[ZooKeeper] = ZooKeeper, sync_us: int = 100, **settings: Any
) -> FakeLink:
    """Return an ensemble that has run for 1 s and whose clients are connected.

    The last node is the leader, and the ticks are counted from 0.2 s.
    """
    settings.setdefault("tick_phase_us", 0)
    settings.setdefault("leader_port_us", 0)
    link = FakeLink(policy, nodes, ZooKeeperSettings(**settings), sync_us=sync_us)
    link.run(SECOND)
    return link


def standalone_server(nodes: int = 3, node: int = 0, **settings: Any) -> ZooKeeper:
    """Return one server without a network, so that a test can call its handlers directly."""
    return ZooKeeper(
        node,
        nodes,
        ZooKeeperSettings(**{"leader_port_us": 0, **settings}),
        Stream(0, "replica", node),
    )


def drain_effects(server: ZooKeeper) -> list[tuple[Any, ...]]:
    """Remove and return the server's pending effects, with every message as a plain `SEND`.

    A message to several peers becomes one `SEND` for each, and connection names are dropped.
    """
    effects, server.effects = server.effects, []
    normalized = [(SEND, *effect[1:3]) if effect[0] == SEND_ON else effect for effect in effects]
    return [
        each
        for effect in normalized
        for each in (
            [(SEND, dst, effect[2]) for dst in effect[1]] if effect[0] == SEND_ALL else [effect]
        )
    ]


def looking_server(nodes: int = 3) -> ZooKeeper:
    """Return server 0 in the state LOOKING, connected to all other servers."""
    server = standalone_server(nodes)
    server.on_start()
    for peer in range(1, nodes):
        server.on_connected(peer, VOTES)
    return server


def vote(
    server: ZooKeeper,
    src: int,
    leader: int,
    zxid: int = 0,
    epoch: int = 0,
    round_: int = 1,
    state: int = LOOKING,
) -> None:
    """Deliver to `server` an election notification in which `src` votes for `leader`."""
    server.on_message(src, Notification(leader, zxid, epoch, round_, state))


def make_proposals(*zxids: tuple[int, int]) -> list[Proposal]:
    """Return one proposal for each zxid, which is given as (epoch, counter)."""
    return [Proposal(make_zxid(e, c), 0, 0, SET, "k", f"{e}.{c}", 1) for e, c in zxids]


def database(log: list[Proposal], keep: int = 500, on_disk: bool = False) -> Database:
    """Return a ZooKeeper database whose transaction log is `log`."""
    db = Database(keep, lambda *_: None, lambda *_: None, on_disk)
    db.log = log
    return db
