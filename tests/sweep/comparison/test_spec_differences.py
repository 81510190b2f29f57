"""The parameters in which two sweeps differ, as `capray compare` and a legend state them."""

import pytest
from support.curve_rows import trials

from capray.summaries.curves.result_names import contrast_results
from capray.sweep.comparison.spec_differences import describe_spec_differences


def manifest(over=None, base=None, **settings):
    """Describe a sweep in which only the configuration `fast` has the given settings."""
    variants = [
        {"label": "fast", "policy": "zookeeper", "settings": settings},
        {"label": "slow", "policy": "zookeeper", "settings": {"tick_time": "9s"}},
    ]
    grids = [{"nodes": [3], "durations": ["4s"], "over": over or {}}]
    base = {"workload": {"rate": 20}} | (base or {})
    spec = {"name": "sweep", "variants": variants, "grids": grids, "base": base}
    return {"kind": "sweep", "spec": spec}


@pytest.mark.parametrize(
    ("changes", "phrases"),
    [
        ({"tick_time": "2000ms"}, []),
        ({"base": {"workload": {"deadline": "1000ms", "rate": 20}}}, []),
        ({"over": {"rate": [5, 9]}}, []),
        ({"tick_time": "1s"}, ["settings.tick_time (2s and 1s) for fast"]),
        ({"over": {"tick_time": ["9s"]}}, ["settings.tick_time (2s and 9s) for fast"]),
        ({"over": {"period": ["1s"]}}, ["period (none and 1s)"]),
        ({"over": {"loss": [0.1]}, "base": {"link": "lan"}}, ["link.loss (0 and 0.1)"]),
        ({"base": {"link": "wan-3dc"}}, ["link (lan and wan-3dc)"]),
    ],
)
def test_values_are_compared_and_not_their_spellings(changes, phrases):
    assert describe_spec_differences(manifest(), manifest(**changes), {}) == phrases


@pytest.mark.parametrize(
    ("labels", "contrast"),
    [
        (["fast"], ("tick_time=2s", ["tick_time=2s"])),
        (["fast", "slow"], ("", ["tick_time=2s for fast"])),
    ],
)
def test_a_legend_names_a_setting_only_if_all_plotted_configurations_have_it(labels, contrast):
    groups = [{label: trials(label, 3, 4) for label in labels}] * 2
    names = [dict(zip(labels, labels))] * 2
    assert contrast_results(groups, names, [manifest(), manifest(tick_time="1s")])[0] == contrast


@pytest.mark.parametrize(("nodes", "phrases"), [(9, []), (3, ["zones (0 and 0 or 3)"])])
def test_a_grid_counts_only_if_the_other_result_has_one_of_its_points(nodes, phrases):
    first, second = manifest(), manifest()
    first["spec"]["grids"][0]["durations"].append("1min")
    second["spec"]["grids"].append({"nodes": [nodes], "durations": ["60s"], "base": {"zones": 3}})
    assert describe_spec_differences(first, second, {}) == phrases


@pytest.mark.parametrize(
    ("change", "phrase"),
    [
        ({"settings": {"tick_time": "1s"}}, "scenario.settings.tick_time (2s and 1s)"),
        ({"policy": "etcd"}, "scenario.policy (zookeeper and etcd)"),
    ],
)
def test_single_trials_have_their_defaults_too(change, phrase):
    runs = [
        {"kind": "run", "spec": {"scenario": {"policy": "zookeeper", **it}}} for it in ({}, change)
    ]
    assert describe_spec_differences(*runs, {}) == [phrase]
