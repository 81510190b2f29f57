"""A grid over anything: where each name leads, and what says where a trial stands."""

import msgspec
import pytest

from capray.errors import InputError, InputWarning
from capray.policies.abd.replica import Abd
from capray.scenario.links import link_preset
from capray.simulation.trial import simulate
from capray.sweep.grid import (
    Grid,
    Sweep,
    Variant,
    add_metrics_and_axes_to_sweep,
    build_trial_scenario,
    coordinates,
    points,
    sweep_from_dict,
)
from capray.sweep.run import run_sweep
from capray.sweep.running.stored_sweep import build_sweep_manifest
from capray.sweep.running.trial_replay import scenario_toml
from capray.sweep.specification.axes import parse_grid_axis_options
from capray.sweep.storage.stored_scenarios import variant_display_names

ETCD = Variant(label="etcd", policy="etcd", name="{nodes} servers of etcd")
SWEEP = Sweep(
    name="grid",
    variants=(ETCD, Variant(label="abd", policy="abd")),
    grids=(Grid(nodes=(3,), durations=("1s",)),),
    seeds=1,
    at_us=1_000_000,
    after_us=1_000_000,
    base={"link": "wan-3dc", "workload": {"rate": 5, "keys": 2}},
)


def over(*texts):
    return add_metrics_and_axes_to_sweep(SWEEP, (), parse_grid_axis_options(list(texts)))


def test_every_combination_of_axis_values_gets_its_own_label_and_grid_coordinates():
    sweep = over("election_timeout=1s,3s", "rate=10,100")
    found = points(sweep)
    assert [point.variant.label for point in found] == [
        *(
            f"etcd, election_timeout {one}, rate {rate}"
            for one in ("1s", "3s")
            for rate in (10, 100)
        ),
        *("abd, rate 10", "abd, rate 100"),  # it has no elections
    ]
    scenario = build_trial_scenario(sweep, found[3], 0)
    assert scenario.policy_settings.election_timeout_us == 3_000_000
    assert (scenario.workload.rate, scenario.workload.keys) == (100, 2)
    row = coordinates(sweep, found[3], scenario, 0)
    assert {name: row[name] for name in row if name.startswith("grid_")} == {
        "grid_label": "etcd",
        "grid_election_timeout": "3s",
        "grid_election_timeout_us": 3_000_000,
        "grid_rate": 100,
    }
    names = variant_display_names(build_sweep_manifest(sweep, "local", ""), 3)
    assert names["etcd, election_timeout 3s, rate 100"] == (
        "3 servers of etcd, election_timeout 3s, rate 100"
    )


@pytest.mark.parametrize(
    ("text", "of"),
    [
        ("read_share=0.25", lambda one: one.workload.read_share == 0.25),
        ("deadline=2s", lambda one: one.workload.deadline_us == 2_000_000),
        ("workload.keys=7", lambda one: one.workload.keys == 7),
        ("quiet=3s", lambda one: one.quiet_us == 3_000_000),
        ("link=lan", lambda one: not one.link_used.regions),
        (
            "loss=0.1",
            lambda one: one.link_used.loss == 0.1 and one.link_used.regions,
        ),  # the rest stays
        (
            "settings.election_timeout=2s",
            lambda one: one.policy_settings.election_timeout_us == 2 * 10**6,
        ),
    ],
)
def test_an_axis_may_name_a_setting_or_a_workload_link_or_scenario_field(text, of):
    sweep = over(text)
    assert of(build_trial_scenario(sweep, points(sweep)[0], 0))


def test_an_axis_is_read_from_a_sweep_file_and_appears_in_the_replay_scenario():
    raw = msgspec.json.decode(msgspec.json.encode(SWEEP))
    raw["grids"][0]["over"] = {"rate": [10, 20]}
    sweep = sweep_from_dict(raw, "grid")
    assert sweep.grids[0].over == {"rate": (10, 20)}
    point = points(sweep)[1]
    scenario = build_trial_scenario(sweep, point, 0)
    text = scenario_toml(
        build_sweep_manifest(sweep, "local", ""), coordinates(sweep, point, scenario, 0)
    )
    assert text is not None and "rate = 20" in text


def test_the_data_frame_is_sorted_by_numeric_axis_value(tmp_path):
    sweep = msgspec.structs.replace(over("rate=100,9"), variants=SWEEP.variants[1:])
    rows = run_sweep(sweep, tmp_path, "local").ordered()
    frame = rows.frame("availability")
    assert frame.columns[5:] == ["grid_label", "grid_rate", "key", "availability"]
    assert frame["grid_rate"].to_list() == [9, 100]


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("election_timeut=1s", "such as election_timeout"),
        ("nodes=3,5", "cluster sizes are set by"),
        ("rate=", "NAME=VALUE"),
        ("rate", "NAME=VALUE"),
        ("rate=10,5,10", "over.rate: 10 is not accepted; it takes each value only once"),
        ("election_timeout=1s,1000ms", "over.election_timeout: '1000ms' is not accepted"),
    ],
)
def test_an_unknown_or_malformed_axis_is_rejected(text, said):
    with pytest.raises(InputError, match=said):
        over(text)


@pytest.mark.parametrize("second", ["election-timeout=2s", " election_timeout =2s"])
def test_a_repeated_axis_is_rejected_in_any_spelling(second):
    with pytest.raises(InputError, match="each name only once"):
        parse_grid_axis_options(["election_timeout=1s", second])


def minority_sweep(shape, *sizes):
    grid = Grid(nodes=(5,), durations=("2s",), over={"minority": sizes})
    variant = msgspec.structs.replace(ETCD, shape=shape)
    return msgspec.structs.replace(SWEEP, variants=(variant,), grids=(grid,), at_us=4_000_000)


@pytest.mark.repeats
@pytest.mark.parametrize("shape", ["majority", "leader-minority"])
def test_the_minority_axis_isolates_that_many_nodes_around_the_current_leader(shape):
    sweep = minority_sweep(shape, 1, 2)
    one, two = (simulate(build_trial_scenario(sweep, point, 0), 0) for point in points(sweep))
    [usual] = points(msgspec.structs.replace(sweep, grids=(Grid(nodes=(5,), durations=("2s",)),)))
    assert two.history == simulate(build_trial_scenario(sweep, usual, 0), 0).history
    [[lone], rest], [pair, _] = (record.faults[0].groups for record in (one, two))
    assert len(rest) == 4 and len(pair) == 2 and lone in pair


@pytest.mark.parametrize(
    ("shape", "size", "message"),
    [
        ("majority", 3, "over.minority: 3 .*from 1 to half of the grid's 5 nodes"),
        ("majority", 0, "over.minority: 0"),
        ("majority", "two", "over.minority: 'two'"),
        ("ring", 1, "shape: 'ring'.*leader-minority"),
    ],
)
def test_a_minority_that_the_partition_cannot_have_is_refused(shape, size, message):
    with pytest.raises(InputError, match=message):
        minority_sweep(shape, size).validate()


def with_axes(nodes=3, durations=("1s",), variants=SWEEP.variants[1:], **axes):
    grid = Grid(nodes=(nodes,), durations=durations, over=axes)
    sweep = msgspec.structs.replace(SWEEP, variants=variants, grids=(grid,))
    sweep.validate()
    return [build_trial_scenario(sweep, point, 0) for point in points(sweep)]


def test_the_minority_axis_reaches_an_even_split():
    uneven, even = (simulate(scenario) for scenario in with_axes(nodes=4, minority=(1, 2)))
    assert [len(group) for group in uneven.faults[0].groups] == [1, 3]
    assert [len(group) for group in even.faults[0].groups] == [2, 2]


@pytest.mark.parametrize("name", ["period", "period_us", "partition.period"])
def test_the_period_of_a_flapping_partition_is_an_axis(name):
    scenarios = with_axes(shape=("flapping",), **{name: ("100ms", "250ms")})
    assert [len(simulate(scenario).whole) for scenario in scenarios] == [5, 2]


def test_a_later_partition_keeps_its_duration_and_the_time_after_it():
    scenarios = with_axes(at=("1s", "3s"))
    times = [(it.faults[0].at_us, it.faults[0].for_us, it.duration_us) for it in scenarios]
    assert times == [(1_000_000, 1_000_000, 3_000_000), (3_000_000, 1_000_000, 5_000_000)]


def test_the_minority_axis_resizes_each_swept_topology():
    scenarios = with_axes(nodes=5, shape=("majority", "leader-minority"), minority=(1,))
    assert [it.faults[0].shape for it in scenarios] == ["minority:1", "leader-minority:1"]


def test_an_axis_of_the_partition_is_refused_without_a_partition():
    with pytest.raises(InputError, match="over: 'period'.*the grid has none"):
        with_axes(durations=("0s",), period=("1s", "2s"))


class PeriodicSettings(Abd.Settings, frozen=True):
    period_us: int = 1_000


class Periodic(Abd):
    Settings = PeriodicSettings


def test_an_axis_that_is_a_setting_of_one_policy_leaves_the_partition_of_the_others_alone():
    variants = (Variant(label="own", policy=Periodic), Variant(label="abd", policy="abd"))
    scenarios = with_axes(variants=variants, period=("1s", "2s"))
    assert [it.settings.get("period_us") for it in scenarios] == [1_000_000, 2_000_000, None]
    assert {it.faults[0].period_us for it in scenarios} == {None}


def test_a_duration_in_the_base_is_ignored_with_a_note():
    variant = Variant(label="abd", policy="abd", base={"duration": "30s"})
    with pytest.warns(InputWarning, match="base.duration is ignored"):
        [scenario] = with_axes(variants=(variant,))
    assert scenario.duration_us == 3_000_000


@pytest.mark.parametrize(
    ("base", "axes", "preset"),
    [
        ({}, ["loss=0.1"], "lan"),
        ({}, ["link.loss=0.1", "link=wan"], "wan"),
        ({"link": "wan"}, ["loss=0.1"], "wan"),
    ],
)
def test_an_axis_of_the_link_keeps_its_other_values(base, axes, preset):
    sweep = msgspec.structs.replace(over(*axes), base=base)
    scenario = build_trial_scenario(sweep, points(sweep)[0], 0)
    assert scenario.link == msgspec.structs.replace(link_preset(preset), loss=0.1)
