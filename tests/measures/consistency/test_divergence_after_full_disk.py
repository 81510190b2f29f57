"""A replica does not keep a write that it could not store because its disk was full."""

import pytest
from support.contention import contended
from support.policy_rules import replicas_agree

from capray.measures.measure import measure
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import Trial


@pytest.mark.parametrize("starts_s", [(1,), (1, 4)])
def test_a_replica_that_restarts_empty_agrees_with_empty_replicas(
    starts_s: tuple[int, ...],
) -> None:
    faults = [{"kind": "disk-full", "nodes": [1], "at": f"{at}s", "for": "2s"} for at in starts_s]
    steps = "".join(f"{at + 1}s write x = {at} at B\n" for at in starts_s) + "9s read x at B"
    raw = {"policy": "crdt", "nodes": 3, "faults": faults, "steps": steps}
    trial = Trial(story_from_dict(raw).scenario(), 0)
    trial.advance(trial.scenario.end_us)
    record = trial.build_record()
    assert any(version.value == 1 and version.node == 1 for version in record.versions or ())
    assert {op.result for op in record.history if op.f == "read"} == {None}
    assert measure(record)["divergence_final"] == 0


def test_replicas_do_not_agree_if_every_final_read_fails() -> None:
    crash = {"kind": "crash-host", "nodes": [0, 1], "at": "1s"}
    scenario = contended({"policy": "abd", "nodes": 3, "duration": "2s", "faults": [crash]})
    with pytest.raises(AssertionError, match="no final read succeeded"):
        replicas_agree(Trial(scenario, 0))
