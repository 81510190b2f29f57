"""A workload's total rate, and the options `--total-rate` and `--keys`."""

import pytest
from msgspec.structs import replace
from support.command_line import run_cli
from support.tiny_sweep import TINY_SWEEP

from capray import Grid, InputError, simulate
from capray.commands.support.sweeps.sweep_axes import with_workload
from capray.scenario.scenario import from_dict
from capray.scenario.stories.story import story_from_dict
from capray.sweep.grid import build_trial_scenario, points


def test_a_total_rate_gives_the_same_scenario_as_the_rate_per_node():
    total = from_dict({"nodes": 9, "workload": {"total_rate": 60}})
    assert total.digest() == from_dict({"nodes": 9, "workload": {"rate": 60 / 9}}).digest()


def test_the_remote_clients_that_send_requests_share_the_total_rate():
    clients = [{"count": 2}, {"name": "idle", "rate": 0}]
    scenario = from_dict({"nodes": 3, "clients": clients, "workload": {"total_rate": 8}})
    assert scenario.rates == (0, 0, 0, 4, 4, 0)


def test_a_story_with_requests_keeps_its_total_rate():
    raw = {"story": "A write", "steps": ["1s write x = 1 at A"], "workload": {"total_rate": 6}}
    assert story_from_dict({**raw, "nodes": 3}).scenario().rates == (2, 2, 2)


@pytest.mark.parametrize(
    "fields",
    [
        {"workload": {"total_rate": -1}},
        {"workload": {"total_rate": float("nan")}},
        {"workload": {"total_rate": "many"}},
        {"workload": {"total_rate": 5, "rate": 20}},
        {"workload": {"total_rate": 5}, "clients": [{"rate": 1}]},
    ],
)
def test_an_invalid_or_contradicted_total_rate_is_refused(fields):
    with pytest.raises(InputError, match="total_rate"):
        from_dict(fields)


def test_the_options_reach_every_workload_of_a_sweep():
    own = Grid(nodes=[6], durations=["1s"], base={"workload": {"rate": 1, "read_share": 0}})
    sweep = with_workload(replace(TINY_SWEEP, grids=[*TINY_SWEEP.grids, own]), 12, 7)
    loads = [build_trial_scenario(sweep, point, 0).workload for point in points(sweep)]
    assert {(it.rate, it.keys, it.read_share) for it in loads} == {(4, 7, 0.5), (2, 7, 0)}


def test_an_axis_replaces_the_rate_per_node_and_excludes_the_option():
    grid = Grid(nodes=[3], durations=["1s"], over={"total_rate": [3, 6]})
    sweep = replace(TINY_SWEEP, grids=[grid])
    assert {build_trial_scenario(sweep, it, 0).workload.rate for it in points(sweep)} == {1, 2}
    with pytest.raises(InputError, match="total-rate"):
        with_workload(sweep, 12, None)


def test_run_takes_the_total_rate_and_the_keys(monkeypatch, capsys):
    _, out, _ = run_cli(monkeypatch, capsys, "run", "abd", "--total-rate=5", "--keys=7", "--json")
    expected = from_dict({"policy": "abd", "workload": {"rate": 1, "keys": 7}})
    assert simulate(expected, 0).digest() in out
