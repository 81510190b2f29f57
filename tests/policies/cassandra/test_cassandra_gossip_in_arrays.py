"""The gossip of large clusters gives the same records as the plain gossip, whatever the faults."""

import os
import random

import numpy as np
import pytest
from support.contention import contended

from capray.policies.cassandra import gossip_in_arrays
from capray.policies.cassandra.gossip import SAMPLES, ArrivalWindow, Gossiper
from capray.policies.cassandra.gossip_in_arrays import ArrayGossiper, ArrivalTable, choose_gossiper
from capray.simulation.trial import Trial
from capray.simulation.windowed import simulate_in_windows

SEEDS = range(120 if os.environ.get("CAPRAY_FULL") else 4)


def random_scenario(seed):
    rng = random.Random(seed)
    nodes = rng.randint(5, 8)
    last = nodes - 1

    def when():
        return {"at": f"{rng.randint(1000, 25_000)}ms", "for": f"{rng.randint(500, 25_000)}ms"}

    faults = [{"shape": rng.choice(["majority", "isolate", "bridge"]), **when()}]
    for node in rng.sample(range(1, last), 2):
        kind = rng.choice(["crash-process", "crash-host", "pause", "stop"])
        faults.append({"kind": kind, "nodes": [node], **when()})
    dies = {"kind": rng.choice(["crash-host", "stop"]), "nodes": [0], "at": "1s", "for": "50s"}
    faults += [
        [{"kind": "add", "nodes": [last], "at": "3s"}],
        [dies, {"kind": "remove", "nodes": [0], "at": "20s"}],
        [dies, {"kind": "replace", "nodes": [0], "by": last, "at": "15s"}],
        [{"kind": "remove", "nodes": [0], "at": "3s"}],
    ][seed % 4]
    settings = {"phi_convict_threshold": 5, "ring_delay": "3s"}
    cluster = {"policy": "cassandra", "settings": settings, "nodes": nodes}
    load = {"workload": {"rate": 0.3}, "duration": "60s", "trace_us": [0, 60_000_000]}
    return contended({**cluster, **load, "faults": faults})


def contents(window):
    return window and (window.last, window.total, list(window.intervals))


def run(scenario, seed, implementation):
    """Return the record of a trial, and what each node knows about its peers at the end."""
    trial = Trial(scenario, seed)
    trial.run_to_end()
    gossipers = [node.replica.gossiper for node in trial.nodes]
    assert {type(it) for it in gossipers} == {implementation}
    return trial.build_record(), [
        (it.generations[peer], it.versions[peer], it.alive[peer], contents(it.windows[peer]))
        for it in gossipers
        for peer in it.peers
    ]


@pytest.mark.repeats
@pytest.mark.parametrize("seed", SEEDS)
def test_random_faults_give_equal_records(seed, monkeypatch):
    scenario = random_scenario(seed)
    plain = run(scenario, seed, Gossiper)
    monkeypatch.setattr(gossip_in_arrays, "LEAST_NODES", 1)
    assert run(scenario, seed, ArrayGossiper) == plain


@pytest.mark.extended
def test_packed_messages_survive_the_encoding_of_node_actors(monkeypatch):
    scenario = random_scenario(0)
    record, _ = run(scenario, 0, Gossiper)
    monkeypatch.setattr(gossip_in_arrays, "LEAST_NODES", 1)
    assert simulate_in_windows(scenario, 0).digest() == record.digest()


@pytest.mark.parametrize("longest_us", [2_000_000, 2**33])
def test_a_full_column_drops_the_same_intervals_as_a_window(longest_us):
    rng = random.Random(0)
    window = ArrivalWindow(0, longest_us, longest_us)
    table = ArrivalTable(2, longest_us, longest_us)
    table.start(0, longest_us)
    now = 0
    for step in range(2 * SAMPLES):
        now += rng.randrange(longest_us * 5 // 4)
        window.heard(now)
        table.heard(np.array([1]), now)
        if step % 150 == 0:
            table[1] = table[1]
    assert len(window.intervals) == SAMPLES
    assert contents(table[1]) == contents(window)
    assert contents(table[0]) == (0, longest_us, [longest_us])


def test_only_large_clusters_with_real_numpy_use_arrays(monkeypatch):
    assert choose_gossiper(5) is Gossiper
    assert choose_gossiper(300) is ArrayGossiper
    monkeypatch.setattr(gossip_in_arrays, "ONE_BY_ONE", True)
    assert choose_gossiper(300) is Gossiper
