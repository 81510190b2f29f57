"""The table of faults leaves nothing to the seed that it can choose for the worst case."""

import pytest

from capray.addons.configs.cluster import ClusterConfig
from capray.addons.configs.table_of_faults.fault_table import plan_fault_rows
from capray.addons.configs.table_of_faults.fault_trials import FaultRow
from capray.ray_actors.engines.engine import Engine, EngineConfig
from capray.replica import SECOND


def run_row(config: ClusterConfig, name: str, seeds: range) -> FaultRow:
    with Engine(EngineConfig(engine="local")) as engine:
        runner, rows = plan_fault_rows(config.scenario(), engine, lambda *_: None, config)
        [row] = [row for row in rows if row.fault.name.startswith(name)]
        return runner.run("", [(row, {}, seeds)])[0]


@pytest.mark.parametrize("policy", ["cassandra", "dynamo", "kafka"])
def test_all_seeds_have_one_placement(policy: str) -> None:
    config = ClusterConfig(policy=policy, nodes=7)
    with Engine(EngineConfig(engine="local")) as engine:
        runner, rows = plan_fault_rows(config.scenario(), engine, lambda *_: None, config)
    scenario = runner.scenario({}, rows[0].fault)
    assert scenario.for_seed(5).policy_settings == runner.scenario({}).policy_settings


@pytest.mark.extended
@pytest.mark.parametrize(
    ("settings", "elected"), [({}, {"active_controller": 0}), ({"active_controller": 1}, {})]
)
def test_kafkas_leader_crashes_with_the_controller_unless_the_user_placed_it(settings, elected):
    """With a short request timeout, the failover and not the producer decides the outage."""
    config = ClusterConfig(policy="kafka", nodes=3, settings={**settings, "request_timeout": "1s"})
    row = run_row(config, "the leader crashes", range(1))
    assert row.fault.elected == elected
    assert len(row.all_trials) == 1 + len(elected)


@pytest.mark.extended
def test_a_power_failure_comes_before_the_first_writeback_in_every_seed() -> None:
    config = ClusterConfig(policy="postgres", nodes=2, settings={"fsync": False})
    row = run_row(config, "all nodes lose power", range(4))
    assert min(trial["lost_write_time_us"] for trial in row.all_trials) > 8 * SECOND
