"""The default workload confirms no limit that ten times as many requests clearly break.

Each seed draws a configuration, a fault and a cluster of up to 60 nodes. The twin of that trial
differs only in its request rate. The long form checks 240 trials.
"""

import os
import random
from math import inf
from typing import NamedTuple

import pytest

from capray import simulate
from capray.addons.choose.constraints import parse_constraint
from capray.measures.readings import read
from capray.scenario.scenario import from_dict
from capray.sweep.running.trial_rows import build_default_row

S = 1_000_000
METRICS = ("write_outage", "read_outage", "lost_write_time", "durable_write_outage")
ISOLATION = {"shape": "isolate-leader"}
CRASH = {"kind": "crash-process", "nodes": "leader"}
QUORUM = {"read_consistency": "QUORUM", "write_consistency": "QUORUM"}
# Each kind of trial has a policy, its settings, a fault and the largest cluster that it is run on.
KINDS = (
    ("mysql", {"promote_after": "5s", "errant_transactions": "discard"}, ISOLATION, 60),
    ("postgres", {"standby": 1, "promote_at": "10s", "rejoin": "rewind"}, ISOLATION, 60),
    ("kafka", {"acks": "1"}, CRASH, 60),
    ("kafka", {"acks": "1"}, ISOLATION, 21),
    ("kafka", {}, CRASH, 21),
    ("cassandra", QUORUM, {"shape": "random-minority"}, 30),
    ("cassandra", {"replication_factor": 1}, {"shape": "isolate"}, 60),
    ("dynamo", {}, {"shape": "random-minority"}, 21),
    ("redis", {"down_after": "4s"}, ISOLATION, 21),
    ("mongodb", {"w": 1, "election_timeout": "4s"}, ISOLATION, 7),
    ("zookeeper", {}, CRASH, 9),
    ("etcd", {}, CRASH, 9),
)
TRIALS = len(KINDS) * (20 if os.environ.get("CAPRAY_FULL") else 3)


class Limit(NamedTuple):
    """A limit of one trial, and whether the default workload confirms it."""

    trial: str
    nodes: int
    is_generous: bool
    is_confirmed: bool


def measure_twins(seed):
    """Return the description and size of a random trial, its metrics, and those of its twin."""
    draw = random.Random(seed)
    policy, settings, fault, most = KINDS[seed % len(KINDS)]
    # The rounds take turns with three nodes, any size and the larger half of the sizes.
    nodes = (3, draw.randint(4, most), draw.randint(most // 2, most))[seed // len(KINDS) % 3]
    length_s = draw.randint(12, 18)
    raw = {"policy": policy, "settings": settings, "nodes": nodes, "final_reads": False}
    raw |= {"faults": [fault | {"at": "5s", "for": f"{length_s}s"}], "until_settled": False}
    sparse = from_dict(raw | {"duration": f"{length_s + 30}s"})
    workload = {"rate": 10 * sparse.workload.rate}
    dense = from_dict(raw | {"duration": f"{length_s + 30}s", "workload": workload})
    rows = [build_default_row(it, simulate(it, seed)) for it in (sparse, dense)]
    return f"{policy} on {nodes} nodes with seed {seed}", nodes, *rows


def list_limits(seed):
    """Yield a limit that the twin clearly breaks and one that it clearly meets, for each metric."""
    trial, nodes, sparse, dense = measure_twins(seed)
    for metric in METRICS:
        twin = read(dense, f"{metric}_us")
        if twin.position is None:
            continue
        for limit_us, is_generous in (
            (twin.low * 2 / 3 - S, False),
            (1.5 * twin.high + 3 * S, True),
        ):
            if 0 <= limit_us < inf:
                limit = parse_constraint(f"{metric}<={round(limit_us)}us")
                is_confirmed = not (limit.is_violated_by(sparse) or limit.why_unknown(sparse))
                yield Limit(f"{limit.text} for {trial}", nodes, is_generous, is_confirmed)


@pytest.mark.extended
@pytest.mark.timeout(40 * TRIALS)
@pytest.mark.filterwarnings("ignore::capray.errors.InputWarning")
def test_the_default_confirms_no_broken_limit_and_refuses_few_generous_ones():
    limits = [limit for seed in range(TRIALS) for limit in list_limits(seed)]
    broken = [it for it in limits if not it.is_generous]
    assert len(broken) > TRIALS
    assert [it.trial for it in broken if it.is_confirmed] == []
    generous = [it for it in limits if it.is_generous]
    refused = [it.trial for it in generous if not it.is_confirmed]
    assert 8 * len(refused) <= len(generous), refused
    small = [it for it in generous if it.nodes == 3]
    refused = [it.trial for it in small if not it.is_confirmed]
    assert 25 * len(refused) <= len(small), refused
