"""`capray sweep` takes its policies, partition durations and cluster sizes as options."""

from itertools import product

import pytest
from support.command_line import run_cli

from capray.commands import execute_sweep
from capray.commands.support.scripts.script_runner import build_study_request
from capray.commands.support.sweeps.sweep_directory import place_sweep
from capray.commands.support.sweeps.sweep_options import SweepOptions
from capray.commands.sweep_command import build_sweep
from capray.errors import InputError
from capray.sweep.grid import Sweep, build_trial_scenario, points
from capray.sweep.study_framework.scripts import load_script

FILE = """
variants = [{ label = "a", policy = "abd" }, { label = "e", policy = "etcd" }]
grids = [{ nodes = [3], durations = ["1s"] }, { nodes = [9], durations = ["1s"], labels = ["a"] }]
"""


def sweep_with(policy=(), durations=(), nodes=(), file=None):
    return build_sweep(SweepOptions(file, policy, durations, nodes))


def grid_of(sweep):
    return sorted((point.variant.policy, point.duration, point.nodes) for point in points(sweep))


@pytest.mark.parametrize(
    "options",
    [
        "--policy ca,cp,ap",
        "--policy AP,ca --nodes 3,6 --durations 1s..3s:1s --seeds 2",
        "--policy cp --scale full --set tick_time=1s --keys 7",
        "--policy cp --zones 2,2,1",
    ],
)
def test_the_cap_classes_run_the_trials_of_their_script(options, monkeypatch, capsys, tmp_path):
    asked = []
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(execute_sweep, "sweep_and_report", lambda *it: asked.append(it))
    run_cli(monkeypatch, capsys, "sweep", *options.split())
    script = build_study_request(load_script("cap_tradeoff").STUDY, "", None, options.split())
    [(request, directory)] = asked
    assert (request.sweep, directory) == place_sweep(script)


def test_the_nine_database_sweep_runs_until_its_clusters_have_settled():
    for sweep in sweep_with(), sweep_with(["etcd"]):
        assert build_trial_scenario(sweep, points(sweep)[0], 0).runs_until_settled


def test_every_combination_of_the_three_axes_runs():
    sweep = sweep_with(["etcd,zookeeper"], ["5s,10s"], ["3", "5,3"])
    assert grid_of(sweep) == sorted(product(("etcd", "zookeeper"), ("5s", "10s"), (3, 5)))
    assert all(build_trial_scenario(sweep, point, 0).faults for point in points(sweep))


def test_the_names_of_policies_give_the_short_sweep():
    short = Sweep(name="sweep", variants=["cassandra", "mysql"], nodes=[5], durations=["2s"])
    assert sweep_with(["cassandra,mysql"], ["2s"]) == short


def test_a_class_beside_a_name_is_refused_with_the_command_of_the_script():
    with pytest.raises(InputError, match="'ap,etcd,cp' .* cap_tradeoff --policy ap,cp`"):
        sweep_with(["ap,etcd,cp"])


def test_without_a_policy_the_configurations_that_fit_any_size_run():
    sweep = sweep_with(nodes=["3,7"])
    assert len(sweep.variants) > 4 and all(
        build_trial_scenario(sweep, it, 0) for it in points(sweep)
    )


def test_the_options_replace_the_axes_of_a_file_and_select_its_configurations(tmp_path):
    file = tmp_path / "mine.toml"
    file.write_text(FILE)
    assert grid_of(sweep_with(["etcd"], ["2s"], file=file)) == [("etcd", "2s", 3)]
    with pytest.raises(InputError, match="policy: 'redis' .* abd, etcd"):
        sweep_with(["redis"], file=file)


@pytest.mark.parametrize(
    "options, named",
    [
        ({"policy": ["etcd,,redis"]}, "policy: ''"),
        ({"policy": ["etdc"]}, "policy: 'etdc'"),
        ({"durations": ["5"]}, "durations: '5'"),
        ({"nodes": ["3,five"]}, "nodes: 'five'"),
        ({"nodes": ["0"]}, "nodes: '0'"),
    ],
)
def test_a_bad_value_is_refused_by_name(options, named):
    with pytest.raises(InputError, match=named):
        sweep_with(**options)
