"""A results directory stores the data files that the user's trials read, and notices changes."""

import json
import subprocess
import sys

import pytest
from support.git_project import track

pytestmark = pytest.mark.extended

POLICY = """
import functools, json
from pathlib import Path
from capray.replica import Replica

HERE = Path(__file__).parent
AT_IMPORT = (HERE / "_".join(["at", "import"])).read_bytes()
LOG = open(HERE / "import.log", "a")
LOG.write("imported")
LOG.flush()
PLOT = "plot.html"

@functools.cache
def answer(nodes):
    return json.loads((HERE / "tables" / f"{nodes}.json").read_text())

class Mine(Replica):
    def on_request(self, request):
        with (HERE / "requests.log").open("a") as log:
            log.write(f"{self.now}\\n")
        self.reply(request.id, "fail" if (HERE / "off.txt").exists() and OFF() else answer(self.nodes), None)

OFF = lambda: (HERE / "off.txt").read_text()

def main():
    Path(PLOT).write_text("a plot")
"""
SWEEP = """
name = "data"
seeds = 1
files = ["mydb/at_import"]
at = "500ms"
after = "500ms"
base = { workload = { rate = 2 }, final_reads = false }
variants = [{ label = "mine", policy = "mydb.policy:Mine" }]
grids = [{ nodes = [2, 3], durations = ["0s"] }]
"""
READ = ["mydb/at_import", "mydb/tables/2.json", "mydb/tables/3.json"]
WRITTEN = ["mydb/import.log", "mydb/requests.log", "plot.html"]
UNREAD = ["mydb/notes.txt", "mydb/unused.py", "other.json", *WRITTEN]
COMMAND = ("sweep", "sweep.toml", "--engine", "local", "--out", "out")


@pytest.fixture
def project(tmp_path):
    (tmp_path / "mydb/tables").mkdir(parents=True)
    for name in (*READ, *UNREAD, "mydb/__init__.py"):
        (tmp_path / name).write_text('"ok"')
    (tmp_path / "mydb/at_import").write_bytes(b"\xff\r\n")
    (tmp_path / "mydb/policy.py").write_text(POLICY)
    (tmp_path / "sweep.toml").write_text(SWEEP)
    track(tmp_path, ".")
    return tmp_path


def stored_files(project):
    sources = project / "out/sources"
    return sorted(it.relative_to(sources).as_posix() for it in sources.rglob("*") if it.is_file())


def test_only_the_files_that_the_trials_read_are_stored_and_count_as_code(project, run_in_folder):
    assert run_in_folder(project, *COMMAND)[0] == 0
    assert stored_files(project) == sorted([*READ, "mydb/__init__.py", "mydb/policy.py"])
    assert (project / "out/sources/mydb/at_import").read_bytes() == b"\xff\r\n"
    assert (project / "mydb/import.log").read_text() == '"ok"imported'
    for name in UNREAD:
        (project / name).write_text("changed")
    assert run_in_folder(project, *COMMAND)[0] == 0
    (project / "mydb/tables/3.json").write_text('"fail"')  # The cheapest trial does not read it.
    status, said = run_in_folder(project, "reproduce", "out")
    assert status == 1
    assert "mydb/tables/3.json: this code has changed" in said
    del sys.modules["mydb"], sys.modules["mydb.policy"]
    status, said = run_in_folder(project / "out/sources", "reproduce", "..")
    assert status == 0
    assert "changed" not in said
    del sys.modules["mydb"], sys.modules["mydb.policy"]
    assert "because mydb/tables/3.json has changed" in run_in_folder(project, *COMMAND)[1]


def test_a_new_data_file_runs_the_trials_again(project, run_in_folder):
    assert run_in_folder(project, *COMMAND)[0] == 0
    (project / "mydb/off.txt").write_text("")
    assert run_in_folder(project, *COMMAND)[0] == 0
    (project / "mydb/off.txt").write_text("off")
    status, said = run_in_folder(project, *COMMAND)
    assert status == 0
    assert "The new results differ" in said
    track(project, "mydb/off.txt")
    assert run_in_folder(project, *COMMAND, "--fresh")[0] == 0
    assert "mydb/off.txt" in stored_files(project)
    (project / "mydb/off.txt").unlink()
    assert "mydb/off.txt has changed" in run_in_folder(project, *COMMAND)[1]
    assert run_in_folder(project, *COMMAND, "--fresh")[0] == 0
    assert "mydb/off.txt" not in stored_files(project)


def test_results_that_were_stored_without_data_files_resume(project, run_in_folder):
    assert run_in_folder(project, *COMMAND)[0] == 0
    path = project / "out/manifest.json"
    manifest = json.loads(path.read_text())
    manifest["sources"] = {it: manifest["sources"][it] for it in manifest["sources"].keys() - READ}
    path.write_text(json.dumps(manifest))
    assert run_in_folder(project, *COMMAND, "--seeds", "2")[0] == 0
    assert json.loads(path.read_text())["sources"].keys() > set(READ)


def test_a_module_that_starts_its_sweep_while_it_loads_runs_it_once(project):
    start = """
import capray
scenario = {"workload": {"rate": 2}, "final_reads": False}
variants, grids = [capray.Variant(label="mine", policy="mydb.policy:Mine")], [capray.Grid(nodes=[2], durations=["0s"])]
sweep = capray.Sweep(name="data", variants=variants, grids=grids, base=scenario, seeds=1, after_us=500_000)
capray.run_sweep(sweep, "out", engine="local")
"""
    (project / "mydb/policy.py").write_text(POLICY + start)
    subprocess.run([sys.executable, "-c", "import mydb.policy"], cwd=project, check=True)
    assert len((project / "out/trials.jsonl").read_text().splitlines()) == 1
    assert "mydb/tables/2.json" in stored_files(project)


def test_a_module_that_a_function_of_the_script_imports_is_stored(tmp_path):
    script = """
import capray

def late(record):
    import helper
    return {"late": helper.VALUE}

grids = [capray.Grid(nodes=[2], durations=["0s"])]
sweep = capray.Sweep(name="late", variants=[capray.Variant(label="crdt", policy="crdt")], grids=grids, seeds=1, after_us=500_000)
for _ in range(2):
    capray.run_sweep(sweep, "out", engine="local", measures=[late])
"""
    (tmp_path / "script.py").write_text(script)
    (tmp_path / "helper.py").write_text("VALUE = 1")
    track(tmp_path, "helper.py")
    subprocess.run([sys.executable, "script.py"], cwd=tmp_path, check=True)
    assert stored_files(tmp_path) == ["capray_main.py", "helper.py"]
    (tmp_path / "helper.py").write_text("VALUE = 22")
    again = subprocess.run(
        [sys.executable, "script.py"], cwd=tmp_path, capture_output=True, check=False
    )
    assert b"because helper.py has changed" in again.stderr
