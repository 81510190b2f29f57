"""A resumed sweep is refused or equals a fresh run, and verifies only what may have changed."""

import json
import os
import random
import shutil
import sys
from importlib import invalidate_caches
from pathlib import Path

import pytest
from msgspec.structs import replace
from support.git_project import track, write_files

from capray import Grid, InputError, Sweep, Variant, run_sweep
from capray.commands.reproduce import check_stored_sweep
from capray.policies import load
from capray.ray_actors.engines.engine import Engine, EngineConfig
from capray.sweep.running import trial_rows
from capray.sweep.running.progress import ProgressLine
from capray.sweep.validity import model_corrections, provenance, upgrade_sample
from capray.user_files.private_inputs import script_options_as_inputs
from capray.user_files.user_sources import digest_data_file

METRIC = """
import json
from pathlib import Path
from offsets import OFFSETS

LIMITS = json.loads(Path({name}).read_text())

def metric(record):
    with open("calls.log", "a") as log:
        log.write("called")
    return {{"value": LIMITS[record.seed] + OFFSETS[record.seed]}}
"""
BUILT_IN = Sweep(
    name="mine",
    variants=[Variant(label=name, policy=name) for name in ("crdt", "zookeeper")],
    grids=[Grid(nodes=[3], durations=["0s", "100ms"])],
    base={"workload": {"rate": 10}, "final_reads": False},
    at="100ms",
    after="100ms",
    seeds=2,
)
CUSTOM = replace(BUILT_IN, variants=BUILT_IN.variants[1:], measures=["mine:metric"])
MOST_SEEDS = 4


@pytest.fixture(autouse=True)
def cache(tmp_path, monkeypatch):
    """Enter a project with a custom metric, and return the folder of an empty cache."""
    write_files(tmp_path, {"project/mine.py": METRIC.format(name='"limits.json"')})
    monkeypatch.chdir(tmp_path / "project")
    monkeypatch.syspath_prepend(tmp_path / "project")
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    monkeypatch.setenv("CAPRAY_TRIAL_CACHE", str(tmp_path / "cache"))
    write_inputs()
    return tmp_path / "cache"


def write_inputs(limits=(0,) * MOST_SEEDS, offsets=(0,) * MOST_SEEDS):
    write_files(
        Path(), {"limits.json": json.dumps(limits), "offsets.py": f"OFFSETS = {list(offsets)}"}
    )


def start(sweep, directory="out", engine="local", **options):
    """Run a sweep as a new process would, which imports the user's modules again."""
    for name in ("mine", "offsets"):
        sys.modules.pop(name, None)
    invalidate_caches()
    load.cache_clear()
    return run_sweep(sweep, directory, engine=engine, **options)


@pytest.fixture
def count_trials(monkeypatch):
    """Return a function that starts a sweep, and returns the number of trials that it simulated."""
    records = []
    read = trial_rows.trial_data_of
    monkeypatch.setattr(
        trial_rows, "trial_data_of", lambda it, needs: records.append(it) or read(it, needs)
    )

    def count(sweep, **options):
        records.clear()
        start(sweep, **options)
        return len(records)

    return count


def read_files(folder):
    return {path: path.read_bytes() for path in Path(folder).rglob("*") if path.is_file()}


def upgrade(monkeypatch, digest, corrected_policy=None):
    """Pretend that capray has changed, and has corrected a policy's trials with faults."""
    monkeypatch.setattr(provenance, "capray_source_digest", lambda: digest)
    monkeypatch.setattr("capray.sweep.storage.manifest.VERSION", digest)
    if corrected_policy:
        revision = model_corrections.REVISION + 1
        correction = model_corrections.ModelCorrection(
            revision, (corrected_policy,), "A rule.", lambda scenario: bool(scenario.faults)
        )
        monkeypatch.setattr("capray.sweep.validity.corrections.MODEL_CORRECTIONS", (correction,))
        monkeypatch.setattr(provenance, "REVISION_OF_MODELS", revision)


def test_an_upgrade_verifies_the_corrected_trials_and_a_sample_once(
    count_trials, monkeypatch, capsys, cache
):
    monkeypatch.setattr(upgrade_sample, "MOST_CHEAP_CPU_S", 0)
    assert count_trials(BUILT_IN) == 8
    assert count_trials(BUILT_IN) == 0
    assert not cache.exists()
    Path("out/.lock").unlink(missing_ok=True)
    before = read_files("out")
    upgrade(monkeypatch, "second", "crdt")
    lines = []
    assert count_trials(BUILT_IN, progress=ProgressLine(lines.append)) == 4
    assert "4/4 stored trials verified" in lines[3]
    notes = capsys.readouterr().err
    assert "2 of 8 stored trials, because a correction" in notes
    assert "only a sample" in notes
    assert count_trials(BUILT_IN) == 0
    upgrade(monkeypatch, "third")
    assert count_trials(BUILT_IN) == 2  # The cache knows that the correction has changed nothing.
    assert read_files("out") == before
    trials = Path("out/trials.jsonl")
    trials.write_text(trials.read_text().replace('"record": "', '"record": "other'))
    with pytest.raises(InputError, match="record of trial"):
        start(BUILT_IN)


@pytest.mark.repeats
@pytest.mark.parametrize(("corrected", "trials"), [("abd", 3), ("etcd", 1)])
def test_a_subclass_inherits_the_corrections_of_its_model(
    count_trials, monkeypatch, corrected, trials
):
    monkeypatch.setattr(upgrade_sample, "MOST_CHEAP_CPU_S", 0)
    Path("mine.py").write_text("from capray.policies.abd.replica import Abd\nclass Mine(Abd): pass")
    sweep = replace(BUILT_IN, variants=[Variant(label="mine", policy="mine:Mine")])
    start(sweep)
    upgrade(monkeypatch, "second", corrected)
    assert count_trials(sweep) == trials


def test_the_results_of_a_later_release_are_all_verified(count_trials, monkeypatch):
    with monkeypatch.context() as patch:
        upgrade(patch, "later", "etcd")
        start(BUILT_IN)
    assert count_trials(BUILT_IN) == 8


@pytest.mark.ray
@pytest.mark.extended
@pytest.mark.parametrize("engine", ["tasks", "mixed"])
def test_verification_runs_on_the_chosen_engine(shared_ray, monkeypatch, engine):
    digest = start(BUILT_IN).digest()
    upgrade(monkeypatch, "second", "crdt")
    sites = []
    run_jobs = Engine.run_and_report_where_jobs_ran

    def record_sites(*arguments):
        for result, site in run_jobs(*arguments):
            sites.append(site.kind)
            yield result, site

    monkeypatch.setattr(Engine, "run_and_report_where_jobs_ran", record_sites)
    assert start(BUILT_IN, engine=engine).digest() == digest
    assert sites == ["tasks"] * 8


def test_an_unshared_file_is_verified_only_after_a_change(count_trials, monkeypatch, capsys, cache):
    assert count_trials(CUSTOM) == 4
    assert count_trials(CUSTOM) == 1  # This is the spot check, although calls.log has changed.
    upgrade(monkeypatch, "second")
    assert count_trials(CUSTOM) == 4
    write_inputs(limits=[0, 0, 0, 1])
    assert count_trials(CUSTOM) == 4
    assert "because limits.json has changed" in capsys.readouterr().err
    assert count_trials(replace(CUSTOM, seeds=3)) == 1 + 2
    digest = digest_data_file(Path("limits.json")).encode()
    assert not any(digest in content for content in read_files("out").values())
    [(file, content)] = read_files(cache).items()
    assert digest in content
    assert [path.stat().st_mode & 0o777 for path in (cache, file)] == [0o700, 0o600]


@pytest.mark.repeats
@pytest.mark.parametrize("damage", [b"", b"\xff\n\0", b"[]", b'{"capray": 1}', None])
def test_a_damaged_or_unwritable_cache_costs_only_time(count_trials, cache, damage):
    start(CUSTOM)
    if damage is None:
        shutil.rmtree(cache)
        cache.touch()  # Even root cannot create a file below another file.
    else:
        next(cache.iterdir()).write_bytes(damage)
    assert count_trials(CUSTOM) == 4
    assert count_trials(CUSTOM) == (4 if damage is None else 1)


def test_code_that_still_holds_the_old_data_cannot_vouch_for_the_new_data():
    start(CUSTOM)
    write_inputs(limits=[0, 1])
    run_sweep(CUSTOM, "out", engine="local")  # As in a notebook, the module stays loaded.
    with pytest.raises(InputError, match="was 0 and is now 1"):
        start(CUSTOM)


def test_trials_that_ended_after_an_edit_are_verified(count_trials):
    start(CUSTOM, progress=lambda done, *_: done == 2 and write_inputs(limits=[5]))
    write_inputs()
    assert count_trials(CUSTOM) == 1 + 2


def test_the_options_of_a_script_are_inputs_of_custom_code_only(count_trials, capsys):
    for limit, custom, built_in in ((1.8, 4, 8), (1.8, 1, 0), (1, 4, 0)):
        with script_options_as_inputs({"--limit": limit}):
            assert count_trials(CUSTOM) == custom
            assert count_trials(BUILT_IN, directory="built-in") == built_in
    assert "because --limit has changed" in capsys.readouterr().err


def test_a_correction_replaces_no_row_whose_inputs_have_changed(monkeypatch):
    trials = start(CUSTOM).trials_path
    *others, last = trials.read_text().splitlines(keepends=True)
    trials.write_text("".join(others) + last.replace('"record": "', '"record": "other'))
    write_inputs(limits=[0, 0, 0, 1])
    upgrade(monkeypatch, "second", "zookeeper")
    with pytest.raises(InputError, match="record of trial.*correction of zookeeper: A rule"):
        start(CUSTOM)


def respell(sweep):
    durations = [
        f"{int(it[:-2]) / 1000}s" if it != "0s" else "0ms" for it in sweep.grids[0].durations
    ]
    grids = [Grid(nodes=[3], durations=[it]) for it in reversed(durations)]
    return replace(sweep, variants=sweep.variants[::-1], grids=grids)


def grow(sweep, draw):
    durations = [f"{draw.randrange(1, 4)}00ms", *sweep.grids[0].durations]
    changes = [
        {"seeds": min(sweep.seeds + 1, MOST_SEEDS)},
        {"variants": BUILT_IN.variants},
        {"grids": [Grid(nodes=[3], durations=durations)]},
    ]
    return replace(sweep, **draw.choice(changes))


def alter(sweep, draw):
    changes = [
        {"seeds": max(sweep.seeds - 1, 1)},
        {"after_us": sweep.after_us + 50_000},
        {"base": sweep.base | {"workload": {"rate": draw.randrange(11, 30)}}},
        {"grids": [Grid(nodes=[3], durations=sweep.grids[0].durations[:1])]},
    ]
    return replace(sweep, **draw.choice(changes))


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(10 if os.environ.get("CAPRAY_FULL") else 1))
@pytest.mark.parametrize("keeps_cache", [True, False])
@pytest.mark.parametrize("place", ["outside git", "tracked", "ignored", "computed name"])
def test_after_random_edits_a_sweep_is_refused_or_equals_a_fresh_run(
    cache, place, keeps_cache, seed
):
    draw = random.Random(f"{place} {keeps_cache} {seed}")
    if place == "computed name":
        write_files(Path(), {"mine.py": METRIC.format(name='bytes(b"limits.json").decode()')})
    elif place != "outside git":
        write_files(Path(), {".gitignore": "*.py\n*.json" if place == "ignored" else ""})
        track(Path(), ".")
    inputs = {"limits": [0] * MOST_SEEDS, "offsets": [0] * MOST_SEEDS}
    sweep = CUSTOM
    start(sweep)
    edits = ["nothing", "grow", "grow", "alter", *inputs, *inputs]
    for edit in draw.sample(edits, len(edits)):
        if edit in inputs:  # The spot check runs only seed 0, so it cannot notice this edit.
            inputs[edit][draw.choice([1, draw.randrange(1, MOST_SEEDS)])] += 1
            write_inputs(**inputs)
        elif edit != "nothing":
            sweep = (grow if edit == "grow" else alter)(sweep, draw)
        if not keeps_cache:
            shutil.rmtree(cache, ignore_errors=True)
        before = read_files("out")
        try:
            resumed = start(sweep)
        except InputError:
            assert edit not in ("nothing", "grow")
            assert read_files("out") == before
            start(sweep, fresh=True)
        else:
            assert resumed.rows() == start(sweep, "fresh", fresh=True).rows()
    remembered = read_files(cache)
    assert (
        check_stored_sweep(respell(sweep), Path("out"), EngineConfig(engine="local"), False, False)
        == 0
    )
    assert read_files(cache) == remembered
