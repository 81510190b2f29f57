"""A sweep that is there takes more seeds, and a row tells of its own cut."""

import json
import tomllib

import msgspec
import pytest

from capray.errors import InputError
from capray.scenario.scenario import from_dict
from capray.simulation.trial import simulate
from capray.sweep.grid import Grid, Sweep, Variant, points
from capray.sweep.results import Results
from capray.sweep.run import run_sweep
from capray.sweep.running.adaptive_seeds import SeedStoppingRule
from capray.sweep.running.stored_sweep import build_sweep_manifest
from capray.sweep.running.trial_replay import scenario_of_row, scenario_toml
from capray.sweep.storage.stored_scenarios import variant_display_names
from capray.sweep.validity.extend_seeds import reuse_trials_of_fewer_seeds

OWN_CUT = {"kind": "partition", "shape": "isolate", "at_us": 600_000, "for_us": 700_000}
SWEEP = Sweep(
    name="more",
    seeds=1,
    at_us=1_500_000,
    after_us=500_000,
    base={"quiet_us": 300_000, "workload": {"rate": 5.0}, "faults": [OWN_CUT]},
    variants=(Variant(label="register", policy="abd", shape="halves"),),
    grids=(Grid(nodes=(4,), durations=("0s", "400ms")),),
)


def of_seeds(seeds):
    return msgspec.structs.replace(SWEEP, seeds=seeds)


def counted(directory, seeds):
    """The digest of a sweep, and how many trials were run for it."""
    told = []
    digest = run_sweep(
        of_seeds(seeds), directory, "local", progress=lambda *now: told.append(now)
    ).digest()
    return digest, len(told) - 1


@pytest.mark.extended
def test_extending_a_finished_sweep_runs_only_the_new_seeds(tmp_path):
    whole, _ = counted(tmp_path / "whole", 3)
    assert counted(tmp_path / "grown", 1)[1] == 2
    assert counted(tmp_path / "grown", 3) == (whole, 4)
    assert Results(tmp_path / "grown").manifest()["spec"]["seeds"] == 3
    with pytest.raises(InputError, match="seeds is 3 in the stored results and 2"):
        counted(tmp_path / "grown", 2)


@pytest.mark.extended
def test_a_new_directory_reuses_trials_of_the_same_sweep_with_fewer_seeds(tmp_path):
    whole, _ = counted(tmp_path / "elsewhere" / "whole", 3)
    counted(tmp_path / "a", 1)
    counted(tmp_path / "b", 2)
    wanted = build_sweep_manifest(of_seeds(3), "local", "")
    other = build_sweep_manifest(
        msgspec.structs.replace(of_seeds(3), after_us=600_000), "local", ""
    )
    assert (
        reuse_trials_of_fewer_seeds(other, tmp_path / "c") is None and not (tmp_path / "c").exists()
    )
    assert reuse_trials_of_fewer_seeds(wanted, tmp_path / "c") == tmp_path / "b"
    assert counted(tmp_path / "c", 3) == (whole, 2)
    assert reuse_trials_of_fewer_seeds(wanted, tmp_path / "c") is None  # it is there


AS_NEEDED = msgspec.structs.replace(
    SWEEP, seeds=3, until=SeedStoppingRule(measure="availability_during", width=1.0, max_seeds=4)
)


@pytest.mark.extended
def test_a_fixed_seed_sweep_reuses_the_trials_of_an_adaptive_sweep(tmp_path):
    whole, _ = counted(tmp_path / "elsewhere" / "whole", 4)
    rows = run_sweep(AS_NEEDED, tmp_path / "a", "local").ordered()
    assert len(rows) == 6  # they were narrow enough
    assert (
        reuse_trials_of_fewer_seeds(build_sweep_manifest(of_seeds(3), "local", ""), tmp_path / "b")
        is None
    )
    assert (
        reuse_trials_of_fewer_seeds(build_sweep_manifest(of_seeds(4), "local", ""), tmp_path / "b")
        == tmp_path / "a"
    )
    assert counted(tmp_path / "b", 4) == (whole, 2)


def test_each_row_records_its_partition_and_replays_to_the_same_digest(tmp_path):
    rows = run_sweep(SWEEP, tmp_path / "a", "local").ordered()
    cuts = {row["duration"]: (row["shape"], row["duration_us"]) for row in rows}
    assert cuts == {"0s": ("none", 0), "400ms": ("halves", 400_000)}
    manifest = Results(tmp_path / "a").manifest()
    for row in rows:
        scenario = from_dict(tomllib.loads(scenario_toml(manifest, row)))
        assert simulate(scenario, row["seed"]).digest() == row["record"]


def test_stored_trials_are_found_regardless_of_the_order_of_axes_in_the_manifest(tmp_path):
    grid = Grid(nodes=(3,), durations=("0s",), over={"rate": (3, 6), "keys": (1, 2)})
    sweep = msgspec.structs.replace(SWEEP, grids=(grid,))
    rows = run_sweep(sweep, tmp_path / "a", "local").ordered()
    results = Results(tmp_path / "a")
    as_once = json.dumps(
        json.loads(results.manifest_path.read_text()) | {"format": 1}, sort_keys=True
    )
    for text in (results.manifest_path.read_text(), as_once):  # earlier versions sorted the names
        results.manifest_path.write_text(text)
        manifest = results.manifest()
        assert variant_display_names(manifest, 3).keys() == {
            point.variant.label for point in points(sweep)
        }
        assert {scenario_of_row(manifest, row).digest() for row in rows} == {
            row["scenario"] for row in rows
        }


def test_rerunning_a_complete_sweep_modifies_no_existing_file(tmp_path):
    first, _ = counted(tmp_path / "a", 1)
    (tmp_path / "a/table.csv").unlink()  # git does not keep it
    before = {path: path.stat().st_mtime_ns for path in (tmp_path / "a").iterdir()}
    digest = run_sweep(of_seeds(1), tmp_path / "a", "local", command="another").digest()
    assert digest == first and (tmp_path / "a/table.csv").exists()
    assert {path: path.stat().st_mtime_ns for path in before} == before


def test_a_users_folder_with_a_part_suffix_is_not_deleted(tmp_path):
    run_sweep(SWEEP, tmp_path / "few", "local")
    (tmp_path / "many.part").mkdir()
    (notes := tmp_path / "many.part/notes.txt").write_text("mine")
    manifest = build_sweep_manifest(msgspec.structs.replace(SWEEP, seeds=3), "local", "")
    assert reuse_trials_of_fewer_seeds(manifest, tmp_path / "many") == tmp_path / "few"
    assert notes.read_text() == "mine" and (tmp_path / "many/trials.jsonl").exists()
