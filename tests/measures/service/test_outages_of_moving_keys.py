"""Working keys never hide the outage of others, whatever moves their replicas or routes them."""

from collections import defaultdict
from itertools import groupby, pairwise

import pytest
from support.contention import contended

from capray.measures.measure import measure
from capray.policies import POLICIES, load
from capray.policies.clients import default_library
from capray.record.operation_kinds import Effect
from capray.simulation.trial import resolve_scenario, simulate
from capray.sweep.running.trial_rows import build_default_row

QUORUM = {"read_consistency": "QUORUM", "write_consistency": "QUORUM"}
RING = {
    "policy": "cassandra",
    "nodes": 5,
    "settings": {**QUORUM, "num_tokens": 16, "ring_delay": "5s", "token_seed": 0},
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


def bounds_by_key_us(record, is_counted=lambda op: op.node in (0, 2), shortest=1):
    """Return the longest series of failed writes to one key, and its longest time without a success.

    By default, the count uses only the requests to nodes that never stop, and
    it knows nothing about replicas.
    """
    by_key = defaultdict(list)
    for op in sorted(record.history, key=lambda op: op.invoke):
        if op.kind.effect not in (Effect.READ, Effect.LOCK) and is_counted(op):
            by_key[op.key].append(op)
    failing = []
    silent = []
    for writes in by_key.values():
        series = [list(ops) for ok, ops in groupby(writes, lambda op: op.type == "ok") if not ok]
        failing += [ops[-1].invoke - ops[0].invoke for ops in series if len(ops) >= shortest]
        successes = sorted(op.complete for op in writes if op.type == "ok")
        silent += [b - a for a, b in pairwise([0, *successes, record.end])]
    return max(failing, default=0), max(silent)


@pytest.mark.extended
@pytest.mark.parametrize("seed", [0, 1])
@pytest.mark.parametrize("name", SCHEDULES)
def test_the_write_outage_agrees_with_a_count_for_each_key(name, seed):
    record = simulate(contended({**RING, **SCHEDULES[name]}), seed)
    least_us, most_us = bounds_by_key_us(record)
    row = measure(record)
    assert least_us > 20_000_000
    # Gossip tells the coordinators of a change within about two seconds of each other.
    assert least_us - 2_000_000 <= row["write_outage_us"] <= most_us
    assert not row["write_outage_censored"]


def clients_of(policy):
    """Return the kinds of client that a policy can have, as fields of a scenario."""
    libraries = {default_library(policy), "balancer"}
    libraries |= {"jdbc"} if "libpq" in libraries else set()
    kinds = {name: {"clients": [{"library": name, "beside": 2, "count": 2}]} for name in libraries}
    return {"beside": {}, "outside": {"workload": {"client_placement": "outside"}}} | kinds


def every_policy_and_client():
    for policy in POLICIES:
        for name, fields in sorted(clients_of(policy).items()):
            if not (load(policy).keeps_logs(None) and name in ("outside", "balancer")):
                yield pytest.param(policy, fields, id=f"{policy}-{name}")


@pytest.mark.extended
@pytest.mark.parametrize("kind", ["crash-host", "partition"])
@pytest.mark.parametrize(("policy", "fields"), list(every_policy_and_client()))
def test_no_policy_or_client_hides_the_outage_of_a_key(policy, fields, kind):
    target = {"shape": "0|1,2"} if kind == "partition" else {"nodes": [0]}
    scenario = {"policy": policy, "nodes": 3, "duration": "24s", "final_reads": False, **fields}
    scenario["faults"] = [{"kind": kind, "at": "6s", "for": "14s", **target}]
    scenario["workload"] = {"rate": 4, "keys": 6, "read_share": 0, **fields.get("workload", {})}
    record = simulate(contended(scenario), 0)
    # A client that takes turns among the servers has short series of failures by chance.
    least_us, most_us = bounds_by_key_us(
        record,
        lambda op: op.invoke >= 6_000_000 and (op.session is not None or op.node != 0),
        shortest=8,
    )
    assert least_us - 2_000_000 <= measure(record)["write_outage_us"] <= most_us


def test_idle_keys_of_a_driver_have_no_outage():
    """Most keys are hardly ever written, and the driver leaves a crashed process at once."""
    load = {"rate": 5, "keys": 30, "key_distribution": "zipfian", "zipf_exponent": 4}
    scenario = {**RING, "nodes": 3, "workload": {**load, "read_share": 0}, "clients": [{}]}
    record = simulate(
        contended({**scenario, "faults": [fault("crash-process", [0], 2)], "duration": "20s"}), 0
    )
    assert bounds_by_key_us(record, lambda op: True)[1] > 10_000_000
    assert measure(record)["write_outage_us"] < 2_000_000


def test_the_final_replicas_do_not_bound_the_availability_of_an_earlier_partition():
    levels = {"read_consistency": "ONE", "write_consistency": "ONE", "ring_delay": "1s"}
    faults = [{"shape": "0,1,2|3", "at": "1s", "for": "8s"}, fault("remove", [3], 12)]
    scenario = resolve_scenario({**RING, "nodes": 4, "settings": levels, "faults": faults})
    row = build_default_row(scenario, simulate(scenario, 0))
    assert row["allowed_availability_write"] is None
