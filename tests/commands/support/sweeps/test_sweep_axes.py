"""`capray sweep` takes its policies, partition durations and cluster sizes as options."""

from __future__ import annotations

from itertools import product

import pytest

from capray.commands import sweep_command
from capray.commands.support.sweeps.sweep_axes import parse_sweep_axes
from capray.errors import InputError
from capray.sweep.grid import build_trial_scenario, points

FILE = """
variants = [{ label = "a", policy = "abd" }, { label = "e", policy = "etcd" }]
grids = [{ nodes = [3], durations = ["1s"] }, { nodes = [9], durations = ["1s"], labels = ["a"] }]
"""


def sweep_with(policy=(), durations=(), nodes=(), file=None):
    axes = parse_sweep_axes(policy, durations, nodes)
    return sweep_command._load_sweep(file, [], "default", None, axes, zones=None, grid=[])


def grid_of(sweep):
    return sorted((point.variant.policy, point.duration, point.nodes) for point in points(sweep))


def test_every_combination_of_the_three_axes_runs():
    sweep = sweep_with(["etcd,zookeeper"], ["5s,10s"], ["3", "5,3"])
    assert grid_of(sweep) == sorted(product(("etcd", "zookeeper"), ("5s", "10s"), (3, 5)))
    assert all(build_trial_scenario(sweep, point, 0).faults for point in points(sweep))


def test_a_policy_outside_the_built_in_sweep_runs_with_its_default_settings():
    (variant,) = sweep_with(["abd"]).variants
    assert (variant.settings, variant.shape) == ({}, "majority")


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
