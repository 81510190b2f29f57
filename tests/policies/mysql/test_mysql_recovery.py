"""The place of MySQL's failover tool, and the states from which only an operator can recover."""

from typing import Any

import pytest
from support.contention import contended

from capray import InputError, Record, measure, simulate
from capray.policies.mysql.profile import Profile

ISOLATION = {"shape": "leader|rest", "at": "2s", "for": "8s"}
CRASH = {"kind": "crash-process", "at": "2s", "for": "1s"}


def run(fault: dict[str, Any], nodes: int = 3, **settings: Any) -> Record:
    workload = {"rate": 0.5, "keys": 1, "read_share": 0}
    return simulate(
        contended(
            {
                "policy": "mysql",
                "nodes": nodes,
                "workload": workload,
                "faults": [fault],
                "settings": settings,
            }
        ),
        0,
    )


@pytest.mark.parametrize(("tool", "loses_writes"), [(-1, True), (2, True), (1, False)])
def test_only_a_tool_that_cannot_reach_the_source_promotes(tool: int, loses_writes: bool) -> None:
    record = run({**ISOLATION, "shape": "0,1|rest"}, 5, promote_after="3s", failover_tool_node=tool)
    assert bool(measure(record)["lost_writes"]) == loses_writes


@pytest.mark.parametrize(
    ("fault", "nodes", "earliest_s", "latest_s"),
    [
        ({"kind": "crash-process", "nodes": [0]}, 3, 3, 6),  # The connections close at once.
        # Seconds_Behind_Master stays 0, so the replicas wait for their own timeout.
        ({"shape": "0|rest"}, 3, 17, 23),
        ({"kind": "crash-host", "nodes": [0]}, 3, 17, 23),
        ({"shape": "0,1|rest"}, 5, 17, 23),
    ],
)
def test_orchestrator_promotes_once_the_replicas_have_lost_the_source(
    fault: dict[str, Any], nodes: int, earliest_s: int, latest_s: int
) -> None:
    settings = {"promote_after": "3s", "failover_asks_replicas": True, "replica_net_timeout": "20s"}
    record = run({**fault, "at": "2s", "for": "25s"}, nodes, **settings)
    [promoted_at] = [at for at, node, role in record.roles or () if role == "leader" and node]
    assert earliest_s <= (promoted_at - record.faults[0].at) / 1e6 <= latest_s


@pytest.mark.parametrize("asks", [False, True])
def test_a_connected_replica_keeps_only_orchestrator_from_promoting(asks: bool) -> None:
    scenario = {
        "policy": "mysql",
        "nodes": 3,
        "workload": {"rate": 1, "read_share": 0},
        "faults": [{"shape": "0-2", "at": "2s", "for": "15s"}],
        "settings": {"promote_after": "3s", "failover_asks_replicas": asks},
    }
    sources = {
        node for _, node, role in simulate(contended(scenario), 0).roles or () if role == "leader"
    }
    assert (sources == {0}) == asks


@pytest.mark.parametrize(("expel_timeout", "joins"), [("5s", True), ("40s", False)])
def test_a_restarted_member_joins_within_one_minute_or_never(
    expel_timeout: str, joins: bool
) -> None:
    """initialize_plugin_and_join in plugin.cc waits once for VIEW_MODIFICATION_TIMEOUT."""
    crash = {"kind": "crash-host", "nodes": [2], "at": "10s", "for": "2s"}
    record = run(crash, replication="group", group_replication_member_expel_timeout=expel_timeout)
    assert any(node == 2 and role == "recovering" for _, node, role in record.roles or ()) == joins


@pytest.mark.parametrize("tool", [0, 1])
def test_a_switchover_finds_the_tool(tool: int) -> None:
    record = run({"kind": "switchover", "at": "2s"}, failover_tool_node=tool)
    assert [node for _, node, role in record.roles or () if role == "leader"] == [0, 1]


@pytest.mark.parametrize("tool", [-2, 3])
def test_the_tool_must_be_on_a_node(tool: int) -> None:
    with pytest.raises(InputError, match="failover_tool_node"):
        run(ISOLATION, failover_tool_node=tool)


@pytest.mark.parametrize("delay", [{"promote_after": "15s"}, {"promote_after_us": 15_000_000}])
def test_the_display_name_has_the_promotion_delay(delay: dict[str, Any]) -> None:
    assert Profile().display_name(delay, 3) == "MySQL async, promoted after 15 s"
    assert Profile().display_name({**delay, "replication": "group"}, 3) == "MySQL Group Replication"


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("fault", "settings", "node", "remedy"),
    [
        (ISOLATION, {"promote_after": "3s"}, 0, "rebuild it"),
        ({**CRASH, "nodes": [0]}, {"source_retry_count": 1}, 1, "START REPLICA"),
        ({**CRASH, "nodes": [1, 2]}, {"replication": "group"}, 0, "force_members"),
        ({**CRASH, "nodes": [0, 1, 2]}, {"replication": "group"}, 0, "bootstrap the group"),
    ],
)
def test_a_trial_names_the_remedy_without_waiting_for_its_limit(
    fault: dict[str, Any], settings: dict[str, Any], node: int, remedy: str
) -> None:
    record = run(fault, **settings)
    assert record.unsettled[0].node == node
    assert remedy in record.unsettled[0].remedy
    assert record.end < 120_000_000
