"""Scenarios that are copied from a shorter partition equal those that are built and validated."""

import warnings
from functools import cached_property

import pytest
from msgspec.structs import replace

from capray.errors import InputError
from capray.policies import POLICIES
from capray.scenario.scenario import Scenario
from capray.sweep.grid import Grid, Sweep, Variant, build_trial_scenario, points
from capray.sweep.running.stages import Stage
from capray.sweep.running.stored_sweep import build_sweep_manifest
from capray.sweep.specification.point_scenarios import build_point_scenarios

DURATIONS = ("7s", "0s", "90s", "1s", "30s", "2s")
CACHED = [name for name, it in vars(Scenario).items() if isinstance(it, cached_property)]
PAUSE = {"kind": "pause", "nodes": [1], "at": "1s", "for": "1s"}
SWEEPS = {
    **{policy: Sweep(variants=[policy], nodes=[3], durations=DURATIONS) for policy in POLICIES},
    "axes": Sweep(
        variants=["redis", Variant(label="calm", policy="etcd", shape="none")],
        grids=[
            Grid(nodes=(3, 5), durations=DURATIONS, over={"rate": (1, 9), "at": ("2s", "4s")}),
            Grid(nodes=(3,), durations=("3s", "4s", "5s"), base={"faults": [PAUSE]}),
        ],
        after="3s",
    ),
}


@pytest.mark.parametrize("sweep", SWEEPS.values(), ids=SWEEPS)
def test_copied_scenarios_equal_validated_ones(sweep: Sweep) -> None:
    chosen = points(sweep)
    for point, copied in zip(chosen, build_point_scenarios(sweep, chosen, 0), strict=True):
        built = build_trial_scenario(sweep, point, 0)
        assert copied == built
        assert copied.resolved() is copied
        for name in CACHED:
            assert getattr(copied, name) == getattr(built, name), name


@pytest.mark.parametrize(
    ("durations", "base", "named"),
    [
        (("1s", "2000h", "2s", "3000h"), {}, "2000h"),
        (("100s", "2s", "1s", "200s"), {"faults": [PAUSE | {"at": "90s"}]}, "2s"),
    ],
)
def test_the_first_invalid_point_is_named(durations: tuple, base: dict, named: str) -> None:
    sweep = Sweep(variants=["redis"], nodes=[3], durations=durations, base=base)
    with pytest.raises(InputError, match=f"3 nodes, duration {named}"):
        build_point_scenarios(sweep, points(sweep), 0)


def test_only_points_with_equal_scenarios_share_a_trial() -> None:
    twins = [Variant(label=label, policy="redis") for label in "ab"]
    grids = [
        Grid(nodes=(3,), durations=("1s", "2s", "3s"), labels=("a",)),
        Grid(nodes=(3,), durations=("2s",), labels=("b",)),
    ]
    sweep = Sweep(variants=twins, grids=grids)
    assert list(map(len, Stage(sweep, points(sweep), 0, 1).places)) == [1, 2, 1]


def test_the_manifest_follows_an_axis_of_transports() -> None:
    over = {"rate": (1, 2), "transport": ("tcp", "datagram")}
    sweep = Sweep(variants=["abd"], grids=[Grid(nodes=(3,), durations=("1s",), over=over)])
    wanted = [it.variant.label for it in points(sweep) if it.over["transport"] == "datagram"]
    assert (
        build_sweep_manifest(replace(sweep, seeds=1), "local", "")["labels_without_tcp"] == wanted
    )


@pytest.mark.parametrize(
    ("over", "noted"),
    [
        ({"read_consistency": ("ONE", "QUORUM")}, []),
        ({"read_consistency": ("ONE", "LOCAL_ONE")}, ["read_repair"]),
        ({"read_repair": ("blocking", "none")}, ["read_repair"]),
        ({"read_share": (0.5, 1), "delete_share": (0.1,), "read_consistency": ("ALL",)}, []),
    ],
)
def test_a_setting_has_no_effect_only_if_it_has_none_at_any_point(over, noted) -> None:
    variant = Variant(label="unrepaired", policy="cassandra", settings={"read_repair": "none"})
    sweep = Sweep(variants=[variant], grids=[Grid(nodes=(3,), durations=("1s",), over=over)])
    with warnings.catch_warnings(record=True, action="always") as notes:
        Stage(sweep, points(sweep), 0, 1)
        Stage(sweep, points(sweep)[:1], 1, 1)  # A stopping rule adds a seed to one point.
    assert [str(it.message).partition(" has no effect here")[0] for it in notes] == noted
