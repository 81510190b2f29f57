"""Sweeps and their grids are compared by the trials that they run, and not by their spelling."""

import warnings

import pytest

import capray
from capray.commands.reproduce import check_stored_sweep
from capray.errors import InputWarning
from capray.ray_actors.engines.engine import EngineConfig
from capray.sweep.grid import sweep_from_dict
from capray.sweep.specification.hidden_points import warn_about_hidden_points
from capray.sweep.validity.matching import describe_changed_trials

ETCD = {"label": "a", "policy": "etcd", "shape": "majority"}
GRID = {"nodes": [3], "durations": ["1s", "2s"]}
SPEC = {"seeds": 2, "at": "1s", "after": "1s", "variants": [ETCD], "grids": [GRID]}


def sweep_with(**changes):
    return sweep_from_dict(SPEC | changes, "mine")


@pytest.mark.parametrize(
    "changes",
    [
        {"grids": [GRID | {"durations": ["2000ms", "1s"]}]},
        {"grids": [GRID | {"durations": ["2s"]}, GRID | {"durations": ["1s"]}]},
        {"variants": [ETCD | {"settings": {"election_timeout": "1000ms"}}]},
        {"variants": [ETCD | {"shape": "isolate"}], "grids": [GRID | {"shape": "majority"}]},
        {"seeds": 5, "grids": [GRID | {"max_seeds": 2}]},
        {"name": "renamed"},
        {"grids": [GRID | {"durations": ["2s", "1s", "1000ms"]}]},
    ],
    ids=str,
)
def test_another_spelling_changes_no_trial(changes):
    assert describe_changed_trials(sweep_with(), sweep_with(**changes)) == ""


@pytest.mark.parametrize(
    ("changes", "phrase"),
    [
        ({"grids": [GRID | {"durations": ["2s"]}]}, "this run lacks the stored trials of 'a'"),
        ({"grids": [GRID | {"durations": ["2s", "1s", "3s"]}]}, "the stored results lack"),
        ({"variants": [ETCD | {"label": "b"}]}, "this run lacks"),
        ({"variants": [ETCD | {"settings": {"election_timeout": "2s"}}]}, "timeout is 1s in"),
        ({"variants": [ETCD | {"seed_offset": 1}]}, "first_seed is 0"),
        ({"variants": [ETCD | {"shape": "isolate"}]}, "shape is majority"),
        ({"base": {"until_settled": True}}, "until_settled"),
        ({"seeds": 3}, "seeds is 2"),
    ],
    ids=str,
)
def test_a_changed_trial_is_named(changes, phrase):
    assert phrase in describe_changed_trials(sweep_with(), sweep_with(**changes))


@pytest.mark.extended
def test_the_check_accepts_other_units_and_another_order_of_axes(tmp_path):
    def sweep(duration, **over):
        return sweep_with(seeds=1, grids=[{"nodes": [3], "durations": [duration], "over": over}])

    def check(wanted):
        return check_stored_sweep(wanted, tmp_path, EngineConfig(engine="local"), False, False)

    capray.run_sweep(sweep("1s", rate=[2], deadline=["200ms"]), tmp_path, "local")
    assert check(sweep("1000ms", deadline=["0.2s"], rate=[2])) == 0
    assert check(sweep("1000ms", deadline=["0.3s"], rate=[2])) == 1


@pytest.mark.parametrize(
    ("first", "second", "phrase"),
    [
        ({}, {"shape": "isolate"}, "and 1 more of its points, because grid 1"),
        ({"base": {"link": "lan"}}, {"base": {"link": "wan"}}, "add a second variant"),
        ({}, {"base": {"link": "no such link"}}, "another scenario"),
        ({"max_seeds": 1}, {}, "fewer seeds"),
        ({}, {"max_seeds": 1}, None),
        ({}, {"durations": ["2s", "3s"]}, None),
        ({"durations": ["0s"]}, {"durations": ["0s"], "shape": "isolate"}, None),
    ],
)
def test_overlapping_grids_cause_a_warning_only_if_trials_are_lost(first, second, phrase):
    sweep = sweep_with(grids=[GRID | first, GRID | second])
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        warn_about_hidden_points(sweep)
    assert [phrase in str(warning.message) for warning in caught] == ([True] if phrase else [])


def test_a_sweep_with_a_hidden_grid_warns_and_runs_the_first_grid(tmp_path):
    grids = [{"nodes": [3], "durations": ["1s"], "shape": it} for it in ("isolate", "halves")]
    with pytest.warns(InputWarning, match="grid 2 does not run 'a' with 3 nodes"):
        rows = capray.run_sweep(sweep_with(seeds=1, grids=grids), tmp_path, "local").ordered()
    assert [row["shape"] for row in rows] == ["isolate"]
