"""The installed package works on Windows, and gives the same results as on Linux.

`.ci/run windows` runs these tests. They run on Linux, and start each command under Wine, from the
folder that CAPRAY_WINDOWS names (see `.ci/emulated_python`). That installation has no Ray.
"""

import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from generators.doc_pages import ROOT

import capray

WINDOWS = os.environ.get("CAPRAY_WINDOWS", "")
pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not WINDOWS, reason="needs Wine: .ci/run windows"),
]
# Every command takes seconds to start, because Wine opens files slowly.
long_form = pytest.mark.skipif(not os.environ.get("CAPRAY_FULL"), reason="needs CAPRAY_FULL=1")
SWEEP = "sweep --policy abd --durations 1s,2s --nodes 3 --engine local --out out"
# This program runs capray with its own arguments, while it holds a file or a lock.
HOLDER = """
import subprocess, sys, filelock
with {}:
    sys.exit(subprocess.call([sys.executable, "-m", "capray", *sys.argv[1:]]))
"""
INTERRUPTER = """
import signal
from capray.commands.cli import main
from capray.sweep.results_writer import ResultsWriter

def append_and_interrupt(self, row, append=ResultsWriter.append):
    append(self, row)
    signal.raise_signal(signal.SIGINT)

ResultsWriter.append = append_and_interrupt
main()
"""


@pytest.fixture(autouse=True)
def folder_with_space_and_accent(tmp_path, monkeypatch):
    (tmp_path / "my résults").mkdir()
    monkeypatch.chdir(tmp_path / "my résults")


def run(command, status, **variables):
    environment = os.environ | variables
    done = subprocess.run(
        command, env=environment, capture_output=True, encoding="cp1252", check=False
    )
    assert done.returncode == status, done.stdout + done.stderr
    assert "Traceback" not in done.stdout
    return done.stdout


def on_windows(command, status=0):
    """Run a command that begins with `capray` or `python`, and return both of its streams."""
    program, *words = shlex.split(command)
    return run([Path(WINDOWS, program), *words], status)


def on_linux(arguments):
    command = [sys.executable, "-m", "capray", *shlex.split(arguments)]
    return run(command, 0, PYTHONIOENCODING="cp1252")  # Windows writes this encoding into a pipe.


def while_holding(held, arguments):
    Path("holder.py").write_text(HOLDER.format(held))
    return on_windows(f"python holder.py {arguments}", status=2)


def digest(directory):
    return capray.Results(directory).manifest()["digest"]


def read_files(directory):
    files = (path for path in Path(directory).rglob("*") if path.is_file())
    return {path: path.read_bytes() for path in files if path.name != ".lock"}


def test_the_main_experiment_gives_the_stored_digest_and_a_report():
    assert r"Report: out\report.html" in on_windows(
        "capray sweep --scale ci --engine local --out out"
    )
    assert digest("out") == digest(ROOT / "results/ci-partition-sweep")
    assert b"\r" not in Path("out/trials.jsonl").read_bytes()
    assert "<svg" in Path("out/report.html").read_text()


def test_a_script_gives_the_stored_results():
    shutil.copy(ROOT / "experiments/textbook.py", ".")
    shutil.copytree(ROOT / "results/ci-textbook", "stored")
    script = "python textbook.py --scale ci --engine local"
    assert digest("stored") in on_windows(f"{script} --out mine")
    assert digest("stored") in on_windows(f"{script} --out stored --check")
    on_windows("capray compare stored mine --out both")


def test_results_from_linux_are_reproduced():
    shutil.copytree(ROOT / "results/ci-two-nodes", "stored")
    assert digest("stored") in on_windows("capray reproduce stored --engine local")


@pytest.mark.parametrize(
    "arguments",
    [
        "run redis --partition leader-minority --for 60s",
        pytest.param("run --config patroni.yml --fault isolate-leader=5s", marks=long_form),
        pytest.param(
            "run own_policy.py:PrimaryCopy --nodes 3 --fault isolate-leader=2s --seeds 3",
            marks=long_form,
        ),
        pytest.param("search --policy abd --schedules 20", marks=long_form),
        "why redis --nodes 3 --rate 1 --set down_after=2s --partition isolate-leader --for 6s",
        "play --page play.html",
    ],
    ids=["run", "config", "own-policy", "search", "why", "play"],
)
def test_a_command_prints_the_same_answer_as_on_linux(arguments):
    shutil.copy(ROOT / "tests/docs/own_policy.py", ".")
    shutil.copy(ROOT / "docs/samples/patroni.yml", ".")
    expected = on_linux(arguments)
    assert expected
    assert expected in on_windows(f"capray {arguments}")


@pytest.mark.parametrize("arguments", ["bench", "servers", "run etcd --engine real"])
def test_a_command_that_needs_linux_refuses_in_one_line(arguments):
    (line,) = on_windows(f"capray {arguments}", status=2).splitlines()
    assert "WSL" in line


@long_form
def test_an_error_shows_a_path_as_it_was_typed():
    assert r"'C:\no\such.toml'" in on_windows(r"capray run 'C:\no\such.toml'", status=2)


@long_form
def test_wildcards_are_expanded():
    on_linux("run etcd --nodes 3 --for 1s --partition majority --history first.jsonl")
    shutil.copy("first.jsonl", "second.jsonl")
    assert on_windows("capray check *.jsonl").count(".jsonl: valid") == 2


@long_form
def test_an_interrupted_sweep_resumes():
    Path("interrupter.py").write_text(INTERRUPTER)
    assert "To resume" in on_windows(f"python interrupter.py {SWEEP} --seeds 1", status=130)
    assert "earlier run: 1 of 2" in on_windows(f"capray {SWEEP} --seeds 1")
    on_linux(f"{SWEEP} --seeds 1 --check")


def test_a_second_writer_is_refused():
    Path("out").mkdir()
    assert "no other capray process" in while_holding("filelock.FileLock('out/.lock')", SWEEP)
    assert not read_files("out")


@long_form
def test_a_rejected_directory_stays_unchanged():
    Path("out").mkdir()
    Path("out/notes.txt").touch()
    on_windows(f"capray {SWEEP}", status=2)
    assert os.listdir("out") == ["notes.txt"]


def test_a_table_that_another_program_has_open_loses_nothing():
    on_linux(f"{SWEEP} --seeds 1")
    before = read_files("out")
    spreadsheet = "open('out/table.csv')"
    assert r"'out\table.csv'" in while_holding(spreadsheet, f"{SWEEP} --seeds 1 --fresh")
    assert read_files("out") == before
    assert r"'out\table.csv'" in while_holding(spreadsheet, f"{SWEEP} --seeds 2")
    assert len(capray.Results("out").rows()) == 4
