"""Every trial has the same default workload, whatever its policy, its cluster and its sweep."""

import re
from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.command_line import run_cli

from capray import Grid, Sweep, simulate
from capray.policies import POLICIES
from capray.scenario.former_defaults import state_former_defaults
from capray.scenario.scenario import from_dict
from capray.sweep.grid import build_trial_scenario, points
from capray.sweep.specification.workload_and_faults import offered_load_of_point
from capray.sweep.validity.matching import describe_changed_trials

pytestmark = pytest.mark.filterwarnings("ignore::capray.errors.InputWarning")
AXES = {
    "variants": ["zookeeper", "cassandra", "kafka", "dynamo", "postgres"],
    "nodes": [3, 4, 9, 21],
    "durations": ["0s", "2s", "20s"],
    "read_share": [0.1, 0.5, 0.9],
}


@pytest.mark.parametrize("nodes", [3, 21, 50])
@pytest.mark.parametrize("policy", POLICIES)
def test_the_default_workload_is_a_constant(policy, nodes):
    scenario = from_dict({"policy": policy, "nodes": nodes})
    load = scenario.workload
    assert sum(scenario.rates) == pytest.approx(24)
    assert (load.keys, load.read_share, load.deadline_us) == (250, 0.5, 1_000_000)


@pytest.mark.parametrize(
    ("fields", "rates"),
    [
        ({"workload": {"rate": 20}}, (20, 20)),
        ({"workload": {"rate": 0}}, (0, 0)),
        ({"clients": [{"count": 3}]}, (0, 0, 8, 8, 8)),
        ({"clients": [{"count": 2}, {"rate": 5}]}, (0, 0, 12, 12, 5)),
        ({"clients": [{"rate": 0}]}, (12, 12, 0)),
    ],
)
def test_the_default_total_goes_to_the_clients_without_a_rate(fields, rates):
    assert from_dict({"nodes": 2, **fields}).rates == rates


@pytest.mark.parametrize(
    ("fields", "rate", "keys"),
    [
        ({"transactions": {"work": "transfers"}, "clients": [{}]}, 20, 5),
        ({"clients": [{"library": "transactions"}]}, 20, 5),
        ({"transactions": {"think": 0}, "clients": [{}], "workload": {"keys": 250}}, 20, 250),
        ({"transactions": {"think": 0}, "clients": [{}], "workload": {"total_rate": 6}}, 6, 5),
    ],
)
def test_transactions_conflict_by_default(fields, rate, keys):
    load = from_dict({"policy": "postgres", **fields}).workload
    assert (load.rate, load.keys) == (rate, keys)


@pytest.mark.parametrize(
    ("clients", "rates", "is_total"),
    [([], {24}, True), ([{"count": 2}], {24}, True), ([{"count": 2}, {"rate": 5}], {12, 5}, False)],
)
def test_a_caption_states_the_default_rate(clients, rates, is_total):
    sweep = Sweep(variants=["etcd"], nodes=[3], durations=["1s"], base={"clients": clients})
    load = offered_load_of_point(sweep, points(sweep)[0])
    assert (load.rates, load.is_total) == (rates, is_total)


def sweep_over(axes):
    over = {"read_share": axes["read_share"]}
    grid = Grid(nodes=axes["nodes"], durations=axes["durations"], over=over)
    return Sweep(name="axes", variants=axes["variants"], grids=[grid], seeds=1)


@pytest.mark.extended
@given(
    st.fixed_dictionaries(
        {
            name: st.lists(st.sampled_from(values), min_size=1, max_size=2, unique=True)
            for name, values in AXES.items()
        }
    )
)
def test_a_point_has_the_same_scenario_in_every_sweep(axes):
    whole = sweep_over(axes)
    for point in points(whole):
        own = [point.variant.policy], [point.nodes], [point.duration], [point.over["read_share"]]
        alone = sweep_over(dict(zip(AXES, own, strict=True)))
        [same] = points(alone)
        assert build_trial_scenario(whole, point, 0) == build_trial_scenario(alone, same, 0)
        assert describe_changed_trials(alone, whole, may_grow=True) == ""


@pytest.mark.parametrize(
    ("nodes", "fields", "readers"),
    [
        (10, {}, 10),
        (12, {}, 10),
        (30, {"workload": {"keys": 100}}, 25),
        (30, {"workload": {"keys": 5}}, 30),
        (12, {"final_reads": True}, 12),
    ],
)
def test_the_nodes_of_a_large_cluster_share_the_final_reads(nodes, fields, readers):
    scenario = from_dict({"policy": "rdbms", "nodes": nodes, "duration": "1ms", **fields})
    reads = [op for op in simulate(scenario).history if op.final]
    keys = [f"k{key}" for key in range(scenario.workload.keys)]
    assert Counter(op.key for op in reads) == dict.fromkeys(keys, readers)
    assert len({(op.node, op.key) for op in reads}) == len(reads) == scenario.final_read_count
    assert {op.node for op in reads} == set(range(nodes))


def test_a_digest_tells_shared_final_reads_from_complete_ones():
    def digest(nodes, **fields):
        return from_dict({"nodes": nodes, **fields}).digest()

    assert digest(10) == digest(10, final_reads=True)
    assert digest(11) != digest(11, final_reads=True)


@pytest.mark.parametrize(
    ("raw", "digest"),
    [  # Version 0.15.0 computed these digests.
        ({"policy": "etcd"}, "8cc6a0e1e468c4a316c74e81d625071b"),
        ({"policy": "cassandra", "nodes": 3}, "55230bb72819707e1b64674baaac9a47"),
        (
            {"policy": "cassandra", "nodes": 30, "workload": {"rate": 1}},
            "bf4ba1c626de91a964130180338f3054",
        ),
        ({"policy": "cassandra", "workload": {"rate": 0}}, "428166a3c5310af3a45b762efd010ab0"),
        ({"policy": "dynamo", "workload": {"total_rate": 9}}, "04e90f3b271adff09cedf9fd789ba822"),
        ({"policy": "kafka", "nodes": 9}, "db18b410571ac4dba9c80153e1c6ab96"),
        ({"policy": "kafka", "zones": [3, 3]}, "0f84dc8e6359252e9d7962b24c77369f"),
        ({"policy": "mysql", "nodes": 6, "zones": 3}, "abb3c79de9bb672bd1588d6607b76383"),
        ({"policy": "patroni", "nodes": 6, "zones": 3}, "de5f023e00398fe9165586367d8794ba"),
        ({"policy": "postgres"}, "f840645b4970681992bd5f775a89d2f4"),
    ],
)
def test_revision_1_restores_the_scenarios_of_its_release(raw, digest):
    assert from_dict(state_former_defaults(raw, 1)).digest() == digest


def test_kafka_serves_the_last_default_key_without_its_controllers():
    faults = [{"kind": "crash-host", "nodes": [3], "at": "1ms"}]
    scenario = {"policy": "kafka", "nodes": 4, "faults": faults, "duration": "2s", "quiet": "0s"}
    scenario["settings"] = {"brokers": [0, 1, 2], "controllers": [3]}
    scenario["requests"] = [{"at": "1s", "f": "append", "key": "k249", "value": "last"}]
    history = simulate({**scenario, "final_reads": False}).history
    assert [op.type for op in history if op.value == "last"] == ["ok"]


@pytest.mark.extended
@pytest.mark.parametrize("seed", ["0", "1"])
@pytest.mark.parametrize(
    "trial",
    [
        "etcd --nodes 3 --fault switchover --require write_outage<=500ms",
        "zookeeper --nodes 3 --partition majority --for 3s --require write_outage<=200ms",
    ],
)
def test_an_undecided_limit_names_a_rate_that_decides_it(monkeypatch, capsys, trial, seed):
    command = ("run", *trial.split(), "--seed", seed)
    status, _, errors = run_cli(monkeypatch, capsys, *command)
    assert status == 1
    rate = re.search(r"cannot be confirmed.*--total-rate (\d+)", " ".join(errors.split()))[1]
    assert run_cli(monkeypatch, capsys, *command, "--total-rate", rate)[0] == 0
