"""Lightweight transactions: consistency SERIAL, over a fake link. tests/policies/test_every_policy.py
tries it with all others."""

from typing import Any

import pytest
from msgspec.structs import replace
from support.cassandra_serial_cluster import S, cluster

from capray.policies.cassandra.coordinator.paxos import PROPOSE, Commit, Paxos, Prepare, Propose
from capray.policies.cassandra.replica import Cassandra
from capray.policies.cassandra.settings import CassandraSettings
from capray.replica.random_streams import Stream
from capray.replica.testing import FakeLink
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate


def test_a_lightweight_transaction_takes_four_round_trips_and_a_serial_read_three() -> None:
    """DataStax, Cassandra 3.0, "How do I accomplish lightweight transactions with linearizable
    consistency?": "These four phases require four round trips between a node proposing a
    lightweight transaction and any cluster replicas involved in the transaction." (Prepare, read,
    propose, commit.) A read proposes an empty update and commits none."""
    link = cluster()
    assert link.wait(link.request(4, "write", "k0", "v")).at - 2 * S == 4 * 500
    begun = link.now
    reply = link.wait(link.request(3, "read", "k0"))
    assert (reply.result, reply.at - begun) == ("v", 3 * 500)


@pytest.mark.parametrize(
    ("level", "round_trips"), [("ANY", 3), ("ONE", 3), ("TWO", 4), ("QUORUM", 4), ("ALL", None)]
)
@pytest.mark.parametrize("serial", [False, True])
def test_a_lightweight_transaction_waits_for_commits_at_its_commit_consistency_level(
    level: str, round_trips: int | None, serial: bool
) -> None:
    """StorageProxy.cas: "consistencyForCommit: the consistency level for write done during the
    commit phase". The coordinator is a replica, and another one of the three is cut off."""
    levels = {"write_consistency": "SERIAL", "commit_consistency": level}
    plain = {"write_consistency": level, "read_consistency": "ONE"}
    link = cluster(dynamic_snitch=False, **(levels if serial else plain))
    link.cut([[2], [0, 1, 3, 4]])
    f, value = ("write", "v") if serial else ("cas", (None, "v"))
    reply, begun = link.wait(link.request(0, f, "k0", value)), 2 * S
    took = 500 * round_trips if round_trips else 2 * S
    assert (reply.outcome, reply.at - begun) == ("ok" if round_trips else "info", took)


def test_a_lightweight_transaction_is_rejected_with_two_pending_range_movements() -> None:
    """ReplicaPlans.forPaxos: "Cannot perform LWT operation as there is more than one (%d) pending
    range movement"."""
    for leaving, error in (((1,), None), ((1, 2), "UNAVAILABLE")):
        link = cluster()
        link.replica(0).topology.leaving = set(leaving)
        assert link.wait(link.request(0, "write", "k0", "v")).error == error


def test_paxos_without_a_quorum_times_out_and_is_unavailable_once_peers_are_marked_down() -> None:
    link = cluster()
    link.cut([[0, 1], [2, 3, 4]])
    write, read = (
        link.wait(link.request(0, "write", "k2", "v")),
        link.wait(link.request(0, "read", "k2")),
    )
    assert (write.outcome, write.error) == ("info", "CasWriteTimeout")
    assert (read.outcome, read.error) == ("fail", "ReadTimeout (SERIAL)")
    link.run_for(30 * S)
    assert link.wait(link.request(0, "write", "k2", "v")).error == "UNAVAILABLE"


def test_all_paxos_phases_share_a_single_write_timeout() -> None:
    """RequestTime.computeTimeout: prepared and read by 1 ms, proposed into a cut, and answered 2 s
    after the request, not after the proposal."""
    link = cluster()
    asked, begun = link.request(0, "write", "k0", "v"), link.now
    link.run_for(1100)
    link.cut([[0], [1, 2, 3, 4]])
    reply = link.wait(asked)
    assert (reply.outcome, reply.error, reply.at - begun) == ("info", "CasWriteTimeout", 2 * S)


def test_the_next_transaction_finishes_an_accepted_proposal_of_a_crashed_proposer() -> None:
    link = cluster()
    asked = link.request(4, "write", "k0", "v")
    link.run_for(1300)  # proposals are on their way, after the round trips of prepare and read
    link.crash(4)
    link.run_for(S)
    assert (
        link.values("k0") == [None, None, None, None, None]
        and link.replies[asked].outcome == "info"
    )
    assert link.wait(link.request(3, "read", "k0")).result == "v"
    link.run_for(S)
    assert link.values("k0")[:3] == ["v"] * 3


def test_contending_proposers_succeed_or_time_out_and_replicas_agree() -> None:
    link = cluster()
    asked = [link.request(node, "write", "k0", f"v{node}") for node in range(5)]
    link.run_for(5 * S)
    outcomes = [link.replies[a].outcome for a in asked]
    assert "ok" in outcomes and set(outcomes) <= {"ok", "info"}
    assert len(set(link.values("k0")[:3])) == 1


def test_a_partitioned_replica_times_out_the_paxos_read_phase_without_speculative_retry() -> None:
    """readOne at QUORUM asks two of three in the snitch's order; speculative retry, or the
    time-outs that re-rank the replicas, end it."""
    link = cluster(dynamic_snitch=False, speculative_retry="never")
    link.cut([[1], [0, 2, 3, 4]])
    assert [link.wait(link.request(0, f, "k0", "v")).error for f in ("write", "read")] == [
        "ReadTimeout",
        "ReadTimeout",
    ]
    # replicas 4, 0, 1: the first two are on this side
    assert link.wait(link.request(0, "write", "k4", "v")).outcome == "ok"
    retried = cluster(dynamic_snitch=False, speculative_retry="99p", past_reads=1000)
    retried.run_for(6 * S)
    retried.cut([[1], [0, 2, 3, 4]])
    assert [retried.wait(retried.request(0, f, "k0", "v")).outcome for f in ("write", "read")] == [
        "ok",
        "ok",
    ]


@pytest.mark.parametrize("f", ["write", "read"])
def test_a_partially_accepted_proposal_ends_with_cas_write_unknown(f: str) -> None:
    """CasWriteUnknownResultException, of a write and of a serial read's empty proposal alike:
    somebody may finish what one replica accepted."""
    link = cluster()
    asked, began = link.request(0, f, "k0", "v"), link.now
    higher = (began + 400_000, 9)
    while (
        link.replica(0).paxos.open
        and next(iter(link.replica(0).paxos.open.values())).phase != PROPOSE
    ):
        link.run_for(50)
    for node in (1, 2):
        registers = link.replica(node).paxos.registers
        registers["k0"] = replace(registers["k0"], promised=higher)
    reply = link.wait(asked)
    assert (reply.outcome, reply.error) == ("info" if f == "write" else "fail", "CasWriteUnknown")


def test_promises_outlive_a_process_crash() -> None:
    link = cluster()
    link.wait(link.request(4, "write", "k0", "v"))
    link.run_for(S)
    before = link.replica(0).paxos.registers["k0"].promised
    link.crash(0)
    link.restart(0)
    assert link.replica(0).paxos.registers["k0"].promised == before > (0, 0)


# ---- broken on purpose ---------------------------------------------------------------------------
def test_mutant_that_ignores_accepted_proposals_loses_a_decided_write(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def blind(self: Paxos, t: Any) -> None:
        if t.read:
            self._propose(t, (-1, None, 0))
        else:
            self._read_row(t)

    monkeypatch.setattr(Paxos, "_promised", blind)
    with pytest.raises(AssertionError):
        test_the_next_transaction_finishes_an_accepted_proposal_of_a_crashed_proposer()


def test_serial_reads_are_monotonic_after_the_only_committed_replica_crashes() -> None:
    """A decision that was committed on one replica only, and read there: the read brings it to a
    quorum first, so that the loss of that replica hides nothing."""
    link = cluster(read_repair="none", dynamic_snitch=False, hinted_handoff=False)
    link.request(0, "write", "k0", "v")
    while link.values("k0")[0] is None:
        link.run_for(50)
    link.cut([[0], [1, 2, 3, 4]], mode="drop")
    link.run_for(3 * S)
    link.heal()
    assert link.values("k0")[:3] == ["v", None, None]
    assert link.wait(link.request(0, "read", "k0")).result == "v"
    link.crash(0)
    link.run_for(40 * S)
    assert link.wait(link.request(1, "read", "k0")).result == "v"


def test_mutant_that_reads_without_a_ballot_breaks_monotonic_reads(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(Paxos, "_prepare", _read_straight_away(Paxos._prepare))
    with pytest.raises(AssertionError, match="None == 'v'"):
        test_serial_reads_are_monotonic_after_the_only_committed_replica_crashes()


def _read_straight_away(prepare: Any) -> Any:
    def hasty(self: Paxos, t: Any) -> None:
        if t.read:
            self._read_row(t)
        else:
            prepare(self, t)

    return hasty


def test_a_second_ballot_with_the_same_timestamp_is_rejected() -> None:
    """Commit.isAfter compares the ballots' times alone; else two decisions would carry one
    timestamp, and the larger value would win over the later."""
    link = cluster()
    paxos, time = link.replica(1).paxos, 5 * S
    for node in (0, 2, 4):
        paxos.on_prepare(node, Prepare(node, "k0", (time, node), link.now))
        paxos.on_propose(node, Propose(node, "k0", (time, node), (time, f"v{node}", 0), link.now))
    register = paxos._register("k0")
    assert (register.promised, register.accepted) == ((time, 0), (time, 0))


def hinted(link: FakeLink, node: int) -> list[int]:
    """For whom a node keeps hints that are not on disk yet."""
    return [target for target, _ in link.replica(node).hints.buffer]


def test_an_expired_paxos_commit_is_dropped_and_hinted_for_the_unreachable_replica() -> None:
    """PAXOS_COMMIT_REQ has writeTimeout (net.Verb); AbstractWriteResponseHandler.onFailure hints
    whom the callbacks expired for."""
    link = cluster(dynamic_snitch=False)
    link.cut([[2], [0, 1, 3, 4]])
    assert link.wait(link.request(4, "write", "k0", "v")).outcome == "ok"
    link.run_for(4 * S)
    assert hinted(link, 4) == [2]
    link.heal()
    link.run_for(S)
    assert link.values("k0")[:3] == ["v", "v", None]


def test_finishing_an_earlier_transaction_stores_a_hint_for_an_unreachable_replica() -> None:
    """commitPaxos(refreshedInProgress, ..., allowHints false) stores none for those that are down;
    for the silent its callbacks do."""
    link = cluster(dynamic_snitch=False)
    link.request(4, "write", "k0", "v")
    link.run_for(1300)
    link.crash(4)
    link.cut([[2], [0, 1, 3]])
    assert link.wait(link.request(3, "read", "k0")).result == "v"
    link.run_for(4 * S)
    assert hinted(link, 3) == [2]


def test_ballot_times_use_milliseconds_and_do_not_retain_a_peers_future_timestamp() -> None:
    """ClientState.getTimestampForPaxos: "a single node in the future could corrupt the clock of all
    nodes" (CASSANDRA-11991)."""
    replica = Cassandra(0, 5, CassandraSettings(), Stream(0, "node", 0))
    replica.now = 7_654_321
    times = [replica.paxos._ballot_time(least) for least in (0, 0, 9_000_000, 9_000_000, 0)]
    assert times == [7_654_000, 7_654_001, 9_000_000, 9_000_000, 7_654_002]


def test_a_coordinator_with_a_lagging_clock_retries_above_the_promised_ballot() -> None:
    link = cluster()
    link.skew(3, 5 * S)
    assert link.wait(link.request(3, "write", "k0", "ahead")).outcome == "ok"
    link.log.clear()
    assert link.wait(link.request(4, "write", "k0", "behind")).outcome == "ok"
    assert sum("4 -> 0 Prepare(" in line for line in link.log) == 2
    link.run_for(S)
    assert link.values("k0")[:3] == ["behind"] * 3


def test_a_ballot_older_than_the_last_commit_is_rejected_without_a_prior_promise() -> None:
    """PaxosState.legacyPrepare, legacyPropose: latestWitnessedOrLowBound is the latest of promised,
    accepted and committed."""
    link = cluster()
    paxos = link.replica(0).paxos
    paxos.on_commit(1, Commit(0, "k0", (5000, 1), (5000, "v", 0), link.now))
    paxos.on_prepare(4, Prepare(9, "k0", (4000, 4), link.now))
    assert not link.replica(0).effects[-1][2].promised
    paxos.on_propose(4, Propose(9, "k0", (4000, 4), (4000, "old", 0), link.now))
    assert not link.replica(0).effects[-1][2].accepted


def isolated_data_centres(level: str, steps: str) -> list[Any]:
    """Run `steps` in two data centres of two nodes each that cannot reach each other."""
    settings = {"strategy": "network_topology", "datacenters": 2, "replication_factor": 2}
    settings |= {"read_consistency": level, "write_consistency": level}
    clients = [
        {"name": "ann", "knows": [0], "beside": 0},
        {"name": "bob", "knows": [1], "beside": 1},
    ]
    fields = {"policy": "cassandra", "nodes": 4, "settings": settings, "clients": clients}
    story = story_from_dict(
        {**fields, "workload": {"deadline": "3s"}, "steps": f"1s partition A,C|B,D\n{steps}"}
    )
    history = simulate(story.scenario(), 0).history
    return sorted((op for op in history if not op.final), key=lambda op: op.invoke)


@pytest.mark.parametrize(("level", "succeeds"), [("LOCAL_SERIAL", True), ("SERIAL", False)])
def test_at_local_serial_each_data_centre_decides_conditions_and_locks_alone(
    level: str, succeeds: bool
) -> None:
    """ReplicaPlans.forPaxos: at LOCAL_SERIAL only the local data centre's replicas take part. So
    both clients insert the same row, and both hold the same lock."""
    steps = "2s ann writes seat = 4 if nothing\n2.1s bob writes seat = 9 if nothing\n"
    steps += "2.2s ann reads seat\n2.3s bob reads seat\n2.4s ann locks door\n2.5s bob locks door"
    operations = isolated_data_centres(level, steps)[:6]
    assert [op.type == "ok" for op in operations] == [succeeds] * 6
    assert [op.result for op in operations[2:4]] == ([4, 9] if succeeds else [None, None])
