"""`capray compare` shows a study's own columns, and invents no facts about the standard ones."""

import pytest
from support.command_line import run_cli

STUDY = """
import capray

def build_sweep(options):
    fault = {"shape": "majority", "at": "1s", "for": "2s"}
    base = {"faults": [fault], "workload": {"rate": RATE}}
    variant = capray.Variant(label="mine", policy="abd", shape="none", base=base)
    grid = capray.Grid(nodes=[3], durations=["4s"])
    return capray.Sweep(name="mine", variants=[variant], grids=[grid], at="0s", after="0s")

def row_of(scenario, record):
    return {"record": record.digest(), "sent_n": len(record.history)}

STUDY = capray.Study("How many?", build_sweep, row_of=row_of, titles={"sent_n": "Requests sent"})
"""


@pytest.mark.extended
def test_a_study_is_compared_under_its_own_titles(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("COLUMNS", "200")
    for name, rate in (("slow_study", "2"), ("fast_study", "9")):
        script = tmp_path / f"{name}.py"
        script.write_text(STUDY.replace("RATE", rate), encoding="utf-8")
        words = "experiment", f"./{name}.py", "--engine", "local", "--seeds", "1", "--out", name
        assert run_cli(monkeypatch, capsys, *words)[0] == 0
        script.unlink()  # The comparison must not need the study's code.
    _, text, _ = run_cli(
        monkeypatch, capsys, "compare", "slow_study", "fast_study", "--figure", "f.svg"
    )
    for output in (text, (tmp_path / "f.svg").read_text(encoding="utf-8")):
        assert "Requests sent" in output
        assert "partitioned" in output
        assert "no partition" not in output
        assert "writes were lost" not in output
