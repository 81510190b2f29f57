"""omnipaxos: the rules of its sources one by one, and clusters that hear each other in part."""

from typing import Any

import pytest

from capray.errors import InputError
from capray.policies.omnipaxos.election import Election, PaperElection
from capray.policies.omnipaxos.log import Log
from capray.policies.omnipaxos.messages import (
    NO_BALLOT,
    AcceptDecide,
    Accepted,
    AcceptSync,
    Ballot,
    Entry,
    Forward,
    HeartbeatReply,
    NotAccepted,
    Prepare,
    PrepareRequest,
    Promise,
    Promised,
)
from capray.policies.omnipaxos.paxos import ACCEPT, PREPARE, RECOVER, SequencePaxos
from capray.policies.omnipaxos.replica import OmniPaxos
from capray.policies.omnipaxos.settings import OmniPaxosSettings
from capray.replica.testing import FakeLink

S = 1_000_000
ROUND = 500_000
FORMS = ("0.2.2", "paper")


def cluster(nodes: int = 3, **given: Any) -> FakeLink:
    """A cluster that has a leader and has settled."""
    link = FakeLink(OmniPaxos, nodes=nodes, settings=OmniPaxosSettings(**given))
    link.run_for(3 * S)
    return link


def leader(link: FakeLink) -> int:
    """Who leads with the highest ballot."""
    leading = [n for n, role in link.roles.items() if role == "leader" and link.is_up(n)]
    return max(leading, key=lambda n: link.replica(n).paxos.ballot)


def cut_but(link: FakeLink, *kept: tuple[int, int]) -> None:
    """Cut every link but these."""
    for a in range(link.nodes):
        for b in range(link.nodes):
            if a != b and (a, b) not in kept and (b, a) not in kept:
                link.cut_one_way(a, b)


def entries(*values: str) -> tuple[Entry, ...]:
    return tuple(Entry(9, number, False, "x", value) for number, value in enumerate(values))


def server(log: Log | None = None, nodes: int = 3) -> SequencePaxos:
    """Node 0's part in agreeing."""
    return SequencePaxos(0, nodes, log or Log())


def leading(log: Log | None = None, nodes: int = 3, ballot: Ballot = (5, 0)) -> SequencePaxos:
    """Node 0, elected and asking for promises."""
    paxos = server(log, nodes)
    paxos.lead(ballot)
    paxos.take_outgoing()
    return paxos


def log_of(ballot: Ballot, *values: str, decided: int = 0) -> Log:
    log = Log()
    log.go_on(ballot, 0, entries(*values))
    log.decide(decided)
    return log


def values(log: Log) -> list[Any]:
    return [entry.value for entry in log.entries]


# ---- who leads -----------------------------------------------------------------------------------
def heard(
    election: Election, *replies: tuple[Ballot, Ballot, bool], promise: Ballot = NO_BALLOT
) -> Ballot | None:
    """End a round in which these answers came: ballot, leader, content."""
    if election.round == 0:
        election.end_round(promise)
    for ballot, follows, happy in replies:
        election.hear(HeartbeatReply(election.round, ballot, follows, happy))
    return election.end_round(promise)


@pytest.mark.parametrize("form", [Election, PaperElection])
def test_the_server_with_the_highest_ballot_is_elected(form: type[Election]) -> None:
    """Paper, section 5: of the quorum-connected servers' ballots the highest is elected."""
    low, high = form(0, 3), form(2, 3)
    assert heard(low, ((1, 1), (1, 1), True), ((1, 2), (1, 2), True)) is None
    assert low.leader == (1, 2)
    assert heard(high, ((1, 0), (1, 0), True), ((1, 1), (1, 1), True)) == (1, 2)


@pytest.mark.parametrize("form", [Election, PaperElection])
def test_only_a_quorum_connected_server_raises_its_ballot(form: type[Election]) -> None:
    """Paper, section 5.2: a server looks for another leader only where a majority answers it."""
    election = form(0, 5)
    election.leader = (4, 3)
    for _ in range(3):
        heard(election, ((1, 1), (4, 3), False))
    assert election.ballot == (1, 0)
    heard(election, ((1, 1), (4, 3), False), ((1, 2), (4, 3), False))
    heard(election, ((1, 1), (4, 3), False), ((1, 2), (4, 3), False))
    assert election.ballot == (5, 0)


def test_a_server_with_a_happy_neighbour_raises_its_ballot_only_in_the_papers_election() -> None:
    """ble.rs, `happy`: "A happy node either sees that it is, is connected to, or sees evidence of
    a potential leader for the cluster."  In the paper's form it stands all the same."""
    for form, ballot in ((Election, (1, 0)), (PaperElection, (5, 0))):
        election = form(0, 3)
        election.leader = (4, 2)
        heard(election, ((1, 1), (4, 2), True))
        assert election.ballot == ballot


def test_a_leader_without_a_majority_of_potential_followers_clears_its_happy_flag() -> None:
    """ble.rs, update_happiness: potential followers are those that follow no higher ballot."""
    election = Election(0, 5)
    heard(election, ((0, 1), (1, 0), True))
    assert not election.happy
    heard(election, ((0, 1), (1, 0), True), ((0, 2), (1, 0), True))
    assert election.happy
    heard(election, ((0, 1), (7, 4), True))  # others are content with a higher one
    assert election.happy


def test_a_heartbeat_reply_from_an_earlier_round_is_ignored() -> None:
    """ble.rs, handle_reply: only a reply of the present round counts."""
    election = Election(0, 3)
    heard(election)
    election.hear(HeartbeatReply(election.round - 1, (9, 1), (9, 1), True))
    assert election.replies == []


def test_a_restarted_leader_cannot_keep_leading_with_its_old_ballot() -> None:
    """ble.rs: "Prevents a recovered server from retaining BLE leadership with the same ballot." """
    election = Election(0, 3, recovered=(4, 0))
    assert (election.ballot, election.leader) == ((0, 0), (4, 0))
    assert heard(election, ((1, 1), (4, 0), True), ((1, 2), (4, 0), True)) is None
    assert heard(election, ((1, 1), (4, 0), False), ((1, 2), (4, 0), False)) == (5, 0)


def test_a_recovered_server_with_a_higher_promise_waits_until_all_neighbours_are_unhappy() -> None:
    """ble.rs, check_takeover: a server stands only if "all_neighbors_unhappy"."""
    election = Election(0, 3, recovered=(4, 0))
    for _ in range(9):
        assert heard(election, ((3, 1), (3, 1), True), ((1, 2), (3, 1), True)) is None
    assert (election.leader, election.happy) == ((4, 0), False)
    assert heard(election, ((1, 2), (3, 1), False)) == (5, 0)


@pytest.mark.parametrize("form", [Election, PaperElection])
def test_a_candidate_picks_a_ballot_above_its_promised_ballot(form: type[Election]) -> None:
    """ble.rs, hb_timeout: "Sync leader with Paxos promise in case ballot didn't make it"."""
    election = form(0, 3)
    unhappy = ((1, 1), (7, 2), False), ((1, 2), (7, 2), False)
    for _ in range(4):
        heard(election, *unhappy, promise=(7, 2))
    assert election.ballot == (8, 0)


# ---- a leader prepares ---------------------------------------------------------------------------
def test_a_new_leader_adopts_the_longest_log_of_the_highest_ballot() -> None:
    """The TLA+ specification, GetMaxPromise: "Either the highest ballot or highest ballot AND
    longest log."  What the leader had not decided itself is cut off."""
    paxos = leading(log_of((2, 1), "a", "old", "old", decided=1), nodes=5)
    paxos.on_promise(1, Promise(entries("b"), (5, 0), (3, 1), 2, 1, 1))
    paxos.on_promise(2, Promise(entries("b", "c"), (5, 0), (3, 1), 3, 2, 1))
    assert values(paxos.log) == ["a", "b", "c"]
    assert (paxos.phase, paxos.log.accepted_in, paxos.log.decided) == (ACCEPT, (5, 0), 2)


def test_accept_sync_sends_each_follower_only_its_missing_log_suffix() -> None:
    """leader.rs, send_accsync: logs of one ballot agree as far as the shorter goes, and others as
    far as they are decided."""
    paxos = leading(log_of((3, 1), "a", "b", "c", decided=1), nodes=5)
    paxos.on_promise(1, Promise((), (5, 0), (3, 1), 2, 1, 2))
    paxos.on_promise(2, Promise((), (5, 0), (2, 2), 9, 1, 9))
    sent = {to: message for to, message in paxos.take_outgoing()}
    assert {to: (each.start, len(each.entries)) for to, each in sent.items()} == {
        1: (2, 1),
        2: (1, 2),
    }
    paxos.on_promise(3, Promise((), (5, 0), NO_BALLOT, 0, 0, 0))  # late
    assert [(to, each.start) for to, each in paxos.take_outgoing()] == [(3, 0)]


def test_a_promise_carries_the_log_suffix_that_the_leader_lacks() -> None:
    """follower.rs, handle_prepare: after the leader's decided index where its own ballot is higher,
    after the leader's log where it is the same, nothing where it is lower."""
    for accepted_in, start in (((2, 1), 1), ((3, 1), 2), ((4, 1), 3)):
        paxos = server(log_of((3, 1), "a", "b", "c"))
        paxos.on_prepare(1, Prepare((5, 1), accepted_in, 2, 1))
        ((to, promise),) = paxos.take_outgoing()
        assert (to, promise.start, promise.entries) == (1, start, paxos.log.suffix(start))


def test_a_follower_rejects_ballots_below_its_promise() -> None:
    """follower.rs: a lower ballot's Prepare is ignored, and its leader told of the higher one."""
    paxos = server()
    paxos.on_prepare(1, Prepare((5, 1), NO_BALLOT, 0, 0))
    paxos.take_outgoing()
    paxos.on_prepare(2, Prepare((4, 2), NO_BALLOT, 0, 0))
    paxos.on_accept_sync(2, AcceptSync(entries("a"), (4, 2), 1, 0, 0))
    assert paxos.take_outgoing() == [(2, NotAccepted((5, 1)))]
    assert paxos.log.promise == (5, 1) and not paxos.log.entries


def test_a_leader_does_not_resend_prepare_to_a_server_that_promised_a_higher_ballot() -> None:
    """util.rs, PromisedHigher: "Promised to a leader who's ballot is greater than mine"."""
    paxos = leading()
    paxos.on_not_accepted(1, NotAccepted((6, 1)))
    paxos.resend()
    assert [to for to, message in paxos.take_outgoing() if isinstance(message, Prepare)] == [2]


# ---- and has entries accepted --------------------------------------------------------------------
def accepting(nodes: int = 3) -> SequencePaxos:
    """Node 0 leads, and the first of the others have promised."""
    paxos = leading(nodes=nodes)
    for src in range(1, nodes // 2 + 1):
        paxos.on_promise(src, Promise((), (5, 0), NO_BALLOT, 0, 0, 0))
    paxos.take_outgoing()
    return paxos


def test_an_entry_is_decided_once_accepted_by_a_majority() -> None:
    """The TLA+ specification, IsChosen; all before it is decided with it."""
    paxos = accepting(nodes=5)
    paxos.propose(entries("a", "b", "c"))
    paxos.take_outgoing()
    paxos.on_accepted(1, Accepted((5, 0), 3))
    assert paxos.log.decided == 0
    paxos.on_accepted(2, Accepted((4, 1), 3))  # of another ballot
    assert paxos.log.decided == 0
    paxos.on_accepted(2, Accepted((5, 0), 2))
    assert paxos.log.decided == 2


def test_consecutive_proposals_are_batched_into_a_single_message() -> None:
    """leader.rs, send_acceptdecide: "Modify existing AcceptDecide message to follower"."""
    paxos = accepting()
    paxos.propose(entries("a"))
    paxos.propose(entries("b"))
    assert paxos.take_outgoing() == [
        (1, AcceptDecide(entries("a") + entries("b"), (5, 0), 1, 2, 0))
    ]
    assert paxos.take_outgoing() == []


def test_a_leader_buffers_proposals_until_the_prepare_phase_ends() -> None:
    """leader.rs, handle_majority_promises: what was buffered follows the log that is adopted."""
    paxos = leading(log_of((1, 0), "a"))
    paxos.propose(entries("b"))
    assert values(paxos.log) == ["a"]
    paxos.on_promise(1, Promise((), (5, 0), NO_BALLOT, 0, 0, 0))
    assert values(paxos.log) == ["a", "b"]


def test_a_follower_buffers_proposals_and_forwards_them_once_a_leader_is_known() -> None:
    """docs, "Reading and Writing": "If the calling node is not the leader, the entry will be
    forwarded." """
    paxos = server()
    paxos.propose(entries("a"))
    assert paxos.take_outgoing() == []
    paxos.on_prepare(1, Prepare((5, 1), NO_BALLOT, 0, 0))
    paxos.on_accept_sync(1, AcceptSync((), (5, 1), 1, 0, 0))
    assert (1, Forward(entries("a"))) in paxos.take_outgoing()


def following() -> SequencePaxos:
    """Node 0, in step with node 1."""
    paxos = server()
    paxos.on_prepare(1, Prepare((5, 1), NO_BALLOT, 0, 0))
    paxos.on_accept_sync(1, AcceptSync(entries("a"), (5, 1), 1, 0, 0))
    paxos.take_outgoing()
    return paxos


def test_a_follower_that_misses_a_message_accepts_nothing_until_prepared_again() -> None:
    """follower.rs, handle_sequence_num: DroppedPreceding."""
    paxos = following()
    paxos.on_accept_decide(1, AcceptDecide(entries("c"), (5, 1), 1, 3, 0))
    assert paxos.take_outgoing() == [(1, PrepareRequest((5, 1)))]
    assert (values(paxos.log), paxos.phase) == (["a"], RECOVER)
    paxos.on_accept_decide(1, AcceptDecide(entries("b"), (5, 1), 1, 2, 0))
    assert values(paxos.log) == ["a"]
    paxos.on_prepare(1, Prepare((5, 1), (5, 1), 3, 0))
    paxos.on_accept_sync(1, AcceptSync(entries("b", "c"), (5, 1), 2, 0, 1))
    paxos.on_accept_decide(1, AcceptDecide(entries("d"), (5, 1), 2, 2, 3))
    assert (values(paxos.log), paxos.log.decided) == (["a", "b", "c", "d"], 3)


def test_a_duplicate_accept_message_is_applied_once() -> None:
    """util.rs, check_msg_status: Outdated."""
    paxos = following()
    for _ in range(2):
        paxos.on_accept_decide(1, AcceptDecide(entries("b"), (5, 1), 1, 2, 0))
    assert values(paxos.log) == ["a", "b"]


def test_a_new_session_with_the_leader_begins_with_a_prepare() -> None:
    """mod.rs, reconnected; the leader answers who has promised no higher ballot."""
    paxos = following()
    paxos.reconnected(2)
    assert paxos.phase == ACCEPT
    paxos.reconnected(1)
    assert paxos.phase == RECOVER
    leader = accepting()
    leader.on_prepare_request(1, PrepareRequest((5, 0)))
    assert [type(message) for _, message in leader.take_outgoing()] == [Prepare]
    leader.propose(entries("a"))
    assert leader.take_outgoing() == []  # until it has promised again
    leader.on_prepare_request(1, PrepareRequest((6, 2)))
    assert leader.take_outgoing() == []


def test_the_decided_index_never_decreases() -> None:
    """A leader that did not decide it yet sends a lower index to a follower that did."""
    paxos = server(log_of((3, 1), "a", "b", decided=2))
    paxos.on_prepare(1, Prepare((5, 1), (3, 1), 2, 0))
    paxos.on_accept_sync(1, AcceptSync((), (5, 1), 1, 0, 2))
    assert paxos.log.decided == 2


def test_unacknowledged_prepare_phase_messages_are_resent() -> None:
    """mod.rs, resend_message_timeout: Prepare, Promise, PrepareReq."""
    paxos = leading()
    paxos.resend()
    assert [type(message) for _, message in paxos.take_outgoing()] == [Prepare, Prepare]
    paxos = server()
    paxos.on_prepare(1, Prepare((5, 1), NO_BALLOT, 0, 0))
    first = paxos.take_outgoing()
    paxos.resend()
    assert paxos.phase == PREPARE and paxos.take_outgoing() == first
    paxos = server()
    paxos.recover()
    first = paxos.take_outgoing()
    paxos.resend()
    assert [to for to, _ in first] == [1, 2] and paxos.take_outgoing() == first


# ---- a cluster -----------------------------------------------------------------------------------
def test_a_write_at_a_follower_is_forwarded_accepted_decided_and_then_acknowledged() -> None:
    """To the leader, to everybody's disk, decided, and answered where it was asked."""
    link = cluster()
    link.log.clear()
    link.wait(link.request(0, "write", "x", "a"))
    link.run_for(1000)
    said = [line.split("ms ", 1)[1].split("(")[0] for line in link.log]
    assert said == [
        "client -> 0 #1 write",
        "0 -> 2 Forward",
        "2 -> 0 AcceptDecide",
        "2 -> 1 AcceptDecide",
        "0 -> 2 Accepted",
        "1 -> 2 Accepted",
        "2 -> 0 AcceptDecide",
        "0 -> client #1 ok",
        "2 -> 1 AcceptDecide",
    ]
    assert link.values("x") == ["a"] * 3


def test_a_read_at_any_server_sees_the_latest_acknowledged_write() -> None:
    """It sees every write that was answered before it, wherever it is asked."""
    link = cluster()
    assert link.wait(link.request(1, "read", "x")).result is None
    link.wait(link.request(0, "write", "x", "a"))
    assert [link.wait(link.request(n, "read", "x")).result for n in range(3)] == ["a"] * 3
    link.wait(link.request(0, "write", "x", None))  # a delete
    assert link.wait(link.request(2, "read", "x")).result is None


def test_a_promise_is_persisted_before_being_sent() -> None:
    """storage/mod.rs: a storage call returns when it is done; nothing else happens meanwhile."""
    link = FakeLink(OmniPaxos, nodes=3, sync_us=50_000)
    link.run_for(3 * S)
    times = {word: [] for word in ("Prepare(", "Promise(")}  # type: dict[str, list[float]]
    for line in link.log:
        for word, found in times.items():
            if f" {word}" in line:
                found.append(float(line.split("ms")[0]))
    assert min(times["Promise("]) - min(times["Prepare("]) >= 50
    follower = next(n for n in range(3) if n != leader(link))
    promise = link.replica(follower).log.promise
    link.crash(follower, host=True)
    link.restart(follower)
    assert link.replica(follower).log.promise == promise
    assert Promised(promise) in link.journal(follower)


def test_writes_that_arrive_during_a_disk_sync_share_the_next_sync() -> None:
    link = FakeLink(OmniPaxos, nodes=3, sync_us=20_000)
    link.run_for(3 * S)
    at = leader(link)
    before = len(link.journal(at))
    asked = [link.request(at, "write", "x", number) for number in range(10)]
    link.log.clear()
    for request in asked:
        link.wait(request)
    sent = [line for line in link.log if f"{at} -> {(at + 1) % 3} AcceptDecide(entries=(E" in line]
    assert len(sent) == 2 and len(link.journal(at)) - before >= 10


def test_an_acknowledged_write_survives_a_power_failure_of_all_hosts() -> None:
    """mod.rs: "if we recover a promise from storage then we must do failure recovery"."""
    link = cluster()
    link.wait(link.request(0, "write", "x", "a"))
    for node in range(3):
        link.crash(node, host=True)
    for node in range(3):
        link.restart(node)
    assert {link.replica(node).paxos.phase for node in range(3)} == {RECOVER}
    link.run_for(5 * S)
    assert link.wait(link.request(1, "read", "x")).result == "a"


@pytest.mark.parametrize("form", FORMS)
def test_the_only_quorum_connected_server_takes_over_from_a_leader_without_a_quorum(
    form: str,
) -> None:
    """Abstract: "guaranteed recovery in at most four election timeouts under extreme partial
    network partitions".  All links but those of node 0 are cut."""
    link = cluster(5, election=form)
    assert leader(link) == 4
    cut_but(link, (0, 1), (0, 2), (0, 3), (0, 4))
    link.run_for(4 * ROUND + ROUND)  # the first round was under way
    assert leader(link) == 0
    assert [link.wait(link.request(n, "write", "x", n), S).outcome for n in range(5)] == ["ok"] * 5


@pytest.mark.parametrize("form", FORMS)
def test_the_only_quorum_connected_server_is_elected_despite_an_outdated_log(form: str) -> None:
    """Blog: "There must be no strict requirements to become a leader besides being
    quorum-connected."  Node 0 has missed what the others have decided."""
    link = cluster(5, election=form)
    link.cut([[0]])
    link.wait(link.request(1, "write", "x", "a"))
    link.heal()
    link.run_for(10)  # nothing has reached it yet
    cut_but(link, (0, 1), (0, 2), (0, 3))
    assert link.values("x")[0] is None
    link.run_for(4 * ROUND + ROUND)
    assert leader(link) == 0
    assert link.wait(link.request(0, "read", "x"), S).result == "a"


@pytest.mark.parametrize(("form", "changes"), [("0.2.2", 0), ("paper", 1)])
def test_leadership_is_stable_in_a_chained_partial_partition(form: str, changes: int) -> None:
    """Blog: heartbeats tell of nobody else's ballot, so that two ends of a chain do not depose each
    other.  In the library's form the middle one's word is enough, and nobody stands."""
    link = cluster(election=form)
    link.role_changes.clear()
    link.cut_one_way(0, 2)
    link.cut_one_way(2, 0)
    link.run_for(60 * S)
    assert sum(role == "leader" for _, _, role in link.role_changes) == changes
    assert link.wait(link.request(1, "write", "x", "a"), S).outcome == "ok"


def test_a_partitioned_follower_reconnects_and_resynchronizes_through_a_new_prepare() -> None:
    """docs, "Communication", reconnected(): after a long cut a new session begins."""
    link = cluster()
    at = leader(link)
    link.cut([[0]])
    link.run_for(20 * S)
    link.wait(link.request(at, "write", "x", "a"))
    link.heal()
    link.run_for(3 * S)
    assert any(f"0 -> {at} PrepareRequest" in line for line in link.log)
    assert link.values("x") == ["a"] * 3


@pytest.mark.parametrize(
    ("given", "complaint"),
    [
        ({"election_timeout_us": 0}, "setting election_timeout: '0s' is not accepted"),
        ({"session_timeout_us": 700_000}, "at least two rounds of heartbeats, which is 1s"),
    ],
)
def test_invalid_settings_raise_an_input_error(given: dict[str, Any], complaint: str) -> None:
    with pytest.raises(InputError, match=complaint):
        FakeLink(OmniPaxos, nodes=3, settings=OmniPaxosSettings(**given))


def test_a_single_server_cluster_serves_reads_and_writes() -> None:
    """And answers when its disk is done."""
    link = cluster(1)
    assert link.wait(link.request(0, "write", "x", "a")).at > 3 * S
    assert link.wait(link.request(0, "read", "x")).result == "a"
