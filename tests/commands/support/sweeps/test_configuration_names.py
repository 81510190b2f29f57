"""A configuration's name stays true after `--set` and `--grid`."""

import subprocess
import sys

import pytest
from msgspec.structs import replace

from capray import Grid, Sweep, Variant
from capray.addons.partition_sweep import build_partition_sweep
from capray.commands.support.sweeps.sweep_changes import apply_sweep_changes
from capray.commands.support.sweeps.sweep_options import SweepOptions
from capray.sweep.specification.selection import select_configurations


def built_in(word):
    """Return the configurations of the nine-database sweep that a test's word stands for."""
    labels = {
        "cassandra": ["cassandra ONE, RF n", "cassandra QUORUM, RF n"],
        "patroni": ["patroni, primary in minority"],
        "kafka": ["kafka, leader confirms"],
    }
    sweep = select_configurations(build_partition_sweep("ci"), labels.get(word, [word]))
    return replace(sweep, grids=[Grid(nodes=[5], durations=["5s"])])


def names(sweep, **changes):
    changed = apply_sweep_changes(sweep, SweepOptions(**changes))
    assert [it.label for it in changed.variants] == [it.label for it in sweep.variants]
    return [variant.name_at(5) for variant in changed.variants]


@pytest.mark.parametrize(
    ("policy", "axes", "expected"),
    [
        ("ap", "hinted_handoff=true,false", ["Cassandra ONE, RF=5"]),
        ("ap", "replication_factor=1,3", ["Cassandra ONE"]),
        (
            "cassandra",
            "read_consistency=ONE,QUORUM",
            ["Cassandra RF=5", "Cassandra RF=5, write_consistency=QUORUM"],
        ),
        (
            "cassandra",
            "read_consistency=ONE,ALL write_consistency=ONE,ALL",
            ["Cassandra RF=5", "Cassandra RF=5 #2"],
        ),
        ("ca", "shape=majority", ["Single server"]),
        ("ca", "period=1s", ["Single server, in the minority"]),
        ("mysql", "promote_after=5s,9s", ["MySQL semisync"]),
        ("patroni", "synchronous_mode=on,off", ["PostgreSQL, Patroni"]),
    ],
)
def test_a_built_in_name_keeps_no_value_that_an_axis_replaces(policy, axes, expected):
    assert names(built_in(policy), grid=axes.split()) == expected


@pytest.mark.parametrize(("value", "mode"), [("true", "sync"), ("false", "async")])
def test_a_built_in_name_follows_a_setting_that_had_its_default(value, mode):
    pair = f"synchronous_mode={value}"
    assert names(built_in("patroni"), set=[pair]) == [f"PostgreSQL, Patroni {mode} ({pair})"]


def test_a_name_from_a_script_gets_the_setting_appended():
    sweep = built_in("kafka")
    sweep = replace(sweep, variants=[replace(sweep.variants[0], name="Orders")])
    assert names(sweep, set=["acks=0"]) == ["Orders (acks=0)"]


ONE = Variant(label="Cassandra ONE RF=3 (AP)", policy="cassandra", about={"cap": "AP"})
MYSQL = Variant(label="No failover", policy="mysql", about={"cap": "CA"})
FAILOVER = {"promote_after": "15s", "failover_tool_node": 1}


@pytest.mark.parametrize(
    ("variants", "changes", "expected"),
    [
        ([ONE], {"grid": ["read_consistency=ONE,QUORUM"]}, ["Cassandra RF=3"]),
        (
            [replace(ONE, about={})],
            {"grid": ["read_consistency=QUORUM"]},
            ["Cassandra ONE writes, QUORUM reads, RF=3"],
        ),
        ([ONE], {"grid": ["hinted_handoff=true,false"]}, [ONE.label]),
        (
            [Variant(label="3 voters", policy="zookeeper", settings={"voters": 3})],
            {"set": ["voters=5"]},
            ["ZooKeeper (voters=5)"],
        ),
        (
            [MYSQL, Variant(label="Slow failover", policy="mysql", settings=FAILOVER)],
            {"grid": ["promote_after=1s,3s"]},
            ["MySQL async", "MySQL async, failover_tool_node=1"],
        ),
    ],
)
def test_a_name_from_a_script_is_replaced_if_it_may_state_a_replaced_value(
    variants, changes, expected
):
    sweep = Sweep(name="mine", variants=variants, grids=[Grid(nodes=[5], durations=["5s"])])
    assert names(sweep, **changes) == expected


def test_a_renamed_configuration_is_no_longer_an_example_of_its_class():
    sweep = Sweep(name="mine", variants=[ONE], grids=[Grid(nodes=[5], durations=["5s"])])
    changed = apply_sweep_changes(sweep, SweepOptions(grid=["read_consistency=ONE,QUORUM"]))
    assert changed.variants[0].about == {"cap": ""}


WITHOUT_EXPERIMENTS = """
import pathlib, capray
from capray.sweep.study_framework import scripts

scripts.PLACES = (pathlib.Path("missing"),)
variants = [capray.Variant(label="mine", policy="abd")]
grids = [capray.Grid(nodes=[3], durations=["1s"])]
sweep = capray.Sweep(name="mine", variants=variants, grids=grids, seeds=1, after="1s")
capray.run_sweep_script(lambda small: sweep, "A question")
"""


@pytest.mark.extended
def test_a_users_sweep_is_named_and_reported_without_the_folder_of_experiments(tmp_path):
    """A Ray job receives only the package."""
    (tmp_path / "mine.py").write_text(WITHOUT_EXPERIMENTS)
    command = [sys.executable, "mine.py", "--engine", "local", "--grid", "rate=1,2"]
    assert subprocess.check_output(command, cwd=tmp_path, text=True).count("\nmine (") == 2
