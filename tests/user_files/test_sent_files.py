"""The user's packages and modules go to a cluster as files, and other code goes by value."""

import importlib
import sys
from pathlib import Path

import pytest

from capray.ray_actors.cluster import pickle_by_value
from capray.ray_actors.cluster.pickle_by_value import (
    discard_outdated_pickles,
    pickle_user_definition,
)
from capray.user_files import sent_files
from capray.user_files.module_files import loaded_user_modules

SENT = {
    "mydb/__init__.py": "",
    "mydb/policy.py": "import neighbour\ndef rule():\n    import later\n    return 'by value'\n",
    "mydb/unused.py": "",
    "mydb/tables/eu.json": "1",
    "neighbour.py": "",
    "later.py": "",
}
UNSENT = (
    *("unrelated.py", "secrets.json", ".env", "mydb/.token", "mydb/.git/config"),
    *("mydb/results/table.csv", "mydb/out/trials.jsonl", "mydb/out/report.html"),
    "mydb/venv/pyvenv.cfg",
)


@pytest.fixture
def project(tmp_path, monkeypatch):
    """Write a project, import its policy, and pretend that Ray is connected to a cluster."""
    for name in (*SENT, *UNSENT):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(SENT.get(name, ""))
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.chdir(tmp_path)
    importlib.import_module("mydb.policy")

    def modules_of_project():
        modules = loaded_user_modules().items()
        return {name: it for name, it in modules if Path(it.__file__).is_relative_to(tmp_path)}

    with monkeypatch.context() as patch:
        patch.setattr("capray.user_files.module_files.loaded_user_modules", modules_of_project)
        patch.setattr(sent_files, "FILES_READ_BY_TRIALS", {})
        patch.setattr(sent_files, "FILES_MATCHED_BY_STRINGS", {})
        patch.setattr(sent_files, "_upload", sent_files._Upload())
        patch.setattr(sent_files, "_identify_connection", lambda: ("node", "job"))
        patch.setattr(sent_files, "is_ray_on_one_machine", lambda: False)
        patch.setattr(pickle_by_value, "_noted_obstacles", set())
        yield tmp_path
    discard_outdated_pickles()


def connect(**fields_of_job):
    """Return the names of the files that a connection sends."""
    with sent_files.working_dir_with_user_files(fields_of_job) as fields:
        if not fields:
            return set()
        folder = Path(fields["working_dir"])
        return {it.relative_to(folder).as_posix() for it in folder.rglob("*") if it.is_file()}


def goes_by_value(module="mydb.policy"):
    discard_outdated_pickles()
    return b"by value" in pickle_user_definition(sys.modules[module].rule)


def test_packages_and_imported_modules_are_sent_without_hidden_files_or_results(project, capsys):
    assert connect() == SENT.keys()
    assert not goes_by_value()
    [note] = capsys.readouterr().err.splitlines()
    assert f"sent 6 of your files ({sum(map(len, SENT.values()))} bytes)" in note


def test_a_package_that_is_the_working_directory_is_not_sent_whole(project, monkeypatch):
    monkeypatch.chdir(project / "mydb")
    assert connect() == SENT.keys() - {"mydb/unused.py", "mydb/tables/eu.json"}


def test_code_goes_by_value_with_a_note_if_the_files_are_too_large(project, capsys):
    with (project / "mydb/large.bin").open("wb") as file:
        file.truncate(51_000_000)
    assert not connect()
    assert goes_by_value()
    assert "51.0 MB, and capray sends at most 50 MB. The largest is mydb/large.bin" in (
        capsys.readouterr().err
    )


def test_code_goes_by_value_with_a_note_after_the_users_own_init(project, capsys):
    assert goes_by_value()
    assert "mydb.policy without its files, because your program has called ray.init()" in (
        capsys.readouterr().err
    )


def test_the_workers_never_import_an_outdated_file(project, capsys):
    connect()
    assert not goes_by_value()
    (project / "mydb/tables/eu.json").write_text("22")
    assert goes_by_value()
    assert "eu.json has changed since capray connected" in capsys.readouterr().err


def test_only_a_module_that_was_imported_after_the_connection_goes_by_value(project, capsys):
    connect()
    (project / "second.py").write_text(SENT["mydb/policy.py"])
    importlib.invalidate_caches()
    importlib.import_module("second")
    assert not goes_by_value()
    assert goes_by_value("second")
    assert "second without its files, because the module had not" in capsys.readouterr().err


def test_a_module_that_starts_its_sweep_while_it_loads_goes_by_value(project, monkeypatch):
    connect()
    monkeypatch.setattr(sys.modules["mydb.policy"].__spec__, "_initializing", True, raising=False)
    assert goes_by_value()


def test_the_working_directory_of_a_job_already_has_the_files(project):
    assert not connect(working_dir="gcs://uploaded.zip")
    assert not goes_by_value()
