"""`capray sweep` takes `--set`, and `--grid` takes every spelling that `--set` does."""

import pytest

from capray.commands.support.sweeps.sweep_settings import apply_set_options, parse_grid_options
from capray.errors import InputError, InputWarning
from capray.sweep.grid import (
    Grid,
    Sweep,
    Variant,
    add_metrics_and_axes_to_sweep,
    build_trial_scenario,
    points,
)

REDIS = Variant(label="redis", policy="redis")
KAFKA = [
    Variant(label=acks, policy="kafka", settings={"acks": acks}, name=f"Kafka acks={acks}")
    for acks in ("1", "all")
]


def sweep_of(*variants, **grid):
    return Sweep(name="s", variants=variants, grids=(Grid(nodes=(3,), durations=("5s",), **grid),))


def settings_of(sweep):
    return [build_trial_scenario(sweep, point, 0).policy_settings for point in points(sweep)]


@pytest.mark.filterwarnings("ignore::capray.errors.InputWarning")
@pytest.mark.parametrize(
    ("policy", "name", "values"),
    [
        ("redis", "down-after-milliseconds", ("2000", "4500")),
        ("redis", "down-after", ("2s", "3s")),
        ("zookeeper", "tickTime", ("500", "1s")),
        ("kafka", "min.insync.replicas", ("1", "2")),
        ("patroni", "ttl", ("30", "40")),
        ("patroni", "synchronous_mode", ("on", "off")),
        ("mongodb", "w", ("1", "majority")),
        ("etcd", "election-timeout", ("1000", "2000")),
    ],
)
def test_an_axis_gives_the_settings_that_set_gives(policy, name, values):
    sweep = sweep_of(Variant(label=policy, policy=policy))
    axes = parse_grid_options(sweep, [f"{name}={','.join(values)}"])
    varied = settings_of(add_metrics_and_axes_to_sweep(sweep, [], axes))
    assert varied == [settings_of(apply_set_options(sweep, [f"{name}={it}"]))[0] for it in values]
    assert varied[0] != varied[1]


def test_a_setting_applies_to_the_policies_that_have_it():
    with pytest.warns(InputWarning, match="not a setting of kafka"):
        sweep = apply_set_options(sweep_of(REDIS, *KAFKA), ["down-after-milliseconds=5000"])
    assert sweep.variants[1:] == tuple(KAFKA)
    assert settings_of(sweep)[0].down_after_us == 5_000_000
    assert sweep.variants[0].name == "redis (down_after=5s)"


def test_configurations_that_become_identical_run_once():
    sweep = apply_set_options(sweep_of(*KAFKA, labels=("all",)), ["acks=0"])
    assert [point.variant.name for point in points(sweep)] == ["Kafka acks=1 (acks=0)"]


@pytest.mark.parametrize(
    ("pair", "reason"),
    [
        ("down_aftr=1s", "Did you mean down_after"),
        ("quorum", "KEY=VALUE"),
        ("down-after-milliseconds=1000", "an axis of the sweep varies"),
    ],
)
def test_a_setting_that_would_have_no_effect_is_refused(pair, reason):
    with pytest.raises(InputError, match=reason):
        apply_set_options(sweep_of(REDIS, over={"down_after": ("1s", "2s")}), [pair])
