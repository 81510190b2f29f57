"""Results hold only the files that the user shares, and never mix trials from different inputs."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from support.git_project import list_files, track, write_files

from capray import Grid, InputError, Results, Sweep, Variant, run_sweep
from capray.common.written_files import LEDGER
from capray.sweep.results_writer import ResultsWriter
from capray.sweep.running.stored_sweep import build_sweep_manifest
from capray.sweep.validity.extend_seeds import reuse_trials_of_fewer_seeds
from capray.user_files import module_files, sent_files

METRIC = """
import os
from pathlib import Path
HERE = Path(__file__).parent
{prelude}

def metric(record):
    return {{'value': {value}}}
"""
READS_LIMIT = "int((HERE / 'limit.csv').read_text())"


@pytest.fixture
def project(tmp_path, monkeypatch):
    folder = tmp_path / "project"
    folder.mkdir()
    monkeypatch.chdir(folder)
    monkeypatch.syspath_prepend(folder)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    for name in ("FILES_READ_BY_TRIALS", "FILES_MATCHED_BY_STRINGS"):
        monkeypatch.setattr(sent_files, name, {})
    monkeypatch.setattr(sent_files, "_upload", sent_files._Upload())
    monkeypatch.setattr(module_files, "loaded_user_modules", lambda: {"mine": sys.modules["mine"]})
    return folder


@pytest.fixture(params=["inside git", "outside git"])
def any_project(request, project):
    if request.param == "inside git":
        track(project)
    return project


def write_metric(value, prelude=""):
    Path("mine.py").write_text(METRIC.format(value=value, prelude=prelude))


def build_sweep(seeds=1, files=()):
    return Sweep(
        name="mine",
        variants=[Variant(label="crdt", policy="crdt")],
        grids=[Grid(nodes=[2, 3], durations=["0s"])],
        base={"workload": {"rate": 10}, "final_reads": False},
        measures=["mine:metric"],
        at="200ms",
        after="200ms",
        seeds=seeds,
        files=files,
    )


def sweep(seeds=1, files=(), **options):
    """Run the sweep, and return the files that have a copy and those that have a digest."""
    sys.modules.pop("mine", None)
    results = run_sweep(build_sweep(seeds, files), "out", engine="local", **options)
    assert len(results.rows()) == 2 * seeds
    return list_files(Path("out/sources")), set(results.manifest()["sources"])


def send(files=()):
    """Return the names of the files that the sweep would send to a cluster."""
    build_sweep_manifest(build_sweep(files=files), "tasks", "")
    with sent_files.working_dir_with_user_files({}) as fields:
        return list_files(Path(fields["working_dir"]))


def test_a_secret_that_an_imported_module_reads_is_named_but_not_stored(any_project, capsys):
    settings = "LIMIT = 1\nTOKEN = open('secrets.toml').read()"
    write_files(
        any_project, {"settings.py": settings, "secrets.toml": "x", ".gitignore": "/secrets.toml"}
    )
    write_metric("LIMIT", "from settings import LIMIT")
    assert sweep(files=["settings.py"]) == ({"mine.py", "settings.py"},) * 2
    [note] = capsys.readouterr().err.splitlines()
    for part in ("seems to need secrets.toml", "`git add`", "`files`"):
        assert part in note
    assert send() == {"mine.py", "settings.py", "secrets.toml"}


def test_a_metric_that_opens_no_file_stores_and_sends_no_folder(any_project, capsys):
    code = "def metric(record):\n    return {'customers': len(f'{record.seed}.json'), 'data': 1}"
    write_files(any_project, {"mine.py": code, "customers/a.json": "", "data/b.json": ""})
    assert sweep() == ({"mine.py"},) * 2
    assert not capsys.readouterr().err
    assert send() == {"mine.py"}


def test_an_ignored_module_is_sent_but_stored_only_if_listed(project, capsys):
    write_files(project, {"private.py": "KEY = 1", ".gitignore": "private.py"})
    write_metric("KEY", "from private import KEY")
    track(project)
    assert sweep() == ({"mine.py"},) * 2
    assert "seems to need private.py" in capsys.readouterr().err
    assert send() == {"mine.py", "private.py"}
    assert sweep(2, ["private.py"]) == ({"mine.py", "private.py"},) * 2


def test_an_untracked_module_is_stored_only_if_the_sweep_names_it(any_project, capsys):
    write_files(any_project, {"local_settings.py": "KEY = 1"})
    write_metric("KEY", "from local_settings import KEY")
    assert sweep() == ({"mine.py"},) * 2
    assert "seems to need local_settings.py" in capsys.readouterr().err
    assert send() == {"mine.py", "local_settings.py"}
    track(any_project, "local_settings.py")
    assert sweep() == ({"mine.py", "local_settings.py"},) * 2


def test_no_module_is_stored_if_git_cannot_answer(project, monkeypatch, capsys):
    write_metric("1")
    track(project)
    monkeypatch.setenv("PATH", "")
    assert sweep() == (set(), set())
    assert "because git failed" in capsys.readouterr().err


def test_a_finished_sweep_stores_a_file_after_git_add(project, capsys):
    write_files(project, {"limit.csv": "1"})
    write_metric(READS_LIMIT)
    sweep()
    track(project, "limit.csv")
    assert sweep() == ({"mine.py", "limit.csv"},) * 2
    assert capsys.readouterr().err.endswith("stored in out/sources: limit.csv.\n")


def test_a_tracked_link_does_not_store_its_untracked_target(project):
    write_files(project, {"secret": "1"})
    Path("limit.csv").symlink_to("secret")
    write_metric(READS_LIMIT)
    track(project, "limit.csv")
    assert sweep() == ({"mine.py"},) * 2


def test_a_large_tracked_file_gets_only_a_digest_unless_it_is_listed(project, capsys):
    write_files(project, {"limit.csv": "1" + "\n" * 1_000_000})
    write_metric(READS_LIMIT)
    track(project, ".")
    assert sweep() == ({"mine.py"}, {"mine.py", "limit.csv"})
    assert "only a digest of limit.csv" in capsys.readouterr().err
    write_files(project, {"limit.csv": "2" + "\n" * 1_000_000})
    sweep(2)
    assert "because limit.csv has changed" in capsys.readouterr().err
    write_files(project, {"limit.csv": "2" + "\r\n" * 1_000_000})
    assert sweep(2, ["limit.csv"]) == ({"mine.py", "limit.csv"},) * 2
    assert "may have changed" not in capsys.readouterr().err


def test_listed_files_and_folders_are_stored_and_sent_as_the_sweep_grows(any_project):
    write_files(any_project, {".limit": "", "a/b/c": "", "a/.token": "", ".gitignore": ".limit"})
    write_metric("1")
    sweep()
    files = [Path(".limit"), "./a/"]
    assert sweep(2, files) == ({"mine.py", ".limit", "a/b/c"},) * 2
    assert send(files) == {"mine.py", ".limit", "a/b/c"}


@pytest.mark.parametrize(
    "entry", ["missing.csv", "../project/mine.py", __file__, ".", "", 3], ids=range(6)
)
def test_an_invalid_entry_of_files_is_refused_before_anything_is_written(project, entry):
    write_metric("1")
    with pytest.raises(InputError, match="^files: .* it takes"):
        sweep(files=[entry])
    assert not Path("out").exists()


def test_a_listed_folder_is_not_taken_from_another_library(project, monkeypatch):
    write_files(project, {"data/mine": "", "lib/data/theirs": "", "lib/unrelated.py": ""})
    monkeypatch.syspath_prepend(project / "lib")
    write_metric("1", "import unrelated")
    assert sweep(files=["data"]) == ({"mine.py", "data/mine"},) * 2


def test_a_copy_from_an_earlier_run_stays_until_the_user_deletes_it(project, capsys):
    write_files(project, {"limit.csv": "1"})
    write_metric(READS_LIMIT)
    sweep(files=["limit.csv"])
    assert sweep(2) == ({"mine.py", "limit.csv"},) * 2
    assert "An earlier run stored limit.csv" in capsys.readouterr().err
    Path("out/sources/limit.csv").unlink()
    assert sweep(2) == ({"mine.py"},) * 2


def test_a_deleted_copy_leaves_no_digest_behind(project):
    write_files(project, {"limit.csv": "1"})
    write_metric(READS_LIMIT)
    track(project, "limit.csv")
    sweep()
    assert "limit.csv" in Path("out", LEDGER).read_text()
    shutil.rmtree(".git")
    Path("out/sources/limit.csv").unlink()
    sweep()
    assert "limit.csv" not in Path("out", LEDGER).read_text()


def test_a_module_that_rebuilds_its_table_is_imported_only_once(any_project):
    write_files(any_project, {"limit.csv": "0"})
    rebuild = "TABLE = HERE / 'limit.csv'\nold = int(TABLE.read_text())\nTABLE.unlink()\n"
    write_metric(READS_LIMIT, rebuild + "TABLE.write_text(str(old + 1))")
    sweep()
    assert Path("limit.csv").read_text() == "1"
    assert send() == {"mine.py", "limit.csv"}


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("name", "path"),
    [
        *((it, repr(it)) for it in ("../shared/slo.json", ".slo.json", "results/slo.json", "SLO")),
        ("../shared/slo.json", "HERE.parent / 'shared' / 'slo.json'"),
        ("slo", "'ols'[::-1]"),
    ],
)
def test_a_change_to_an_unshared_file_is_noticed_in_any_trial(any_project, name, path):
    write_files(any_project, {name: "1"})
    write_metric(f"int(Path({path}).read_text()) if (record.nodes, record.seed) == (3, 1) else 0")
    sweep()
    assert sweep(2) == ({"mine.py"},) * 2
    write_files(any_project, {name: "2"})
    grown = build_sweep_manifest(build_sweep(4), "local", "")
    assert reuse_trials_of_fewer_seeds(grown, Path("other")) is None
    sweep(4)
    assert [row["value"] for row in Results("out").rows() if row["value"]] == [2]


def test_other_custom_code_is_checked_with_one_trial_of_each_configuration(project, monkeypatch):
    write_files(project, {"limit.csv": "1"})
    write_metric(f"CALLS.append(record.nodes) or {READS_LIMIT}", "CALLS = []")
    track(project, ".")
    sweep(2)
    sweep(2)
    assert sys.modules["mine"].CALLS == [2]
    monkeypatch.setattr(sys.modules["mine"], "int", lambda text: 5, raising=False)
    results = run_sweep(build_sweep(3), "out", engine="local")
    assert {row["value"] for row in results.rows()} == {5}


@pytest.mark.extended
def test_formatting_docstrings_and_line_endings_are_no_change(project, run_in_folder, capsys):
    write_files(project, {"limit.csv": "1\n"})
    write_metric(READS_LIMIT)
    track(project, ".")
    sweep()
    code = Path("mine.py").read_text().replace("'", '"').replace("}", ",\n}")
    code = code.replace("(record):", '(record):\n    """Read the limit."""')
    write_files(project, {"mine.py": code})
    for path in map(Path, ("mine.py", "limit.csv", "out/sources/mine.py", "out/sources/limit.csv")):
        path.write_bytes(path.read_bytes().replace(b"\n", b"\r\n"))
    status, said = run_in_folder(project, "reproduce", "out")
    assert status == 0
    assert "changed" not in said
    assert "again" not in said  # The temporary results get no notes.
    assert reuse_trials_of_fewer_seeds(build_sweep_manifest(build_sweep(2), "local", ""), Path("b"))
    assert len(run_sweep(build_sweep(2), "b", engine="local").rows()) == 4
    sweep(2)
    assert "may have changed" not in capsys.readouterr().err
    write_metric(f"1 * {READS_LIMIT}")
    shutil.copy("mine.py", "out/sources")  # An edited copy proves nothing.
    sweep(3)
    assert "because mine.py has changed" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("name", "expression"),
    [
        ("LIMITS", "open('LIMITS')"),
        ("3.csv", "open(f'{record.nodes}.csv')"),
        ("3.csv", "open(str(record.nodes) + '.csv')"),
        ("limit_3.csv", "open('limit_%d.csv' % record.nodes)"),
        ("limit_3.csv", "open('limit_{}.csv'.format(record.nodes))"),
        ("a/b/limit.csv", "open(HERE / 'a' / 'b' / 'limit.csv')"),
        ("a/limit.csv", "open(os.path.dirname(__file__) + '/a/limit.csv')"),
        ("tables/any", "(HERE / 'tables').iterdir()"),
        ("helper.py", "__import__('helper')"),
        ("rules_3.py", "__import__(f'rules_{record.nodes}')"),
    ],
)
def test_workers_get_a_file_with_a_computed_name(project, name, expression, capsys):
    write_files(project, {name: "1", "notes.txt": "", "private.csv": "", ".gitignore": "private.*"})
    write_metric(expression)
    track(project)
    assert send() == {"mine.py", name}
    size = Path("mine.py").stat().st_size + 1
    assert f"sent 2 of your files ({size} bytes)" in capsys.readouterr().err


def test_a_large_match_does_not_keep_the_other_files_at_home(project, monkeypatch, capsys):
    write_files(project, {"data/2.json": "", "data/dump.json": " " * 1000})
    write_metric("open(f'data/{record.nodes}.json')")
    monkeypatch.setattr(sent_files, "MOST_SENT_BYTES", 1000)
    assert send() == {"mine.py", "data/2.json"}
    assert "left out data/dump.json" in capsys.readouterr().err


def test_the_ignored_files_of_a_package_stay_at_home_unless_they_are_imported(project):
    sent = {"db/__init__.py": "from . import prod", "db/prod.py": "", "db/:table": ""}
    write_files(
        project, {**sent, "db/keys/prod.pem": "", "db/prod.env": "", ".gitignore": "prod.*"}
    )
    write_metric("1", "import db")
    track(project)
    assert send() == {"mine.py", *sent}


def test_a_notebook_sends_a_module_that_its_function_will_import(project, monkeypatch):
    write_files(project, {"later.py": ""})
    monkeypatch.setattr(sys, "path", [*sys.path[1:], ""])  # IPython puts its folder further back.
    monkeypatch.setattr(module_files, "loaded_user_modules", dict)
    monkeypatch.setattr(module_files, "read_main_script", lambda: ["def f():\n    import later"])
    assert module_files.find_files_of_program() == {"later.py": project / "later.py"}


def withhold(project, how):
    """Track the folder `vault`, but so that git does not share the bytes of its files."""
    if how == "submodule":
        track(project / "vault", ".")
    elif how == "filter":
        write_files(project, {".gitattributes": "vault/** filter=crypt"})
    else:
        update = ["git", "update-index", f"--{how}", "vault/.limit", "vault/keys.py"]
        subprocess.run(update, check=True)


@pytest.mark.repeats
@pytest.mark.parametrize("how", ["filter", "skip-worktree", "assume-unchanged", "submodule"])
def test_a_file_whose_bytes_git_withholds_is_sent_but_not_stored(project, how, capsys):
    private = {"vault/.limit": "1", "vault/keys.py": "KEY = 1"}
    everything = {"mine.py", *private}
    write_files(project, private)
    write_metric("int(Path('vault/.limit').read_text())", "import vault.keys")
    track(project, ".")
    write_files(project, {"vault/.limit": "2"})  # An ordinary edit is stored before its commit.
    assert sweep() == (everything,) * 2
    withhold(project, how)
    sweep(2)
    assert "An earlier run stored vault/.limit, vault/keys.py" in capsys.readouterr().err
    assert sweep(fresh=True) == ({"mine.py"},) * 2
    note = capsys.readouterr().err
    assert "seems to need vault/.limit, vault/keys.py" in note
    assert "git add" not in note
    assert send() == everything
    assert sweep(files=list(private)) == (everything,) * 2


def test_a_project_that_is_itself_a_submodule_stores_its_files(project):
    write_metric("1")
    track(project.parent)
    track(project, ".")
    assert sweep() == ({"mine.py"},) * 2


def test_a_repository_of_another_owner_gets_advice_that_helps(project, monkeypatch, capsys):
    write_metric("1")
    track(project, ".")
    monkeypatch.setenv("GIT_TEST_ASSUME_DIFFERENT_OWNER", "1")
    monkeypatch.setenv("GIT_CONFIG_NOSYSTEM", "1")
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", str(project / "missing"))
    monkeypatch.delenv("GIT_CONFIG_COUNT", raising=False)
    sweep()
    notes = capsys.readouterr().err
    assert "safe.directory" in notes
    assert "git add" not in notes


def test_a_ray_job_is_advised_to_list_its_files(project, monkeypatch, capsys):
    write_files(project, {"limit.csv": "1"})
    write_metric(READS_LIMIT)
    monkeypatch.setenv("RAY_JOB_CONFIG_JSON_ENV_VAR", "{}")
    sweep()
    notes = capsys.readouterr().err
    assert "`files`" in notes
    assert "git add" not in notes


def test_a_stored_name_outside_the_results_is_no_earlier_copy(project):
    write_metric("1")
    sweep()
    results = ResultsWriter("out")
    manifest = results.manifest()
    manifest["sources"]["../../mine.py"] = manifest["sources"]["mine.py"]
    results.manifest_path.write_text(json.dumps(manifest))
    assert results._find_earlier_copies({}).keys() == {"mine.py"}
    sweep()
    assert results.manifest()["sources"].keys() == {"mine.py"}
