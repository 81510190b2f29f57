"""ZooKeeper: each test a sentence of its guides, its source or ATC 2010 (quoted), or of DSN 2011
(in our words), told over the fake link; at the end the measured runs, on the engine, and the broken
variants."""

import gzip
import json
from typing import Any

import pytest
from broken.zookeeper import AckBeforeDisk, HalfIsEnough, HistoryIgnored, TruncationForgotten
from hypothesis import given
from hypothesis import strategies as st
from support.contention import contended
from support.extended import extended
from support.recordings import REAL_SERVERS
from support.zookeeper_cluster import (
    SECOND,
    database,
    drain_effects,
    ensemble,
    looking_server,
    make_proposals,
    standalone_server,
    vote,
)

from capray.errors import InputError
from capray.measures.inputs.phases import is_ok
from capray.policies.zookeeper.replica import ZooKeeper
from capray.policies.zookeeper.settings import ZooKeeperSettings
from capray.policies.zookeeper.zab_election import VOTES
from capray.policies.zookeeper.zab_messages import (
    FOLLOWING,
    LEADING,
    LOOKING,
    AckEpoch,
    Diff,
    FollowerInfo,
    Snap,
    Trunc,
    is_majority_mask,
    make_zxid,
)
from capray.record.record import Record
from capray.replica import CLOSE, CONNECT, SEND, SET_TIMER
from capray.replica.tcp import grain_us
from capray.replica.testing import FakeLink
from capray.scenario.faults import Fault
from capray.scenario.scenario import Scenario
from capray.scenario.workload import Workload
from capray.simulation.trial import simulate


# ---- election ------------------------------------------------------------------------------------
def test_startup_runs_election_discovery_and_synchronization_in_about_200_ms() -> None:
    """DSN 2011, section IV: discovery, synchronization, broadcast; Leader.java: FOLLOWERINFO,
    LEADERINFO, ACKEPOCH, DIFF, NEWLEADER, UPTODATE."""
    link = FakeLink(ZooKeeper, 3, settings=ZooKeeperSettings(leader_port_us=0))
    link.run(205_000)
    assert [line for line in link.log if " Notification" not in line and "votes" not in line] == [
        "    0.000ms 0 becomes looking",
        "    0.000ms 1 becomes looking",
        "    0.000ms 2 becomes looking",
        "  200.750ms 0 becomes follower",
        "  200.750ms 1 becomes follower",
        "  201.000ms 0 -> 2 FollowerInfo(accepted=0)",
        "  201.000ms 1 -> 2 FollowerInfo(accepted=0)",
        "  201.250ms 2 -> 1 LeaderInfo(epoch=1)",
        "  201.350ms 2 -> 0 LeaderInfo(epoch=1)",
        "  201.600ms 1 -> 2 AckEpoch(epoch=1, current=0, zxid=0)",
        "  201.700ms 0 -> 2 AckEpoch(epoch=1, current=0, zxid=0)",
        "  201.700ms 2 -> 2 Ack(zxid=4294967296)",
        "  201.950ms 2 -> 0 Diff(epoch=1, missing=())",
        "  201.950ms 2 -> 0 NewLeader(epoch=1, ensemble=7)",
        "  201.950ms 2 -> 1 Diff(epoch=1, missing=())",
        "  201.950ms 2 -> 1 NewLeader(epoch=1, ensemble=7)",
        "  202.300ms 0 -> 2 Ack(zxid=4294967296)",
        "  202.300ms 2 becomes leader",
        "  202.300ms 1 -> 2 Ack(zxid=4294967296)",
        "  202.550ms 2 -> 0 UpToDate(epoch=1)",
        "  202.550ms 2 -> 1 UpToDate(epoch=1)",
    ]


@pytest.mark.parametrize(
    ("ours", "theirs", "changes"),
    [
        ((0, 0, 0), (0, 0, 1), True),  # (epoch, zxid, server): the larger id
        ((0, 5, 0), (0, 4, 2), False),  # before it the longer history
        ((0, 5, 0), (1, 4, 2), True),  # before that the newer epoch
        ((2, 5, 0), (1, 9, 2), False),
    ],
)
def test_votes_are_compared_by_epoch_then_zxid_then_server(
    ours: tuple[int, int, int], theirs: tuple[int, int, int], changes: bool
) -> None:
    """totalOrderPredicate: "New epoch is higher"; "New epoch is the same as current epoch, but new
    zxid is higher"; "New epoch is the same as current epoch, new zxid is the same as current zxid,
    but server id is higher"."""
    server = standalone_server(5)
    server.current = ours[0]
    server.db.floor = ours[1]
    server.on_start()
    vote(server, theirs[2], theirs[2], theirs[1], theirs[0])
    assert (server.election.vote.leader == theirs[2]) is changes


def test_a_quorum_of_votes_starts_the_finalize_wait_and_a_better_vote_cancels_the_wait() -> None:
    """FastLeaderElection: "Verify if there is any change in the proposed leader", for finalizeWait
    = 200 ms after each notification."""
    server = standalone_server(5)
    server.on_start()
    drain_effects(server)
    vote(server, 1, 1)
    assert not server.election.finalizing
    vote(server, 2, 1)
    assert server.election.finalizing and (
        SET_TIMER,
        (server.election.on_timer,),
        200_000,
    ) in drain_effects(server)
    vote(server, 3, 3)
    assert not server.election.finalizing and server.election.vote.leader == 3
    vote(server, 1, 3)
    vote(server, 2, 3)
    server.election.on_timer()
    assert server.state == FOLLOWING and server.learner is not None and server.learner.leader == 3


def test_votes_are_sent_again_after_a_pause_that_doubles_from_200_ms_to_60_s() -> None:
    """FastLeaderElection: minNotificationInterval = finalizeWait, maxNotificationInterval = 60000,
    "Exponential backoff"."""
    server = looking_server()
    pauses, sent = [], []
    for _ in range(12):
        effects = drain_effects(server)
        again = (SET_TIMER, (server.election.on_timer,))
        pauses += [effect[2] // 1000 for effect in effects if effect[:2] == again]
        sent.append(sum(effect[0] == SEND for effect in effects))
        server.election.on_timer()
    assert pauses == [200, 400, 800, 1600, 3200, 6400, 12800, 25600, 51200, 60000, 60000, 60000]
    assert sent == [2] * 12


def test_a_looking_server_joins_an_ensemble_only_after_hearing_from_the_leader() -> None:
    """checkLeader: "If I'm not the leader and I haven't received a message from leader stating that
    it is leading, then predicate is false"."""
    server = standalone_server(5)
    server.on_start()
    vote(server, 1, 4, 9, 3, 7, FOLLOWING)
    vote(server, 2, 4, 9, 3, 7, FOLLOWING)
    vote(server, 3, 4, 9, 3, 7, FOLLOWING)
    assert server.state == LOOKING
    vote(server, 4, 4, 8, 3, 7, LEADING)  # its zxid may differ (ZOOKEEPER-1732)
    assert server.state == FOLLOWING and server.election.round == 7


def test_a_restarted_server_rejoins_without_an_election() -> None:
    link = ensemble()
    link.wait(link.request(0, "write", "x", "a"))
    link.crash(0)
    link.run_for(3 * SECOND)
    link.wait(link.request(1, "write", "x", "b"))
    link.restart(0)
    link.run_for(SECOND)
    assert [node for _, node, name in link.role_changes if name == "leader"] == [2]
    assert link.values("x") == ["b"] * 3
    assert link.wait(link.request(0, "read", "x")).result == "b"


def test_the_last_vote_is_sent_again_on_a_new_connection() -> None:
    """QuorumCnxManager.SendWorker: "send the lastMessage to ensure that the last message was
    received by the peer"."""
    server = looking_server()
    drain_effects(server)
    server.on_disconnected(1, VOTES)  # was up: dialled at once
    server.on_disconnected(1, VOTES)  # refused: not again before the next notification
    server.channels.tell(2, server.election.vote)
    effects = [
        effect[:2] for effect in drain_effects(server) if effect[0] in (SEND, CONNECT, CLOSE)
    ]
    assert effects == [(CONNECT, 1), (SEND, 2)]
    server.on_connected(1, VOTES)
    assert [effect[:2] for effect in drain_effects(server) if effect[0] in (SEND, CONNECT)] == [
        (SEND, 1)
    ]


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize(
    ("cut_s", "least", "most"), [(20, 2.9, 4.6), extended(30, 6.5, 8.2), extended(60, 4.6, 4.9)]
)
def test_an_isolated_server_rejoins_when_tcp_retransmits_its_vote(
    cut_s: int, least: float, most: float
) -> None:
    """As five servers 3.8.0 were: TCP sends again what it sent into the cut, after pauses that
    double, and the votes' connection outlives the cut."""
    cut = {"kind": "partition", "shape": "4|0,1,2,3", "at": "20s", "for": f"{cut_s}s"}
    heal, back = (20 + cut_s) * SECOND, []
    load = {"workload": {"rate": 10, "keys": 3}, "duration": f"{20 + cut_s + 12}s"}
    for seed in range(3):
        record = simulate(
            contended({"policy": "zookeeper", "nodes": 5, "faults": [cut], **load}), seed
        )
        own = [op for op in record.history if op.node == 4 and op.invoke >= heal and is_ok(op)]
        back.append((min(op.complete or 0 for op in own) - heal) / SECOND)
    # The kernel's timer wheel rounds a pause of 26 s up by 0 to 2 s, depending on the host's uptime.
    spread = grain_us(26 * SECOND) / 2 / SECOND
    assert least - spread <= sorted(back)[1] <= most + spread


# ---- discovery and synchronisation ---------------------------------------------------------------
def test_a_new_epoch_is_above_every_epoch_that_a_quorum_has_accepted() -> None:
    """DSN 2011, phase 1: the epoch e' that a prospective leader proposes is later than any e that a
    quorum of followers sent it in CEPOCH(e)."""
    server = standalone_server()
    server.accepted = 4
    server.elected(0)
    server.on_message(1, FollowerInfo(7))
    assert server.accepted == 8 and ("accepted", 8) in [
        effect[1] for effect in drain_effects(server)
    ]


def test_a_follower_ahead_of_the_leader_is_disconnected() -> None:
    """Leader.waitForEpochAck: "Follower is ahead of the leader"."""
    server = standalone_server(5)
    server.current = 3
    server.db.floor = make_zxid(3, 5)
    server.elected(0)
    for src in (1, 2):
        server.on_message(src, FollowerInfo(3))
    server.on_message(1, AckEpoch(4, 3, make_zxid(3, 6)))
    server.on_message(2, AckEpoch(4, 2, make_zxid(2, 9)))
    assert server.leader is not None and list(server.leader.learners) == [2]
    assert (CLOSE, 1) in drain_effects(server)


def test_the_accepted_epoch_survives_a_host_crash_and_is_not_reused() -> None:
    """DSN 2011, phase 1: a follower whose f.p is below e' makes it e' and acknowledges
    NEWEPOCH(e'); f.p is in stable storage."""
    link = ensemble()
    link.crash(2)
    link.run_for(2 * SECOND)
    assert [link.replica(node).accepted for node in (0, 1)] == [2, 2]
    for node in (0, 1):
        link.crash(node, host=True)
    for node in (0, 1):
        link.restart(node)
    assert [link.replica(node).accepted for node in (0, 1)] == [2, 2]
    link.run_for(2 * SECOND)
    assert [link.replica(node).current for node in (0, 1)] == [3, 3]


@pytest.mark.parametrize(
    ("leader", "peer", "plan"),
    [
        # "Peer and learnerMaster is already sync, send empty diff"
        ([(1, 1), (1, 2)], (1, 2), "Diff 0"),
        ([(1, 1), (1, 2)], (1, 1), "Diff 1"),  # "Follower is within committedLog range"
        # "Follower has txn that we haven't seen": of the leader's last epoch
        ([(1, 1), (1, 2)], (1, 3), "Trunc 1.2 0"),
        # "We cannot send TRUNC that cross epoch boundary"
        ([(1, 1), (1, 2), (2, 1)], (1, 3), "Snap"),
        ([(1, 1), (1, 3), (2, 1)], (1, 2), "Trunc 1.1 2"),
        # "Send diff and fall through if zxid is of a new-epoch"
        ([(1, 1), (2, 1)], (2, 0), "Diff 1"),
        ([(1, 1), (1, 2)], (0, 0), "Snap"),  # nothing at all: before the log's first
        ([], (0, 0), "Diff 0"),
    ],
)
def test_the_leader_chooses_diff_trunc_or_snap_from_the_learners_last_zxid(
    leader: list[tuple[int, int]], peer: tuple[int, int], plan: str
) -> None:
    """LearnerHandler.syncFollower, its cases in their order."""
    log = make_proposals(*leader)
    got = database(log).sync_plan(9, make_zxid(*peer), len(log))
    shown = {
        Diff: lambda: f"Diff {len(got.missing)}",  # type: ignore[union-attr]
        Trunc: lambda: f"Trunc {got.zxid >> 32}.{got.zxid & 0xFFFFFFFF} {len(got.missing)}",  # type: ignore[union-attr]
        Snap: lambda: "Snap",
    }[type(got)]()
    assert shown == plan


@pytest.mark.parametrize(
    ("on_disk", "restarted", "plan"),
    [(True, False, Diff), (True, True, Snap), (False, False, Snap)],
)
def test_a_learner_far_behind_gets_a_diff_only_from_the_newest_transaction_log(
    on_disk: bool, restarted: bool, plan: type[Any]
) -> None:
    """LearnerHandler.syncFollower: "Use txnlog and committedLog to sync"; a process's own file is
    not counted against snapshotSizeFactor, one before it is too large. (A real server 3.8.0 that
    was away for 60 s, and 1783 transactions, got DIFF.)"""
    leader = database([], 500, on_disk)
    if restarted:
        leader.recover(make_proposals(*((1, i) for i in range(1, 1001))))
    for txn in make_proposals(*((1, i) for i in range(len(leader.log) + 1, 2001))):
        leader.append(txn)
    leader.commit_up_to(2000)
    assert type(leader.sync_plan(1, make_zxid(1, 300), leader.done)) is plan
    near = leader.sync_plan(1, make_zxid(1, 1600), leader.done)
    assert isinstance(near, Diff) and len(near.missing) == 400


@given(
    common=st.integers(0, 8),
    leader_more=st.integers(0, 12),
    peer_more=st.integers(0, 4),
    jump=st.booleans(),
    keep=st.integers(1, 10),
    on_disk=st.booleans(),
)
def test_after_diff_trunc_or_snap_the_learner_has_the_leaders_tree(
    common: int, leader_more: int, peer_more: int, jump: bool, keep: int, on_disk: bool
) -> None:
    """DSN 2011, phase 2: a follower accepts all transactions of the initial history: whatever it
    had, its tree is then the leader's (property, against replaying the whole log)."""
    shared = [(1, count + 1) for count in range(common)]
    epoch, first = (2, 1) if jump else (1, common + 1)
    log = make_proposals(*shared, *[(epoch, first + i) for i in range(leader_more)])
    leader = database(log, keep, on_disk)
    own = database(
        make_proposals(
            *shared,
            *[(1, common + 1 + i) for i in range(peer_more if jump or not leader_more else 0)],
        ),
        keep,
    )
    plan = leader.sync_plan(3, own.last_zxid(), len(log))
    if isinstance(plan, Snap):
        own.replace(plan)
    else:
        if isinstance(plan, Trunc):
            own.truncate(plan.zxid)
        for txn in plan.missing:
            own.append(txn)
    own.commit_up_to(len(own.log))
    leader.commit_up_to(len(leader.log))
    assert own.tree == leader.tree and own.last_zxid() == leader.last_zxid()


def test_an_isolated_leaders_uncommitted_proposal_is_dropped_and_never_visible() -> None:
    """DSN 2011, total order and agreement: a proposal without a quorum is abandoned with its epoch."""
    link = ensemble()
    link.cut([[2], [0, 1]])
    lost = link.request(2, "write", "x", "lost")
    link.run_for(13 * SECOND)
    assert link.replies[lost].outcome == "info"
    link.wait(link.request(0, "write", "x", "kept"))
    link.heal()
    link.run_for(8 * SECOND)
    assert link.values("x") == ["kept"] * 3 and link.replica(2).state == FOLLOWING
    assert "lost" not in [version.value for version in link.versions]
    link.crash(2, host=True)
    link.restart(2)
    assert (
        "lost" not in [txn.value for txn in link.replica(2).db.log]
        and link.replica(2).peek("x") == "kept"
    )


def test_a_crashed_leaders_unreplicated_proposal_is_truncated_durably() -> None:
    """Learner.syncWithLeader, TRUNC: "we need to truncate the log to the lastzxid of the leader"."""
    link = ensemble()
    link.cut([[2], [0, 1]], mode="drop")
    link.request(2, "write", "x", "lost")
    link.run_for(SECOND)
    link.crash(2)
    link.heal()
    link.run_for(SECOND)
    link.restart(2)
    assert [txn.value for txn in link.replica(2).db.log][-1] == "lost"
    link.run_for(SECOND)
    assert any(" -> 2 Trunc(" in line for line in link.log) and link.replica(2).serving
    link.crash(2, host=True)
    link.restart(2)
    assert "lost" not in [txn.value for txn in link.replica(2).db.log]


def test_a_joining_learner_receives_outstanding_proposals_and_counts_towards_quorum() -> None:
    """startForwarding: "Queue up any outstanding requests enabling the receipt of new requests"."""
    link = ensemble(3, sync_us=30_000)
    link.crash(0)
    link.run_for(SECOND)
    link.restart(0)
    writes = []
    while not link.replica(0).serving:
        writes.append(link.request(2, "write", "x", len(writes)))
        link.run_for(5_000)
    # outstanding, and sent to 0 before it served
    assert [write for write in writes if write not in link.replies]
    link.crash(1)
    link.run_for(SECOND)
    assert all(link.replies[write].outcome == "ok" for write in writes)
    assert [name for _, node, name in link.role_changes if node == 0] == [
        "looking",
        "follower",
        "looking",
        "follower",
    ]


# ---- broadcast -----------------------------------------------------------------------------------
def test_a_write_at_a_follower_is_forwarded_proposed_committed_and_then_acknowledged() -> None:
    """ATC 2010, 4.2: "All requests that update ZooKeeper state are forwarded to the leader"; "The
    server that receives the client request responds to the client when it delivers the
    corresponding state change. Zab uses by default simple majority quorums to decide on a
    proposal"."""
    link = ensemble()
    start = len(link.log)
    link.wait(link.request(0, "write", "x", "a"))
    assert link.log[start:] == [
        " 1000.000ms client -> 0 #1 write(x='a')",
        " 1000.250ms 0 -> 2 Forward(id=1, op=0, key='x', value='a', session=4294967302)",
        " 1000.350ms 2 -> 2 Ack(zxid=4294967303)",
        " 1000.500ms 2 -> 0 Proposal(zxid=4294967303, node=0, id=1, op=0, key='x', value='a', session=4294967302)",
        " 1000.500ms 2 -> 1 Proposal(zxid=4294967303, node=0, id=1, op=0, key='x', value='a', session=4294967302)",
        " 1000.850ms 0 -> 2 Ack(zxid=4294967303)",
        " 1000.850ms 1 -> 2 Ack(zxid=4294967303)",
        " 1001.100ms 2 -> 0 Commit(zxid=4294967303)",
        " 1001.100ms 0 -> client #1 ok",
    ]


def test_a_write_is_acknowledged_only_after_a_quorum_has_synced_the_proposal() -> None:
    """ATC 2010, 4: "we force writes to be on the disk media before they are applied to the
    in-memory database"; so a crash of every host loses nothing acknowledged."""
    link = ensemble(sync_us=20_000)
    write = link.request(2, "write", "x", "a")
    link.run_for(20_000)
    assert write not in link.replies  # the leader's own disk alone is no quorum
    assert link.wait(write).outcome == "ok"
    for node in range(3):
        link.crash(node, host=True)
    link.restart(0)
    link.restart(1)
    link.run_for(2 * SECOND)
    assert link.values("x")[:2] == ["a", "a"]


def test_every_server_applies_the_same_writes_in_the_same_order() -> None:
    """DSN 2011, total order: if some process delivers a before b, then any process that delivers b
    must also deliver a, and deliver a before b."""
    link = ensemble(5)
    for number in range(100):
        link.request(number % 5, "write", f"k{number % 3}", number)
        link.run_for(300)
    link.run_for(SECOND)
    applied = [[(v.order, v.value) for v in link.versions if v.node == node] for node in range(5)]
    assert (
        len(applied[0]) == 100
        and applied[0] == sorted(applied[0])
        and all(one == applied[0] for one in applied)
    )


def test_writes_succeed_with_a_minority_of_servers_crashed_but_not_with_a_majority() -> None:
    link = ensemble(5)
    link.crash(0)
    link.crash(1)
    assert link.wait(link.request(2, "write", "x", "a")).outcome == "ok"
    link.crash(2)
    write = link.request(4, "write", "x", "b")
    link.run_for(3 * SECOND)
    assert link.replies[write].outcome == "info"  # the leader stepped down at its next tick
    assert link.replies[write].at < 4 * SECOND
    link.restart(0)
    link.run_for(2 * SECOND)
    assert link.wait(link.request(3, "read", "x")).result in ("a", "b")


@pytest.mark.parametrize("nodes", [1, 2, 4])
def test_ensembles_of_various_sizes_serve_reads_and_writes(nodes: int) -> None:
    link = ensemble(nodes)
    assert link.wait(link.request(0, "write", "x", "a")).outcome == "ok"
    assert link.wait(link.request(0, "read", "x")).result == "a"
    assert [is_majority_mask((1 << voters) - 1, nodes) for voters in range(nodes + 1)] == [
        voters > nodes / 2 for voters in range(nodes + 1)
    ]


# ---- silence -------------------------------------------------------------------------------------
def test_a_minority_follower_serves_stale_reads_until_sync_limit_expires() -> None:
    """Administrator's Guide, syncLimit: "If followers fall too far behind a leader, they will be
    dropped"; tests/data/README.md: 10.0 s."""
    link = ensemble(5)
    link.wait(link.request(0, "write", "x", "old"))
    link.run_for(SECOND // 100)
    cut = link.now
    link.cut([[0, 1], [2, 3, 4]])
    assert link.wait(link.request(4, "write", "x", "new")).outcome == "ok"
    link.run(cut + 9_900_000)
    assert link.wait(link.request(0, "read", "x")).result == "old"
    link.run(cut + 10_100_000)
    refused = link.request(0, "read", "x")
    assert link.replies[refused].outcome == "fail" and link.replies[refused].error == "not serving"
    # no election among those who have their leader
    assert [node for _, node, name in link.role_changes if name == "leader"] == [4]
    link.heal()
    link.run_for(2 * SECOND)
    assert link.wait(link.request(0, "read", "x")).result == "new"


def test_a_minority_leader_steps_down_and_is_replaced_after_sync_limit() -> None:
    """Leader.lead: "Lost quorum of last committed and/or last proposed", looked at once a tick."""
    link = ensemble(5)
    link.run(3 * SECOND)
    cut = link.now
    link.cut([[4, 0], [1, 2, 3]])
    stuck = [link.request(node, "write", "x", f"w{node}") for node in (4, 0, 1)]
    link.run_for(20 * SECOND)
    changes = [(at - cut, node, name) for at, node, name in link.role_changes if at > cut]
    down = next(at for at, node, name in changes if (node, name) == (4, "looking"))
    elected = next(at for at, node, name in changes if name == "leader")
    assert 10 * SECOND < down <= 12 * SECOND
    assert 9 * SECOND < elected < 10_500_000 and link.roles[3] == "leader"
    assert [link.replies[request].outcome for request in stuck] == ["info"] * 3
    assert link.wait(link.request(1, "write", "x", "after")).outcome == "ok"


def test_a_partition_shorter_than_sync_limit_delays_writes_but_causes_no_election() -> None:
    """tests/data/README.md, ZooKeeper: writes stall meanwhile, and land after heal."""
    link = ensemble(5)
    link.cut([[4, 0], [1, 2, 3]])
    writes = [link.request(node, "write", f"k{node}", f"w{node}") for node in range(5)]
    link.run_for(8 * SECOND)
    assert not [write for write in writes if write in link.replies]
    link.heal()
    link.run_for(SECOND)
    assert all(link.replies[write].outcome == "ok" for write in writes)
    assert len([1 for _, _, name in link.role_changes if name == "leader"]) == 1


def test_a_learner_that_answers_pings_but_acknowledges_nothing_is_dropped() -> None:
    """LearnerHandler.ping: "Closing connection to peer due to transaction timeout"
    (SyncLimitCheck)."""
    leader = standalone_server(3, 2)
    leader.elected(2)
    assert leader.leader is not None
    leader.on_message(0, FollowerInfo(0))
    handler = leader.leader.learners[0]
    handler.stage = 4
    handler.sent(make_zxid(1, 1), leader.leader.beat)
    for _ in range(9):
        leader.leader.heard(0)
        leader.leader.on_tick_timer()
        assert 0 in leader.leader.learners
    leader.leader.heard(0)
    leader.leader.on_tick_timer()
    assert 0 not in leader.leader.learners


@pytest.mark.parametrize("jump_us", [-30 * SECOND, 30 * SECOND])
def test_clock_skew_causes_no_election_or_session_expiry(jump_us: int) -> None:
    """Time.currentElapsedTime: "uses elapsed time from an arbitrary epoch more like
    System.nanoTime()" (ZOOKEEPER-1366)."""
    link = ensemble(3)
    link.run(10_202_000)  # just before the leader looks at its learners' sockets
    for node in (0, 2):
        link.skew(node, jump_us)
    link.run_for(40 * SECOND)
    assert (
        len(link.role_changes) == 6
        and link.wait(link.request(0, "write", "x", "a")).outcome == "ok"
    )
    assert not any("op=2" in line for line in link.log)


# ---- clients -------------------------------------------------------------------------------------
def test_a_partitioned_follower_serves_local_reads_but_blocks_reads_after_sync() -> None:
    """Programmer's Guide: "ZooKeeper does not guarantee that at every instance in time, two
    different clients will have identical views"; with sync, a cut-off follower's read hangs; the
    cut-off leader's does not ask anybody."""
    for mode, at_follower in (("local", "old"), ("sync", None)):
        link = ensemble(5, read_mode=mode)
        link.wait(link.request(0, "write", "x", "old"))
        link.run_for(1000)
        link.cut([[0, 4], [1, 2, 3]])
        stuck = link.request(0, "write", "x", "new")
        read = link.request(0, "read", "x")
        link.run_for(9 * SECOND)
        assert stuck not in link.replies
        assert (link.replies[read].result if read in link.replies else None) == at_follower
        assert link.wait(link.request(4, "read", "x")).result == "old"


def test_a_read_after_sync_sees_all_previously_committed_writes() -> None:
    """Programmer's Guide: "Client B should call the sync() method from the ZooKeeper API method
    before it performs its read"; ATC 2010, 4.4: "To guarantee that a given read operation returns
    the latest updated value, a client calls sync followed by the read operation"."""
    link = ensemble(3, read_mode="sync")
    for number in range(20):
        link.wait(link.request(1, "write", "x", number))
        assert link.wait(link.request(0, "read", "x")).result == number
    write = link.request(2, "write", "x", "proposed")
    link.run_for(50)
    # processSync: behind what is outstanding
    assert link.wait(link.request(0, "read", "x")).result == "proposed"
    assert link.replies[write].outcome == "ok"


def test_on_a_shared_session_a_stuck_write_blocks_later_reads() -> None:
    """tests/data/README.md, ZooKeeper: a session is first in, first out."""
    for sessions, answered in (("split", True), ("shared", False)):
        link = ensemble(3, sessions=sessions)
        link.cut([[0], [1, 2]])
        link.request(0, "write", "x", "a", session=1)
        read = link.request(0, "read", "x", session=2)
        link.run_for(2 * SECOND)
        assert (read in link.replies) is answered
        link.heal()
        assert link.wait(read).outcome == "ok"


def test_connection_loss_leaves_a_pending_write_unknown_and_fails_a_pending_read() -> None:
    """Programmer's Guide, connectionloss: "The ZooKeeper client disconnects from a server when
    there are pending operations to that server"; FAQ: "It doesn't necessarily mean that the request
    failed"."""
    link = ensemble(3, sessions="shared")
    link.cut([[0], [1, 2]])
    write, read = link.request(0, "write", "x", "a"), link.request(0, "read", "x")
    link.run_for(11 * SECOND)
    assert [link.replies[request].outcome for request in (write, read)] == ["info", "fail"]
    assert [link.replies[request].error for request in (write, read)] == ["connection loss"] * 2


def test_requests_wait_for_the_first_connection_but_fail_fast_after_a_disconnect() -> None:
    """kazoo's start() blocks until connected; the measured clients (real_servers/index.json): "ops
    while not CONNECTED fail at once"."""
    link = FakeLink(ZooKeeper, 3)
    early = link.request(0, "write", "x", "a")
    assert 200_000 < link.wait(early).at < 600_000 and link.replies[early].outcome == "ok"
    link.crash(1)
    link.crash(2)
    link.run_for(SECOND // 10)
    late = link.request(0, "write", "x", "b")
    assert link.replies[late].outcome == "fail"


def test_a_partitioned_clients_session_expires_and_the_client_opens_a_new_session() -> None:
    """Programmer's Guide, "ZooKeeper Sessions": "Expirations happens when the cluster does not hear
    from the client within the specified session timeout period"; the client "will not be notified
    of the session expiration until/unless it is able to re-establish a connection to the cluster".
    """
    link = ensemble(3, session_timeout_us=4 * SECOND)
    before = link.replica(0).clients.live()
    link.cut([[0], [1, 2]])
    write = link.request(0, "write", "x", "a")
    link.run_for(8 * SECOND)
    assert link.wait(link.request(0, "read", "x")).outcome == "ok"  # it does not know
    assert set(before) & set(link.replica(2).db.sessions) == set()
    link.heal()
    link.run_for(10_000)
    assert link.replies[write].error == "session expired"
    link.run_for(SECOND)
    assert len(link.replica(0).clients.live()) == 2 and set(
        link.replica(0).clients.live()
    ).isdisjoint(before)
    assert link.wait(link.request(0, "write", "x", "b")).outcome == "ok"


def test_sessions_survive_the_election_of_another_leader() -> None:
    """ATC 2010, 4.4: a client reconnects with its session; a new leader gives every session a fresh
    time-out."""
    link = ensemble(3)
    before = link.replica(0).clients.live()
    link.crash(2)
    link.run_for(2 * SECOND)
    assert link.replica(0).clients.live() == before and link.roles[1] == "leader"
    assert not any("Revalidated(" in line and "False" in line for line in link.log)


@pytest.mark.parametrize(
    ("wrong", "says"),
    [
        ({"tick_time_us": 0}, "tick_time"),
        ({"sync_limit": 0}, "sync_limit"),
        ({"max_notification_us": 1000}, "max_notification"),
        ({"client_retry_max_us": 1000}, "client_retry_max"),
        ({"tick_phase_us": 2_000_000}, "tick_phase"),
    ],
)
def test_invalid_settings_are_rejected(wrong: dict[str, int], says: str) -> None:
    with pytest.raises(InputError, match=says):
        FakeLink(ZooKeeper, 3, ZooKeeperSettings(**wrong))


# ---- broken on purpose ---------------------------------------------------------------------------
def crash_all_hosts_after_a_write(policy: type[ZooKeeper]) -> Any:
    link = ensemble(3, policy)
    assert link.wait(link.request(0, "write", "x", "a")).outcome == "ok"
    for node in range(3):
        link.crash(node, host=True)
    link.restart(0)
    link.restart(1)
    link.run_for(2 * SECOND)
    return link.wait(link.request(0, "read", "x")).result


def split_into_halves(policy: type[ZooKeeper]) -> list[str]:
    link = ensemble(4, policy)
    link.cut([[0, 1], [2, 3]])
    link.run_for(13 * SECOND)
    asked = [link.request(node, "write", "x", f"w{node}") for node in (0, 3)]
    link.run_for(SECOND)
    return [link.replies[request].outcome for request in asked]


def elect_one_who_missed_a_write(policy: type[ZooKeeper]) -> Any:
    """1 leads epoch 2; 2 is in step with it, then misses a write; 0, which has it, and 2 are what
    is left."""
    link = ensemble(3, policy)
    link.crash(2)
    link.run_for(SECOND)
    link.restart(2)
    link.run_for(SECOND)
    link.cut([[2], [0, 1]])
    assert link.wait(link.request(0, "write", "x", "a")).outcome == "ok"
    for node in range(3):
        link.crash(node)
    link.heal()
    link.restart(2)
    link.restart(0)
    link.run_for(2 * SECOND)
    return link.wait(link.request(0, "read", "x")).result


def heal_a_deposed_leader(policy: type[ZooKeeper]) -> list[Any]:
    link = ensemble(3, policy)
    link.cut([[2], [0, 1]])
    link.request(2, "write", "x", "lost")
    link.run_for(13 * SECOND)
    link.wait(link.request(0, "write", "x", "kept"))
    link.heal()
    link.run_for(8 * SECOND)
    return link.values("x")


@pytest.mark.parametrize(
    ("story", "broken", "sound"),
    [
        (crash_all_hosts_after_a_write, AckBeforeDisk, "a"),
        (split_into_halves, HalfIsEnough, ["fail", "fail"]),
        (elect_one_who_missed_a_write, HistoryIgnored, "a"),
        (heal_a_deposed_leader, TruncationForgotten, ["kept", "kept", "kept"]),
    ],
)
def test_scenario_tests_distinguish_protocol_mutants_from_the_correct_policy(
    story: Any, broken: type[ZooKeeper], sound: Any
) -> None:
    assert story(ZooKeeper) == sound
    assert story(broken) != sound


# ---- on the engine -------------------------------------------------------------------------------
def run(
    shape: str,
    for_us: int,
    seed: int,
    nodes: int = 5,
    faults: tuple[Fault, ...] = (),
    policy: str = "zookeeper",
    **given_settings: Any,
) -> Record:
    cut = Fault(kind="partition", at_us=10_000_000, for_us=for_us, shape=shape)
    scenario = Scenario(
        policy=policy,
        nodes=nodes,
        link="lan",
        disk="fsync-2ms",
        settings=given_settings,
        workload=Workload(rate=20, keys=5),
        faults=faults or (cut,),
    )
    return simulate(scenario.resolved(), seed)


def share(record: Record, nodes: tuple[int, ...], f: str, since: int, until: int) -> float:
    asked = [
        o
        for o in record.history
        if not o.final and o.node in nodes and o.f == f and since <= (o.intended or 0) < until
    ]
    return sum(o.type == "ok" for o in asked) / len(asked)


@pytest.mark.extended
@pytest.mark.parametrize("variant", ["leader_cut", "follower_cut"])
def test_availability_in_a_ten_second_partition_matches_real_zookeeper(variant: str) -> None:
    entry = json.loads((REAL_SERVERS / "index.json").read_text())[f"zookeeper_{variant}_D10"]
    record = run(
        {"leader_cut": "leader-minority", "follower_cut": "majority"}[variant],
        round((entry["t_heal"] - entry["t_cut"]) * SECOND),
        3,
    )
    cut, heal = record.faults[0].at, record.faults[0].until or 0
    sides = dict(zip(("min", "maj"), record.faults[0].groups, strict=True))
    for side, nodes in sides.items():
        for letter, f in (("r", "read"), ("w", "write")):
            assert share(record, nodes, f, cut, heal) == pytest.approx(
                entry["median"][f"av_dur_{side}_{letter}"], abs=0.03
            )
    first = min(
        o.complete or 0
        for o in record.history
        if o.node in sides["maj"] and o.f == "write" and o.type == "ok" and o.invoke >= cut
    )
    assert (first - cut) / SECOND == pytest.approx(entry["median"]["failover_w"], abs=0.5)
    last = max(
        o.complete or 0
        for o in record.history
        if o.node in sides["min"] and o.f == "read" and o.type == "ok" and o.invoke < heal
    )
    assert (last - cut) / SECOND == pytest.approx(entry["median"]["min_last_ok_r"], abs=0.1)


def test_the_recorded_real_zookeeper_history_never_reads_a_failed_write() -> None:
    """No acknowledged write was lost there, and failed writes were never read; test_every_policy.py
    asks the same of runs here."""
    path = REAL_SERVERS / "zookeeper_leader_cut_D10.jsonl.gz"
    with gzip.open(path, "rt") as lines:
        history = [json.loads(line) for line in lines]
    failed = {o["value"] for o in history if o["f"] == "write" and o["type"] == "fail"}
    assert failed and not failed & {o["result"] for o in history if o["f"] == "read"}


@pytest.mark.extended
def test_rerunning_a_trial_gives_the_same_digest() -> None:
    assert (
        run("leader-minority", 12 * SECOND, 4).digest()
        == run("leader-minority", 12 * SECOND, 4).digest()
    )
