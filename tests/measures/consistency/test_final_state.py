"""A count that needs the final state of the replicas is unknown without that state."""

import pytest
from support.contention import contended
from support.record_builders import (
    S,
    applied,
    applied_everywhere,
    measure_history,
    partition_window,
    read,
    record,
    write,
)

from capray import measure, simulate
from capray.addons.choose.constraints import parse_constraint

CUT = [partition_window(2 * S, 6 * S, (0,), (1, 2))]
WRITES = [write(1, 0, S, S + 10), write(2, 1, 3 * S, 3 * S + 10)]
APPLIED = [*applied_everywhere(S + 5, 1, 1), *applied_everywhere(3 * S + 5, 2, 2, 1, nodes=(1, 2))]
DELIVERED = applied(9 * S, 0, 2, 2, 1)


@pytest.mark.parametrize(
    ("last_read", "versions", "expected"),
    [
        (read(1, 0, 4 * S), [*APPLIED, DELIVERED], None),
        (read(1, 0, 8 * S), [*APPLIED, DELIVERED], None),
        (read(1, 0, 15 * S), APPLIED, None),
        (read(2, 0, 15 * S), [*APPLIED, DELIVERED], 0),
    ],
    ids=["during the fault", "before the convergence", "never converged", "afterwards"],
)
def test_only_a_read_after_the_convergence_shows_the_final_state(last_read, versions, expected):
    row = measure(record([*WRITES, last_read], versions, CUT))
    assert row["lost_writes_provable"] == expected


def test_replication_lag_without_a_fault_proves_no_loss():
    row = measure(record([*WRITES, read(1, 0, 8 * S)], [*APPLIED, DELIVERED]))
    assert row["lost_writes_provable"] is None


@pytest.mark.parametrize(("read_at", "expected"), [(35, None), (36, 1)])
def test_a_history_without_versions_needs_a_read_long_after_the_fault(read_at, expected):
    row = measure_history([*WRITES, read(1, 0, read_at * S)], CUT)
    assert row["lost_writes_provable"] == expected


@pytest.mark.parametrize(("duration", "has_converged"), [("16s", False), ("60s", True)])
def test_a_write_that_is_yet_to_be_discarded_already_violates_the_limit(duration, has_converged):
    requests = [
        {"at": at, "node": node, "f": "write", "key": "k0", "value": node + 1}
        for node, at in enumerate(("7s", "9s"))
    ]
    faults = [{"shape": "0|1,2", "at": "5s", "for": "10s"}]
    scenario = {"policy": "cassandra", "nodes": 3, "workload": {"rate": 0}, "duration": duration}
    row = measure(simulate(contended(scenario | {"faults": faults, "requests": requests})))
    assert parse_constraint("discarded_writes=0").is_violated_by(row)
    limit = parse_constraint("discarded_writes<=1")
    assert ("replicas still differed" in limit.why_unknown(row)) is not has_converged
    reads = {"operations_read": 1, "availability_read": 1.0, "stale_reads_ordered": 0}
    assert not parse_constraint("stale_reads_ordered=0").why_unknown(row | reads)


def test_a_lagging_follower_does_not_put_the_discarded_writes_in_doubt():
    faults = [{"shape": "majority", "at": "4s"}]
    row = measure(
        simulate(contended({"policy": "etcd", "nodes": 3, "duration": "8s", "faults": faults}))
    )
    assert row["divergence_final"] > 0
    assert not parse_constraint("discarded_writes=0").why_unknown(row)
