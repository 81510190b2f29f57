"""The write outage and the availability bound while membership changes move a key's replicas."""

from collections import defaultdict
from itertools import groupby, pairwise

import pytest

from capray.measures.corrections import corrections_since
from capray.measures.measure import measure
from capray.simulation.trial import resolve_scenario, simulate
from capray.sweep.run import build_default_row

QUORUM = {"read_consistency": "QUORUM", "write_consistency": "QUORUM"}
RING = {
    "policy": "cassandra",
    "nodes": 5,
    "settings": {**QUORUM, "num_tokens": 16, "ring_delay": "5s"},
    "workload": {"rate": 2, "keys": 12, "read_share": 0},
}


def fault(kind, nodes, at_s, **more):
    return {"kind": kind, "nodes": nodes, "at": f"{at_s}s", **more}


TWO_DEAD = fault("crash-host", [3, 4], 2)
SCHEDULES = {
    "removed": {"faults": [TWO_DEAD, fault("remove", [3], 40), fault("remove", [4], 50)]},
    "returned": {"faults": [{**TWO_DEAD, "for": "40s"}]},
    "replaced": {"nodes": 6, "faults": [TWO_DEAD, fault("replace", [3], 5, by=5)]},
    "failed join": {
        "nodes": 4,
        "faults": [{**fault("crash-host", [1], 2), "for": "70s"}, fault("add", [3], 25)],
    },
}


def bounds_by_key_us(record):
    """Return the longest series of failed writes to one key, and its longest time without a success.

    The count uses only the requests to nodes that never stop, and knows nothing about replicas.
    """
    by_key = defaultdict(list)
    for op in record.history:
        if op.f == "write" and op.node in (0, 2):
            by_key[op.key].append(op)
    failing = []
    silent = []
    for writes in by_key.values():
        series = [list(ops) for ok, ops in groupby(writes, lambda op: op.type == "ok") if not ok]
        failing += [ops[-1].invoke - ops[0].invoke for ops in series]
        successes = sorted(op.complete for op in writes if op.type == "ok")
        silent += [b - a for a, b in pairwise([0, *successes, record.end])]
    return max(failing), max(silent)


@pytest.mark.extended
@pytest.mark.parametrize("seed", [0, 1])
@pytest.mark.parametrize("name", SCHEDULES)
def test_the_write_outage_agrees_with_a_count_for_each_key(name, seed):
    record = simulate({**RING, **SCHEDULES[name]}, seed)
    least_us, most_us = bounds_by_key_us(record)
    row = measure(record)
    assert least_us > 20_000_000
    # Gossip tells the coordinators of a change within about two seconds of each other.
    assert least_us - 2_000_000 <= row["gap_write_us"] <= most_us
    assert not row["gap_write_censored"]


def test_the_final_replicas_do_not_bound_the_availability_of_an_earlier_partition():
    levels = {"read_consistency": "ONE", "write_consistency": "ONE", "ring_delay": "1s"}
    faults = [{"shape": "0,1,2|3", "at": "1s", "for": "8s"}, fault("remove", [3], 12)]
    scenario = resolve_scenario({**RING, "nodes": 4, "settings": levels, "faults": faults})
    row = build_default_row(scenario, simulate(scenario, 0))
    assert row["allowed_availability_write"] is None


@pytest.mark.parametrize("name", SCHEDULES)
def test_the_correction_applies_only_if_replicas_can_move(name):
    scenario = resolve_scenario({**RING, **SCHEDULES[name]})
    revisions = {correction.revision for correction in corrections_since(5, [scenario])}
    assert (6 in revisions) == (name != "returned")
