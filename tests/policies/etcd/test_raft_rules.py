"""Rules of Raft and of etcd-io/raft on which no other test failed when they were broken: votes,
terms, what a leader says when, and what a reader may believe."""

from typing import Any

import pytest
from support.etcd_cluster import (
    S,
    campaigning_member,
    cluster,
    drain_messages,
    elected_leader,
    entries,
    leader,
    other_nodes,
    standalone_member,
)

from capray.policies.etcd.raft_log import Log
from capray.policies.etcd.raft_messages import (
    NONE,
    Append,
    AppendResponse,
    Attach,
    Committed,
    Entry,
    HardState,
    HeartbeatResponse,
    Persisted,
    PreVote,
    PreVoteResponse,
    ReadIndex,
    ReadIndexResponse,
    Row,
    Vote,
    VoteResponse,
)
from capray.policies.etcd.raft_progress import PROBE, REPLICATE, Progress
from capray.policies.etcd.replica import Etcd
from capray.replica import PERSIST, SEND, VERSION
from capray.replica.testing import FakeLink


def appends(member: Etcd) -> list[tuple[int, int, int, int]]:
    """The appends it has sent since it was last asked: to whom, after which index, how many
    entries, which commit index."""
    return [
        (to, each.index, len(each.entries), each.commit)
        for to, each in drain_messages(member)
        if isinstance(each, Append)
    ]


# ---- votes ---------------------------------------------------------------------------------------
def test_a_granted_pre_vote_does_not_count_as_a_vote() -> None:
    """Thesis, 9.6, pre-vote: "a candidate only increments its term if it first learns from a
    majority of the cluster that they would be willing to grant the candidate their votes": then it
    asks for them."""
    member = campaigning_member(3, pre_vote=True)
    assert member.raft.state == "pre-candidate" and member.raft.term == 0
    member.on_message(1, PreVoteResponse(1, False))
    assert [type(message) for _, message in drain_messages(member)] == [Vote, Vote]
    assert (member.raft.state, member.raft.term) == ("candidate", 1)
    member.on_message(2, PreVoteResponse(1, False))  # late
    assert member.raft.state == "candidate"
    member.on_message(2, VoteResponse(1, False))
    assert member.raft.state == "leader"


def test_a_follower_ignores_a_late_pre_vote_response() -> None:
    """raft.go, stepFollower: an answer to a question that was given up is ignored."""
    member = campaigning_member(3, pre_vote=True)
    member.on_message(2, Append(1, 0, 0, (), 0))
    member.on_message(1, PreVoteResponse(1, False))
    assert (member.raft.state, member.raft.lead, member.raft.votes) == ("follower", 2, {})


def test_a_vote_is_persisted_even_if_the_term_is_unchanged() -> None:
    """Figure 2, persistent state: currentTerm AND votedFor: the term came with a candidate that was
    refused."""
    member = standalone_member()
    member.on_message(1, Append(1, 0, 0, entries(1, 1), 0))
    member.raft.elapsed = 10
    drain_messages(member)
    member.on_message(2, Vote(5, 1, 1))
    drain_messages(member)
    member.on_message(1, Vote(5, 2, 1))
    assert [
        effect[1]
        for effect in member.effects
        if effect[0] == PERSIST and isinstance(effect[1], HardState)
    ] == [HardState(5, 1)]


def test_a_pre_vote_with_an_older_term_or_a_shorter_log_is_rejected() -> None:
    """Thesis, 9.6: they would grant their votes "if the candidate's log is sufficiently
    up-to-date"; raft.go tells a candidate of an older term its own."""
    member = standalone_member(pre_vote=True)
    member.on_message(1, Append(4, 0, 0, entries(3, 4), 0))
    member.raft.elapsed = 10
    drain_messages(member)
    for asked in (PreVote(3, 9, 9), PreVote(5, 1, 4), PreVote(5, 2, 4)):
        member.on_message(2, asked)
    assert [(answer.term, answer.reject) for _, answer in drain_messages(member)] == [
        (4, True),
        (4, True),
        (5, False),
    ]


def test_each_append_response_waits_for_the_sync_of_its_own_entries() -> None:
    """Figure 2: "updated on stable storage before responding to RPCs": of two appends one after the
    other to the disk, the first sync answers the first."""
    member = standalone_member()
    for index in (0, 1):
        member.on_message(1, Append(1, index, index, entries(1), 0))
    for done in (1, 2):
        assert [type(effect[-1]) for effect in member.effects if effect[0] == SEND] == [Persisted]
        member.effects.clear()
        member.on_message(0, Persisted())
        answers = [effect for effect in member.effects if isinstance(effect[2], AppendResponse)]
        assert [effect[2].index for effect in answers] == [done]
        member.effects = [effect for effect in member.effects if effect not in answers]


# ---- terms ---------------------------------------------------------------------------------------
@pytest.mark.parametrize(
    "message",
    [
        HeartbeatResponse(9, NONE, 0),
        AppendResponse(9, 1),
        AppendResponse(9, 1, True),
        ReadIndexResponse(9, 1, 1),
        VoteResponse(9, True),
        Append(9, 0, 0, (), 0),
    ],
)
def test_a_message_with_a_higher_term_deposes_the_leader(message: Any) -> None:
    """Figure 2, all servers: "If RPC request or response contains term T > currentTerm: set
    currentTerm = T, convert to follower (5.1)."
    """
    member = elected_leader(3)
    member.on_message(1, message)
    assert (member.raft.state, member.raft.term) == ("follower", 9)


@pytest.mark.parametrize(
    "message",
    [
        HeartbeatResponse(0, 0, 1),
        AppendResponse(0, 1),
        ReadIndexResponse(0, 1, 1),
        VoteResponse(0, True),
    ],
)
def test_a_leader_ignores_responses_from_an_older_term(message: Any) -> None:
    """5.1: a stale term is rejected; here: counted for nothing."""
    member = elected_leader(3)
    member.reads.read(7, "x")
    for progress in member.raft.progress.values():
        progress.active = False
    member.on_message(1, message)
    assert {progress.active for progress in member.raft.progress.values()} == {False}
    assert member.raft.unconfirmed
    assert (member.raft.state, member.raft.term) == ("leader", 1)


def test_a_leader_without_responses_steps_down_at_its_first_quorum_check() -> None:
    """raft.go, tickHeartbeat and MsgCheckQuorum: after an election timeout, 10 ticks, a leader asks
    whether a quorum is active; who voted is not, as such."""
    member = campaigning_member(3)
    for node in range(3):
        member.on_message(node, VoteResponse(1, False))
    for tick in range(1, 11):
        assert member.raft.state == "leader", tick
        drain_messages(member)
        member.on_timer((member.ready.on_ticker,))
    assert member.raft.state == "follower"


def test_a_read_index_response_does_not_make_a_follower_forget_its_leader() -> None:
    """raft.go, Step: only a message of a HIGHER term makes a follower forget whom it follows."""
    member = standalone_member()
    member.on_message(1, Append(1, 0, 0, entries(1), 1))
    member.reads.read(7, "x")
    drain_messages(member)
    member.on_message(1, ReadIndexResponse(1, 1, 1))
    assert member.raft.lead == 1 and not member.reads.first_round


def test_a_read_index_response_from_before_a_restart_confirms_no_read() -> None:
    """pkg/idutil: a request's id has the time at which its process began."""
    member = standalone_member()
    member.now = 5 * S
    member.on_restart([])
    member.on_message(1, Append(1, 0, 0, entries(1), 1))
    member.reads.read(7, "x")
    drain_messages(member)
    member.on_message(1, ReadIndexResponse(1, 40, 1))
    assert member.reads.first_round
    member.on_message(1, ReadIndexResponse(1, member.reads.round, 1))
    assert not member.reads.first_round


def test_a_pre_candidate_ignores_a_late_read_index_response() -> None:
    """raft.go, stepCandidate knows no MsgReadIndexResp: one that comes late, of the term that a
    pre-candidate is still in, is dropped."""
    member = standalone_member(version="3.5")
    member.on_message(1, Append(1, 0, 0, entries(1), 1))
    member.reads.read(7, "x")
    drain_messages(member)
    member.raft.elapsed = member.raft.timeout
    member.on_timer((member.ready.on_ticker,))
    member.on_message(1, ReadIndexResponse(1, 1, 1))
    assert (member.raft.state, member.raft.term) == (
        "pre-candidate",
        1,
    ) and member.reads.first_round


def test_a_re_elected_leader_resets_its_followers_match_indexes() -> None:
    """Figure 2, volatile state on leaders, "reinitialized after election": matchIndex is
    "initialized to 0": what a follower held in an earlier term it may have had to give up; nor are
    reads of an earlier leadership confirmed."""
    # A leader of 3.6 counts itself only after a sync.
    member = elected_leader(3, version="3.5", pre_vote=False)
    for index in (2, 3):
        member.raft.lead_append(Entry(1, 0, index, "x", index))
        member.finish()
    member.raft.postponed.append((1, 5))
    drain_messages(member)
    member.on_message(1, AppendResponse(1, 2))
    assert member.raft.commit == 2 and member.raft.matches[1] == 2
    member.on_message(2, Append(2, 2, 1, (), 2))
    drain_messages(member)
    assert (
        member.raft.state == "follower"
        and not member.raft.postponed
        and not member.raft.unconfirmed
    )
    member.raft.elapsed = member.raft.timeout
    member.on_timer((member.ready.on_ticker,))
    drain_messages(member)
    member.on_message(1, VoteResponse(3, False))
    assert member.raft.state == "leader" and member.raft.matches == {0: 4, 1: 0, 2: 0}, (
        "but for its own, the new entry included"
    )
    drain_messages(member)
    assert member.raft.commit == 2, "its own disk alone is no majority"
    member.on_message(2, AppendResponse(3, member.raft.log.last))
    assert member.raft.commit == member.raft.log.last


# ---- what a leader says --------------------------------------------------------------------------
def test_a_leader_broadcasts_a_new_commit_index_immediately_and_only_once() -> None:
    """raft.go, stepLeader: "if r.maybeCommit() ... r.bcastAppend()": also where the leader's own
    disk is the last of the majority; and once only."""
    member = elected_leader(3)
    member.raft.lead_append(Entry(1, 0, 1, "x", "a"))
    member.finish()
    assert appends(member) == [(1, 1, 1, 1), (2, 1, 1, 1)] and member.raft.commit == 1
    member.on_message(1, AppendResponse(1, 2))
    assert member.raft.commit == 2 and appends(member) == [(1, 2, 0, 2), (2, 2, 0, 2)]
    member.on_message(2, AppendResponse(1, 2))
    assert not appends(member), "what was committed before is no news"


def test_an_append_response_frees_an_inflight_slot_immediately() -> None:
    """etcd-io/raft, tracker/inflights.go, and raft.go, MsgAppResp: max_inflight appends at most are
    unanswered; an answer makes room for the next at once, not at the next heartbeat."""
    member = elected_leader(3, max_inflight=2)
    for index in range(2, 6):
        member.raft.lead_append(Entry(1, 0, index, "x", index))
        member.finish()
    assert [found[1:3] for found in appends(member) if found[0] == 1] == [(1, 1), (2, 1)]
    member.on_message(1, AppendResponse(1, 2))
    assert [found[1:3] for found in appends(member) if found[0] == 1][:1] == [(3, 2)]
    member.on_message(1, AppendResponse(1, 5))
    member.raft.lead_append(Entry(1, 0, 6, "x", 6))
    member.finish()
    assert [found[1:3] for found in appends(member) if found[0] == 1 and found[2]] == [(5, 1)]


def test_an_unreachable_follower_is_probed_from_its_match_index() -> None:
    """raft.go, MsgUnreachable: "During optimistic replication, if the remote becomes unreachable,
    there is huge probability that a MsgApp is lost": back to probing."""
    member = elected_leader(3)
    assert member.raft.progress[1].state == REPLICATE
    member.raft.lead_append(Entry(1, 0, 1, "x", "a"))
    assert member.raft.progress[1].next == 3
    member.raft.unreachable(1)
    assert (member.raft.progress[1].state, member.raft.progress[1].next) == (
        PROBE,
        2,
    ) and member.raft.progress[2].state == REPLICATE
    progress = Progress(9, limit=2)
    progress.update(4)
    progress.become_probe()
    assert progress.next == 5, "tracker/progress.go, BecomeProbe: Next = Match + 1"


@pytest.mark.parametrize(
    ("index", "term", "hint"), [(9, 3, 4), (4, 2, 2), (4, 1, 2), (3, 3, 3), (9, 0, 0)]
)
def test_a_conflict_hint_never_points_past_the_end_of_the_log(
    index: int, term: int, hint: int
) -> None:
    """raft/log.go 3.5, findConflictByTerm "finds the largest index in log l with a term <= `term`
    and an index <= `index`"; both its callers see to it that `index` is in the log
    (handleAppendEntries: "min(m.Index, r.raftLog.lastIndex())")."""
    log = Log()
    log.append(entries(1, 1, 3, 3))
    assert log.find_by_term(index, term) == hint


# ---- reads ---------------------------------------------------------------------------------------
def test_read_index_needs_heartbeat_responses_from_a_majority() -> None:
    """Thesis, 6.4, step 3: "waits for their acknowledgments from a majority of the cluster"; here
    two of four others, and the leader."""
    member = elected_leader(5)
    member.on_message(3, ReadIndex(1))
    assert {to for to, _ in drain_messages(member)} == {1, 2, 3, 4}
    member.on_message(1, HeartbeatResponse(1, 3, 1))
    member.on_message(1, HeartbeatResponse(1, 3, 1))  # the same follower's again
    assert not [each for _, each in drain_messages(member) if isinstance(each, ReadIndexResponse)]
    member.on_message(2, HeartbeatResponse(1, 3, 1))
    assert [
        (to, each) for to, each in drain_messages(member) if isinstance(each, ReadIndexResponse)
    ] == [(3, ReadIndexResponse(1, 1, 1))]


def test_a_response_to_an_earlier_heartbeat_confirms_no_read() -> None:
    """Thesis, 6.4, step 3: "issues a new round of heartbeats": what was answered before the read
    came names an earlier one, or none."""
    member = elected_leader(3)
    member.reads.read(7, "x")
    member.on_message(1, HeartbeatResponse(1, NONE, 0))
    member.on_message(2, HeartbeatResponse(1, 0, 99))
    assert member.raft.unconfirmed
    member.on_message(1, HeartbeatResponse(1, 0, member.reads.round))
    assert not member.raft.unconfirmed


# ---- restarts and snapshots ----------------------------------------------------------------------
def test_a_restarted_member_applies_nothing_beyond_its_persisted_commit_index() -> None:
    """Figure 2, volatile state: commitIndex is "initialized to 0"; etcd's HardState brings what was
    known of it: no more."""
    member = standalone_member()
    member.on_restart([HardState(1, NONE), Append(1, 0, 0, entries(1, 1), 0)])
    assert (member.raft.commit, member.raft.applied_to, member.peek("x"), member.raft.log.last) == (
        0,
        0,
        None,
        2,
    )
    member = standalone_member()
    member.on_restart([HardState(1, NONE), Append(1, 0, 0, entries(1, 1), 0), Committed(1)])
    assert (member.raft.commit, member.raft.applied_to, member.peek("x")) == (1, 1, "1.0")


def test_restoring_a_snapshot_records_new_versions_only_for_changed_rows() -> None:
    """The record of versions: a row that was held already is not applied again, one that is newer
    is."""
    member = standalone_member()
    member.on_message(
        1, Append(1, 0, 0, (Entry(1, 1, 0, "same", "a"), Entry(1, 1, 1, "old", "b")), 2)
    )
    drain_messages(member)
    member.restore((Row("same", "a", 1), Row("old", "c", 7)))
    assert [effect[1:4] for effect in member.effects if effect[0] == VERSION] == [
        ("old", "c", (7,))
    ]
    assert (member.peek("same"), member.peek("old")) == ("a", "c")


# ---- streams -------------------------------------------------------------------------------------
def test_an_isolated_member_tries_to_reconnect_every_two_seconds() -> None:
    """rafthttp/stream.go: a dial that is not answered within its time-out (config.go: 1 s + the
    election timeout) is followed by another."""
    dials: list[int] = []

    class Watched(Etcd):
        def send_named(self, dst: int, name: str, message: Any) -> None:
            if (self.node, dst) == (0, 1) and isinstance(message, Attach):
                dials.append(self.now)
            super().send_named(dst, name, message)

    link = FakeLink(Watched, 3)
    link.run_for(3 * S)
    link.cut([[0]])
    begun = link.now
    link.run_for(15 * S)
    late = [(at - begun) / S for at in dials]
    assert 4.8 < late[0] < 5.2, "after 5 s of silence"
    starts = [at for at in late if min(abs(at - late[0] - 2 * turn) for turn in range(6)) < 0.05]
    assert len(starts) == 6, late


def test_a_member_stops_reconnecting_once_its_stream_is_restored() -> None:
    """rafthttp/stream.go: a reader dials while it has no stream; another dial would end the
    connection that it has."""
    link = cluster(3)
    node = other_nodes(link, leader(link))[0]
    link.cut([[node]])
    link.run_for(8 * S)
    link.heal()
    link.run_for(6 * S)
    said = len(link.log)
    link.run_for(20 * S)
    assert not [line for line in link.log[said:] if "Attach" in line or "closes" in line]
