"""A sweep replaces only the rows that a correction explains, and never keeps an outdated row."""

import json
from pathlib import Path

import pytest
from msgspec.structs import replace

from capray import (
    Grid,
    InputError,
    Results,
    Sweep,
    Variant,
    compare_results,
    plot_curves,
    run_sweep,
    write_report,
)
from capray.commands.reproduce import check_stored_sweep
from capray.errors import InputWarning
from capray.measures import corrections
from capray.ray_actors.engines.engine import EngineConfig
from capray.scenario.scenario import from_dict
from capray.sweep.results_writer import ResultsWriter
from capray.sweep.running import trial_rows
from capray.sweep.running.adaptive_seeds import SeedStoppingRule
from capray.sweep.validity import model_corrections, provenance
from capray.sweep.validity.corrections import Revisions, find_corrections, revisions_of
from capray.sweep.validity.upgrade_sample import UpgradeSample

RESULTS = Path(__file__).parents[3] / "results"
SWEEP = Sweep(
    name="mine",
    variants=[Variant(label="crdt", policy="crdt")],
    grids=[Grid(nodes=[3], durations=["0s", "100ms"])],
    base={"workload": {"rate": 30}, "final_reads": False},
    at="100ms",
    after="100ms",
    seeds=2,
)
WRONG_METRIC = {"availability": 0.25}
WRONG_MODEL = {"record": "earlier", "messages": -1, **WRONG_METRIC}


@pytest.fixture(autouse=True)
def simulated(tmp_path, monkeypatch):
    """Register two corrections of trials with faults, and return a list of the simulated records."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("CAPRAY_TRIAL_CACHE", str(tmp_path / "cache"))
    for name, table, kind, subject in (
        ("METRIC", corrections, corrections.Correction, "availability"),
        ("MODEL", model_corrections, model_corrections.ModelCorrection, "crdt"),
    ):
        correction = kind(table.REVISION, (subject,), "A rule.", lambda it: bool(it.faults))
        monkeypatch.setattr(f"capray.sweep.validity.corrections.{name}_CORRECTIONS", (correction,))
    records = []
    read = trial_rows.trial_data_of
    monkeypatch.setattr(
        trial_rows, "trial_data_of", lambda it, needs: records.append(it) or read(it, needs)
    )
    return records


def start(directory="out", sweep=SWEEP, **options):
    return run_sweep(sweep, directory, engine="local", **options)


def edit_manifest(**fields):
    path = Path("out/manifest.json")
    path.write_text(json.dumps(json.loads(path.read_text()) | fields))


def store_old_results(wrong, sweep=SWEEP, **fields):
    """Store the results of an earlier release, in which seed 1 of one point has `wrong` values."""
    build_row = trial_rows.build_default_row

    def build_old_row(scenario, record):
        is_wrong = record.seed == 1 and scenario.faults
        return build_row(scenario, record) | (wrong if is_wrong else {})

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(trial_rows, "build_default_row", build_old_row)
        results = start(sweep=sweep)
    edit_manifest(**{"version": "0.9.0", "models_revision": 1, "metrics_revision": 5, **fields})
    return results.manifest()["digest"], results.rows()


def edit_model(monkeypatch, is_changed):
    """Pretend that an edit of capray changes the trials for whose scenario and seed `is_changed` holds."""
    build_row = trial_rows.build_default_row
    monkeypatch.setattr(provenance, "capray_source_digest", lambda: "edited")
    monkeypatch.setattr(
        trial_rows,
        "build_default_row",
        lambda it, record: (
            build_row(it, record) | (WRONG_MODEL if is_changed(it, record.seed) else {})
        ),
    )


def read_files():
    return {path: path.read_bytes() for path in Path("out").iterdir()}


def read_superseded():
    lines = Path("out/superseded.jsonl").read_text().splitlines()
    return [json.loads(line) for line in lines]


def check(sweep=SWEEP):
    return check_stored_sweep(sweep, Path("out"), EngineConfig(engine="local"), False, False)


@pytest.mark.parametrize(
    ("wrong", "rule"), [(WRONG_METRIC, "availability: A rule"), (WRONG_MODEL, "crdt: A rule")]
)
def test_all_commands_name_a_correction_and_only_the_sweep_stores_it(
    wrong, rule, simulated, capsys
):
    old_digest, old_rows = store_old_results(wrong)
    new_digest = start("fresh").digest()
    for sides in (("out", "fresh"), ("fresh", "out")):
        comparison = compare_results(*sides, ["availability"])
        assert [it["duration"] for it in comparison.values if it["corrected"]] == ["100ms"]
        assert rule in " ".join(comparison.overview)
    before = read_files()
    assert check() == 1
    assert rule in capsys.readouterr().out
    assert read_files() == before
    simulated.clear()
    assert start().rows() == Results("fresh").rows()
    assert len(simulated) == 4
    notes = capsys.readouterr().err
    assert rule in notes
    assert f"was {old_digest}, and is now {new_digest}" in notes
    assert read_superseded() == old_rows[-1:]
    assert check() == 0


@pytest.mark.parametrize(
    ("wrong", "fields"),
    [
        (WRONG_METRIC | {"messages": -1}, {}),
        (WRONG_MODEL | {"scenario": "other"}, {}),
        (WRONG_MODEL, {"models_revision": model_corrections.REVISION}),
        (WRONG_METRIC, {"metrics_revision": corrections.REVISION}),
        (WRONG_MODEL, {"models_revision": 1000, "metrics_revision": 1000}),
    ],
)
def test_a_difference_without_a_correction_is_refused(wrong, fields):
    store_old_results(wrong, **fields)
    before = read_files()
    with pytest.raises(InputError, match="give different results now"):
        start()
    assert read_files() == before


def interrupt(*_, **__):
    raise KeyboardInterrupt


@pytest.mark.repeats
@pytest.mark.parametrize("step", ["write_manifest", "finish"])
def test_an_interrupted_correction_loses_no_row(monkeypatch, capsys, step):
    old_digest, old_rows = store_old_results(WRONG_MODEL)
    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(ResultsWriter, step, interrupt)
        start()
    assert read_superseded() == old_rows[-1:]
    assert old_digest in capsys.readouterr().err
    assert not Results("out").complete()
    assert start().digest() == start("fresh").digest()
    assert read_superseded() == old_rows[-1:]


def test_seeds_that_only_a_wrong_value_required_are_superseded():
    rule = SeedStoppingRule(measure="availability", width=0.1, max_seeds=5)
    sweep = replace(SWEEP, seeds=3, until=rule)
    store_old_results(WRONG_METRIC, sweep)
    start(sweep=sweep)
    assert [row["seed"] for row in read_superseded()] == [1, 3, 4]
    assert check(sweep) == 0


@pytest.mark.parametrize("is_upgraded", [False, True])
def test_an_edit_within_one_version_verifies_every_trial(monkeypatch, simulated, is_upgraded):
    if is_upgraded:
        store_old_results({})
    start()
    monkeypatch.setattr(provenance, "capray_source_digest", lambda: "edited")
    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(ResultsWriter, "require_same_row", interrupt)
        start()
    simulated.clear()
    start()
    start()
    assert len(simulated) == 4


def test_an_edit_after_an_upgrade_is_not_taken_for_a_correction(monkeypatch):
    store_old_results({})
    start()
    edit_model(monkeypatch, lambda scenario, _: scenario.faults)
    with pytest.raises(InputError, match="give different results now"):
        start()


@pytest.mark.parametrize("fields", [{"engine": "real"}, {"kind": "recorded"}])
def test_a_simulation_never_deletes_real_or_imported_trials(fields):
    start()
    edit_manifest(**fields)
    before = read_files()
    for fresh in (False, True):
        with pytest.raises(InputError, match=r"never replaces such trials\. Use another"):
            start(fresh=fresh)
    assert read_files() == before


def test_the_hash_in_a_stored_name_is_ignored():
    start(sweep=replace(SWEEP, name="mine-635b8d44"))
    before = read_files()
    start()
    assert read_files() == before
    with pytest.raises(InputError, match="mine-baseline"):
        start(sweep=replace(SWEEP, name="mine-baseline"))


def test_a_correction_that_an_earlier_release_has_verified_explains_nothing(monkeypatch):
    store_old_results({})
    start()
    monkeypatch.setattr("capray.sweep.storage.manifest.VERSION", "later")
    monkeypatch.setattr(provenance, "REVISION_OF_MODELS", model_corrections.REVISION + 1)
    edit_model(monkeypatch, lambda scenario, _: scenario.faults)
    with pytest.raises(InputError, match="give different results now") as refusal:
        start()
    assert "correction" not in str(refusal.value)


def test_no_row_is_replaced_if_an_edit_shows_in_another_row(monkeypatch):
    store_old_results(WRONG_MODEL)
    before = read_files()
    edit_model(monkeypatch, lambda scenario, seed: seed == 1 and not scenario.faults)
    with pytest.raises(InputError, match="give different results now"):
        start()
    assert read_files() == before


@pytest.mark.parametrize(("faults", "is_explained"), [(1, False), (2, True)])
def test_a_correction_of_roles_explains_a_record_only_if_roles_matter(
    monkeypatch, faults, is_explained
):
    monkeypatch.undo()
    crashes = [
        {"kind": "partition", "at_us": it * 10**6, "for_us": 1000} for it in range(1, faults + 1)
    ]
    scenario = from_dict({"policy": "kafka", "duration_us": 9 * 10**6, "faults": crashes})
    [found] = find_corrections(Revisions(6, 7), Revisions(7, 7), scenario, ["record"])
    assert bool(found.columns) == is_explained


@pytest.mark.parametrize("engine", ["real", "local"])
def test_a_correction_of_real_trials_concerns_no_simulation(monkeypatch, engine):
    monkeypatch.undo()
    old = revisions_of({"engine": engine, "metrics_revision": 7})
    found = find_corrections(old, Revisions(0, 8), from_dict({"policy": "abd"}))
    assert bool(found) == (engine == "real")


def sample_stored_result(name):
    rows = {row["key"]: row for row in Results(RESULTS / name).ordered()}
    sample = UpgradeSample()
    for row in rows.values():
        sample.add(row, None)
    return list(rows.values()), [rows[key] for key in sample.choose_keys()]


@pytest.mark.parametrize("name", ["ci-cap-tradeoff", "ci-partition-sweep"])
def test_a_cheap_result_is_verified_in_full(name):
    rows, chosen = sample_stored_result(name)
    assert chosen == rows


def test_a_large_result_is_sampled_at_its_longest_faults_for_a_tenth_of_its_cost():
    rows, chosen = sample_stored_result("cap-tradeoff-full")
    assert sorted(row["label"] for row in chosen) == sorted({row["label"] for row in rows})
    assert {(row["nodes"], row["duration"]) for row in chosen} == {(3, "60s")}
    assert sum(row["messages"] for row in chosen) <= sum(row["messages"] for row in rows) / 10


def test_a_plot_names_only_a_correction_of_the_values_that_it_shows(simulated):
    store_old_results({}, models_revision=model_corrections.REVISION)
    start("new")
    simulated.clear()
    for results in ("out", ["out", "new"]):
        with pytest.warns(InputWarning, match="0.9.0 may be outdated .* availability: A rule"):
            assert "A rule" in plot_curves(results, metrics=["availability"]).caption
    assert "A rule" not in plot_curves("out", metrics=["messages"]).caption
    without_faults = plot_curves("out", metrics=["availability"], where={"duration": "0s"})
    assert "A rule" not in without_faults.caption
    assert not simulated
    start()  # This verifies that the correction changes nothing.
    assert "A rule" not in plot_curves("out", metrics=["availability"]).caption


@pytest.mark.extended
def test_a_report_names_a_correction_until_the_rows_are_replaced():
    store_old_results(WRONG_METRIC)
    assert "0.9.0 may be outdated by a later correction" in write_report("out").read_text()
    assert "may be outdated" not in write_report(start()).read_text()


@pytest.mark.parametrize(("availability", "is_explained"), [(0.0, True), (1.0, False)])
def test_a_stored_row_can_rule_out_a_correction(monkeypatch, availability, is_explained):
    monkeypatch.undo()
    scenario = from_dict({"policy": "mysql", "faults": [{"at": "5s", "for": "5s"}]})
    rows = [{"availability_before": availability}]
    found = find_corrections(Revisions(11, 10), Revisions(12, 10), scenario, ["record"], rows)
    assert bool(found) == is_explained


def test_exported_figures_are_named_as_outdated_when_trials_are_replaced(capsys):
    store_old_results(WRONG_METRIC)
    Path("out/figures").mkdir()
    Path("out/figures/plot.pdf").write_text("a figure")
    start()
    assert "(plot.pdf) show the replaced trials, and are outdated" in capsys.readouterr().err
    assert Path("out/figures/plot.pdf").read_text() == "a figure"
