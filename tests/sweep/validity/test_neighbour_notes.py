"""A sweep that looks for trials to reuse prints no note about the sweeps in other directories."""

import warnings

import pytest

import capray
from capray.errors import InputWarning
from capray.sweep.running.stored_sweep import build_sweep_manifest
from capray.sweep.validity.extend_seeds import reuse_trials_of_fewer_seeds


def build_sweep(settings: dict, seeds: int) -> capray.Sweep:
    variant = capray.Variant(label="ring", policy="cassandra", settings=settings)
    grid = capray.Grid(nodes=[3], durations=["1s"])
    return capray.Sweep(name="s", variants=[variant], grids=[grid], seeds=seeds, after="1s")


@pytest.mark.extended
def test_a_neighbour_gives_its_trials_but_not_its_notes(tmp_path) -> None:
    with pytest.warns(InputWarning, match="read_repair has no effect"):
        capray.run_sweep(build_sweep({"read_repair": "none"}, 1), tmp_path / "other", "local")
    capray.run_sweep(build_sweep({}, 1), tmp_path / "smaller", "local")
    manifest = build_sweep_manifest(build_sweep({}, 2), "local", "")
    with warnings.catch_warnings(record=True, action="always") as notes:
        source = reuse_trials_of_fewer_seeds(manifest, tmp_path / "new")
    assert source == tmp_path / "smaller"
    assert [str(it.message) for it in notes] == []
