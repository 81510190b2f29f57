"""A whole trial: what it leaves, that it repeats, and that a person can stop and go on."""

from collections import Counter
from itertools import pairwise
from typing import Any

import msgspec
import pytest
from support.contention import contended

from capray.measures.measure import measure
from capray.policies.rdbms.replica import Rdbms
from capray.record.record import Record
from capray.scenario.faults import Fault
from capray.scenario.scenario import Scenario
from capray.scenario.workload import Workload
from capray.simulation.events import push
from capray.simulation.trial import STOP, Trial, simulate

S = 1_000_000


def cut(**fields: object) -> Scenario:
    given = {
        "policy": "abd",
        "workload": Workload(rate=20, keys=5),
        "faults": (Fault(shape="0,1|2,3,4", at_us=5 * S, for_us=5 * S),),
        "duration_us": 15 * S,
        **fields,
    }
    return Scenario(**given).resolved()  # type: ignore[arg-type]


@pytest.fixture(scope="module")
def record() -> Record:
    return simulate(cut(), 1)


def test_a_quorum_register_is_unavailable_only_on_the_minority_side(record: Record) -> None:
    during = [o for o in record.history if 5 * S <= o.invoke and o.invoke + S < 10 * S]
    assert {o.type for o in during if o.node in (2, 3, 4)} == {"ok"}
    assert {o.type for o in during if o.node in (0, 1)} == {"info", "fail"}
    assert all(o.type == "ok" for o in record.history if o.invoke < 3 * S or o.invoke > 12 * S)


def test_every_operation_is_in_the_history_once_in_order(record: Record) -> None:
    assert [o.invoke for o in record.history] == sorted(o.invoke for o in record.history)
    assert len({(o.process, o.invoke, o.key) for o in record.history}) == len(record.history)
    by_process: dict[int, list[tuple[int, int | None]]] = {}
    for o in record.history:
        assert o.process % 5 == o.node and o.deadline == o.invoke + S == (o.intended or 0) + S
        by_process.setdefault(o.process, []).append((o.invoke, o.complete))
    for spans in by_process.values():  # one at a time, and nothing after an unknown outcome
        assert all(end is not None and end <= start for (_, end), (start, _) in pairwise(spans))


def test_a_trial_ends_with_every_node_reading_every_key(record: Record) -> None:
    final = [o for o in record.history if o.final]
    assert Counter((o.node, o.key) for o in final) == {
        (node, f"k{k}"): 1 for node in range(5) for k in range(5)
    }
    assert {o.invoke for o in final} == {20 * S} and record.end == 21 * S
    for key in {o.key for o in final}:
        assert len({o.result for o in final if o.key == key and o.type == "ok"}) == 1
    assert max(o.invoke for o in record.history if not o.final) < 15 * S


def test_the_record_has_the_partitions_times_groups_and_delayed_message_count(
    record: Record,
) -> None:
    (window,) = record.faults
    assert (window.kind, window.at, window.until, window.groups) == (
        "partition",
        5 * S,
        10 * S,
        ((0, 1), (2, 3, 4)),
    )
    assert (
        window.touched["delayed"] >= record.counters["messages_cut"] > 100
        and not window.touched_nothing
    )


def test_recorded_versions_are_in_time_order_and_contain_only_written_values(
    record: Record,
) -> None:
    assert record.versions and [v.at for v in record.versions] == sorted(
        v.at for v in record.versions
    )
    written = {(o.key, o.value) for o in record.history if o.f == "write"}
    assert {(v.key, v.value) for v in record.versions} <= written
    assert record.placement == {f"k{k}": (0, 1, 2, 3, 4) for k in range(5)}


def test_the_record_round_trips_through_messagepack(record: Record) -> None:
    there = msgspec.msgpack.decode(msgspec.msgpack.encode(record), type=Record)
    assert there.digest() == record.digest()


@pytest.mark.extended
@pytest.mark.parametrize("cut_mode", ["tcp", "drop"])
def test_tracing_records_messages_without_changing_the_trial(cut_mode: str) -> None:
    plain, traced = (
        simulate(cut(cut_mode=cut_mode), 1),
        simulate(cut(cut_mode=cut_mode, trace_us=(4_900_000, 5_200_000)), 1),
    )
    assert (traced.history, traced.faults, traced.counters) == (
        plain.history,
        plain.faults,
        plain.counters,
    )
    assert {event.label for event in traced.trace} == {"Ask", "Newest", "Store", "Stored"}
    stopped = [event for event in traced.trace if event.arrived is None or event.arrived > 10 * S]
    assert stopped and {event.dropped for event in stopped} == (
        {"cut"} if cut_mode == "drop" else {None}
    )


def test_taking_intermediate_snapshots_does_not_change_the_digest(record: Record) -> None:
    trial = Trial(cut(), 1)
    for until in (1, 4 * S, 5 * S, 5 * S + 1, 9_999_999, 12 * S):
        trial.advance(until)
        seen = trial.build_record(until)
        assert seen.end == until and all(o.invoke <= until for o in seen.history)
    trial.advance(trial.scenario.end_us)
    assert trial.build_record().digest() == record.digest()


def test_stepping_event_by_event_does_not_change_the_digest(record: Record) -> None:
    trial, end = Trial(cut(), 1), cut().end_us
    while (due := trial.next_event_time()) is not None and due <= end:
        event = trial.pop_event()
        assert event[0] == due
        if event[1] < 0:
            trial.network.handle_event(event)
        else:
            trial.nodes[event[1]].handle(event)
    assert trial.build_record().digest() == record.digest()


def test_a_leftover_stop_event_does_not_end_a_resumed_trial(record: Record) -> None:
    """The error leaves the end of that run among the events to come; it ends no later run."""
    trial = Trial(cut(), 1)
    trial.advance(S)
    push(trial.node_events, (2 * S, STOP))
    trial.advance(trial.scenario.end_us)
    assert trial.build_record().digest() == record.digest()


def begun(scenario: Scenario, seed: int) -> Record:
    """What there is of a trial after five seconds."""
    trial = Trial(scenario, seed)
    trial.advance(5 * S)
    return trial.build_record(5 * S)


def test_the_same_seed_gives_the_same_requests_across_policies_faults_and_links() -> None:
    def asked(scenario: Scenario) -> list[tuple[object, ...]]:
        return [
            (o.invoke, o.node, o.f, o.key, o.value)
            for o in begun(scenario, 3).history
            if o.invoke < 4 * S
        ]

    plain = asked(cut())
    assert (
        plain
        == asked(cut(policy="write-all"))
        == asked(cut(faults=(Fault(at_us=5 * S, for_us=9 * S),)))
        == asked(cut(link="wan", disk="disk"))
    )
    assert plain != [
        (o.invoke, o.node, o.f, o.key, o.value) for o in begun(cut(), 4).history if o.invoke < 4 * S
    ]


def test_a_nodes_requests_do_not_depend_on_the_cluster_size() -> None:
    def asked(nodes: int) -> list[tuple[object, ...]]:
        return [
            (o.invoke, o.f, o.key)
            for o in simulate(cut(nodes=nodes, faults=()), 3).history
            if o.node == 1 and not o.final
        ]

    assert asked(3) == asked(5)


def test_a_scenario_that_names_a_preset_need_not_be_resolved_first() -> None:
    plain = Scenario(policy="abd", nodes=3, duration_us=S, quiet_us=0)
    assert simulate(plain, 1).digest() == simulate(plain.resolved(), 1).digest()


def test_without_requests_there_are_only_the_final_reads() -> None:
    record = simulate(cut(workload=Workload(rate=0, keys=2)), 1)
    assert [(o.f, o.final, o.result) for o in record.history] == [("read", True, None)] * 10


def test_a_partition_without_traffic_is_marked_as_having_no_effect() -> None:
    record = simulate(cut(workload=Workload(rate=0)), 1)
    assert record.faults[0].touched_nothing and record.counters["messages_cut"] == 0


# ---- what a power failure takes ------------------------------------------------------------------
class Forgetful(Rdbms):
    """Acknowledges what its disk does not have."""

    def persist(self, record: Any, sync: bool = True) -> None:
        super().persist(record, False)


@pytest.mark.parametrize(("policy", "keeps"), [("rdbms", True), ("test_trial:Forgetful", False)])
def test_writes_lost_with_an_entire_journal_are_counted_without_discard_events(
    policy: str, keeps: bool
) -> None:
    left = simulate(
        cut(
            policy=policy,
            nodes=1,
            faults=(Fault(kind="crash-host", nodes=(0,), at_us=3 * S, for_us=S),),
            duration_us=6 * S,
        ),
        1,
    )
    acknowledged = sum(o.f == "write" and o.type == "ok" and o.invoke < 3 * S for o in left.history)
    assert acknowledged > 20 and measure(left)["lost_writes"] == (0 if keeps else acknowledged)


def test_the_internode_tcp_user_timeout_does_not_apply_to_client_connections() -> None:
    """Cassandra sets TCP_USER_TIMEOUT in SocketFactory, for internode connections alone."""
    record = simulate(
        contended(
            {
                "policy": "cassandra",
                "nodes": 1,
                "duration": "25s",
                "settings": {"internode_tcp_user_timeout": "3s"},
                "workload": {"rate": 5, "deadline": "500ms"},
                "clients": [{"name": "phone", "count": 1, "knows": [0]}],
                "faults": [{"kind": "crash-host", "nodes": [0], "at": "6s", "for": "14s"}],
            }
        ),
        seed=3,
    )
    silent = [one.error for one in record.history if 7_000_000 < one.invoke < 19_000_000]
    assert len(silent) > 30 and set(silent) == {"timeout"}


def test_a_node_uses_the_fast_path_only_while_healthy() -> None:
    faults = [
        {"kind": "pause", "nodes": [0], "at": "200ms", "for": "200ms"},
        {"kind": "slow", "nodes": [1], "at": "200ms", "for": "200ms", "service": "5ms"},
        {"kind": "skew", "nodes": [2], "at": "200ms", "for": "200ms", "offset": "1s"},
        {"kind": "crash-process", "nodes": [0], "at": "500ms", "for": "200ms"},
    ]
    scenario = {"policy": "redis", "nodes": 3, "duration": "1s", "faults": faults}
    trial = Trial(contended(scenario).resolved(), 1)
    ways = set()
    for instant in range(0, 1_000_000, 1000):
        trial.advance(instant)
        for node in trial.nodes:
            wrong = bool(
                node.paused
                or not node.up
                or node.busy_until
                or node.min_service_us
                or node.clock(instant) != instant
            )
            assert node.is_healthy is not wrong
            ways.add((node.id, node.is_healthy))
    assert len(ways) == 6  # each node went both ways
