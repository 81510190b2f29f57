"""Redis servers are added and taken away, and what Sentinels remember of them."""

from typing import Any

import pytest

from capray.measures.measure import measure
from capray.record.record import Record
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate

S = 1_000_000


def trial(*steps: str, nodes: int = 5, **settings: Any) -> Record:
    """Clients at every node; node A is the primary."""
    load = {"rate": 3, "keys": 3}
    given = {"down_after": "5s", "quorum": 2, "failover_timeout": "20s", **settings}
    plain = {"duration": "40s", "quiet": "1s", "workload": load, "settings": given}
    story = story_from_dict({"policy": "redis", "nodes": nodes, "steps": list(steps), **plain})
    return simulate(story.scenario(), 1)


def primaries(record: Record) -> list[int]:
    return [node for _, node, role in record.roles or () if role == "leader"]


@pytest.mark.parametrize("reset", [False, True])
def test_removed_sentinels_count_towards_the_majority_until_sentinel_reset(reset: bool) -> None:
    """ "Sentinels never forget already seen Sentinels ... since we don't want to dynamically change the
    majority needed to authorize a failover": of five, two were taken away; the primary dies, and
    two living Sentinels are no majority of five. After SENTINEL RESET they are one of three."""
    steps = ("6s remove C", "7s remove D", "20s crash-process A")
    record = trial(*steps, reset_sentinels=reset)
    assert (len(primaries(record)) == 2) == reset


def test_a_new_sentinel_is_discovered_by_its_hello_and_counts_towards_the_majority() -> None:
    record = trial(
        "6s add D", "10s crash-process B", "20s crash-process A", nodes=4, reset_sentinels=True
    )
    met = [one for one in record.members if one.what == "counts" and one.node == 0]
    assert met[0].voters == (0, 1, 2, 3) and met[0].at < 9 * S
    assert len(primaries(record)) == 1, "two of four are no majority"
    record = trial("6s add D", "20s crash-process A", nodes=4)
    assert len(primaries(record)) == 2


def test_a_wiped_primary_empties_its_replicas() -> None:
    """Redis replication, "Safety of replication when master has persistence turned off": "nodes B and C
    will replicate from node A, which is empty, so they'll effectively destroy their copy of the data".
    """
    record = trial("10s wipe A", nodes=3)
    row = measure(record)
    assert primaries(record) == [0, 0] and row["lost_writes"] == row["forgotten_writes"] > 0


@pytest.mark.repeats
@pytest.mark.parametrize(
    "steps",
    [
        ("2s crash-process A", "15s replace A by D"),
        ("2s replace A by D",),
        ("2s replace A by D", "4s crash-process D for 8s"),
        ("2s remove A", "15s add A"),
    ],
)
def test_a_new_node_follows_the_current_primary(steps: tuple[str, ...]) -> None:
    record = trial(*steps, nodes=4)
    assert len(primaries(record)) == 2
    assert len({version.node for version in record.versions or () if version.at > 35 * S}) >= 3
    assert measure(record)["divergence_final"] == 0


def test_a_restarted_sentinel_still_remembers_a_reset() -> None:
    restarts = ("9s crash-process B for 1s", "9s crash-process E for 1s")
    record = trial(
        "6s remove C", "7s remove D", *restarts, "20s crash-process A", reset_sentinels=True
    )
    assert len(primaries(record)) == 2
