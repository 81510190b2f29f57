"""A trial of a results directory opens as a record, and `check` and `why` can select it."""

import gzip
import shutil

import pytest
from support.command_line import run_cli
from support.recordings import OLD_RESULTS, REAL_SERVERS

import capray
from capray.sweep.storage.import_runs import import_runs

STALE = "crdt|3|2s|000001"
REAL = OLD_RESULTS / "real-vs-simulated"


@pytest.fixture(scope="module")
def results(tmp_path_factory):
    base = {"workload": {"rate": 5, "keys": 2}}
    grid = {"nodes": [3], "durations": ["2s"], "seeds": 2, "at": "1s", "after": "2s"}
    sweep = capray.Sweep(variants=["abd", "crdt"], base=base, **grid)
    return capray.run_sweep(sweep, tmp_path_factory.mktemp("sweep"), "local")


@pytest.fixture
def run(monkeypatch, capsys):
    return lambda *words: run_cli(monkeypatch, capsys, *map(str, words))


def test_the_requests_of_each_trial_give_its_row(results):
    for row in results.rows():
        requests = results.record(row["key"]).to_pandas()
        assert requests.stale.sum() == row["stale_reads_ordered"]
        assert requests.available.mean() == pytest.approx(row["availability"])


def test_a_real_trial_is_read_from_its_stored_record():
    results = capray.Results(REAL)
    row = results.rows()[0]
    record = results.record(row["key"])
    assert record.real is not None
    assert record.frame()["available"].mean() == pytest.approx(row["availability"])


def test_a_replay_with_another_digest_is_refused():
    results = capray.Results(OLD_RESULTS / "0.1.0-single-trial")
    with pytest.raises(capray.InputError, match="different code wrote this result"):
        results.record(results.rows()[0]["key"])


def test_an_imported_history_is_read_unless_it_was_edited(tmp_path):
    shutil.copy(REAL_SERVERS / "redis_leader_cut_D10.jsonl.gz", tmp_path / "h.jsonl.gz")
    (tmp_path / "runs.toml").write_text('[[runs]]\nhistory = "h.jsonl.gz"\nlabel = "mine"\n')
    import_runs([tmp_path / "runs.toml"], tmp_path / "out", "")
    results = capray.Results(tmp_path / "out")
    [row] = results.rows()
    assert results.record(row["key"]).frame()["stale"].sum() == row["stale_reads"] > 0
    [copy] = (tmp_path / "out" / "histories").glob("*.gz")
    lines = gzip.decompress(copy.read_bytes()).splitlines(keepends=True)
    copy.write_bytes(gzip.compress(b"".join(lines[:100])))
    with pytest.raises(capray.InputError, match="import the history again"):
        results.record(row["key"])


@pytest.mark.parametrize("key", ["crdt", 0, ""])
def test_an_unknown_key_is_refused_with_examples(results, key):
    with pytest.raises(capray.InputError, match="one of the 4 trials. For example, 'crdt"):
        results.record(key)


@pytest.mark.parametrize("command", ["check", "why"])
def test_a_command_without_a_trial_names_those_with_an_anomaly(results, run, command):
    status, _, error = run(command, results.path)
    assert status == 2
    assert f"'{STALE}' was not linearizable" in error
    assert "abd|" not in error


@pytest.mark.parametrize(("key", "verdict"), [(STALE, "invalid"), ("abd|3|2s|000001", "valid")])
def test_check_judges_the_selected_trial(results, run, key, verdict):
    status, output, _ = run("check", results.path, "--trial", key)
    assert output.startswith(f"{results.path} {key}: {verdict}")
    assert status == (verdict == "invalid")


def test_why_explains_the_selected_trial(results, run):
    status, output, _ = run("why", results.path, "--trial", STALE)
    stale = results.record(STALE).frame()["stale"].sum()
    assert status == 0
    assert output.startswith(f"{stale} reads were stale")


@pytest.mark.parametrize(
    ("words", "reason"),
    [
        (["why", "--trial", STALE], "no results directory"),
        (["why", REAL], "simulated results"),
        (["why", REAL, "--seed", "0"], "its own scenario and seed"),
        (["check", REAL, "--trial", STALE, "--together"], "--together"),
        (["check", REAL / "manifest.json", "--trial", STALE], "results directory"),
    ],
)
def test_an_option_that_does_not_fit_is_refused(run, words, reason):
    status, _, error = run(*words)
    assert status == 2
    assert reason in error
