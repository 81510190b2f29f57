"""Which evidence proves that real servers have lost a write."""

import pytest

import capray
from capray.measures.definition import Anomaly
from capray.measures.findings import findings_of
from capray.record.record import FaultWindow, Operation, RealRun, Record, Version

REAL = RealRun(server="Mock 1", network="bridge", max_lag_us=0, lag_limit_us=1)


def measure(held_by_node_0, result=1, final=True, faults=(), real=REAL, has_timestamps=True):
    """Measure the writes 1, 2 and 3 of one key, and then a read on node 1, which returns `result`."""
    common = {"process": 0, "key": "k", "type": "ok"}
    history = [
        Operation(
            f="write",
            node=0,
            value=n,
            result=None,
            invoke=10 * n,
            complete=10 * n + 2,
            ts=n if has_timestamps else None,
            **common,
        )
        for n in (1, 2, 3)
    ]
    history.append(
        Operation(
            f="read",
            node=1,
            value=None,
            result=result,
            invoke=90,
            complete=92,
            final=final,
            **common,
        )
    )
    versions = held_by_node_0 and [
        Version(10 * n + 1, node, "k", n, (n, 0), "apply", (n - 1,) if n > 1 else ())
        for n in (1, 2, 3)
        for node, newest in enumerate((held_by_node_0, result))
        if n <= newest
    ]
    trial = {
        "policy": "cassandra",
        "nodes": 2,
        "seed": 0,
        "scenario": "",
        "counters": {},
        "end": 100,
    }
    observed = {"history": history, "versions": versions, "faults": list(faults), "real": real}
    return capray.measure(Record(placement={"k": (0, 1)}, **trial, **observed))


@pytest.mark.parametrize(("newest", "lost"), [(3, 0), (2, 1), (1, 2), (None, 2)])
def test_only_writes_after_the_winning_version_of_the_running_replicas_are_lost(newest, lost):
    row = measure(newest)
    assert row["lost_writes_provable"] == lost
    assert (Anomaly.LOST_WRITES in findings_of(row).anomalies) == bool(lost)
    assert row["stale_reads_final"] == 1


@pytest.mark.parametrize("kind", ["crash-host", "crash-process"])
def test_a_crashed_replica_does_not_overrule_the_final_reads(kind):
    crash = FaultWindow(kind=kind, at=50, until=None, nodes=(0,))
    assert measure(3, faults=[crash])["lost_writes_provable"] == 2


def test_a_simulated_trial_counts_what_its_history_alone_shows():
    assert measure(3, real=None)["lost_writes_provable"] == 2


@pytest.mark.parametrize("newest", [3, None])
def test_loss_is_unknown_without_a_log_or_final_reads(newest):
    row = measure(newest, result=3, final=False)
    assert (row["lost_writes"], row["lost_writes_provable"]) == (None, None)
    assert Anomaly.LOST_WRITES in findings_of(row).unchecked


def test_a_log_shows_that_nothing_was_lost_without_final_reads():
    row = measure(3, result=3, final=False, has_timestamps=False)
    assert (row["lost_writes"], row["lost_writes_provable"]) == (0, 0)
