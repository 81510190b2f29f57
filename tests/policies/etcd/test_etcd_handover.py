"""etcd's clean stop and leadership transfer, after server.go and raft.go of etcd 3.4.23."""

from typing import Any

import pytest
from support.etcd_cluster import drain_messages, elected_leader, standalone_member
from support.steady_writes import S, exit_time_s, longest_gap_s, run

from capray.measures.checkers.linearizability.check import linearizable_register
from capray.policies.etcd.handover import BAD_TRANSFEREE, CANCELLED, NOT_LEADER
from capray.policies.etcd.members import TIMED_OUT
from capray.policies.etcd.raft_messages import (
    NONE,
    AppendResponse,
    Entry,
    Heartbeat,
    Propose,
    TimeoutNow,
    TransferVote,
    Vote,
    VoteResponse,
)
from capray.policies.etcd.replica import DROPPED
from capray.record.record import Record
from capray.replica import REPLY, Request
from capray.replica.actions import Action
from capray.replica.replica import ACTION, EXIT

STOP = {"kind": "stop", "at": "3s"}  # With the default seed, node 1 leads by then.


def leaders(record: Record) -> list[int]:
    return [node for _, node, role in record.roles or () if role == "leader"]


@pytest.mark.parametrize("version", ["3.4", "3.6"])
def test_sigterm_transfers_leadership_without_an_outage(version: str) -> None:
    """Five real stops paused these writes for 0.07 to 0.08 s, and exited after 0.15 s."""
    record = run("etcd", "5s", STOP, settings={"version": version})
    assert longest_gap_s(record, 3) < 0.1 and exit_time_s(record, 0) == 0.1
    assert {op.type for op in record.history if op.node != 1 and op.invoke > 3 * S} == {"ok"}


def test_second_leader_exits_after_the_request_timeout_if_its_transfer_fails() -> None:
    """In etcd issue 15702, the second member to be stopped gave up after 7 s."""
    frozen = {"kind": "pause", "at": "4s", "nodes": [2]}
    record = run("etcd", "12s", STOP, frozen, {**STOP, "at": "4.1s"})
    assert leaders(record) == [1, 0]
    assert (exit_time_s(record, 0), exit_time_s(record, 2)) == (0.1, 7)


def test_followers_and_a_leader_without_peers_exit_at_once() -> None:
    record = run(
        "etcd", "4s", {**STOP, "nodes": [0]}, {**STOP, "nodes": [2]}, {**STOP, "at": "3.2s"}
    )
    assert [exit_time_s(record, stop) for stop in range(3)] == [0, 0, 0]


def test_transfer_prefers_the_longest_connected_voter() -> None:
    restart = {"kind": "crash-process", "at": "2.5s", "for": "100ms", "nodes": [0]}
    assert leaders(run("etcd", "5s", restart, {**STOP, "at": "4s"})) == [1, 2]


def test_sigterm_cancels_open_requests() -> None:
    member = elected_leader(3)
    member.on_request(Request(1, "write", "x", 1, 0, 0))
    member.on_request(Request(2, "read", "x", None, 0, 0))
    member.on_stop()
    replies = [effect[1:] for effect in member.effects if effect[0] == REPLY]
    assert replies == [(1, "info", None, CANCELLED), (2, "fail", None, CANCELLED)]


def test_sigterm_kills_a_member_that_does_not_serve_yet() -> None:
    member = standalone_member()
    member.begin_again()
    assert not member.has_caught_up()
    member.on_stop()
    assert (EXIT, False, False) in member.effects


def test_leader_updates_the_target_before_it_sends_timeout_now() -> None:
    member = elected_leader(3)
    member.on_request(Request(1, "write", "x", 1, 0, 0))
    member.on_action(Action("switchover", to=2))
    assert (2, TimeoutNow(1)) not in drain_messages(member)
    member.on_message(2, AppendResponse(1, 2))
    assert (2, TimeoutNow(1)) in drain_messages(member)


def test_leader_drops_proposals_for_one_election_timeout() -> None:
    member = elected_leader(3, check_quorum=False)
    member.on_action(Action("switchover", to=2))
    member.on_message(1, Propose(Entry(0, 1, 5, "x", 1)))
    for _ in range(member.settings.election_ticks):
        member.effects.clear()
        member.on_request(Request(1, "write", "x", 2, 0, 0))
        assert (REPLY, 1, "fail", None, DROPPED) in member.effects
        member.raft.tick()
    assert member.raft.log.last == 1 and member.raft.transferee == NONE


def test_only_a_transfer_overrides_the_leader_lease() -> None:
    voter = standalone_member()
    voter.on_message(1, Heartbeat(1, 0, NONE, 0))
    drain_messages(voter)
    voter.on_message(2, Vote(2, 0, 0))
    assert not drain_messages(voter)
    voter.on_message(2, TransferVote(2, 0, 0))
    assert drain_messages(voter) == [(2, VoteResponse(2, False))]


def test_move_leader_refuses_a_learner() -> None:
    member, action = elected_leader(3), Action("switchover", to=2)
    member.raft.configure((0, 1), (2,))
    member.on_action(action)
    assert (ACTION, action, BAD_TRANSFEREE) in member.effects


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("fields", "down", "note", "led"),
    [
        ({"settings": {"to": 2}}, (), "", [1, 2]),
        ({"nodes": [0]}, (), NOT_LEADER, [1]),
        ({"settings": {"to": 2}}, (2,), TIMED_OUT, [1]),
    ],
)
def test_move_leader(fields: Any, down: tuple[int, ...], note: str, led: list[int]) -> None:
    crashes = [{"kind": "crash-process", "at": "2.5s", "nodes": [node]} for node in down]
    record = run("etcd", "9s", *crashes, {"kind": "switchover", "at": "3s", **fields})
    assert record.faults[-1].note == note and leaders(record) == led
    assert (0.9 < longest_gap_s(record, 3) < 1.1) == bool(down)  # The leader dropped proposals.


@pytest.mark.repeats
@pytest.mark.parametrize("order", ["leader-last", "highest-first"])
@pytest.mark.parametrize("wait", ["caught-up", "port", "500ms"])
def test_rolling_restart_finishes(order: str, wait: str) -> None:
    settings = {"order": order, "wait": wait, "switchover_first": wait == "500ms"}
    record = run("etcd", "7s", {"kind": "rolling-restart", "at": "3s", "settings": settings})
    assert record.faults[0].until and linearizable_register(record.history).status == "valid"
    assert wait == "port" or longest_gap_s(record, 3) < 0.2


def test_client_library_avoids_a_stopping_member() -> None:
    clients = [{"rate": 100}]
    record = run("etcd", "4s", {**STOP, "at": "3.005s"}, clients=clients, workload={"rate": 0})
    outcomes = [op.type for op in record.history if 3 * S <= op.invoke < 3.5 * S]
    assert outcomes == ["ok"] * 50
