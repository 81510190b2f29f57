"""Cassandra's hint timers, failure detector and decommission behave as in a running cluster."""

from statistics import fmean

import numpy as np
import pytest
from support.contention import contended

import capray
from capray.policies.cassandra.gossip import SAMPLES, ArrivalWindow
from capray.policies.cassandra.gossip_in_arrays import ArrivalTable
from capray.policies.cassandra.past_heartbeats import mean_heartbeat_interval_us
from capray.replica import SECOND
from capray.simulation.trial import Trial

NEW_AND_UNLIMITED = {"past_reads": 0, "num_tokens": 1, "fd_max_interval": "1h"}


def run(seed=0, **fields):
    scenario = {"policy": "cassandra", "nodes": 3, "workload": {"total_rate": 1}, **fields}
    trial = Trial(contended({**scenario, "final_reads": False}), seed)
    trial.run_to_end()
    return [node.replica for node in trial.nodes]


@pytest.mark.parametrize("seed", range(3))
def test_hints_are_flushed_one_shadow_round_before_their_dispatch(seed):
    for node in run(seed, duration="1s", settings={"hint_timers_drift": False}):
        assert node.hints.flush_phase - node.hints.dispatch_phase == SECOND


def test_the_seed_selects_any_gap_between_the_timers_for_hints():
    nodes = [node for seed in range(20) for node in run(seed, duration="1ms", quiet="0s")]
    gaps_s = {(it.hints.flush_phase - it.hints.dispatch_phase) // SECOND % 10 for it in nodes}
    assert gaps_s == set(range(10))


@pytest.mark.repeats
@pytest.mark.parametrize("nodes", [3, 9, 21])
def test_the_derived_heartbeat_interval_is_that_of_a_simulated_cluster(nodes):
    gossipers = [
        node.gossiper
        for node in run(
            nodes=nodes,
            duration="100s",
            workload={"total_rate": 1, "keys": 5},
            settings=NEW_AND_UNLIMITED,
        )
    ]
    windows = [gossiper.windows[peer] for gossiper in gossipers for peer in gossiper.peers]
    observed = fmean(fmean(window.intervals[10:]) for window in windows)
    derived = mean_heartbeat_interval_us(nodes, gossipers[0].seeds, SECOND)
    assert derived == pytest.approx(observed, rel=0.04)
    within_limit = [it for window in windows for it in window.intervals[10:] if it <= 2 * SECOND]
    derived = mean_heartbeat_interval_us(nodes, gossipers[0].seeds, SECOND, 2 * SECOND)
    assert derived == pytest.approx(fmean(within_limit), rel=0.04)


@pytest.mark.parametrize(("limit", "mean_s"), [("1h", 1.39), ("2s", 1.07), ("500ms", 0.25)])
def test_a_running_cluster_remembers_no_interval_above_fd_max_interval(limit, mean_s):
    """The means are those of 30 nodes that have gossiped for 35 s."""
    node = run(nodes=30, duration="1ms", settings={"past_reads": 1, "fd_max_interval": limit})[0]
    assert node.gossiper.windows[1].past_us == pytest.approx(mean_s * SECOND, rel=0.05)


def test_a_detector_that_discards_every_interval_keeps_its_initial_value():
    node = run(nodes=2, duration="1ms", settings={"past_reads": 1, "fd_max_interval": "500ms"})[0]
    window = node.gossiper.windows[1]
    assert window.past == 0
    assert window.intervals[0] == 2 * SECOND


@pytest.mark.parametrize(("past_reads", "least_s", "most_s"), [(1000, 17, 19.5), (0, 19.5, 30)])
def test_a_running_cluster_detects_an_early_partition_as_fast_as_a_late_one(
    past_reads, least_s, most_s
):
    cut = {"shape": "0|1,2", "at": "2s"}
    nodes = run(settings={"past_reads": past_reads}, faults=[cut], duration="35s")
    detected_us = nodes[1].gossiper.down_since[0] - 2 * SECOND
    assert least_s * SECOND < detected_us < most_s * SECOND


def test_past_heartbeats_leave_a_full_window_first():
    window, table = ArrivalWindow(0, 10, 100, is_full=True), ArrivalTable(1, 10, 100)
    table.start(0, 10, is_full=True)
    intervals, now = [10] * SAMPLES, 0
    for step in range(SAMPLES + 50):
        now += 1 + step % 7
        intervals = [*intervals[1:], 1 + step % 7]
        window.heard(now)
        table.heard(np.array([0]), now)
        assert (window.count, window.total) == (SAMPLES, sum(intervals))
        assert (table[0].count, table[0].total) == (SAMPLES, sum(intervals))


@pytest.mark.parametrize(("gc_grace", "value"), [("1000s", "new"), ("150s", None)])
def test_a_decommissioned_node_hands_over_its_hints_with_their_age(gc_grace, value):
    settings = {
        "replication_factor": 1,
        "partitioner": "key_number",
        "num_tokens": 1,
        "gc_grace": gc_grace,
        "write_consistency": "ANY",
    }
    faults = [
        {"kind": "crash-process", "nodes": [2], "at": "5s", "for": "195s"},
        {"kind": "remove", "nodes": [0], "at": "60s"},
    ]
    requests = [
        {"at": "40s", "node": 0, "f": "write", "key": "k2", "value": "new"},
        {"at": "300s", "node": 2, "f": "read", "key": "k2"},
    ]
    scenario = {"policy": "cassandra", "nodes": 4, "faults": faults, "requests": requests}
    record = capray.simulate(
        contended({**scenario, "settings": settings, "workload": {"rate": 0}, "duration": "301s"}),
        0,
    )
    assert [(op.type, op.result) for op in record.history if op.f == "read"] == [("ok", value)]
