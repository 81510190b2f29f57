"""etcd's members come and go: what a real etcd 3.4.23 did under the same steps
(three runs each), and the sentences of its source one by one."""

from typing import Any

import pytest
from support.etcd_membership import S, simulate_steps, write_outages

from capray import Cluster
from capray.addons.play.animation.recorder import identical_until_us
from capray.errors import InputError
from capray.measures.checkers.linearizability.check import linearizable_register
from capray.policies.etcd.members import TIMED_OUT, TOO_FEW_STARTED, UNHEALTHY
from capray.policies.etcd.replica import Etcd
from capray.policies.etcd.settings import EtcdSettings
from capray.record.record import Record
from capray.replica import REPLY, Request, Stream
from capray.scenario.faults import Fault
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate
from capray.simulation.windowed import simulate_in_windows


def events(record: Record, what: str, node: int | None = None) -> list[tuple[float, Any]]:
    return [
        (round(one.at / S, 1), one.why or one.size or (one.voters, one.learners))
        for one in record.members
        if one.what == what and node in (None, one.node)
    ]


# ---- what a real etcd did ------------------------------------------------------------------------
def test_member_add_is_rejected_as_unhealthy_while_a_member_is_down() -> None:
    """Refused at once and 8 s later, "etcdserver: unhealthy cluster"; service goes on."""
    record = simulate_steps("6s crash-process C", "7s add D", "14s add D")
    assert [fault.note for fault in record.faults[1:]] == [UNHEALTHY, UNHEALTHY]
    assert not write_outages(record) and not events(record, "received")


@pytest.mark.extended
def test_without_strict_reconfig_check_member_add_loses_quorum_until_the_member_starts() -> None:
    """From `member add` until the new one runs: 2 of 4 are no quorum. A second one meanwhile ends in
    "context deadline exceeded" after 5 s."""
    steps = ("1s crash-process D", "6s crash-process C", "9s add D", "14s add E", "20s restart D")
    record = simulate_steps(*steps, nodes=5, strict_reconfig_check=False)
    [(begin, end)] = write_outages(record)
    assert 8.8 < begin < 9.1 and 20 < end < 23.6
    assert record.faults[3].note == TIMED_OUT


def test_removing_a_dead_member_before_adding_its_replacement_causes_no_outage() -> None:
    """Both taken within 1 s, no gap; a further loss is survived too."""
    record = simulate_steps("6s crash-process C", "9s remove C", "10s add D", "22s crash-process B")
    assert [at for at, _ in events(record, "taken")] == [9.0, 10.0]
    assert not write_outages(record, 3.0)
    assert events(record, "counts", 3)[-1] == (10.0, ((0, 1, 3), ()))


@pytest.mark.extended
def test_an_added_but_unstarted_voter_reduces_fault_tolerance() -> None:
    """All alive, a voter added and not started, then one dies: nothing is answered from then on until
    the new one runs (1.1 to 1.5 s after its start)."""
    record = simulate_steps("1s crash-process D", "6s add D", "9s crash-process C", "15s restart D")
    [(begin, end)] = write_outages(record)
    assert 8.8 < begin < 9.1 and 15 < end < 17


def test_an_unstarted_learner_does_not_reduce_fault_tolerance() -> None:
    """The same with --learner: no gap; promoted 1.7 to 4.5 s after its start."""
    steps = ("1s crash-process D", "6s add D", "9s crash-process C", "15s restart D")
    record = simulate_steps(*steps, new_members="learner")
    assert not write_outages(record)
    first, last = events(record, "counts", 3)
    assert first[1] == ((0, 1, 2), (3,)) and last[1] == ((0, 1, 2, 3), ()) and 15.9 < last[0] < 17


@pytest.mark.parametrize(
    "f, level, outcome",
    [("read", "serializable", "ok"), ("read", "", "fail"), ("write", "", "fail")],
)
def test_a_learner_serves_only_serializable_reads(f: str, level: str, outcome: str) -> None:
    """v3rpc/interceptor.go, isRPCSupportedForLearner."""
    member = Etcd(0, 3, EtcdSettings(), Stream(0, "replica", 0))
    member.raft.configure((1, 2), (0,))
    member.on_request(Request(1, f, "x", None, 0, level=level))
    assert [effect[2] for effect in member.effects if effect[0] == REPLY] == [outcome]


def test_a_member_restarted_with_a_wiped_disk_exits() -> None:
    """Started as `new`: "member ... has already been bootstrapped". As `existing`: "tocommit(290) is
    out of range [lastIndex(0)]". The others do not notice."""
    record = simulate_steps("6s wipe C", nodes=3, rate=10)
    assert events(record, "exits") == [(6.1, "member 2 has already been bootstrapped")]
    assert not write_outages(record, 0.9)
    [(at, why)] = events(
        simulate_steps("6s wipe C", nodes=3, initial_cluster_state="existing"), "exits"
    )
    assert at < 7 and why.startswith("tocommit(") and "[lastIndex(0)]" in why


def test_a_wiped_member_counts_towards_quorum_after_being_removed_and_re_added() -> None:
    record = simulate_steps("6s wipe C", "9s remove C", "10s add C", "20s crash-process B", nodes=3)
    assert len(events(record, "exits")) == 1 and events(record, "received", 2)
    assert not write_outages(record, 3.0), "it counts: with A it is a quorum"
    assert linearizable_register(record.history).status == "valid"


# ---- sentences of the source ---------------------------------------------------------------------
@pytest.mark.repeats
@pytest.mark.parametrize(
    ("steps", "why"),
    [
        # cluster.go, IsReadyToAddVotingMember: "started member will be less than quorum"
        (("1s crash-process D", "1s crash-process E", "6s add D", "12s add E"), ["", UNHEALTHY]),
        # server.go, mayRemoveMember: those that stay must be a quorum by themselves
        (("6s crash-process C", "12s remove B"), [UNHEALTHY]),
        # "downed member is safe to remove since it's not part of the active quorum"
        (("6s crash-process C", "12s remove C"), [""]),
    ],
)
def test_membership_changes_that_endanger_the_quorum_are_rejected(
    steps: tuple[str, ...], why: list[str]
) -> None:
    record = simulate_steps(*steps, nodes=5 if "E" in str(steps) else 3)
    changes = [fault.note for fault in record.faults if fault.kind in ("add", "remove")]
    assert changes == why


def test_member_add_is_rejected_if_too_few_members_are_started() -> None:
    record = simulate_steps(
        "1s crash-process C", "1s crash-process D", "6s add C", "12s add D", nodes=4, seed=0
    )
    assert record.faults[-1].note in (UNHEALTHY, TOO_FEW_STARTED)


def test_a_removed_member_stops_even_if_down_during_its_removal() -> None:
    """rafthttp/http.go: 410 Gone to a removed member; server.go, stopWithDelay."""
    record = simulate_steps("6s remove B", nodes=3)
    assert [node for _, node, what in record.roles or () if what == "removed"] == [1]
    record = simulate_steps("6s crash-process B", "12s remove B", "15s restart B", nodes=3)
    [(at, why)] = events(record, "exits")
    assert at >= 15 and "permanently removed" in why


def test_force_new_cluster_restores_service_after_quorum_loss() -> None:
    """--force-new-cluster: A goes on alone with what was committed; who comes back is told that it
    was removed, and can be added anew."""
    dead = ("6s crash-process B", "6s crash-process C", "12s force-new-cluster at A")
    record = simulate_steps(
        *dead, "15s restart B", "16s add B", "20s restart C", "22s add C", nodes=3
    )
    [(begin, end)] = write_outages(record)
    assert begin < 6.2 and 12 < end < 13.5
    assert len(events(record, "exits")) == 2 and len(events(record, "counts", 2)[-1][1][0]) == 3
    assert linearizable_register(record.history).status == "valid"


def test_replacing_the_leader_is_retried_until_the_change_succeeds() -> None:
    record = simulate_steps("6s replace leader by D")
    assert events(record, "taken") and len(events(record, "counts", 3)[-1][1][0]) == 3


@pytest.mark.extended
def test_a_restarted_member_recovers_the_membership_from_its_log_or_a_snapshot() -> None:
    """raft.go, Restart: conf changes come with the log, ConfState with a snapshot."""
    for settings in ({}, {"snapshot_count": 50, "snapshot_catchup_entries": 5}):
        steps = (
            "6s crash-process C",
            "9s remove C",
            "12s add D",
            "18s crash-process D",
            "20s restart D",
        )
        record = simulate_steps(*steps, "24s crash-process B", **settings)
        assert not write_outages(record, 3.0)


def test_an_interactive_cluster_supports_adding_and_wiping_a_member() -> None:
    """As in a notebook: a cluster of three, and a fourth that joins and then loses its disk."""
    cluster = Cluster("etcd", nodes=4, scenario={"members": 3}).advance("6s")
    assert cluster.write(0, "x", 1).type == "ok" and cluster.data("x")[3] is None
    cluster.begin(Fault(kind="add", nodes=(3,)))
    assert cluster.advance("1s").data("x")[3] == 1
    cluster.begin(Fault(kind="wipe", nodes=(3,)))
    assert cluster.advance("1s").data("x") == {0: 1, 1: 1, 2: 1, 3: None}
    with pytest.raises(InputError, match="'remove' is not accepted.*that abd supports: wipe"):
        Cluster("abd", nodes=3).begin(Fault(kind="remove", nodes=(1,)))


def test_adding_a_node_in_a_later_step_invalidates_the_shared_scenario_prefix() -> None:
    """Then that node was no member before: what was seen of it is not so."""
    plain = {"policy": "etcd", "nodes": 4}
    one, other = (
        story_from_dict({**plain, "steps": ["1s read x at A", *more]})
        for more in ([], ["9s add D"])
    )
    assert identical_until_us(one, other) == -1


@pytest.mark.extended
def test_membership_changes_are_identical_with_and_without_lookahead_windows() -> None:
    steps = ["2s crash-process C", "8s replace C by D", "12s wipe D for 1s"]
    plain = {"policy": "etcd", "nodes": 4, "duration": "15s", "workload": {"rate": 10, "keys": 2}}
    scenario = story_from_dict({**plain, "steps": steps}).scenario()
    one, other = simulate(scenario, 3), simulate_in_windows(scenario, 3)
    assert one.digest() == other.digest() and one.members == other.members
