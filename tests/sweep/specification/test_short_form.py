"""The short form of a sweep means the same as the long form, and wrong guesses lead to it."""

import tomllib

import pytest
from msgspec.structs import replace

import capray
from capray import Grid, Sweep, Variant
from capray.commands.support.sweeps.sweep_options import SweepOptions
from capray.commands.support.trials.trial_options import _read_scenario
from capray.commands.sweep_command import build_sweep
from capray.commands.terminal.likely_commands import suggest_options
from capray.policies import load
from capray.sweep.grid import points, sweep_from_dict, sweep_to_dict
from capray.sweep.specification.plain_script import builder_of

AXES = {"nodes": [3, 9], "durations": ["5s", "20s"]}
SHORT = Sweep(variants=["etcd", "cassandra"], **AXES)
FILE = 'variants = ["etcd", "cassandra"]\nnodes = [3, 9]\ndurations = ["5s", "20s"]\n'


def test_the_short_form_is_stored_as_the_long_form() -> None:
    variants = [
        Variant(label="etcd", policy="etcd", shape="leader-minority", name="etcd"),
        Variant(label="cassandra", policy="cassandra", shape="majority", name="Cassandra"),
    ]
    long = Sweep(name="etcd-cassandra", variants=variants, grids=[Grid(**AXES)])
    assert long == SHORT
    assert not sweep_to_dict(SHORT).keys() & {*AXES, "shown_columns"}


def test_a_file_has_the_same_short_form() -> None:
    assert sweep_from_dict(tomllib.loads(FILE), SHORT.name) == SHORT


def test_an_option_replaces_one_axis_of_a_short_file(tmp_path) -> None:
    (tmp_path / "mine.toml").write_text(FILE)
    sweep = build_sweep(SweepOptions(tmp_path / "mine.toml", nodes=["5"]))
    assert sweep.grids == (Grid(nodes=[5], durations=AXES["durations"]),)


def test_a_class_and_a_variant_isolate_the_leader_and_store_that_partition() -> None:
    model = load("etcd")
    sweep = Sweep(variants=[model, Variant(policy="etcd")], **AXES)
    assert [it.label for it in sweep.variants] == [model.__name__, "etcd"]
    assert {it.variant.shape for it in points(sweep)} == {"leader-minority"}
    assert [it["shape"] for it in sweep_to_dict(sweep)["variants"]] == ["leader-minority"] * 2


def test_a_copy_with_another_policy_gets_the_partition_of_that_policy() -> None:
    [leaderless] = Sweep(variants=[Variant(policy="crdt")], **AXES).variants
    assert leaderless.topology == "majority"
    assert replace(leaderless, policy="redis").topology == "leader-minority"


def test_a_script_runs_its_sweep_or_its_shortest_and_longest_partition() -> None:
    assert builder_of(SHORT)(False) == SHORT
    sweep = Sweep(variants=["etcd"], nodes=[3, 9], durations=["0s", "5s", "1min", "2s", "20s"])
    small = builder_of(sweep)(True)
    assert [it.place for it in points(small)] == [("etcd", 3, 2e6), ("etcd", 3, 60e6)]
    assert (small.name, small.seeds) == ("etcd-ci", 1)


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda: replace(SHORT, nodes=[5]), "nodes: .* the sweep has `grids`"),
        (lambda: sweep_from_dict(tomllib.loads(FILE + "[[grids]]"), "x"), "the sweep has `grids`"),
        (lambda: Sweep(variants=["etcd"]).validate(), "`nodes` and `durations`"),
        (lambda: Sweep(variants=["etcd"], nodes=[3]).validate(), "one in `durations`"),
        (lambda: Sweep(variants="etcd", **AXES), "variants: 'etcd' .* a list"),
        (lambda: Sweep(variants=["etdc"], **AXES), "Did you mean etcd"),
        (lambda: replace(SHORT, measures=["write_outgae"]), "Did you mean write_outage"),
        (lambda: sweep_from_dict(tomllib.loads(FILE + 'measures = ["x"]'), "x"), "^measure: 'x'"),
        (lambda: capray.simulate("zookeeper"), "a dict such as {'policy'"),
    ],
)
def test_invalid_input_names_what_is_accepted(call, message: str) -> None:
    with pytest.raises(capray.InputError, match=message):
        call()


@pytest.mark.parametrize(
    ("guess", "right"),
    [
        (lambda: Sweep(policies=["etcd"]), r"no argument 'policies'.* Sweep\(variants="),
        (lambda: Sweep(["etcd"]), r"only keyword arguments.* Sweep\(variants="),
        (lambda: SHORT.run(), "capray.run_sweep"),
        (lambda: capray.__getattr__("sweep"), "capray.run_sweep"),
        (lambda: capray.compare, "capray.compare_results"),
        (lambda: capray.load, "capray.Results"),
        (lambda: capray.Policy, "capray.replica.Replica"),
        (lambda: capray.Results("mine").plot(), "capray.plot_curves"),
        (lambda: capray.Results("mine").to_dataframe(), "to_pandas"),
    ],
)
def test_a_guessed_name_fails_and_names_the_right_call(guess, right: str) -> None:
    with pytest.raises((AttributeError, TypeError), match=right):
        guess()


def test_the_parent_of_a_results_directory_has_no_frame(tmp_path) -> None:
    with pytest.raises(capray.InputError, match="a results directory"):
        capray.Results(tmp_path).frame()


def test_the_seeds_of_choose_are_not_cassandras_setting() -> None:
    assert "picks the number of trials" in suggest_options("choose", "--seeds", ["--set"])


@pytest.mark.parametrize(
    ("text", "remedy"), [("policy: etcd\n", "a TOML file"), ("scope: main\n", "--config")]
)
def test_only_the_yaml_of_a_database_is_sent_to_config(text: str, remedy: str, tmp_path) -> None:
    (tmp_path / "mine.yaml").write_text(text)
    with pytest.raises(capray.InputError, match=remedy):
        _read_scenario(tmp_path / "mine.yaml")
