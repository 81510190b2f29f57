"""The disk events and garbage collections that a trial leaves out do not change its record."""

import gc

import pytest
from support.contention import contended

from capray.ray_actors.jobs.trial_jobs import run_local
from capray.simulation.trial import Trial, garbage_collection_paused_for, simulate
from capray.simulation.windowed import NodeHost, WindowedTrial, decode_reports, encode

PARTITION = {"shape": "majority", "at": "1s", "for": "1s"}


def run(fault, skips):
    """Return the record of a ZooKeeper with observers, and the number of its events."""
    cluster = {"policy": "zookeeper", "settings": {"voters": 3}, "nodes": 6}
    load = {"workload": {"rate": 5}, "duration": "3s", "quiet": "1s"}
    trial = Trial(contended({**cluster, **load, "faults": [fault]}), 0)
    if skips:
        trial.skip_unobserved_syncs()
    events = 0
    while trial.next_event_time() <= trial.end_us:
        trial.step()
        events += 1
    return trial.build_record(), events


def test_a_partition_gives_the_same_record_with_fewer_events():
    record, events = run(PARTITION, skips=False)
    same_record, fewer_events = run(PARTITION, skips=True)
    assert same_record == record
    assert fewer_events < events


@pytest.mark.parametrize(
    "fault",
    [
        {"kind": "crash-host", "nodes": [5], "at": "1s", "for": "1s"},
        {"kind": "pause", "nodes": [5], "at": "1s", "for": "1s"},
        PARTITION | {"on": "persisted"},
    ],
)
def test_a_fault_that_can_observe_a_sync_keeps_all_events(fault):
    assert run(fault, skips=True) == run(fault, skips=False)


@pytest.mark.parametrize(("nodes", "collects"), [(5, True), (100, False)])
def test_only_a_large_trial_stops_the_collector_and_a_failure_ends_the_pause(nodes, collects):
    scenario = contended({"policy": "abd", "nodes": nodes})
    before = gc.get_threshold()
    with pytest.raises(RuntimeError), garbage_collection_paused_for(scenario):
        assert bool(gc.get_threshold()[0]) == collects
        raise RuntimeError
    assert gc.get_threshold() == before


def test_the_caller_keeps_its_collector_settings_between_local_trials():
    scenario = contended({"policy": "abd", "nodes": 3, "duration": "1s"})
    before = gc.get_threshold()
    results = run_local([(0, scenario, 0), (1, scenario, 1)], lambda *_: gc.get_threshold())
    assert next(results).outcome[0] > before[0]
    assert gc.get_threshold() == before


def run_in_windows(scenario, open_nodes):
    """Return a trial's record, and how often a node was woken."""
    host = NodeHost()
    trial = WindowedTrial(scenario, 0, 0, ignores_quiet_marks=True)
    nodes = range(scenario.hosts)
    open_nodes(host, [(0, node, scenario, 0) for node in nodes])
    wake_ups = 0
    while orders := trial.node_orders_for_next_window():
        wake_ups += len(orders)
        trial.apply_node_reports(
            [it[1:] for it in decode_reports(host.run_windows(encode(orders)))]
        )
    return trial.build_record([host.finish(0, node) for node in nodes]), wake_ups


@pytest.mark.parametrize("policy", ["zookeeper", "abd", "rdbms"])
def test_the_nodes_of_a_sweep_are_woken_less_often_and_still_record_every_timeout(policy):
    load = {"workload": {"rate": 5, "deadline": "50ms"}, "duration": "2s", "quiet": "100ms"}
    faults = [{"shape": "majority", "at": "1s"}]
    scenario = contended({"policy": policy, "nodes": 3, **load, "faults": faults}).resolved()
    record, wake_ups = run_in_windows(scenario, NodeHost.create_nodes_deferring_errors)
    assert record == simulate(scenario, 0)
    assert any(operation.error == "timeout" for operation in record.history)
    assert wake_ups < run_in_windows(scenario, NodeHost.open)[1]
