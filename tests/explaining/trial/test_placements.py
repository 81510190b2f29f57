"""The output names every placement that decides the outcome of a partition."""

import json
from typing import Any

import pytest
from msgspec.structs import replace
from support.contention import contended
from support.mock_sandbox import mock_real_record

from capray import Grid, Record, Sweep, Variant, measure, simulate
from capray.commands import run
from capray.commands.terminal.run_output.trial_text import list_setup
from capray.explaining.trial.fault_caveats import fault_notes
from capray.explaining.trial.placements import describe_sweep_placements, placement_notes
from capray.policies import POLICIES
from capray.replica import SECOND
from capray.scenario.scenario import Scenario, from_dict

# Each policy runs with its defaults, and these settings add roles that only some nodes have.
FURTHER: list[tuple[str, dict[str, Any]]] = [
    ("mysql", {"replication": "semisync", "promote_after": "15s"}),
    ("patroni", {"synchronous_mode": True}),
    ("patroni", {"etcd": [0, 1, 2]}),
    ("kafka", {"controllers": [0, 1, 2], "brokers": [0, 1, 2, 3, 4]}),
    ("zookeeper", {"voters": 3}),
    ("cassandra", {"write_consistency": "QUORUM", "num_tokens": 16}),
]
WITH_A_RING = ("cassandra", "dynamo")
PARTITION_S = 100  # This outlasts the slowest failover with default settings.


def partitioned(policy: str, settings: dict[str, Any], shape: str, seconds: int) -> Scenario:
    keys = 100 if policy in WITH_A_RING else 1
    return from_dict(
        {
            "policy": policy,
            "settings": settings,
            "workload": {"rate": 1, "read_share": 0, "keys": keys},
            "faults": [{"shape": shape, "at": "5s", "for": f"{seconds}s"}],
            "duration": f"{seconds + 5}s",
            "final_reads": False,
        }
    )


def placement_lines(scenario: Scenario, record: Record) -> tuple[str, ...]:
    return tuple(text for label, text in list_setup(record, scenario) if label == "Placement")


def outcome_of(record: Record) -> tuple[bool, ...]:
    """Return whether each side accepted writes late in the partition, and whether any were lost."""
    late = range((PARTITION_S - 20) * SECOND, PARTITION_S * SECOND)
    writers = {op.node for op in record.history if op.type == "ok" and op.invoke in late}
    sides = [not writers.isdisjoint(group) for group in record.faults[0].groups]
    return *sides, bool(measure(record)["lost_writes"])


@pytest.mark.extended
@pytest.mark.parametrize(("policy", "settings"), [*((name, {}) for name in POLICIES), *FURTHER])
def test_the_leaders_companion_changes_the_outcome_only_by_a_printed_placement(policy, settings):
    probe = simulate(partitioned(policy, settings, "leader|rest", 1))
    outcomes: dict[tuple[str, ...], tuple[bool, ...]] = {}
    for follower in probe.faults[0].groups[1]:
        scenario = partitioned(policy, settings, f"leader,{follower}|rest", PARTITION_S)
        record = simulate(scenario)
        outcome = outcome_of(record)
        assert outcomes.setdefault(placement_lines(scenario, record), outcome) == outcome, follower


@pytest.mark.parametrize(
    ("shape", "sides"),
    [
        ("0,1|rest", "2 on the minority side and 1 on the majority side"),
        ("3,4|rest", "all on the majority side"),
        ("eu=0|us=1|rest", "1 in eu, 1 in us and 1 on the majority side"),
    ],
)
def test_a_placement_counts_its_nodes_on_each_side(shape, sides):
    scenario = partitioned("zookeeper", {"voters": 3}, shape, 1)
    expected = f"voters on nodes 0,1,2: {sides} (set by voters)"
    assert placement_lines(scenario, simulate(scenario)) == (expected,)


@pytest.mark.parametrize(("tokens", "warns"), [(1, True), (16, False)])
def test_the_notes_warn_of_a_single_token(tokens, warns):
    scenario = partitioned("cassandra", {"num_tokens": tokens}, "majority", 1)
    assert ("num_tokens" in " ".join(fault_notes(scenario, simulate(scenario)))) == warns


def test_a_sweep_names_its_placements_and_warns_of_its_largest_cluster():
    few_keys = {"workload": {"keys": 5}}
    variants = (
        Variant(label="observers", policy="zookeeper", settings={"voters": 3}),
        Variant(label="ring", policy="cassandra", settings={"token_seed": 0}, base=few_keys),
        Variant(label="a ring for each seed", policy="cassandra", base=few_keys),
    )
    sweep = Sweep(name="", variants=variants, grids=(Grid(nodes=(9, 5), durations=("0s", "1s")),))
    placement, warning = describe_sweep_placements(sweep, 5)
    assert placement == "Placement in observers: voters on nodes 0,1,2."
    assert warning.startswith("Warning for ring: The result depends on where the")


def test_a_real_trial_names_the_active_controller_that_its_servers_chose(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    crash = {"kind": "crash-host", "nodes": [1], "at": "1s", "for": "1s"}
    fields = {"nodes": 3, "duration": "3s", "workload": {"rate": 0}, "faults": [crash]}
    scenario = contended({"policy": "kafka", **fields})
    record = mock_real_record(scenario, 0)
    record.real = replace(record.real, cluster={"active controller": "node 1"})
    assert scenario.policy_settings.first_controller(3) == 2
    expected = "first active controller on node 1: hit by the fault"
    assert placement_lines(scenario, record) == (expected,)
    assert placement_notes(scenario, record) == [f"Placement: {expected}"]
    monkeypatch.setattr(run, "_run_trial", lambda _: (record, ()))
    run.run_one(run.RunRequest(scenario=scenario, as_json=True))
    assert json.loads(capsys.readouterr().out)["placements"] == {"first active controller": [1]}
