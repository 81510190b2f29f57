"""A Redis server that is killed, or absent, while the Sentinel on its node runs."""

from typing import Any

import pytest

from capray.errors import InputError
from capray.record.record import Operation, Record
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate
from capray.simulation.windowed import simulate_in_windows

S = 1_000_000


def scenario_of(steps: str, nodes: int, **settings: Any) -> Any:
    fields = {"policy": "redis", "nodes": nodes, "settings": {"down_after": "3s", **settings}}
    return story_from_dict({**fields, "steps": steps, "quiet": "1s"}).scenario()


def run(steps: str, nodes: int, **settings: Any) -> tuple[list[Operation], Record]:
    record = simulate(scenario_of(steps, nodes, **settings), 0)
    operations = [op for op in record.history if not op.final]
    return sorted(operations, key=lambda op: op.invoke), record


def roles_of(record: Record, node: int) -> list[str]:
    return [role for _, who, role in record.roles or () if who == node]


def test_two_nodes_fail_over_if_only_redis_dies_but_not_if_its_sentinel_dies_too() -> None:
    """A failover needs the votes of a majority of the Sentinels, which is both of two."""
    steps = "1s ann writes x = 1\n{}3s ann writes x = 2\n3.5s read x at A\n"
    steps += "9s ann writes x = 3\n10s read x at A"
    operations, record = run(steps.format(""), 2, kill_at="2s")
    assert [op.type for op in operations] == ["ok", "fail", "fail", "ok", "ok"]
    assert operations[-1].result == 3
    assert (roles_of(record, 0), roles_of(record, 1)) == (
        ["leader", "down"],
        ["follower", "leader"],
    )
    _, record = run(steps.format("2s crash-process A\n"), 2)
    assert roles_of(record, 1) == ["follower"]


@pytest.mark.parametrize(("appendonly", "value"), [("no", None), ("always", 7)])
def test_a_primary_restarted_before_a_failover_keeps_only_its_persisted_data(
    appendonly: str, value: int | None
) -> None:
    """ "Safety of replication when master has persistence turned off": the replicas become empty."""
    steps = "1s ann writes x = 7\n12s ann reads x at A\n12s bob reads x at C"
    operations, record = run(steps, 3, kill_at="2s", kill_for="500ms", appendonly=appendonly)
    assert [(op.type, op.result) for op in operations[1:]] == [("ok", value)] * 2
    assert roles_of(record, 0) == ["leader", "down", "leader"]


def test_a_killed_primary_that_returns_after_the_failover_becomes_a_replica() -> None:
    steps = "9s ann writes x = 4\n32s ann reads x at A"
    operations, record = run(steps, 3, kill_at="1s", kill_for="10s")
    assert operations[1].result == 4 and roles_of(record, 0)[-1] == "follower"
    scenario = scenario_of(steps, 3, kill_at="1s", kill_for="10s")
    assert simulate_in_windows(scenario, 0).digest() == record.digest()


def test_a_killed_replica_is_not_promoted_and_its_sentinel_still_votes() -> None:
    steps = "0.5s crash-process B for 500ms\n8s crash-process A\n15s ann writes x = 5"
    operations, record = run(steps, 3, kill_at="2s", kill_node=1, replica_priorities="9,1,9")
    assert (operations[0].type, operations[0].node) == ("ok", 2)
    assert roles_of(record, 1)[-1] == "down"


def test_a_sentinel_only_node_votes_and_holds_no_data() -> None:
    steps = "1s write x = 6 at B\n2s ann reads x at B\n3s crash-process A\n10s read x at B"
    operations, record = run(steps, 3, sentinel_only="1")
    assert [(op.type, op.result) for op in operations[1:]] == [("fail", None), ("ok", 6)]
    assert (roles_of(record, 1), roles_of(record, 2)) == (["sentinel"], ["follower", "leader"])
    assert {version.node for version in record.versions or ()} == {0, 2}


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"sentinel_only": "0"}, r"sentinel_only: \[0\] .* other than the primary"),
        ({"sentinel_only": "3"}, r"sentinel_only: \[3\] .* nodes from 0 to 2"),
        ({"sentinel_only": "2", "kill_node": 2, "kill_at": "1s"}, "that runs a Redis server"),
        ({"kill_for": "4s"}, "kill_at: .* if kill_for or kill_node is set"),
    ],
)
def test_settings_that_name_no_redis_server_are_rejected(
    settings: dict[str, Any], message: str
) -> None:
    with pytest.raises(InputError, match=message):
        scenario_of("1s read x at A", 3, **settings)
