"""Crashes of one node that overlap end as one restart, after which it holds what it announces."""

from support.contention import contended

from capray.measures.measure import measure
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate


def test_replica_does_not_count_as_diverged_after_overlapping_crashes() -> None:
    crashes = [
        {"kind": "crash-host", "nodes": [0], "at": at, "for": lasts}
        for at, lasts in (("2s", "1400ms"), ("2500ms", "1450ms"))
    ]
    load = {"rate": 20, "keys": 40}
    trial = {"policy": "abd", "nodes": 3, "duration": "4s", "workload": load, "faults": crashes}
    assert measure(simulate(contended(trial), 1))["divergence_final"] == 0


def test_write_lost_in_the_first_of_two_overlapping_crashes_stays_lost() -> None:
    """The write is confirmed before the journal has it; the second crash takes nothing more."""
    steps = (
        "1s write x = 1 at A\n1.01s crash-host A for 2s\n2s crash-process A for 2s\n9s read x at A"
    )
    told = {"policy": "mongodb", "nodes": 1, "settings": {"w": 1}, "steps": steps}
    earlier = {
        **told,
        "steps": "100ms crash-process A for 100ms\n" + steps,
    }  # its vote is in the journal
    record = simulate(story_from_dict(earlier).scenario(), 0)
    assert [op.result for op in record.history if op.f == "read"] == [None]
    assert measure(record)["lost_writes"] == 1
