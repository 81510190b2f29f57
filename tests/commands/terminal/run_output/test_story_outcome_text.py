"""The terminal distinguishes the ways in which a story's request can fail."""

import pytest

from capray.commands.support.trials.narrate_story import narrate_story
from capray.explaining.trial.faults import describe_trial_faults
from capray.measures.measure import measure
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate

ISOLATED_WRITE = ["2s partition A|B,C", "5s write pin = 4 at A"]


@pytest.mark.parametrize(
    ("policy", "settings", "result", "summary"),
    [
        ("abd", {}, "timed out", "1 timed out."),
        (
            "redis",
            {"min_replicas_to_write": 1, "min_replicas_max_lag": "1s"},
            "rejected (",
            "1 was rejected.",
        ),
        (
            "mongodb",
            {"w": "majority", "wtimeout": "200ms"},
            "outcome unknown (WriteConcernFailed",
            "1 had an unknown outcome.",
        ),
    ],
)
def test_a_failed_write_is_described_by_its_kind_of_failure(policy, settings, result, summary):
    raw = {"policy": policy, "nodes": 3, "settings": settings, "steps": ISOLATED_WRITE}
    story = story_from_dict(raw)
    record = simulate(story.scenario(), story.seed)
    narrated = narrate_story(story, record, measure(record))
    [write] = [line for line in narrated.lines if line.kind == "request"]
    assert write.result.startswith(result) and narrated.summary.endswith(summary)


def test_a_server_that_a_setting_kills_is_reported_as_a_fault():
    scenario = {"policy": "redis", "nodes": 3, "duration": "3s"}
    assert describe_trial_faults(simulate(scenario, 0)) == "3 nodes ran without faults"
    killed = simulate({**scenario, "settings": {"kill_at": "2s"}}, 0)
    assert (
        describe_trial_faults(killed)
        == "The redis process of 1 of 3 nodes, the leader, was down from 2 s on"
    )
