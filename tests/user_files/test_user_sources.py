"""What a script or a notebook defined itself travels with its results, and nothing that it did."""

import os
import subprocess
import sys
from types import ModuleType

import pytest
from support.git_project import track

from capray.user_files.user_sources import extract_definitions_from_main_script

SCRIPT = '''
"""Mine."""
from __future__ import annotations
import capray
from capray.replica import *
from capray.scenario.fault_kinds import FaultKind
from rules import ANSWER

unused = open("notes.txt").read()
LIMIT = 2
LIMIT += 1

def least(times):
    return min(times, default=later())

class Mine(Replica):
    name = "mine"

    def on_request(self, request):
        for unused in range(LIMIT):
            pass
        self.reply(request.id, ANSWER, None)

class Slow(FaultKind):
    service_us: int = 1000

    def begin(self, world):
        world.slow(0, service_us=self.service_us)

def waits(record):
    return {"least_us": least([op.complete - op.invoke for op in record.history if op.complete])}

def later():
    return 0

sweep = capray.Sweep(
    name="mine",
    variants=(capray.Variant(label="mine", policy="__main__:Mine"),),
    grids=(capray.Grid(nodes=(2,), durations=("0s",)),),
    seeds=1,
    after_us=1_000_000,
    base={"faults": [{"kind": "__main__:Slow", "at": "1s", "for": "1s"}]},
)
results = capray.run_sweep(sweep, "out", engine="local", measures=[waits])
digest, rows = results.digest(), results.rows()
'''


def python(folder, *words, path=()):
    """A command's standard output, run where the script stands."""
    env = {**os.environ, "PYTHONPATH": os.pathsep.join([*path, os.environ.get("PYTHONPATH", "")])}
    return subprocess.run(
        [sys.executable, *words], cwd=folder, env=env, check=False, capture_output=True, text=True
    )


@pytest.mark.extended
def test_results_of_code_defined_in_a_script_can_be_reproduced_elsewhere(tmp_path):
    mine, colleague = tmp_path / "mine", tmp_path / "colleague"
    mine.mkdir()
    (mine / "rules.py").write_text('ANSWER = "ok"\n')
    track(mine, "rules.py")
    (mine / "notes.txt").write_text("")
    (mine / "mine.py").write_text(SCRIPT)
    done = python(mine, "mine.py")
    assert done.returncode == 0, done.stderr
    (mine / "mine.py").write_text(SCRIPT.replace("return 0", "return 1"))
    again = python(mine, "mine.py")
    assert "the code defined in this script has changed" in again.stderr
    (mine / "out").rename(colleague)
    assert (colleague / "sources" / "rules.py").exists()
    again = ("-m", "capray", "reproduce", "colleague", "--engine", "local")
    done = python(tmp_path, *again, path=["colleague/sources"])
    assert "equal" in done.stdout and "not as it was" not in done.stderr, done.stderr


def test_only_a_notebooks_latest_definitions_are_saved_without_its_side_effects(monkeypatch):
    cells = ["LIMIT = 1", "def later(): return 1", "class Mine(:", SCRIPT]
    notebook = ModuleType("__main__")
    notebook.In = cells
    monkeypatch.setitem(sys.modules, "__main__", notebook)
    kept = extract_definitions_from_main_script(["Mine", "waits"])["capray_main.py"]
    assert kept.startswith("from __future__ import annotations\n\n")
    names = ("LIMIT = 2", "LIMIT += 1", "def later():\n    return 0", "class Mine", "def waits")
    assert all(name in kept for name in names)
    assert not any(name in kept for name in ("return 1", "class Slow", "notes.txt", "run_sweep"))
    assert extract_definitions_from_main_script([]) == {}
