"""etcd: the sentences of Raft's papers and of etcd's sources one by one, and protocols broken on
purpose."""

from typing import Any

import pytest
from support.etcd_cluster import (
    EMPTY_ENTRY,
    LEADER_IN_MINORITY,
    CommitsOnTwo,
    S,
    cluster,
    drain_messages,
    leader,
    other_nodes,
    scenario,
    standalone_member,
)

from capray.errors import InputError
from capray.measures.checkers.linearizability.check import linearizable_register
from capray.policies.etcd.raft import Raft
from capray.policies.etcd.raft_messages import (
    NONE,
    Append,
    AppendResponse,
    Entry,
    HardState,
    Heartbeat,
    Persisted,
    PreVote,
    ReadIndex,
    Vote,
    VoteResponse,
)
from capray.policies.etcd.raft_streams import LINK_HEARTBEAT
from capray.policies.etcd.replica import LEADER_CHANGED, NOT_PROPOSED, TIMED_OUT, Etcd
from capray.policies.etcd.settings import EtcdSettings
from capray.replica import PERSIST, SEND, SEND_ON, SET_TIMER
from capray.replica.testing import FakeLink
from capray.simulation.trial import Trial, simulate
from capray.simulation.windowed import simulate_in_windows


# ---- elections (ATC 2014, 5.1, 5.2, 5.4.1) -------------------------------------------------------
def test_a_write_at_a_follower_is_forwarded_replicated_and_then_acknowledged() -> None:
    """A follower's write: proposed to the leader, appended everywhere, answered where it was asked
    once it is applied there; then everyone learns the commit."""
    link = cluster()
    at = leader(link)
    node = other_nodes(link, at)[0]
    link.log.clear()
    link.wait(link.request(node, "write", "x", "a"))
    link.run_for(1000)
    told = [
        line.split("ms ", 1)[1].split("(")[0]
        for line in link.log
        if "Heartbeat" not in line and "Persisted" not in line
    ]
    third = other_nodes(link, at, node)[0]
    assert told[0] == f"client -> {node} #1 write" and told[1] == f"{node} -> {at} Propose"
    assert sorted(told[2:4]) == sorted(f"{at} -> {n} Append" for n in (node, third))
    assert f"{node} -> client #1 ok" in told[-4:]
    assert link.values("x") == ["a"] * 3


def test_a_member_votes_only_for_the_first_candidate_of_a_term() -> None:
    """5.2: "Each server will vote for at most one candidate in a given term, on a
    first-come-first-served basis."
    """
    member = standalone_member()
    member.on_message(1, Vote(5, 0, 0))
    member.on_message(2, Vote(5, 0, 0))
    member.on_message(1, Vote(5, 0, 0))
    assert drain_messages(member) == [
        (1, VoteResponse(5, False)),
        (2, VoteResponse(5, True)),
        (1, VoteResponse(5, False)),
    ]


def test_a_vote_is_persisted_before_the_response_is_sent() -> None:
    """Figure 2: "Persistent state on all servers: (Updated on stable storage before responding to
    RPCs)": currentTerm, votedFor, log[]."""
    link = FakeLink(Etcd, nodes=3, sync_us=50_000)
    link.run_for(3 * S)
    asked = next(line for line in link.log if " Vote(" in line)
    granted = next(
        line
        for line in link.log
        if " VoteResponse(" in line
        and "reject=False" in line
        and line.split()[1] != line.split()[3]
    )
    assert float(granted.split("ms")[0]) - float(asked.split("ms")[0]) >= 50.0
    follower = other_nodes(link, leader(link))[0]
    held = (link.replica(follower).raft.term, link.replica(follower).raft.vote)
    link.crash(follower, host=True)
    link.restart(follower)
    assert (
        link.replica(follower).raft.term,
        link.replica(follower).raft.vote,
    ) == held and HardState(*held) in link.journal(follower)


def test_the_voter_denies_its_vote_to_a_shorter_log() -> None:
    """5.4.1: "the voter denies its vote if its own log is more up-to-date than that of the
    candidate."
    """
    member = standalone_member()
    member.on_message(1, Append(1, 0, 0, (EMPTY_ENTRY, EMPTY_ENTRY), 0))
    member.raft.elapsed = 10  # the lease is over
    drain_messages(member)
    member.on_message(2, Vote(2, 1, 1))
    member.on_message(1, Vote(2, 2, 1))
    assert drain_messages(member) == [(2, VoteResponse(2, True)), (1, VoteResponse(2, False))]


def test_a_member_adopts_a_higher_term_and_replies_to_a_stale_leader_with_that_term() -> None:
    """5.1: "If a candidate or leader discovers that its term is out of date, it immediately reverts
    to follower state. If a server receives a request with a stale term number, it rejects the
    request."
    """
    member = standalone_member()
    member.on_message(1, Append(4, 0, 0, (), 0))
    assert (member.raft.term, member.raft.lead) == (4, 1)
    drain_messages(member)
    member.on_message(2, Append(3, 0, 0, (), 0))
    assert drain_messages(member) == [(2, AppendResponse(4, 0))] and member.raft.lead == 1
    member.on_message(2, AppendResponse(9, 0))
    assert (member.raft.term, member.raft.lead) == (9, NONE)


def test_an_election_timeout_is_ten_to_nineteen_ticks() -> None:
    """etcd-io/raft: "randomizedElectionTimeout is a random number between [electiontimeout, 2 *
    electiontimeout - 1]."
    """
    member = standalone_member()
    drawn = set()
    for term in range(1, 400):
        member.raft.become_follower(term, NONE)
        drawn.add(member.raft.timeout)
    assert drawn == set(range(10, 20))


def test_with_check_quorum_a_follower_with_a_live_leader_ignores_vote_requests() -> None:
    """Thesis, 4.2.3: "if a server receives a RequestVote request within the minimum election
    timeout of hearing from a current leader, it does not update its term or grant its vote"; and
    this is what check-quorum brings."""
    for check_quorum in (True, False):
        member = standalone_member(check_quorum=check_quorum)
        member.on_message(1, Append(1, 0, 0, (), 0))
        drain_messages(member)
        member.on_message(2, Vote(7, 0, 0))
        assert member.raft.term == (1 if check_quorum else 7)
        assert bool(drain_messages(member)) != check_quorum


# ---- the log (5.3, 5.4.2, 7) ---------------------------------------------------------------------
def test_a_follower_does_not_acknowledge_an_append_before_the_disk_sync() -> None:
    """A crash of the host before the disk has it: it was never acknowledged, and is not there."""
    link = FakeLink(Etcd, nodes=3, sync_us=30_000)
    link.run_for(3 * S)
    node = other_nodes(link, leader(link))[0]
    link.request(leader(link), "write", "x", "a")
    link.run_for(20_000)
    journalled = [
        record
        for record in link.journal(node)
        if isinstance(record, Append) and record.entries[0].key == "x"
    ]
    answered = [
        line
        for line in link.log
        if f"{node} -> {leader(link)} AppendResponse(term={link.replica(node).raft.term}, index=2"
        in line
    ]
    assert journalled and not answered
    link.crash(node, host=True)
    link.restart(node)
    assert journalled[0] not in link.journal(node)


def test_an_empty_append_does_not_acknowledge_entries_that_are_still_unsynced() -> None:
    """Figure 2: "updated on stable storage before responding to RPCs"; the commit index that
    follows an entry comes sooner than a slow disk."""
    member = standalone_member()
    member.on_message(1, Append(1, 0, 0, (EMPTY_ENTRY,), 0))
    member.on_message(1, Append(1, 1, 1, (), 1))
    synced = [effect[2] for effect in member.effects if effect[0] == SEND]
    # both answers wait for the first one's sync
    assert [type(message) for message in synced] == [Persisted]
    assert drain_messages(member) == [(1, AppendResponse(1, 1)), (1, AppendResponse(1, 1))]


def test_read_timers_are_set_without_waiting_for_a_disk_sync() -> None:
    """A read's timers are set and cancelled in the order of its handlers: a leader's append that is
    being written does not hold them back."""
    member = standalone_member()
    member.on_message(1, Append(2, 0, 0, (EMPTY_ENTRY,), 0))
    kinds = [effect[0] for effect in member.effects]
    assert kinds[kinds.index(PERSIST) :] == [PERSIST, PERSIST, SEND]
    member.effects.clear()
    member.on_message(1, Append(3, 1, 1, (EMPTY_ENTRY,), 0))
    member.reads.read(7, "x")
    assert {effect[0] for effect in member.effects} == {SET_TIMER}
    member.effects.clear()
    member.on_message(0, Persisted())
    assert [effect[0] for effect in member.effects] == [SEND_ON, PERSIST, PERSIST, SEND]


def test_only_entries_of_the_leader_s_own_term_are_committed_by_counting() -> None:
    """5.4.2, figure 8: "Raft never commits log entries from previous terms by counting replicas." """
    member = standalone_member()
    member.on_message(1, Append(2, 0, 0, (Entry(2, 1, 1, "x", "old"),), 0))
    drain_messages(member)
    member.raft.elapsed = member.raft.timeout
    member.on_timer((member.ready.on_ticker,))
    term = member.raft.term
    drain_messages(member)
    member.on_message(1, VoteResponse(term, False))
    assert member.raft.state == "leader" and member.raft.log.last == 2
    drain_messages(member)
    member.on_message(1, AppendResponse(term, 1))
    member.on_message(2, AppendResponse(term, 1))
    assert member.raft.commit == 0, "the entry of term 2 is on all three, and still not committed"
    member.on_message(1, AppendResponse(term, 2))
    member.on_message(2, AppendResponse(term, 2))
    assert member.raft.commit == 2 and member.peek("x") == "old"


def test_a_deposed_leader_s_uncommitted_entries_are_overwritten() -> None:
    """5.3: "conflicting entries in follower logs will be overwritten with entries from the leader's
    log."
    """
    link = cluster(5)
    old = leader(link)
    link.cut([[old]], mode="drop")
    lost = [link.request(old, "write", "x", f"lost{i}") for i in range(3)]
    link.run_for(5 * S)
    new = leader(link, other_nodes(link, old))
    assert link.wait(link.request(new, "write", "x", "kept")).outcome == "ok"
    link.heal()
    link.run_for(12 * S)
    assert all(link.replies[each].outcome == "info" for each in lost)
    assert link.values("x") == ["kept"] * 5
    assert len({tuple(link.replica(n).raft.log.entries) for n in range(5)}) == 1


def test_a_follower_behind_the_compacted_log_gets_a_snapshot() -> None:
    """Section 7: "the leader must occasionally send snapshots to followers that lag behind." """
    link = cluster(snapshot_count=20, snapshot_catchup_entries=5)
    away = other_nodes(link, leader(link))[0]
    link.cut([[away]], mode="drop")
    for i in range(60):
        link.wait(link.request(leader(link, other_nodes(link, away)), "write", f"k{i % 3}", i))
    assert link.replica(leader(link, other_nodes(link, away))).raft.log.offset > 30
    link.heal()
    link.run_for(20 * S)
    assert any(f"-> {away} InstallSnapshot" in line for line in link.log)
    assert [link.values(f"k{i}") for i in range(3)] == [[57] * 3, [58] * 3, [59] * 3]
    link.crash(away)
    link.restart(away)
    assert [link.replica(away).peek(f"k{i}") for i in range(3)] == [57, 58, 59]


def test_a_restarted_member_applies_entries_up_to_its_persisted_commit_index() -> None:
    """etcd keeps the commit index in its write-ahead log's hard state."""
    link = cluster()
    for i in range(5):
        link.wait(link.request(0, "write", "x", i))
    link.run_for(S)
    for node in range(3):
        link.crash(node)
    for node in range(3):
        link.restart(node)
        assert link.replica(node).peek("x") == 4
    link.run_for(6 * S)
    assert link.wait(link.request(1, "read", "x")).result == 4


# ---- check-quorum, pre-vote (thesis, 6.2, 9.6) ---------------------------------------------------
def test_an_isolated_leader_steps_down_within_two_election_timeouts() -> None:
    """Thesis, 6.2: "a leader in Raft steps down if an election timeout elapses without a successful
    round of heartbeats to a majority of its cluster."
    """
    link = cluster(5)
    old, at = leader(link), link.now
    link.cut([[old]])
    link.run_for(2 * S + 200_000)
    gone = [
        when
        for when, node, role in link.role_changes
        if node == old and role == "follower" and when > at
    ]
    assert gone and S - 200_000 <= gone[0] - at <= 2 * S + 100_000


@pytest.mark.parametrize("pre_vote", [False, True])
def test_with_pre_vote_a_rejoining_follower_does_not_depose_the_leader(pre_vote: bool) -> None:
    """Thesis, 9.6: "the Pre-Vote algorithm solves the issue of a partitioned server disrupting the
    cluster when it rejoins"; 3.4 has it off."""
    link = cluster(5, pre_vote=pre_vote)
    lead, away = leader(link), other_nodes(link, leader(link))[0]
    term = link.replica(lead).raft.term
    link.cut([[away]], mode="drop")
    link.run_for(10 * S)
    assert (link.replica(away).raft.term == term) == pre_vote
    link.heal()
    link.run_for(8 * S)
    assert (
        link.replica(lead).raft.term == term and link.replica(lead).raft.state == "leader"
    ) == pre_vote
    assert link.wait(link.request(away, "write", "x", 1)).outcome == "ok"


def test_pre_vote_is_on_by_default_since_version_3_5() -> None:
    assert [EtcdSettings(version=v).asks_first for v in ("3.4", "3.5", "3.6")] == [
        False,
        True,
        True,
    ]
    assert EtcdSettings(version="3.4", pre_vote=True).asks_first
    member = standalone_member(version="3.5")
    member.raft.elapsed = member.raft.timeout
    member.on_timer((member.ready.on_ticker,))
    assert member.raft.term == 0 and (1, PreVote(1, 0, 0)) in drain_messages(member)


# ---- clients (etcdserver) ------------------------------------------------------------------------
def test_the_minority_side_serves_only_serializable_reads() -> None:
    """etcd's documentation: serializable requests "may access stale data with respect to quorum";
    all else needs a quorum."""
    for consistency in ("linearizable", "serializable"):
        link = cluster(5, read_consistency=consistency)
        link.wait(link.request(0, "write", "x", "old"))
        link.run_for(S)
        minority = [leader(link), other_nodes(link, leader(link))[0]]
        link.cut([minority])
        link.run_for(4 * S)
        new = leader(link, other_nodes(link, *minority))
        assert link.wait(link.request(new, "write", "x", "new")).outcome == "ok"
        read, write = (
            link.request(minority[1], "read", "x"),
            link.request(minority[0], "write", "x", "never"),
        )
        link.run_for(S)
        assert write not in link.replies
        if consistency == "serializable":
            assert link.replies[read].result == "old"
        else:
            assert (
                read not in link.replies
                and link.wait(link.request(new, "read", "x")).result == "new"
            )


def test_an_isolated_member_times_out_writes_after_7_s_and_reads_after_7_to_14_s() -> None:
    """Measured (etcd 3.4.23): "Given more time than 1 s, writes fail after 7 s ("request timed
    out"), linearizable reads after 7 to 14 s."
    """
    link = cluster(5)
    node = leader(link)
    link.cut([[node]], mode="drop")
    link.run_for(3 * S)
    at = link.now
    asked = [
        link.request(node, f, "x", None if f == "read" else f"w{i}")
        for i, f in enumerate(("write", "read", "read"))
    ]
    link.run_for(15 * S)
    write, first, second = (link.replies[each] for each in asked)
    assert (write.outcome, write.error, write.at - at) == ("info", NOT_PROPOSED, 7 * S)
    assert (first.outcome, first.error, first.at - at) == ("fail", TIMED_OUT, 7 * S)
    assert (second.outcome, second.error, second.at - at) == ("fail", TIMED_OUT, 14 * S)


def test_a_write_forwarded_to_an_unreachable_leader_times_out() -> None:
    """v3_server.go: after 5 s and two election timeouts nobody knows what became of it."""
    link = cluster(3)
    node = other_nodes(link, leader(link))[0]
    link.cut([[node]])
    write = link.request(node, "write", "x", "a")
    answer = link.wait(write)
    assert (answer.outcome, answer.error, answer.at) == ("info", TIMED_OUT, 10 * S)


def test_writes_wait_for_a_leader_and_are_proposed_unless_the_client_times_out() -> None:
    """etcd-io/raft, node.go: without a leader proposals are not taken from their channel; a client
    that gives up withdraws its own, a forwarded one stays."""
    for timeout, expected in ((0, "applied"), (S, None)):
        link = cluster(3)
        old = leader(link)
        link.crash(old)
        node = other_nodes(link, old)[0]
        link.cut([[n] for n in range(3)], mode="drop")
        link.run_for(4 * S)
        assert link.replica(node).raft.lead == NONE
        write = link.request(node, "write", "x", "applied", timeout_us=timeout)
        link.run_for(2 * S)
        link.heal()
        link.restart(old)
        link.run_for(12 * S)
        assert link.values("x") == [expected] * 3
        assert (link.replies[write].outcome == "ok") == (expected is not None)


def test_a_read_in_flight_fails_when_the_leader_changes() -> None:
    """v3_server.go: a new leader ends the round under way with "etcdserver: leader changed"; reads
    that wait for the next round go on."""
    link = cluster(3)
    old = leader(link)
    link.crash(old, host=True)
    node = other_nodes(link, old)[0]
    first, second = link.request(node, "read", "x"), link.request(node, "read", "x")
    link.run_for(6 * S)
    assert (link.replies[first].outcome, link.replies[first].error) == ("fail", LEADER_CHANGED)
    assert link.replies[second].outcome == "ok"


def test_read_index_is_resent_after_the_first_commit_of_a_term() -> None:
    """v3_server.go, requestCurrentIndex: "first commit in current term: resending ReadIndex
    request" (so in the binary of 3.4.23); the next is due after another readIndexRetryTime
    ("retryTimer.Reset(readIndexRetryTime)")."""
    member = standalone_member()
    member.on_message(1, Append(1, 0, 0, (EMPTY_ENTRY, Entry(1, 1, 1, "x", "a")), 0))
    member.reads.read(7, "x")
    assert [
        (to, message.round)
        for to, message in drain_messages(member)
        if isinstance(message, ReadIndex)
    ] == [(1, 1)]
    member.on_message(1, Heartbeat(1, 1, NONE, 0))
    assert ((member.reads.ask_read_index,), 500_000) in [
        effect[1:3] for effect in member.effects if effect[0] == SET_TIMER
    ]
    assert [
        (to, message.round)
        for to, message in drain_messages(member)
        if isinstance(message, ReadIndex)
    ] == [(1, 2)]
    member.on_message(1, Heartbeat(1, 2, NONE, 0))  # not a leader's first
    assert not [message for _, message in drain_messages(member) if isinstance(message, ReadIndex)]


@pytest.mark.parametrize(("version", "hint"), [("3.4", (4, 0)), ("3.5", (2, 1))])
def test_a_rejected_append_carries_the_conflict_hint_of_the_etcd_version(
    version: str, hint: tuple[int, int]
) -> None:
    """etcd-io/raft 3.4, handleAppendEntries: "RejectHint: r.raftLog.lastIndex()"; since 3.5
    findConflictByTerm's, "a guess on the maximal (index, term) at which the logs match" (so 3.6
    puts it)."""
    member = standalone_member(version=version)
    old = tuple(Entry(term, 1, i, "x", i) for i, term in enumerate((1, 1, 3, 3)))
    member.on_message(1, Append(3, 0, 0, old, 0))
    drain_messages(member)
    member.on_message(2, Append(4, 4, 2, (), 0))
    refusal = next(
        message for _, message in drain_messages(member) if isinstance(message, AppendResponse)
    )
    assert refusal.reject and (refusal.hint, refusal.log_term if version != "3.4" else 0) == hint


def test_a_new_leader_postpones_reads_until_its_first_commit_of_the_term() -> None:
    """Thesis, 6.4: "If the leader has not yet marked an entry from its current term committed, it
    waits until it has done so."
    """
    member = standalone_member()
    member.raft.elapsed = member.raft.timeout
    member.on_timer((member.ready.on_ticker,))
    member.on_message(0, VoteResponse(1, False))
    member.on_message(1, VoteResponse(1, False))
    assert member.raft.state == "leader"
    drain_messages(member)
    member.reads.read(7, "x")
    assert not drain_messages(member) and member.raft.postponed
    member.on_message(1, AppendResponse(1, 1))
    member.on_message(2, AppendResponse(1, 1))
    assert not member.raft.postponed and member.raft.unconfirmed


def test_a_newly_isolated_leader_serves_lease_reads_but_not_read_index_reads() -> None:
    """etcd-io/raft: "ReadOnlyLeaseBased ensures linearizability of the read only request by relying
    on the leader lease. It can be affected by clock drift."
    """
    for option, outcome in (("lease", "ok"), ("safe", None)):
        link = cluster(3, read_only_option=option)
        link.wait(link.request(0, "write", "x", "a"))
        link.cut([[leader(link)]])
        read = link.request(leader(link), "read", "x")
        link.run_for(500_000)
        assert (link.replies[read].outcome if read in link.replies else None) == outcome


def test_a_single_member_cluster_serves_reads_and_writes() -> None:
    link = cluster(1)
    assert link.wait(link.request(0, "write", "x", "a")).outcome == "ok"
    assert link.wait(link.request(0, "read", "x")).result == "a"
    assert link.wait(link.request(0, "read", "y")).result is None


# ---- streams (rafthttp) --------------------------------------------------------------------------
def test_a_peer_connection_closes_after_5_s_of_silence_and_drops_queued_messages() -> None:
    """rafthttp: ConnReadTimeout is 5 s; what a cut leader sent before that dies with the
    connection."""
    for cut_for, arrives in ((3 * S, True), (8 * S, False)):
        link = cluster(3)
        node = other_nodes(link, leader(link))[0]
        link.cut([[node]])
        write = link.request(node, "write", "x", "late")
        link.run_for(cut_for)
        assert all(
            link.replica(node).streams.connected[peer] == arrives
            for peer in other_nodes(link, node)
        )
        link.heal()
        link.run_for(12 * S)
        assert (link.values("x") == ["late"] * 3) == arrives
        assert link.replies[write].outcome == ("ok" if arrives else "info")


def test_each_direction_of_a_peer_stream_reconnects_independently() -> None:
    """rafthttp/stream.go: a member's streamReader dials the peer that it wants to hear, and so
    attaches that peer's streamWriter; a SYN goes out at once and after 1 s, a dial lasts 2 s
    (config.go, peerDialTimeout: 1 s + the election timeout). What is written before that is lost,
    and nobody is told."""
    trial = Trial(scenario(faults=({"shape": "0|1,2,3,4", "at": "4s", "for": "8350ms"},)), 1)
    replicas: list[Any] = [node.replica for node in trial.nodes]
    trial.advance(12 * S)
    assert all(
        replicas[0].streams.post(peer, LINK_HEARTBEAT) and not replicas[0].streams.reads[peer]
        for peer in range(1, 5)
    )
    back: dict[tuple[int, int], float] = {}
    while trial.now < 14 * S:
        trial.advance(trial.now + 2000)
        for a, b in [pair for peer in range(1, 5) for pair in ((0, peer), (peer, 0))]:
            if replicas[a].streams.reads[b] and (a, b) not in back:
                back[a, b] = trial.now / S - 12.35
                assert replicas[b].streams.writes[a]
    assert len(back) == 8 and 0 < min(back.values()) and max(back.values()) <= 1.1
    assert any(abs(back[0, peer] - back[peer, 0]) > 0.1 for peer in range(1, 5))


def test_appends_do_not_reset_the_read_timeout_of_the_message_stream() -> None:
    """rafthttp/stream.go: "stream MsgApp v2" and "stream Message" are two connections, each with a
    time-out of its own; terms and votes come by the second."""
    link = cluster(3)
    replica = link.replica(other_nodes(link, leader(link))[0])
    lead, before = replica.raft.lead, replica.streams.heard[replica.raft.lead]
    replica.now += S
    replica.on_message(
        lead,
        Append(
            replica.raft.term,
            replica.raft.log.last,
            replica.raft.log.term(replica.raft.log.last),
            (),
            replica.raft.commit,
        ),
    )
    assert replica.streams.heard[lead] == before
    replica.on_message(lead, Heartbeat(replica.raft.term, replica.raft.commit, NONE, 0))
    assert replica.streams.heard[lead] == replica.now > before


def test_an_idle_cluster_keeps_its_streams() -> None:
    link = cluster(5)
    link.run_for(60 * S)
    assert all(link.replica(n).streams.connected[peer] for n in range(5) for peer in range(5))
    assert len([1 for _, _, role in link.role_changes if role == "leader"]) == 1


# ---- whole trials --------------------------------------------------------------------------------


TROUBLE: tuple[dict[str, Any], ...] = (
    {"shape": "isolate-leader", "at": "4s", "for": "7s"},
    {"kind": "crash-process", "nodes": [1], "at": "6s", "for": "3s"},
    {"kind": "crash-host", "nodes": [3], "at": "12s", "for": "2s"},
    {"shape": "ring", "at": "13s", "for": "3s"},
    {"kind": "pause", "nodes": [0], "at": "15s", "for": "2s"},
)


def test_a_new_leader_persists_queued_proposals_in_log_order() -> None:
    """5.3: a log is replayed as it was written; a new leader appends an empty entry, then what its
    clients had waited with, in one handler."""
    link = FakeLink(Etcd, nodes=3, sync_us=20_000)
    link.run_for(3 * S)
    old = leader(link)
    link.cut([[old]])
    while any(link.replica(n).raft.lead != NONE for n in other_nodes(link, old)):
        link.run_for(1000)
    for i in range(4):
        for node in other_nodes(link, old):
            link.request(node, "write", "x", f"{node} {i}")
    while leader(link) == old:
        link.run_for(1000)
    for i in range(4):
        link.request(leader(link), "write", "x", f"then {i}")
        link.run_for(5000)
    link.run_for(S)
    for node in other_nodes(link, old):
        starts = [record.index for record in link.journal(node) if isinstance(record, Append)]
        assert starts == sorted(starts) and (node != leader(link) or len(starts) > 8)


@pytest.mark.extended
def test_digests_are_identical_with_and_without_lookahead_windows() -> None:
    chosen = scenario(faults=TROUBLE, duration="18s")
    assert simulate(chosen, 5).digest() == simulate_in_windows(chosen, 5).digest()


# ---- broken on purpose ---------------------------------------------------------------------------
class ForgetsItsVote(Etcd):
    """Term and vote are not journalled."""

    class RAFT(Raft):
        def save(self) -> None:
            self.saved_term, self.saved_vote = self.term, self.vote


class ReadsOnItsWord(Etcd):
    """A leader answers reads without asking whether it still is one, and no quorum check deposes
    it."""

    class RAFT(Raft):
        def confirm(self, reader: int, round: int) -> None:
            self.hand_back(reader, round, self.commit)

        def check_quorum(self) -> None:
            pass


class VotesForAnyLog(Etcd):
    """The election restriction is forgotten."""

    class RAFT(Raft):
        def on_vote(self, src: int, message: Vote) -> None:
            log = self.log
            index, term = max(message.index, log.last), max(message.log_term, log.last_term)
            super().on_vote(src, Vote(message.term, index, term))


class AppliesBeforeCommit(Etcd):
    """A leader answers a write as soon as it is in its own log."""

    class RAFT(Raft):
        def lead_append(self, entry: Entry) -> None:
            super().lead_append(entry)
            self.commit_to(self.log.last)


@pytest.mark.repeats
@pytest.mark.parametrize("mutant", [CommitsOnTwo, ReadsOnItsWord, AppliesBeforeCommit])
def test_the_linearizability_checker_catches_raft_mutants_under_a_network_partition(
    mutant: type[Etcd],
) -> None:
    policy = f"{mutant.__module__}:{mutant.__name__}"
    assert any(
        linearizable_register(
            simulate(scenario(policy, LEADER_IN_MINORITY, duration="16s"), seed).history
        ).status
        == "invalid"
        for seed in range(3)
    )


def test_mutant_that_forgets_its_vote_on_restart_votes_twice_in_a_term() -> None:
    said = {}
    for policy in (Etcd, ForgetsItsVote):
        link = FakeLink(policy, nodes=3)
        voter = link.replica(0)
        voter.on_message(1, Vote(5, 0, 0))
        voter.effects = [effect for effect in voter.effects if effect[0] not in (SEND, SEND_ON)]
        link.trial.nodes[0].apply_effects(link.now, voter.effects)
        link.crash(0)
        link.restart(0)
        again = link.replica(0)
        again.effects = []
        again.on_message(2, Vote(5, 0, 0))
        said[policy] = again.raft.vote
    assert said == {Etcd: 1, ForgetsItsVote: 2}


def test_without_the_election_restriction_a_committed_write_is_lost() -> None:
    """5.4.1 keeps a candidate out "unless its log contains all committed entries": here a member
    that missed them is pushed into office."""
    kept = {}
    for policy in (Etcd, VotesForAnyLog):
        link = cluster(3, policy, pre_vote=False)
        old = leader(link)
        away, held = other_nodes(link, old)
        link.cut([[away]], mode="drop")
        assert link.wait(link.request(old, "write", "x", "committed")).outcome == "ok"
        link.crash(old)
        link.heal()
        link.run_for(1)
        link.replica(held).raft.timeout = 10_000  # it would not stand for long
        link.run_for(12 * S)
        link.restart(old)
        link.run_for(6 * S)
        kept[policy] = link.wait(link.request(away, "read", "x")).result
    assert kept[Etcd] == "committed" and kept[VotesForAnyLog] is None


# ---- settings ------------------------------------------------------------------------------------
@pytest.mark.parametrize(
    "given",
    [
        {"election_timeout": "400ms"},
        {"election_timeout": "60s"},
        {"heartbeat_interval": "0s"},
        {"version": "2.3"},
        {"election_timeout_max": "1ms"},
        {"snapshot_count": -1},
    ],
)
def test_settings_that_etcd_would_reject_raise_an_input_error(given: dict[str, Any]) -> None:
    """embed/config.go: --election-timeout "should be at least as 5 times as --heartbeat-interval"
    and is at most 50 s."""
    with pytest.raises(InputError, match=next(iter(given))):
        scenario(settings=given)


def test_pre_vote_accepts_the_string_true() -> None:
    assert scenario(settings={"pre_vote": "true"}).policy_settings.asks_first  # type: ignore[attr-defined]


# ---- a restart, as its clients see it ------------------------------------------------------------
@pytest.mark.parametrize("version", ["3.4", "3.6"])
def test_a_restarted_member_serves_no_client_until_published_through_the_raft_log(
    version: str,
) -> None:
    """server.go, publish: "publish registers server information into the cluster"; embed/serve.go
    waits for ReadyNotify, in every release for good: no serializable read goes back in time."""
    link = cluster(3, read_consistency="serializable", version=version)
    node = other_nodes(link, leader(link))[0]
    link.wait(link.request(node, "write", "x", "old"))
    link.crash(node, host=True)
    link.wait(link.request(leader(link), "write", "x", "new"))
    link.cut([[node]])
    link.restart(node)
    read = link.request(node, "read", "x")
    link.run_for(20 * S)
    assert read not in link.replies
    link.heal()
    assert link.wait(read).result == "new"
