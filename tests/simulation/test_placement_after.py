"""A record's `placement` names those who hold a key in the end, whoever came or went."""

import pytest

from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate


@pytest.mark.parametrize(
    ("policy", "nodes", "step", "holders"),
    [
        ("etcd", 4, "6s add D", (0, 1, 2, 3)),
        ("etcd", 4, "6s replace B by D", (0, 3, 2)),
        ("etcd", 3, "6s remove C", (0, 1)),
        ("redis", 3, "6s wipe C", (0, 1, 2)),
        ("cassandra", 4, "6s remove C", (0, 1, 3)),
        ("cassandra", 5, "6s replace B by E", (0, 4, 2)),
    ],
)
def test_placement_lists_the_replicas_of_a_key_after_membership_changes(
    policy: str, nodes: int, step: str, holders: tuple[int, ...]
) -> None:
    settings = (
        {"partitioner": "key_number", "num_tokens": 1, "ring_delay": "1s"}
        if policy == "cassandra"
        else {}
    )
    plain = {"workload": {"rate": 1, "keys": 1}, "duration": "15s", "settings": settings}
    story = story_from_dict({"policy": policy, "nodes": nodes, "steps": [step], **plain})
    assert simulate(story.scenario(), 0).placement["k0"] == holders
