"""How a command ends: the status is the answer's, whoever reads it."""

import gc
import json
import os
import subprocess
import sys

import pytest
from support.command_line import run_cli
from typer.main import get_command

from capray.commands.cli import app, main
from capray.common.install_advice import command_to_install

CAPRAY = [sys.executable, "-m", "capray"]
WRITE = {"process": 0, "f": "write", "key": "x", "value": 1, "invoke": 1, "complete": 2}
READ = {"process": 1, "f": "read", "key": "x", "result": 3, "invoke": 3, "complete": 4}


def unread(*words: str) -> tuple[int, str]:
    """The status of a command whose reader has gone before it says anything."""
    reading, writing = os.pipe()
    os.close(reading)
    try:
        done = subprocess.run(
            [*CAPRAY, *words], stdout=writing, stderr=subprocess.PIPE, text=True, check=False
        )
    finally:
        os.close(writing)
    return done.returncode, done.stderr


@pytest.mark.extended
@pytest.mark.slow
def test_closed_output_pipe_does_not_change_the_exit_code(tmp_path):
    history = tmp_path / "h.jsonl"
    rows = [{"value": None, "result": None, "type": "ok", **one} for one in (WRITE, READ)]
    history.write_text("".join(json.dumps(row) + "\n" for row in rows))
    assert unread("policies")[0] == 0
    status, said = unread("check", str(history))
    assert status == 1 and "Traceback" not in said and "Broken pipe" not in said


@pytest.mark.extended
@pytest.mark.slow
def test_a_closed_pipe_does_not_hide_a_failed_expectation(tmp_path):
    story = tmp_path / "story.toml"
    story.write_text(
        'story = "One write"\npolicy = "abd"\nnames = ["A", "B", "C"]\n'
        'steps = """\n1s write x = 1 at A\n2s read x at B, expect 2\n"""\n'
    )
    assert unread("run", str(story), "--engine", "local")[0] == 1


def test_capray_without_arguments_lists_examples_and_all_commands(monkeypatch, capsys):
    status, said, complaint = run_cli(monkeypatch, capsys)
    assert status == 0 and complaint == "" and max(map(len, said.splitlines())) <= 80
    _, examples, commands, _ = said.split("\n\n")
    assert [line.count("capray ") for line in examples.splitlines()] == [1, 1, 1]
    listed = [name for line in commands.splitlines() for name in line[30:].split(", ")]
    assert sorted(listed) == sorted(get_command(app).commands)


@pytest.mark.extended
def test_missing_optional_dependency_names_the_extra_to_install(monkeypatch, capsys):
    monkeypatch.setitem(sys.modules, "simpy", None)
    monkeypatch.setattr(sys, "argv", ["capray", "bench", "--only", "local"])
    with pytest.raises(SystemExit, match="2"):
        main()
    said = f"simpy is missing. Install the extra `bench` with: {command_to_install('simpy>=4.1')}\n"
    assert capsys.readouterr().err.endswith(f"capray: {said}")


@pytest.mark.parametrize("command", ["run abd --nodes 3 --rate 1", "run --nodes 0"])
def test_main_restores_the_settings_of_the_garbage_collector(monkeypatch, capsys, command):
    original = gc.get_threshold()
    gc.set_threshold(54_321, 7, 9)
    try:
        run_cli(monkeypatch, capsys, *command.split())
        assert gc.get_threshold() == (54_321, 7, 9)
    finally:
        gc.set_threshold(*original)
