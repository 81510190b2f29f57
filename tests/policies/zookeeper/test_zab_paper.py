"""Zab (Junqueira, Reed and Serafini, DSN 2011, section IV) step by step, in our words, and
sentences of ZooKeeper 3.8's Internals, Administrator's and Programmer's Guide and source, quoted,
where tests/policies/zookeeper/test_policy_zookeeper.py does not hold them."""

from typing import Any

import pytest
from support.zookeeper_cluster import (
    SECOND,
    broadcasting_leader,
    drain_effects,
    drain_messages,
    elected_leader,
    ensemble,
    make_proposals,
    standalone_server,
)

from capray.policies.zookeeper.replica import ZooKeeper
from capray.policies.zookeeper.settings import ZooKeeperSettings
from capray.policies.zookeeper.zab_messages import (
    FOLLOWING,
    LEADING,
    LOOKING,
    SET,
    Ack,
    AckEpoch,
    Commit,
    Diff,
    FollowerInfo,
    Forward,
    LeaderInfo,
    NewLeader,
    NotLeading,
    Proposal,
    UpToDate,
    epoch_of,
    make_zxid,
)
from capray.replica import SEND, SET_TIMER


def following() -> ZooKeeper:
    """Node 0, which serves as a follower of node 1 in epoch 1, with three proposals that are not
    committed."""
    server = standalone_server(3)
    server.on_start()
    server.elected(1)
    server.on_message(1, LeaderInfo(1))
    server.on_message(1, Diff(1, ()))
    server.on_message(1, NewLeader(1))
    server.on_message(1, UpToDate(1))
    for proposal in make_proposals((1, 1), (1, 2), (1, 3)):
        server.on_message(1, proposal)
    return server


def write(server: ZooKeeper, src: int, value: str) -> None:
    server.on_message(src, Forward(7, SET, "x", value, make_zxid(1, 1)))


# ---- phase 1: discovery --------------------------------------------------------------------------
@pytest.mark.parametrize(
    ("accepted", "epoch", "answer"), [(3, 5, (4, 5)), (5, 5, (-1, 5)), (6, 5, None)]
)
def test_a_follower_rejects_an_epoch_older_than_its_accepted_epoch(
    accepted: int, epoch: int, answer: tuple[int, int] | None
) -> None:
    """Phase 1, follower: it acknowledges NEWEPOCH(e') where f.p < e', and makes f.p e'.
    Learner.registerWithLeader: an equal one is acknowledged with -1: "since we have already acked
    an epoch equal to the leaders, we cannot ack again"; an older one: "Leaders epoch, " ... " is
    less than accepted epoch, "."""
    server = standalone_server(3)
    server.on_start()
    server.accepted, server.current = accepted, 4
    server.elected(1)
    server.on_message(1, LeaderInfo(epoch))
    acks = [(message.current, server.accepted) for _, message in drain_messages(server, AckEpoch)]
    assert acks == ([] if answer is None else [answer])
    assert server.state == (LOOKING if answer is None else FOLLOWING)


# ---- phase 2: synchronisation --------------------------------------------------------------------
def test_a_leader_becomes_active_once_a_quorum_is_synchronized() -> None:
    """Internals, "Guarantees, Properties, and Definitions": "A leader becomes active only when a
    quorum of followers (The leader counts as a follower as well. You can always vote for yourself )
    has synced up with the leader"."""
    server = elected_leader(5)
    drain_effects(server)
    for src in (0, 1, 1):  # its own; one follower's, twice
        server.on_message(src, Ack(make_zxid(1)))
    assert not server.serving and drain_messages(server, UpToDate) == []
    server.on_message(2, Ack(make_zxid(1)))
    assert server.serving and [to for to, _ in drain_messages(server, UpToDate)] == [1, 2]


def test_a_follower_retries_if_the_leaders_port_is_not_yet_open() -> None:
    """Learner.connectToLeader: "Unexpected exception, tries={}, ... connecting to {}", again after
    leaderConnectDelayDuringRetryMs, 100. So did the followers of 9 of 15 elections of real servers
    3.8.0: those that came within 6 ms of their leader's."""
    server = standalone_server(3, leader_port_us=7_000)
    server.on_start()
    server.elected(0)
    server.on_message(1, FollowerInfo(0))
    assert (
        [to for to, _ in drain_messages(server, NotLeading)] == [1]
        and server.leader is not None
        and server.leader.epoch == 1
    )
    server.now += 7_000
    server.on_message(1, FollowerInfo(0))
    assert [to for to, _ in drain_messages(server, LeaderInfo)] == [1]
    follower = standalone_server(3, node=1)
    follower.on_start()
    follower.elected(0)
    drain_effects(follower)
    follower.on_message(0, NotLeading())
    assert follower.learner is not None
    assert (SET_TIMER, (follower.learner.register,), 100_000) in drain_effects(follower)


def test_a_leader_without_a_synchronized_quorum_steps_down_after_init_limit() -> None:
    """Administrator's Guide, initLimit: "Amount of time, in ticks (see tickTime), to allow
    followers to connect and sync to a leader." (Three real servers 3.8.0 of which one followed
    another leader stood still for just those 20 s.)"""
    server = elected_leader(5)
    assert server.leader is not None
    limit = (SET_TIMER, (server.leader.on_init_limit,))
    assert [effect[2] for effect in drain_effects(server) if effect[:2] == limit][
        -1
    ] == 10 * 2 * SECOND
    server.on_message(0, Ack(make_zxid(1)))
    server.leader.on_init_limit()
    assert server.state == LOOKING and server.leader is None


def test_a_follower_not_synchronized_within_init_limit_starts_a_new_election() -> None:
    server = standalone_server(3)
    server.on_start()
    server.elected(1)
    assert server.learner is not None
    assert (SET_TIMER, (server.learner.on_timer,), 10 * 2 * SECOND) in drain_effects(server)
    server.on_message(1, LeaderInfo(1))
    server.now += 20 * SECOND
    server.learner.on_timer()
    assert server.state == LOOKING and server.learner is None


def test_a_follower_acknowledges_newleader_only_after_persisting_the_new_epoch() -> None:
    """Phase 2, follower: where f.p = e' it sets f.a to e' and accepts the leader's history, in one
    step, and acknowledges NEWLEADER(e', I_e')."""
    server = standalone_server(3)
    server.on_start()
    server.elected(1)
    server.on_message(1, LeaderInfo(2))
    server.on_message(1, Diff(2, tuple(make_proposals((1, 1), (1, 2)))))
    drain_effects(server)
    server.on_message(1, NewLeader(3))  # of another epoch
    assert drain_effects(server) == [] and server.current == 0
    server.on_message(1, NewLeader(2))
    kinds = [(effect[0], effect[1]) for effect in drain_effects(server)]
    assert server.current == 2 and kinds.index((4, ("current", 2))) < kinds.index((SEND, 1))
    assert server.db.done == 0 and not server.serving  # committed with UPTODATE


def test_a_late_learner_receives_outstanding_proposals_before_newleader() -> None:
    """LearnerHandler.syncFollower ends with startForwarding, "Queue up any outstanding requests
    enabling the receipt of new requests"; then NEWLEADER is queued."""
    server = broadcasting_leader()
    write(server, 1, "a")
    drain_effects(server)
    for message in (FollowerInfo(1), AckEpoch(1, -1, make_zxid(1, 1))):
        server.on_message(3, message)
    told = [
        message for to, message in drain_messages(server, (Diff, Proposal, NewLeader)) if to == 3
    ]
    assert [type(message) for message in told] == [Diff, Proposal, NewLeader] and told[
        1
    ].value == "a"


def in_step(**settings: Any) -> ZooKeeper:
    """Node 0, which has acknowledged the NEWLEADER of node 1 with one proposal that was
    outstanding."""
    server = standalone_server(3, **settings)
    server.on_start()
    server.elected(1)
    for message in (
        LeaderInfo(1),
        Diff(1, tuple(make_proposals((1, 1)))),
        *make_proposals((1, 2)),
        NewLeader(1),
    ):
        server.on_message(1, message)
    return server


def test_outstanding_proposals_are_logged_at_newleader_and_committed_later() -> None:
    """ZOOKEEPER-3911: "make sure sync the uncommitted logs before commit them (ACK NEWLEADER)";
    from then on the socket times out after syncLimit."""
    server = in_step()
    assert [message.zxid for _, message in drain_messages(server, Ack)] == [
        make_zxid(1),
        make_zxid(1, 2),
    ]
    assert server.learner is not None and server.learner.socket.limit_us == 5 * 2 * SECOND
    server.on_message(1, UpToDate(1))
    assert (server.db.done, len(server.db.log)) == (1, 2)
    server.on_message(1, Commit(make_zxid(1, 2)))
    assert server.db.done == 2


@pytest.mark.parametrize(
    ("fails", "next_comes", "joins"),
    [(True, False, False), (True, True, True), (False, False, True)],
)
def test_a_commit_before_uptodate_can_fail_a_learner_as_in_zookeeper_4394(
    fails: bool, next_comes: bool, joins: bool
) -> None:
    """ZOOKEEPER-4394, pull request 2152: "NullPointerException when follower receives COMMIT after
    replying NEWLEADER ack in syncWithLeader() ... if the corresponding PROPOSAL has been processed
    and removed from the packetsNotCommitted during the follower process NEWLEADER". (Own runs of
    3.8.0: 7 of some 60 learners that joined; they were back 20 to 300 ms later.)"""
    server = in_step(fails_on_early_commit=fails)
    if next_comes:
        server.on_message(1, *make_proposals((1, 3)))
    server.on_message(1, Commit(make_zxid(1, 2)))
    server.on_message(1, UpToDate(1))
    assert server.serving is joins and server.state == (FOLLOWING if joins else LOOKING)
    assert server.db.done == (2 if joins else 0)


# ---- phase 3: broadcast --------------------------------------------------------------------------
def test_a_leader_proposes_in_increasing_order_of_zxid_in_its_epoch_to_all_followers() -> None:
    """Phase 3, leader: it proposes to all its followers in increasing order of zxid, and the epoch
    of each zxid is its own; Internals: "The zxid has two parts: the epoch and a counter"."""
    server = broadcasting_leader()
    for i in range(3):
        write(server, 1 + i % 2, f"v{i}")
    proposed = drain_messages(server, Proposal)
    assert [(to, message.zxid, message.value) for to, message in proposed] == [
        (to, make_zxid(1, 2 + i), f"v{i}") for i in range(3) for to in (1, 2)
    ]
    assert {epoch_of(message.zxid) for _, message in proposed} == {1}


def test_proposals_commit_in_zxid_order_once_acknowledged_by_a_quorum() -> None:
    """Phase 3, leader: when a quorum of followers has acknowledged a proposal, it sends COMMIT to
    all; Leader.tryToCommit: "make sure that ops are committed in order"; Internals: "COMMITs are
    processed in order"."""
    server = broadcasting_leader()
    write(server, 1, "a")
    write(server, 1, "b")
    for src, counter in ((0, 2), (0, 3), (1, 3), (2, 3)):
        server.on_message(src, Ack(make_zxid(1, counter)))
    for _ in range(3):  # one server's acknowledgements count once
        server.on_message(1, Ack(make_zxid(1, 2)))
    assert drain_messages(server, Commit) == [] and server.peek("x") is None
    server.on_message(2, Ack(make_zxid(1, 2)))
    assert [(to, message.zxid) for to, message in drain_messages(server, Commit)] == [
        (to, make_zxid(1, counter)) for counter in (2, 3) for to in (1, 2)
    ]
    assert server.peek("x") == "b"


def test_an_acknowledgement_from_a_server_that_has_not_joined_is_ignored() -> None:
    server = broadcasting_leader()
    write(server, 1, "a")
    for src in (0, 1):
        server.on_message(src, Ack(make_zxid(1, 2)))
    server.on_message(3, Ack(make_zxid(1, 2)))  # it has not joined
    assert drain_messages(server, Commit) == []


def test_a_follower_acknowledges_logged_proposals_and_commits_only_in_order() -> None:
    """Phase 3, follower: it accepts proposals in the order in which they come, and commits one when
    COMMIT has come and all before it are committed. FollowerZooKeeperServer.commit: "Committing
    zxid 0x" ... " but next pending txn 0x" ends the process; ours looks for a leader anew."""
    server = following()
    assert [message.zxid for _, message in drain_messages(server, Ack)] == [
        make_zxid(1),
        *(make_zxid(1, counter) for counter in (1, 2, 3)),
    ]
    server.on_message(1, Commit(make_zxid(1, 1)))
    assert server.peek("k") == "1.1" and server.state == FOLLOWING
    server.on_message(1, Commit(make_zxid(1, 3)))
    assert server.peek("k") == "1.1" and server.state == LOOKING


def test_a_follower_accepts_proposals_only_from_its_leader() -> None:
    """Phase 3, follower: it accepts proposals from its leader: what another server sends is not
    taken."""
    server = following()
    server.on_message(2, make_proposals((1, 4))[0])
    server.on_message(2, Commit(make_zxid(1, 1)))
    assert server.db.last_zxid() == make_zxid(1, 3) and server.peek("k") is None


# ---- guarantees ----------------------------------------------------------------------------------
def test_a_clients_updates_are_applied_in_fifo_order() -> None:
    """Programmer's Guide, Sequential Consistency: "Updates from a client will be applied in the
    order that they were sent."
    """
    link = ensemble(3)
    asked = [link.request(0, "write", "x", i) for i in range(12)]
    link.run_for(SECOND)
    assert all(link.replies[one].outcome == "ok" for one in asked)
    for node in range(3):
        assert [version.value for version in link.versions if version.node == node] == list(
            range(12)
        )


def test_an_acknowledged_write_survives_repeated_leader_crashes() -> None:
    """Programmer's Guide, Reliability: "Once an update has been applied, it will persist from that
    time forward until a client overwrites the update."
    """
    link = ensemble(3)
    assert link.wait(link.request(0, "write", "x", "a")).outcome == "ok"
    for _ in range(2):
        at = next(
            node for node in range(3) if link.roles.get(node) == "leader" and link.is_up(node)
        )
        link.crash(at, host=True)
        link.run_for(3 * SECOND)
        assert [link.replica(node).peek("x") for node in range(3) if node != at] == ["a"] * 2
        link.restart(at)
        link.run_for(3 * SECOND)
    assert link.values("x") == ["a"] * 3


@pytest.mark.parametrize(("asked_s", "granted_s"), [(1, 4), (10, 10), (60, 40)])
def test_the_granted_session_timeout_is_clamped_to_2_to_20_ticks(
    asked_s: int, granted_s: int
) -> None:
    """Programmer's Guide: "The current implementation requires that the timeout be a minimum of 2
    times the tickTime ... and a maximum of 20 times the tickTime."
    """
    assert (
        ZooKeeperSettings(session_timeout_us=asked_s * SECOND).granted_session_timeout_us()
        == granted_s * SECOND
    )


def test_an_acknowledged_write_survives_a_power_failure_of_all_servers() -> None:
    """Internals: "we must be able to recover from correlated failures such as power outages";
    "Acknowledgement means the server has recorded the proposal to persistent storage"."""
    link = ensemble(3, sync_us=2_000)
    assert link.wait(link.request(0, "write", "x", "a")).outcome == "ok"
    unanswered = link.request(1, "write", "x", "b")
    link.run_for(1_000)  # on its way to the disks
    for node in range(3):
        link.crash(node, host=True)
    for node in range(3):
        link.restart(node)
    link.run_for(3 * SECOND)
    assert link.replies[unanswered].outcome == "info" and link.values("x") == ["a"] * 3


def test_a_new_leader_commits_proposals_of_earlier_epochs_before_becoming_active() -> None:
    """Internals, Summary: "any uncommitted proposals from a previous epoch seen by a new leader
    will be committed by that leader before it becomes active"; so is what the old leader alone had
    delivered: "If a message m, is delivered by one server, message m will be eventually delivered
    by all servers"."""
    link = ensemble(3)
    old = link.replica(2)
    write = link.request(2, "write", "x", "a")
    while old.peek("x") is None:
        link.run_for(10)
    link.cut([[2]], mode="drop")  # its COMMITs are on their way
    link.crash(2, host=True)
    assert (
        link.replies[write].outcome == "ok"
        and [link.replica(node).peek("x") for node in (0, 1)] == [None] * 2
    )
    while not any(
        link.replica(node).state == LEADING and link.replica(node).serving for node in (0, 1)
    ):
        link.run_for(100)
    # the other serves from UPTODATE on
    assert [link.replica(node).peek("x") for node in (0, 1) if link.replica(node).serving] == ["a"]
    link.run_for(SECOND)
    assert [link.replica(node).peek("x") for node in (0, 1)] == ["a"] * 2
