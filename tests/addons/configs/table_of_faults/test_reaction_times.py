"""Each model reacts within the time that its profile states, also if a timeout is raised."""

from collections.abc import Callable, Iterator
from typing import NamedTuple

import pytest

import capray
from capray.addons.configs.table_of_faults.fault_length import READS
from capray.policies import POLICIES, load
from capray.policies.profiles import profile_of
from capray.record.record import Record
from capray.replica import SECOND
from capray.replica.profile import Reaction
from capray.scenario.parse_settings import settings_of

pytestmark = pytest.mark.filterwarnings("ignore::capray.errors.InputWarning")
START_US = 10 * SECOND
WINDOW_US = 6 * SECOND  # Each client sends several writes in this time after the reaction.


def outcomes(record: Record, since_us: int, is_isolated: bool, is_read: bool = False) -> set[str]:
    """Return how the writes or the reads of one side of the partition ended after some time."""
    isolated = min(record.faults[0].groups, key=len)
    return {
        op.type
        for op in record.history
        if (op.node in isolated, op.f in READS) == (is_isolated, is_read)
        and since_us <= (op.complete or 0) <= since_us + WINDOW_US
    }


def has_new_leader(record: Record, due_us: int) -> bool:
    isolated = min(record.faults[0].groups, key=len)
    elected = [(at, node) for at, node, role in record.roles if role == "leader"]
    return any(START_US < at <= due_us and node not in isolated for at, node in elected)


def majority_writes(record: Record, due_us: int) -> bool:
    return "ok" in outcomes(record, due_us, is_isolated=False)


def majority_reads(record: Record, due_us: int) -> bool:
    return outcomes(record, due_us, is_isolated=False, is_read=True) == {"ok"}


def isolated_node_writes(record: Record, due_us: int) -> bool:
    return "ok" in outcomes(record, due_us, is_isolated=True)


def isolated_node_stops_writing(record: Record, due_us: int) -> bool:
    return isolated_node_writes(record, START_US) and not isolated_node_writes(record, due_us)


def isolated_node_rejects_writes(record: Record, due_us: int) -> bool:
    return "fail" in outcomes(record, due_us, is_isolated=True)


def has_left_group(record: Record, due_us: int) -> bool:
    return any(role == "error" and at <= due_us for at, _, role in record.roles)


def observer_writes(record: Record, due_us: int) -> bool:
    writes = [op for op in record.history if op.type == "ok" and op.f not in READS]
    return any(op.node == record.nodes - 1 and op.invoke >= due_us for op in writes)


class Case(NamedTuple):
    """A cluster, the first setting of one of its reactions, and the sign that it has reacted."""

    policy: str
    setting: str
    has_reacted: Callable[[Record, int], bool] = has_new_leader
    settings: dict = {}  # noqa: RUF012
    shape: str = "leader|rest"
    nodes: int = 3


STANDBYS = {"standbys": [1, 2]}
REPMGR = STANDBYS | {"promotion": "automatic", "reconnect_attempts": 3}
GROUP = {"replication": "group"}
MAJORITY_TIMEOUT = "group_replication_unreachable_majority_timeout_us"
CASES = [
    Case("etcd", "election_timeout_us"),
    Case("omnipaxos", "election_timeout_us"),
    Case("zookeeper", "tick_time_us"),
    Case("zookeeper", "init_limit", observer_writes, {"voters": 3}, nodes=4),
    Case("mongodb", "election_timeout_us"),
    Case("redis", "down_after_us"),
    Case(
        "redis",
        "min_replicas_max_lag_us",
        isolated_node_stops_writing,
        {"min_replicas_to_write": 1},
    ),
    Case("kafka", "broker_session_timeout_us"),
    Case("kafka", "request_timeout_us", majority_writes),
    Case(
        "kafka",
        "replica_lag_time_max_us",
        majority_writes,
        {"broker_session_timeout": "9min"},
        "1|rest",
    ),
    Case("mysql", "promote_after_us", settings={"promote_after_us": 15 * SECOND}),
    Case(
        "mysql",
        "rpl_semi_sync_source_timeout_us",
        isolated_node_writes,
        {"replication": "semisync"},
    ),
    Case("mysql", "group_replication_member_expel_timeout_us", settings=GROUP),
    Case(
        "mysql",
        MAJORITY_TIMEOUT,
        has_left_group,
        GROUP | {MAJORITY_TIMEOUT: 5 * SECOND},
    ),
    Case("postgres", "reconnect_attempts", settings=REPMGR),
    Case("postgres", "failover_timeout_us", settings=REPMGR | {"failover_timeout_us": 9 * SECOND}),
    Case(
        "postgres",
        "wal_sender_timeout_us",
        majority_writes,
        STANDBYS | {"synchronous_standby_names": "FIRST 1 (1, 2)"},
        "1|rest",
    ),
    Case("patroni", "ttl_us"),
    Case("patroni", "retry_timeout_us", isolated_node_stops_writing, {"ttl": "120s"}),
    Case("cloudnativepg", "node_monitor_grace_period_us", settings=STANDBYS, nodes=4),
    Case(
        "cloudnativepg",
        "liveness_probe_timeout_us",
        isolated_node_stops_writing,
        STANDBYS | {"smart_shutdown_timeout": "0s"},
        nodes=4,
    ),
    Case(
        "cloudnativepg",
        "smart_shutdown_timeout_us",
        isolated_node_stops_writing,
        STANDBYS | {"smart_shutdown_timeout_us": 30 * SECOND},
        nodes=4,
    ),
    Case(
        "cassandra",
        "phi_convict_threshold",
        isolated_node_rejects_writes,
        {"write_consistency": "QUORUM"},
        "0|rest",
    ),
    Case(
        "cassandra",
        "read_request_timeout_us",
        majority_reads,
        {"read_consistency": "QUORUM"},
        "0|rest",
    ),
    Case("dynamo", "response_timeout_us", majority_writes, {"w": 3}, "0|rest", nodes=4),
]


def reaction_of(case: Case, settings: dict) -> Reaction:
    reactions = profile_of(case.policy).reactions(settings_of(load(case.policy), settings))
    [reaction] = [one for one in reactions if one.settings[0] == case.setting]
    return reaction


def named_timeouts() -> Iterator:
    for case in CASES:
        for name in reaction_of(case, case.settings).settings:
            yield pytest.param(case, name, id=f"{case.policy}-{case.setting}-{name}")


def test_every_reaction_has_a_case():
    clusters = [(policy, {}) for policy in POLICIES] + [(it.policy, it.settings) for it in CASES]
    stated = {
        (policy, reaction.settings[0])
        for policy, settings in clusters
        for reaction in profile_of(policy).reactions(settings_of(load(policy), settings))
    }
    assert stated == {(case.policy, case.setting) for case in CASES}


@pytest.mark.extended
@pytest.mark.parametrize(("case", "name"), list(named_timeouts()))
def test_model_reacts_in_the_stated_time_with_a_raised_timeout(case, name):
    usual = getattr(settings_of(load(case.policy), case.settings), name)
    raised = (
        usual + min(3 * usual or 20 * SECOND, 30 * SECOND) if name.endswith("_us") else 2 * usual
    )
    settings = case.settings | {name: raised}
    latest_us = reaction_of(case, settings).latest_us
    assert latest_us > reaction_of(case, case.settings).latest_us
    scenario = {
        "policy": case.policy,
        "nodes": case.nodes,
        "settings": settings,
        "workload": {"rate": 3, "keys": 1, "arrivals": "even"},
        "faults": [{"shape": case.shape, "at_us": START_US, "for_us": 0}],
        "duration_us": START_US + latest_us + WINDOW_US,
    }
    for seed in range(2):
        assert case.has_reacted(capray.simulate(scenario, seed=seed), START_US + latest_us), seed
