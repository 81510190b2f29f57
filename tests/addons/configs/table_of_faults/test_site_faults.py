"""The rows of the table that lose a zone, a rack or a data centre, and the advice about them."""

import os
import random

import pytest
from support.command_line import run_cli

import capray
from capray.addons.choose.constraints import parse_constraint
from capray.addons.configs.cluster import ClusterConfig
from capray.addons.configs.table_of_faults import describe, fault_table
from capray.addons.configs.table_of_faults.fault_table import (
    FaultTable,
    build_fault_table,
    plan_fault_rows,
)
from capray.addons.configs.table_of_faults.fault_trials import measure_fault_trial
from capray.addons.configs.table_of_faults.usual_faults import site_faults, usual_faults
from capray.errors import InputError
from capray.ray_actors.engines.engine import Engine, EngineConfig
from capray.scenario.scenario import Scenario, from_dict

LAYOUTS = 10 if os.environ.get("CAPRAY_FULL") else 1
QUORUM = {"read_consistency": "QUORUM", "write_consistency": "QUORUM"}
RING = {**QUORUM, "strategy": "network_topology", "num_tokens": 16}
# With these timeouts, every failover is over well within a fault of 20 s.
QUICK = {
    "zookeeper": {"tick_time": "500ms"},
    "etcd": {},
    "cassandra": RING,
    "kafka": {
        "acks": "all",
        "min_insync_replicas": 2,
        "broker_session_timeout": "3s",
        "broker_heartbeat_interval": "1s",
        "replica_lag_time_max": "3s",
        "request_timeout": "2s",
        "replica_socket_timeout": "2s",
        "controller_socket_timeout": "2s",
    },
}
PATRONI = {"version": "3.0.2", "ttl": "7s", "loop_wait": "1s", "retry_timeout": "3s"}
ANY_FAILOVER = [parse_constraint("write_outage<=1h")]


@pytest.fixture
def simulate(monkeypatch):
    """Return a function that builds the rows with the given endings, from faults of 20 s."""
    monkeypatch.setattr("capray.ray_actors.engines.process_pool.usable_cpus", lambda: 1)
    monkeypatch.setattr("capray.addons.configs.table_of_faults.usual_faults.START_US", 4_000_000)
    monkeypatch.setattr(
        "capray.addons.configs.table_of_faults.usual_faults.fault_length_us", lambda _: 20_000_000
    )
    monkeypatch.setattr(
        "capray.addons.configs.table_of_faults.usual_faults.critical_lengths_us", lambda _: ()
    )
    monkeypatch.setattr(fault_table, "seed_count", lambda nodes: 1)
    monkeypatch.setattr(fault_table, "planned_faults", lambda *_: [])

    def build(*endings: str, with_advice: bool = False, zones=0, keys=1, **cluster) -> FaultTable:
        def selected(*arguments):
            return [fault for fault in usual_faults(*arguments) if fault.name.endswith(endings)]

        monkeypatch.setattr(fault_table, "usual_faults", selected)
        config = ClusterConfig(**cluster)
        raw = config.scenario(zones=zones, workload={"keys": keys})
        with Engine(EngineConfig(engine="local"), "config") as engine:
            return build_fault_table(
                raw, 0, engine, lambda *_: None, config, with_advice=with_advice
            )

    return build


def has_every_quorum(scenario: Scenario, nodes: set[int]) -> bool:
    """Return whether the nodes are a majority of the voters and of each key's replicas."""
    quorums = {scenario.placement(f"k{index}") for index in range(1000)}
    if scenario.policy != "cassandra":
        quorums.add(tuple(range(scenario.nodes)))
    return all(2 * len(nodes.intersection(members)) > len(members) for members in quorums)


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(LAYOUTS))
@pytest.mark.parametrize("policy", QUICK)
def test_the_verdict_on_random_zones_agrees_with_quorum_arithmetic(simulate, policy, seed):
    dice = random.Random(f"{policy} {seed}")
    sizes = [dice.randint(2, 3), *dice.choices([1, 2], k=dice.randint(1, 3 if seed else 2))]
    dice.shuffle(sizes)
    settings = dict(QUICK[policy])
    if policy == "zookeeper":
        settings["voters"] = sum(sizes)
    elif policy != "etcd":
        settings["zones_as_racks"] = dice.random() < 0.7
    cluster = {"policy": policy, "nodes": sum(sizes), "zones": sizes, "settings": settings}
    table = simulate("zone is lost", "zone is isolated", **cluster)
    zones = [set(zone) for zone in table.scenario.sites["zone"]]
    survivors = [set(range(sum(sizes))) - zone for zone in zones]
    # The larger side of a partition must serve its clients, and so must both of two equal sides.
    larger_sides = [side for side in (*survivors, *zones) if 2 * len(side) >= sum(sizes)]
    for row, sides in zip(table.rows, (survivors, larger_sides), strict=True):
        survives = all(has_every_quorum(table.scenario, side) for side in sides)
        violations = table._replace(rows=[row]).violations(ANY_FAILOVER)
        assert (not violations) == survives, (cluster, row.fault.name, violations)
        assert row.lasts_whole_fault != survives


@pytest.mark.parametrize(
    ("policy", "settings", "kinds"),
    [
        ("etcd", {}, []),
        ("kafka", {"broker_rack": ["x"]}, []),
        ("kafka", {"broker_rack": ["x", "y"]}, ["rack"]),
        ("cassandra", {**RING, "datacenters": 2, "racks": 2}, ["data center", "rack"]),
        (
            "postgres",
            {"standbys": [1, 2, 3], "promotion": "automatic", "locations": list("xxyy")},
            ["data center"],
        ),
    ],
)
def test_each_kind_of_site_is_lost_and_isolated(policy, settings, kinds):
    faults = site_faults(from_dict({"policy": policy, "nodes": 4, "settings": settings}))
    expected = [f"a {kind} is {event}" for kind in kinds for event in ("lost", "isolated")]
    assert [fault.name for fault in faults] == expected


def test_an_external_service_belongs_to_no_site():
    settings = {"standbys": [1], "etcd": [2]}
    scenario = from_dict({"policy": "patroni", "nodes": 3, "zones": 2, "settings": settings})
    lost, isolated = site_faults(scenario, [2])
    assert [one.fault["nodes"] for one in lost.for_each_role()] == [[0], [1]]
    assert [one.fault["shape"] for one in isolated.for_each_role()] == ["0|rest", "1|rest"]


@pytest.mark.parametrize("policy", ["cassandra", "kafka"])
def test_trials_include_keys_with_each_number_of_replicas_in_a_zone_or_minority(policy):
    config = ClusterConfig(
        policy=policy, nodes=9, settings=QUICK[policy] | {"zones_as_racks": False}
    )
    raw = config.scenario(zones=3, workload={"total_rate": 9})
    runner, rows = plan_fault_rows(raw, None, lambda *_: None, config)
    assert runner.scenario({}).workload.rate == 1
    for start in ("a zone is isolated", "a minority"):
        counts = set()
        row = next(row for row in rows if row.fault.name.startswith(start))
        for fault in row.fault.for_each_role():
            trial = runner.scenario({}, fault)
            isolated = set(map(int, fault.fault["shape"].removesuffix("|rest").split(",")))
            keys = range(trial.workload.keys)
            counts |= {len(isolated.intersection(trial.placement(f"k{n}"))) for n in keys}
        assert counts >= {1, 2, 3}


def test_the_follower_that_crashes_holds_the_key():
    scenario = from_dict(
        {"policy": "kafka", "nodes": 9, "zones": 3, "settings": {"zones_as_racks": False}}
    )
    [crash] = [it for it in usual_faults(scenario) if it.name == "a follower crashes"]
    assert crash.fault["nodes"][0] in scenario.placement("k0")[1:]


def test_the_table_asks_for_a_repair_if_a_replica_gets_no_hints(simulate):
    table = simulate(
        "replica crashes", policy="cassandra", nodes=2, settings={"hinted_handoff": False}
    )
    assert "repair" in " ".join(describe.caveats(table))


def test_sides_that_write_different_keys_are_no_split_brain():
    fault = {"shape": "0|1", "at": "1s", "for": "2s"}
    raw = {"policy": "cassandra", "nodes": 2, "duration": "3s", "quiet": "0s", "faults": [fault]}
    for factor in (1, 2):
        scenario = from_dict(raw | {"settings": {"replication_factor": factor}})
        trial = measure_fault_trial(scenario, capray.simulate(scenario))
        assert all(trial["write_time_by_side_us"])
        assert trial["both_sides_write"] == (factor == 2)


@pytest.mark.extended
def test_two_racks_confirm_no_limit_although_some_keys_keep_working(simulate):
    table = simulate(
        "rack is lost", keys=8, policy="cassandra", nodes=4, settings=RING | {"racks": 2}
    )
    assert all(trial["availability_during"] > 0.05 for trial in table.worst.all_trials)
    [violation] = table.violations(ANY_FAILOVER)
    assert "writes fail for as long as the fault lasts when a rack is lost" in violation
    assert "Use three" in describe.remedies(table._replace(has_advice=True))[0]


@pytest.mark.extended
def test_missing_racks_are_recommended_after_a_rerun(simulate, monkeypatch):
    monkeypatch.setattr(fault_table, "find_fix", lambda *_: None)
    cluster = {"policy": "cassandra", "nodes": 4, "settings": QUORUM | {"zones_as_racks": False}}
    table = simulate("zone is lost", with_advice=True, zones=3, **cluster)
    assert table.worst.lasts_whole_fault
    assert "of a zone stops writes for at most" in describe.rack_advice(table)


@pytest.mark.extended
@pytest.mark.parametrize(("nodes", "level"), [(4, None), (6, "LOCAL_QUORUM")])
def test_local_quorum_is_recommended_only_with_three_replicas_in_each_site(simulate, nodes, level):
    cluster = {"policy": "cassandra", "nodes": nodes, "settings": RING | {"datacenters": 2}}
    table = simulate("replica crashes", "center is isolated", with_advice=True, **cluster)
    assert (table.fix and table.fix.settings["write_consistency"]) == level
    if level:
        assert "of reads are stale" in describe.fix_snippet(table, table.fix).prices[0]
    else:
        assert "Keep three replicas" in describe.remedies(table)[-1]


@pytest.mark.extended
def test_the_table_puts_patronis_primary_and_synchronous_standby_into_one_zone(simulate):
    settings = PATRONI | {"synchronous_mode": True}
    table = simulate("zone is lost", policy="patroni", nodes=4, zones=[1, 2, 1], settings=settings)
    assert [trial["writes_resume"] for trial in table.worst.all_trials] == [False, True, True, True]
    assert "has nodes 1 and 3, if it holds both the primary and" in describe.caveats(table)[0]


@pytest.mark.extended
def test_a_synchronous_standby_in_the_primarys_zone_makes_a_manual_promotion_lose_writes(simulate):
    settings = {"standbys": [1, 2], "synchronous_standby_names": "ANY 1 (1, 2)"}
    cluster = {"policy": "postgres", "nodes": 3, "zones": 2, "settings": settings}
    table = simulate("primary is isolated", "zone is isolated", **cluster)
    assert table.manual_promotion_loss_us > 15_000_000
    assert table._replace(rows=table.rows[:1]).manual_promotion_loss_us == 0


@pytest.mark.extended
@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--require write_outage<=18s", "add --set first_synchronous_standby=3"),
        ("--require write_outage<=18s --seeds 1", "add --set first_synchronous_standby=3"),
        ("--require write_outage<=18s --set first_synchronous_standby=1", ""),
        ("--require lost_writes=0", ""),
    ],
)
def test_a_single_fault_confirms_no_limit_that_depends_on_the_synchronous_standby(
    monkeypatch, capsys, options, message
):
    command = "run patroni --nodes 4 --zones 3 --rate 1 --fault crash-zone=20s --at 3s"
    settings = [f"--set={name}={value}" for name, value in PATRONI.items()]
    arguments = [*command.split(), *settings, "--set=synchronous_mode=true", *options.split()]
    status, out, err = run_cli(monkeypatch, capsys, *arguments)
    assert status == (1 if message else 0)
    assert message in " ".join(err.split())
    assert "first_synchronous_standby" in out


@pytest.mark.parametrize(("node", "is_synchronous"), [(0, True), (3, True), (1, False)])
def test_the_first_synchronous_standby_must_be_a_standby_in_synchronous_mode(node, is_synchronous):
    settings = {"synchronous_mode": is_synchronous, "first_synchronous_standby": node}
    with pytest.raises(InputError, match="first_synchronous_standby"):
        from_dict({"policy": "patroni", "nodes": 3, "settings": settings})
