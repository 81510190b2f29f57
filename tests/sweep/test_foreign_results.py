"""Opening another person's results directory runs none of its code."""

import os
import shutil
import subprocess
import sys

import pytest

CODE = """
import capray
from capray.policies.clients.balancer import Balancer
from capray.policies.abd.replica import Abd
from capray.scenario.fault_kinds import FaultKind

print("THEIR CODE RAN")


class Store(Abd):
    class Settings(Abd.Settings, frozen=True):
        patience_us: int = 1000


class Plain(Abd):
    pass


class Library(Balancer):
    pass


class Storm(FaultKind, frozen=True):
    def begin(self, world):
        world.slow(2, service_us=1000)


def count(record):
    return {"operations_seen": len(record.history)}


def sweep(policies=("abd",), over={}, base={}, **more):
    return capray.Sweep(
        name="theirs", seeds=1, at_us=500_000, after_us=500_000,
        base={"workload": {"rate": 10.0}, **base},
        variants=[capray.Variant(label=f"v{n}", policy=it) for n, it in enumerate(policies)],
        grids=[capray.Grid(nodes=(3,), durations=("1s", "2s"), over=over)], **more,
    )


STUDY = capray.Study(question="Why?", sweep=lambda _: sweep(), answers=lambda *_: [])
"""
SWEEPS = {
    "axis": "['mine:Store', 'mine:Plain', 'abd'], {'patience': ['1s', '2s']}",
    "policy": "['mine:Store']",
    "fault": "base={'faults': [{'kind': 'mine:Storm', 'at': '100ms', 'for': '100ms'}]}",
    "library": "base={'clients': [{'library': 'mine:Library'}]}",
    "metric": "measures=('mine:count',)",
    "study": "study='mine:STUDY'",
}
READ_IN_PYTHON = """
import capray
results = capray.Results("theirs")
assert results._repr_html_()
assert len(results.frame()) == len(results.rows())
assert not capray.compare_results("theirs", "theirs").differs
capray.plot_curves(results).save("curves.svg")
capray.save_figures(results)
"""
INSTALLED_COMMAND = (
    "-P",
    "-m",
    "capray",
)  # Like `capray`, this starts without the folder on the path.


def run(folder, *arguments, code=0, **variables):
    done = subprocess.run(
        [sys.executable, *arguments],
        cwd=folder,
        env=os.environ | variables,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == code, done.stderr
    return " ".join((done.stdout + done.stderr).split())


def receive_results(tmp_path, kind, module):
    """Return a folder with the results `theirs`, whose files call the author's code `module`."""
    (tmp_path / "mine.py").write_text(CODE)
    out = tmp_path / "reader" / "theirs"
    if kind == "trial":
        options = (
            "--policy",
            "mine:Store",
            "--nodes",
            "3",
            "--partition",
            "majority",
            "--for",
            "1s",
        )
        run(tmp_path, *INSTALLED_COMMAND, "run", *options, "--out", out)
    else:
        call = f"capray.run_sweep(mine.sweep({SWEEPS[kind]}), {str(out)!r}, engine='local')"
        run(tmp_path, "-c", f"import capray, mine; {call}")
    for file in (out / "manifest.json", out / "trials.jsonl"):
        file.write_text(file.read_text().replace('"mine:', f'"{module}:'))
    assert (out / "sources" / "mine.py").exists()
    return out.parent


@pytest.mark.extended
@pytest.mark.parametrize("kind", [*SWEEPS, "trial"])
def test_a_name_in_the_manifest_cannot_import_the_stored_code(tmp_path, kind):
    reader = receive_results(tmp_path, kind, "theirs.sources.mine")
    output = run(reader, *INSTALLED_COMMAND, "report", "theirs")
    if kind != "metric":  # The rows already have the metric's values.
        assert "omit" in output
        assert "lies in the results directory" in output
    output += run(reader, *INSTALLED_COMMAND, "compare", "theirs", "theirs", "--out", "both")
    if kind != "trial":
        output += run(reader, "-c", READ_IN_PYTHON)
    output += run(reader, *INSTALLED_COMMAND, "reproduce", "theirs", code=2, PYTHONPATH=".")
    assert "THEIR CODE RAN" not in output


@pytest.mark.extended
def test_stored_code_runs_only_from_pythonpath_or_inside_sources(tmp_path):
    reader = receive_results(tmp_path, "policy", "mine")
    theirs = reader / "theirs"
    for name in ("mine.py", "kaleido.py", "typer.py", "__init__.py"):
        (theirs / name).write_text("print('THEIR CODE RAN')")
    shutil.copytree(theirs, reader / "kaleido")
    output = run(theirs, "-m", "capray", "report", ".", "--figures", "svg")
    output += run(theirs, "-c", "import capray; capray.write_report('.')")
    output += run(reader, *INSTALLED_COMMAND, "report", "kaleido", "--figures", "svg")
    assert output.count("omits a timeline") == 3
    assert "THEIR CODE RAN" not in output

    reproduce = (*INSTALLED_COMMAND, "reproduce", theirs)
    assert "reproduced exactly" in run(reader, *reproduce, PYTHONPATH="theirs/sources")
    assert "reproduced exactly" in run(theirs / "sources", *reproduce)
