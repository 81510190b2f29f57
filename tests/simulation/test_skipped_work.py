"""The disk events and garbage collections that a trial leaves out do not change its record."""

import gc

import pytest

from capray.scenario.scenario import from_dict
from capray.simulation.trial import Trial, garbage_collection_paused_for

PARTITION = {"shape": "majority", "at": "1s", "for": "1s"}


def run(fault, skips):
    """Return the record of a ZooKeeper with observers, and the number of its events."""
    cluster = {"policy": "zookeeper", "settings": {"voters": 3}, "nodes": 6}
    load = {"workload": {"rate": 5}, "duration": "3s", "quiet": "1s"}
    trial = Trial(from_dict({**cluster, **load, "faults": [fault]}), 0)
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
def test_only_a_large_trial_pauses_the_collector_and_a_failure_ends_the_pause(nodes, collects):
    scenario = from_dict({"policy": "abd", "nodes": nodes})
    with pytest.raises(RuntimeError), garbage_collection_paused_for(scenario):
        assert gc.isenabled() == collects
        raise RuntimeError
    assert gc.isenabled()
