"""What is measured of logs: counts and times that one can read off a history, and a real Kafka's."""

import json

import pytest
from support.operations import operation
from support.record_builders import measure_history
from support.recordings import KAFKA

from capray.explaining.trial.summary import describe_trial, summarize_trial
from capray.measures.inputs.register_view import as_registers
from capray.measures.measure import measure
from capray.record.history_files import read_history
from capray.record.record import FaultWindow, Operation, Record

S = 1_000_000


def appended(n: int, at_s: float, offset: int | None, **more: object) -> Operation:
    at = int(at_s * S)
    return operation(n, "append", at, at + 1000, value=n, result=offset, node=0, **more)


def polled(n: int, at_s: float, *records: int, **more: object) -> Operation:
    """Records that are where their numbers say."""
    at, result = int(at_s * S), [[one, one] for one in records]
    return operation(90 + n, "poll", at, at + 1000, result=result, node=1, **more)


def history() -> list[Operation]:
    """Written at 1, 2, 3, 4 and 9 s. What was written at 3 and 4 is lost, the first of them after
    somebody had read it; what was written at 9 stands in its place, and is read at 11."""
    last = [[0, 0], [1, 1], [2, 4]]
    return [
        *[appended(n, n + 1, n) for n in range(4)],
        polled(0, 1.5, 0),
        polled(1, 3.5, 1, 2),
        appended(4, 9, 2),
        polled(2, 9.5),
        operation(93, "poll", 11 * S, 11 * S + 1000, result=[[2, 4]], node=1),
        operation(99, "poll", 20 * S, 20 * S + 1, result=last, final=True, node=1),
    ]


CUT = FaultWindow(kind="partition", at=int(2.5 * S), until=8 * S, groups=((0,), (1, 2)))


def test_lost_log_writes_are_counted_and_timed() -> None:
    row = measure_history(history(), [CUT])
    assert (row["lost_writes"], row["lost_writes_seen"], row["duplicate_records"]) == (2, 1, 0)
    assert row["lost_writes_during_minority"] == 2 and row["lost_writes_during_majority"] is None
    assert row["durable_write_outage_us"] == 6.5 * S + 1000  # from the cut to the next that lasted
    assert row["lost_write_time_us"] == S + 1000  # The writes at 3 s and at 4 s are lost.
    assert row["availability_read"] == 1 and row["operations_read"] == 4


def test_an_empty_poll_is_consumer_lag_and_not_a_stale_read() -> None:
    row = measure_history(history(), [CUT])
    assert (row["stale_reads_ordered"], row["consumer_lag_us"]) == (0, 0.5 * S - 1000)


def test_consumer_lag_keeps_growing_while_polls_fail() -> None:
    failed = operation(94, "poll", 10 * S, 10 * S + 1000, type="fail", error="timeout", node=1)
    assert measure_history([*history(), failed], [CUT])["consumer_lag_us"] == S - 1000


def test_a_poll_that_returns_an_already_replaced_record_is_a_stale_read() -> None:
    deposed = operation(95, "poll", 12 * S, 12 * S + 1000, result=[[2, 2]], node=0)
    row = measure_history([*history(), deposed], [CUT])
    assert (row["stale_reads_ordered"], row["staleness_max_ordered_us"]) == (1, 3 * S - 1000)


def test_the_time_between_two_faults_does_not_count_as_seconds_of_writes_lost() -> None:
    first = FaultWindow(kind="partition", at=CUT.at, until=int(3.2 * S), groups=CUT.groups)
    second = FaultWindow(kind="partition", at=int(3.5 * S), until=8 * S, groups=CUT.groups)
    two_clients = history()
    two_clients[3].node = 1
    assert measure_history(two_clients, [first])["lost_write_time_us"] == S + 1000
    assert measure_history(two_clients, [first, second])["lost_write_time_us"] == 2000


def test_second_fault_does_not_interrupt_a_continuing_period_of_lost_writes() -> None:
    second = FaultWindow(kind="partition", at=int(3.5 * S), until=8 * S, groups=CUT.groups)
    assert measure_history(history(), [CUT, second])["lost_write_time_us"] == S + 1000


@pytest.mark.parametrize(("node", "expected_us"), [(0, 2000), (1, S + 1000)])
def test_a_write_outage_does_not_count_as_seconds_of_writes_lost(
    node: int, expected_us: int
) -> None:
    """Node 0 loses the writes at 3 s and 4 s, so only a failure on node 0 interrupts the loss."""
    at = int(3.5 * S)
    rejected = operation(7, "append", at, at + 1000, value=7, type="fail", node=node)
    row = measure_history([*history(), rejected], [CUT])
    assert (row["lost_writes"], row["lost_write_time_us"]) == (2, expected_us)


def test_register_metrics_are_null_for_logs_and_log_metrics_for_registers() -> None:
    """A log has no values that replace one another, a register no records."""
    log = measure_history(history(), [CUT])
    register = measure_history([operation(0, "write", 0, 1, value=1), operation(1, "read", 2, 3)])
    of_registers = ("linearizable", "stale_reads", "provably_stale_read_fraction", "gamma_us")
    assert all(log[name] is None and register[name] is not None for name in of_registers)
    of_logs = (
        "lost_writes_seen",
        "duplicate_records",
        "durable_write_outage_us",
        "consumer_lag_us",
    )
    assert all(register.get(name) is None and log[name] is not None for name in of_logs)


def recorded(ops: list[Operation]) -> Record:
    """A trial of a store that told nothing of its copies."""
    known = {"versions": None, "placement": {}, "counters": {"messages": 0}, "end": 21 * S}
    return Record(scenario="", policy="", seed=0, nodes=3, history=ops, faults=[CUT], **known)


def test_log_trial_summary_uses_the_same_wording_as_for_registers() -> None:
    lost = recorded(history())
    assert describe_trial(summarize_trial(lost)).endswith(
        "2 writes were lost, 100% of the 2 acknowledged; all requests succeeded."
    )
    assert measure(lost)["divergence_final"] is None
    kept = recorded([appended(0, 3, 0), polled(0, 4, 0), polled(1, 20, 0, final=True)])
    assert describe_trial(summarize_trial(kept)).endswith(
        "all requests succeeded, and no read was stale."
    )


@pytest.mark.parametrize("run", ["leader_10.acks1", "last_50.acks1_unclean", "leader_10.all_mi2"])
def test_lost_writes_of_recorded_kafka_runs_match_the_reference_counts(run: str) -> None:
    index = json.loads((KAFKA / "index.json").read_text())[run]
    row = measure_history(as_registers(read_history(KAFKA / f"{run}.jsonl.gz")))
    known = index["measured"]
    assert (row["lost_writes"], row["lost_writes_seen"]) == (known["lost"], known["lost_seen"])


def test_the_time_in_which_a_consumer_did_not_poll_is_only_a_possible_lag() -> None:
    failed = [
        operation(94, "poll", at * S, at * S + 1000, type="fail", error="timeout", node=1)
        for at in (6, 7)
    ]
    ops = [appended(0, 0.5, 0), polled(0, 1, 0), appended(1, 2, 1), *failed, polled(1, 10, 1)]
    row = measure_history(ops, [CUT])
    assert (row["consumer_lag_us"], row["lag_upper_bound_us"]) == (S, 8 * S)


def test_a_poll_that_returns_only_some_of_the_new_records_shows_no_lag() -> None:
    ops = [*(appended(n, n + 1, n) for n in range(3)), polled(0, 1.5, 0), polled(1, 60, 1)]
    assert measure_history(ops)["consumer_lag_us"] == 0
