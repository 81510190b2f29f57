"""The table of faults says where reads go, and names a setting that changes it."""

import re

import pytest

from capray import simulate
from capray.addons.configs.products import formats
from capray.addons.configs.table_of_faults.read_routing import describe_read_routing
from capray.scenario.scenario import from_dict

REPLICATED = [policy for policy in formats() if policy != "rdbms"]


def scenario_of(policy, **fields):
    settings = {"standby": 1} if policy == "postgres" else {}
    settings |= fields.pop("settings", {})
    return from_dict({"policy": policy, "nodes": 3, "settings": settings, **fields})


@pytest.mark.parametrize("policy", REPLICATED)
def test_every_replicated_database_says_where_reads_go(policy):
    [sentence] = describe_read_routing(scenario_of(policy))
    assert sentence.startswith("Reads go ")
    for name, value in re.findall(r"--set (\w+)=([\w-]+)", sentence):
        [changed] = describe_read_routing(scenario_of(policy, settings={name: value}))
        assert f"{name}={value}" in changed
        assert "--set" not in changed


@pytest.mark.parametrize(
    ("policy", "group", "servers"),
    [
        ("patroni", {}, "its setting target_session_attrs=read-write selects"),
        ("patroni", {"library": "jdbc"}, "its setting target_server_type=primary selects"),
        ("patroni", {"library": "balancer"}, "any server that its library reaches"),
        ("redis", {"settings": {"reads": "replica"}}, "its setting reads=replica selects"),
    ],
)
def test_a_named_group_has_the_setting_of_its_library(policy, group, servers):
    scenario = scenario_of(policy, clients=[{"name": "app", "count": 2, **group}])
    [sentence] = describe_read_routing(scenario)
    assert sentence.startswith("Reads of the client group app go to")
    assert servers in sentence


@pytest.mark.extended
@pytest.mark.parametrize("policy", ["postgres", "patroni", "mysql", "mongodb"])
def test_only_the_named_setting_lets_an_isolated_replica_answer_reads(policy):
    def is_answered(settings):
        faults = [{"shape": "1|0,2", "at": "2s", "for": "4s"}]
        record = simulate(scenario_of(policy, settings=settings, faults=faults, duration="6s"))
        reads = [op for op in record.history if op.f == "read" and op.node == 1]
        return any(op.type == "ok" and 3e6 < op.invoke <= op.complete < 6e6 for op in reads)

    [sentence] = describe_read_routing(scenario_of(policy))
    assert not is_answered({})
    assert is_answered(dict(re.findall(r"--set (\w+)=([\w-]+)", sentence)))


def test_a_single_server_needs_no_sentence():
    assert describe_read_routing(from_dict({"policy": "etcd", "nodes": 1})) == []
