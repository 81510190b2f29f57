"""What `--check` says about a script's stored answer."""

import json
import sys
from pathlib import Path

import pytest

import capray
from capray.commands.support.scripts import answer_check

STORED = Path("results/mine/script-answer.json")


def build_sweep(_: bool) -> capray.Sweep:
    return capray.Sweep(
        name="mine",
        variants=[capray.Variant(label="crdt", policy="crdt")],
        grids=[capray.Grid(nodes=[3], durations=["1s"])],
        seeds=1,
        at="1s",
        after="1s",
    )


@pytest.fixture
def run(monkeypatch, tmp_path, capsys):
    """Return a function that runs the script, and returns its exit code and all that it printed."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "excepthook", sys.excepthook)

    def run_script(*words: str, text: str = "It took 2 s.", cell: str = "2 s") -> tuple[int, str]:
        monkeypatch.setattr(sys, "argv", ["mine.py", "--engine", "local", *words])
        code = 0
        try:
            capray.run_sweep_script(
                build_sweep, "", answer=lambda _: text, table=lambda _: [["Time"], [cell]]
            )
        except SystemExit as stop:
            code = stop.code
        printed = capsys.readouterr()
        return code, printed.out + printed.err

    return run_script


def test_the_first_check_says_how_to_create_the_results(run) -> None:
    code, said = run("--check")
    assert code == 2
    assert "run the same command once without --check" in " ".join(said.split())
    assert not Path("results").exists()


@pytest.mark.extended
def test_another_answer_fails_only_under_the_version_that_stored_it(run, monkeypatch) -> None:
    run()
    before = STORED.read_bytes()
    code, said = run("--check")
    assert code == 0
    assert "answer" not in said

    code, said = run("--check", text="It took 4 s.")
    assert code == 1
    assert "DIFFERS" in said
    assert "  stored: It took 2 s.\n  now:    It took 4 s.\n" in said
    code, said = run("--check", "--json", cell="4 s")
    report = json.loads(said.splitlines()[0])
    assert (code, report["equal"]) == (1, False)
    assert "now:    4 s" in report["answer_change"]

    monkeypatch.setattr(answer_check, "VERSION", "99.0.0")
    code, said = run("--check", text="It took 4 s.")
    assert code == 0
    assert "now:    It took 4 s." in said
    assert STORED.read_bytes() == before

    STORED.unlink()
    code, said = run("--check")
    assert code == 0
    assert "answer was not checked" in said
