"""Build small ZooKeeper ensembles over a fake link, and inspect their state."""

from __future__ import annotations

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


def said(server: ZooKeeper, kind: type[Any] | tuple[type[Any], ...]) -> list[tuple[int, Any]]:
    """The messages of one kind, or of several, that it has sent since it was last asked, and to
    whom."""
    return [
        (effect[1], effect[2])
        for effect in taken(server)
        if effect[0] == SEND and isinstance(effect[2], kind)
    ]


def leading(nodes: int = 5) -> ZooKeeper:
    """Node 0, elected, whose followers 1 and 2 have acknowledged epoch 1; nobody has acknowledged
    NEWLEADER."""
    server = alone(nodes)
    server.on_start()
    server.elected(0)
    for src in (1, 2):
        server.on_message(src, FollowerInfo(0))
    for src in (1, 2):
        server.on_message(src, AckEpoch(1, 0, 0))
    return server


def broadcasting(nodes: int = 5) -> ZooKeeper:
    """The same, when a quorum is in step; the tests' client has session 1."""
    server = leading(nodes)
    for src in (0, 1, 2):
        server.on_message(src, Ack(make_zxid(1)))
    server.on_message(1, Forward(1, CREATE_SESSION, "", None, 0))
    for src in (0, 1, 2):
        server.on_message(src, Ack(make_zxid(1, 1)))
    taken(server)
    return server


SECOND = 1_000_000


def ensemble(
    nodes: int = 3, policy: type[ZooKeeper] = ZooKeeper, sync_us: int = 100, **given_settings: Any
) -> FakeLink:
    """An ensemble that has elected its leader (the last node) and whose clients are connected; 1 s
    old, its ticks counted from 0.2 s on."""
    given_settings.setdefault("tick_phase_us", 0)
    given_settings.setdefault("leader_port_us", 0)
    link = FakeLink(policy, nodes, ZooKeeperSettings(**given_settings), sync_us=sync_us)
    link.run(SECOND)
    return link


def alone(nodes: int = 3, node: int = 0, **settings: Any) -> ZooKeeper:
    """One server without a network: its handlers are called by hand."""
    return ZooKeeper(
        node,
        nodes,
        ZooKeeperSettings(**{"leader_port_us": 0, **settings}),
        Stream(0, "replica", node),
    )


def taken(server: ZooKeeper) -> list[tuple[Any, ...]]:
    """What it has recorded since it was last asked; a message to several as one to each, and one on
    a connection with a name as any other."""
    effects, server.effects = server.effects, []
    plain = [(SEND, *effect[1:3]) if effect[0] == SEND_ON else effect for effect in effects]
    return [
        each
        for effect in plain
        for each in (
            [(SEND, dst, effect[2]) for dst in effect[1]] if effect[0] == SEND_ALL else [effect]
        )
    ]


def looking(nodes: int = 3) -> ZooKeeper:
    """Server 0, which looks for a leader, and reaches all others."""
    server = alone(nodes)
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
    server.on_message(src, Notification(leader, zxid, epoch, round_, state))


def history(*zxids: tuple[int, int]) -> list[Proposal]:
    return [Proposal(make_zxid(e, c), 0, 0, SET, "k", f"{e}.{c}", 1) for e, c in zxids]


def database(log: list[Proposal], keep: int = 500, on_disk: bool = False) -> Database:
    db = Database(keep, lambda *_: None, lambda *_: None, on_disk)
    db.log = log
    return db
