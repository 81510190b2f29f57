"""The `crdt` policy, a sentence of its papers a test; engines."""

from itertools import cycle
from typing import Any

import pytest
from support.crdt_cluster import S, by_replication, by_type, cluster
from support.engine_scenarios import overlapping_faults
from support.policy_rules import always_available

from capray.measures.consistency.commuting import build_visibility_witness
from capray.measures.measure import measure
from capray.policies.crdt.replica import LATTICES, Crdt, CrdtSettings
from capray.replica.testing import FakeLink
from capray.scenario.faults import Fault
from capray.scenario.scenario import Scenario
from capray.scenario.workload import Workload
from capray.simulation.trial import Trial, simulate
from capray.simulation.windowed import simulate_in_windows

CRDT = "capray.policies.crdt.replica:Crdt"


@by_type
@by_replication
def test_replicas_that_received_the_same_updates_have_equal_states(
    type: Any, replication: Any
) -> None:
    """SSS 2011, 2.2, strong convergence: "Correct replicas that have delivered the same updates
    have equivalent state.\"
    """
    link = cluster(type=type, replication=replication)
    link.cut([[0], [1, 2]])
    for node in range(3):
        assert link.wait(link.request(node, "write", "k", 10 + node)).outcome == "ok"
    link.run_for(2 * S)
    apart = link.values("k")
    assert apart[0] != apart[1] == apart[2]
    link.heal()
    link.run_for(5 * S)
    assert link.values("k")[0] == link.values("k")[1] == link.values("k")[2]
    expected = {"g-counter": 33, "pn-counter": 33, "or-set": [10, 11, 12]}
    assert link.values("k")[0] == expected.get(type, link.values("k")[0])


@by_type
def test_an_isolated_replica_applies_an_update_without_coordination(type: Any) -> None:
    """RR-7506, 1: "As a CRDT requires no synchronisation, an update executes immediately,
    unaffected by network latency, faults, or disconnection": alone in the world a node answers at
    the cost of one sync."""
    link = cluster(type=type)
    link.cut([[0], [1], [2]])
    begun = link.now
    assert link.wait(link.request(0, "write", "k", 7)).at - begun <= 200
    assert link.wait(link.request(0, "read", "k")).result == ([7] if type == "or-set" else 7)
    assert link.wait(link.request(1, "read", "k")).result is None


def test_a_multi_value_register_written_on_both_sides_of_a_partition_returns_both_values() -> None:
    """RR-7506, 3.2, of concurrent assignments: "both are retained (MV-Register, Section 3.2.2)";
    3.2.2: "Clients can later reduce multiple values to a single one, by a new assignment.\"
    """
    link = cluster(type="mv-register")
    link.cut([[0], [1, 2]])
    link.wait(link.request(0, "write", "k", "a"))
    link.wait(link.request(1, "write", "k", "b"))
    link.heal()
    link.run_for(3 * S)
    assert sorted(link.wait(link.request(2, "read", "k")).result) == ["a", "b"]
    link.wait(link.request(2, "write", "k", "c"))
    link.run_for(3 * S)
    assert link.values("k") == ["c", "c", "c"]


def test_counters_reject_invalid_increments_and_or_set_removals_replicate() -> None:
    link = cluster(type="g-counter")
    for value in ("x", -1, True, 1.5):
        assert link.wait(link.request(0, "write", "k", value)).outcome == "fail"
    link = cluster(type="pn-counter")
    for value in (5, -7):
        link.wait(link.request(0, "write", "k", value))
    assert link.values("k")[0] == -2
    link = cluster(type="or-set")
    link.wait(link.request(0, "write", "k", "x"))
    link.run_for(3 * S)
    assert link.wait(link.request(1, "remove", "k", "x")).outcome == "ok"
    link.run_for(3 * S)
    assert link.values("k") == [[], [], []]


def test_delta_replication_stops_sending_once_all_updates_are_acknowledged() -> None:
    """Almeida 2018, 6.1: "A delta message is only sent if the counter c_i has advanced past the
    next delta expected by node j, i.e., if A_i(j) < c_i": once all have all, gossip is silent; by
    state it never is."""
    for replication, silent in (("delta", True), ("state", False)):
        link = cluster(replication=replication)
        link.wait(link.request(0, "write", "k", 1))
        link.run_for(5 * S)
        before = len(link.log)
        link.run_for(5 * S)
        assert (len([line for line in link.log[before:] if "Update" in line]) == 0) is silent


def test_a_peer_that_lacks_dropped_deltas_gets_the_whole_state() -> None:
    """Almeida 2018, 6.1: a node "sends the entire state in two cases: (1) if the sequence of deltas
    D_i is empty, or (2) if j is expecting from i a delta that was already removed from D_i": the
    buffer holds two deltas, the peer missed six."""
    link = cluster(nodes=2, delta_buffer=2)
    link.cut([[0], [1]])
    for i in range(6):
        link.wait(link.request(0, "write", f"k{i}", i))
    assert len(link.replica(0).deltas) == 2
    link.heal()
    link.run_for(3 * S)
    assert [link.values(f"k{i}")[1] for i in range(6)] == list(range(6))


@pytest.mark.parametrize("host", [False, True])
@by_type
def test_state_and_sequence_numbers_survive_a_crash(type: Any, host: bool) -> None:
    """Almeida 2018, 6.1: "Like the delta-CRDT state X_i, the counter c_i is also kept in a durable
    storage."
    """
    link = cluster(type=type)
    link.cut([[0], [1, 2]])
    link.wait(link.request(0, "write", "k", 3))
    link.crash(0, host=host)
    link.restart(0)
    link.wait(link.request(0, "write", "k", 4))
    link.heal()
    link.run_for(5 * S)
    expected = {"g-counter": 7, "pn-counter": 7, "or-set": [3, 4]}.get(type, 4)
    assert link.values("k") == [expected] * 3


# ---- what the papers ask of links and processes, and what they promise ---------------------------
class Unreliable(FakeLink):
    """Loses half of all datagrams, and lets those that pass overtake each other."""

    def latency(self, src: int, dst: int, message: Any) -> int:
        return 100 + self.replica(src).stream.below(50_000)

    def loses(self, src: int, dst: int, message: Any) -> bool:
        return bool(self.replica(dst).stream.below(2))


@by_type
@by_replication
def test_replicas_converge_despite_lost_reordered_and_duplicated_messages(
    type: Any, replication: Any
) -> None:
    """RR-7506, 2.3.1: "Since merge is idempotent and commutative ..., messages may be lost,
    received out of order, or multiple times, as long as new state eventually reaches all replicas,
    either directly or indirectly via successive merges"; Almeida 2018: "over unreliable
    communication channels"."""
    link = Unreliable(Crdt, 3, CrdtSettings(type=type, replication=replication))
    for i in range(9):
        link.wait(link.request(i % 3, "write", "k", 1 << i))
        link.run_for(100_000)
    link.run_for(10 * S)
    one, two, three = link.values("k")
    expected = {"g-counter": 511, "pn-counter": 511, "or-set": [1 << i for i in range(9)]}
    assert one == two == three == expected.get(type, one) and one is not None


@by_replication
def test_causal_order_holds_despite_lost_and_reordered_messages(
    replication: Any,
) -> None:
    """Almeida 2018, section 6: the causal delta-merging condition: an interval is joined only where
    all before it was; a sender begins at what was acknowledged, so that what was lost is in the
    next. b is always written after a."""
    link, seen = (
        Unreliable(
            Crdt,
            3,
            CrdtSettings(type="lww-register", replication=replication, gossip_interval_us=50_000),
        ),
        set(),
    )
    for i in range(1, 13):
        link.wait(link.request(0, "write", "a", i))
        link.wait(link.request(0, "write", "b", i))
        for _ in range(6):
            link.run_for(20_000)
            pairs = [(a or 0, b or 0) for a, b in zip(link.values("a"), link.values("b"))]
            assert all(b <= a for a, b in pairs)
            seen.update(pairs[1:])
    assert len(seen) > 5


@by_type
def test_the_last_replica_stays_available_after_all_others_crash(type: Any) -> None:
    """SSS 2011, 3.1: "... a SEC object tolerates up to n - 1 simultaneous crashes": the one left
    answers, and what it took reaches those that come back."""
    link = cluster(type=type)
    link.wait(link.request(1, "write", "k", 1))
    link.run_for(3 * S)
    for node in (1, 2):
        link.crash(node, host=True)
    assert (
        link.wait(link.request(0, "write", "k", 2)).outcome
        == link.wait(link.request(0, "read", "k")).outcome
        == "ok"
    )
    for node in (1, 2):
        link.restart(node)
    link.run_for(3 * S)
    assert (
        link.values("k") == [{"g-counter": 3, "pn-counter": 3, "or-set": [1, 2]}.get(type, 2)] * 3
    )


def test_a_delta_contains_only_the_changed_key_however_large_the_state() -> None:
    """Almeida 2018, abstract: "... defining delta-mutators to return a delta-state, typically with
    a much smaller size than the full state": one key of a hundred."""
    sizes = {}
    for replication in ("delta", "state"):
        link = cluster(nodes=2, replication=replication)
        for i in range(100):
            link.wait(link.request(0, "write", f"k{i}", i))
        link.run_for(5 * S)
        link.wait(link.request(0, "write", "k7", "again"))
        before = len(link.log)
        link.run_for(S // 2)
        sizes[replication] = max(
            line.count("'k") for line in link.log[before:] if "0 -> 1 LwwUpdate" in line
        )
    assert sizes == {"delta": 1, "state": 100}


def test_deltas_acknowledged_by_all_peers_are_garbage_collected() -> None:
    """Almeida 2018, 6.1: "To garbage collect old deltas, the algorithm periodically removes the
    deltas that have been acked by all neighbors."
    """
    link = cluster()
    link.cut([[2], [0, 1]])
    link.wait(link.request(0, "write", "k", 1))
    link.run_for(5 * S)
    assert len(link.replica(0).deltas) == 1, "node 2 has not acknowledged it"
    link.heal()
    link.run_for(5 * S)
    assert [len(link.replica(node).deltas) for node in range(3)] == [0, 0, 0]


def test_a_restarted_node_loses_its_delta_buffer_and_sends_its_full_state() -> None:
    """Almeida 2018, algorithm 2: the state X and the counter c are durable, the deltas D and the
    acknowledgements A volatile."""
    link = cluster(nodes=2)
    link.cut([[0], [1]], mode="drop")
    for i in range(3):
        link.wait(link.request(0, "write", f"k{i}", i))
    link.crash(0, host=True)
    link.restart(0)
    assert not link.replica(0).deltas
    link.heal()
    link.run_for(3 * S)
    assert [link.values(f"k{i}")[1] for i in range(3)] == [0, 1, 2]


def test_lww_timestamps_respect_causal_order_despite_clock_skew() -> None:
    """RR-7506, 3.2.1 (LWW-Register): "Timestamps are assumed unique, totally ordered, and
    consistent with causal order": who saw a value of a clock far ahead writes above it."""
    link = cluster()
    link.skew(0, 3600 * S)
    link.wait(link.request(0, "write", "k", "ahead"))
    link.run_for(3 * S)
    link.wait(link.request(1, "write", "k", "later"))
    link.run_for(3 * S)
    assert link.values("k") == ["later"] * 3


def test_concurrent_pn_counter_decrements_both_count_and_repeated_merges_count_once() -> None:
    """RR-7506, 3.1.2 to 3.1.4: "The value is the sum of all entries"; "Merge takes the maximum of
    each entry"; "two replicas at value 1 might still concurrently decrement, and the value
    converges to -1.\"
    """
    link = cluster(nodes=2, type="pn-counter", replication="state")
    link.wait(link.request(0, "write", "k", 1))
    link.run_for(10 * S)
    assert link.values("k") == [1, 1], "told twenty-five times"
    link.cut([[0], [1]])
    for node in (0, 1):
        link.wait(link.request(node, "write", "k", -1))
    assert link.values("k") == [0, 0]
    link.heal()
    link.run_for(3 * S)
    assert link.values("k") == [-1, -1]


def test_an_or_set_remove_cancels_only_observed_adds() -> None:
    """RR-7506, 3.3.5 (OR-Set): "The outcome of a sequence of adds and removes depends only on its
    causal history and conforms to the sequential specification of a set"; "all associated unique
    tags observed at the source replica are removed, and only those"; "When add(e) is concurrent
    with remove(e), the add takes precedence, as the unique tag generated by add cannot be observed
    by remove.\"
    """
    link = cluster(type="or-set")
    for node, f in ((0, "write"), (1, "remove"), (2, "write")):
        link.wait(link.request(node, f, "k", "x"))
        link.run_for(3 * S)
    assert link.values("k") == [["x"]] * 3
    link.cut([[0], [1, 2]])
    link.wait(link.request(0, "write", "k", "x"))
    link.wait(link.request(1, "remove", "k", "x"))
    link.run_for(S)
    assert link.values("k")[1:] == [[], []]
    link.heal()
    link.run_for(3 * S)
    assert link.values("k") == [["x"]] * 3


# ---- in the engine -------------------------------------------------------------------------------


def scenario(
    policy: str,
    number: int,
    faults: tuple[Fault, ...] | None = None,
    quiet_us: int = 8 * S,
    **settings: Any,
) -> Scenario:
    return Scenario(
        policy=policy,
        settings=settings,
        nodes=5,
        faults=overlapping_faults(5) if faults is None else faults,
        duration_us=8 * S,
        quiet_us=quiet_us,
        workload=Workload(rate=12, keys=4),
    ).resolved()


@pytest.mark.repeats
@pytest.mark.parametrize(("type", "replication"), [*zip(LATTICES, cycle(["delta", "state"]))])
def test_digests_are_identical_with_and_without_lookahead_windows(
    type: Any, replication: Any
) -> None:
    one = scenario(CRDT, 3, quiet_us=2 * S, type=type, replication=replication)
    assert simulate(one, 3).digest() == simulate_in_windows(one, 3).digest()


@pytest.mark.parametrize("seed", [1, 2])
def test_counter_increments_relayed_by_peers_are_all_replicated(seed: int) -> None:
    """What comes back from a peer is not passed on again: it would stand between a node's own
    increments in the buffer, and break their line."""
    faults = (
        Fault(shape="1|0", at_us=2 * S, for_us=700_000),
        Fault(kind="pause", nodes=(0, 1), at_us=2_300_000, for_us=S),
    )
    one = Scenario(
        policy=CRDT,
        settings={"type": "g-counter"},
        nodes=2,
        faults=faults,
        duration_us=5 * S,
        quiet_us=4 * S,
        workload=Workload(rate=12, keys=1),
    )
    always_available(Trial(one.resolved(), seed))


def test_a_restarted_counter_reports_its_durable_increments_without_gaps() -> None:
    """Two messages within one sync: the journal has all of the first before anything of the second,
    else a restart tells increments with a gap."""
    faults = tuple(
        Fault(kind="crash-host", nodes=(0, 1, 2), at_us=S + i * 400_000, for_us=100_000)
        for i in range(5)
    )
    one = Scenario(
        policy=CRDT,
        settings={"type": "g-counter", "gossip_interval_us": 20_000},
        nodes=5,
        faults=faults,
        duration_us=4 * S,
        quiet_us=S,
        workload=Workload(rate=60, keys=3),
    )
    record = simulate(one.resolved(), 0)
    assert len(build_visibility_witness(record)) == sum(
        op.f == "read" and op.type == "ok" for op in record.history
    )


@pytest.mark.extended
def test_availability_is_100_percent_under_overlapping_network_partitions() -> None:
    """Always available: with nodes that are up, links alone take nothing away."""
    cuts = (
        Fault(at_us=S, for_us=3 * S, shape="isolate"),
        Fault(at_us=2 * S, for_us=4 * S, shape="0|1,2|3,4"),
        Fault(at_us=S, for_us=5 * S, shape="ring"),
    )
    for type in LATTICES:
        row = measure(simulate(scenario(CRDT, 0, cuts, type=type), 1))
        assert row["availability"] == 1 and row["cap_available"] is True
        assert row["divergence_final"] == 0 and row["convergence_censored"] is False
