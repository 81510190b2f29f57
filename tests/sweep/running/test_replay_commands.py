"""Replay commands run as they are, even for a policy in a script without a guard for `__main__`."""

import json
import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.command_line import run_cli

import capray
from capray.replica import Replica, validation
from capray.sweep.running.trial_replay import _quote, format_inline_toml, replay_command

SCRIPT = """
import capray
from beside import Broken
from capray.replica import Replica

class Forgets(Replica):
    def on_request(self, request):
        self.reply(request.id, "ok")

print("the script runs")
capray.search(Forgets, "linearizable", schedules=3, nodes=1, out="found")
variants = [capray.Variant(label=it.__name__, policy=it) for it in (Forgets, Broken)]
grid = capray.Grid(nodes=[2], durations=["1s"])
sweep = capray.Sweep(name="own", variants=variants, grids=[grid], seeds=1, at="1s", after="1s")
capray.run_sweep(sweep, "ann's $out", "local")
"""
BESIDE = """
from capray.replica import Replica

class Broken(Replica):
    def on_request(self, request):
        raise KeyError("planted")
"""
VALUES = st.recursive(
    st.text() | st.text("a\\$`!'\" ") | st.integers() | st.booleans() | st.floats(allow_nan=False),
    lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner),
    max_leaves=5,
)


@settings(derandomize=True, max_examples=60, deadline=None)
@given(VALUES)
def test_any_value_survives_the_shell_and_toml(value):
    argument = _quote(format_inline_toml(value))
    assert "\n" not in argument
    received = subprocess.check_output(["sh", "-c", f"printf %s {argument}"]).decode()
    assert tomllib.loads(f"value = {received}") == {"value": value}


@pytest.mark.parametrize(
    "text", ["", "{}", "3", "nodes=3", "{nodes=3}\nseed=1", "[" * 2000], ids=len
)
def test_anything_but_one_table_is_refused(monkeypatch, capsys, text):
    status, _, error = run_cli(monkeypatch, capsys, "run", "--toml", text)
    assert status == 2
    assert "it takes an inline TOML table" in error


@pytest.mark.extended
def test_the_commands_replay_a_scripts_trials_without_running_the_script(tmp_path, monkeypatch):
    def run(command, shell="sh"):
        done = subprocess.run([shell, "-c", command], capture_output=True, text=True, check=False)
        return done.stdout + done.stderr

    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    Path("study").mkdir()
    Path("study/script.py").write_text(SCRIPT)
    Path("study/beside.py").write_text(BESIDE)
    assert "the script runs" in run("python study/script.py")
    results = capray.Results("ann's $out")
    [row] = results.rows()
    command = replay_command(results.manifest(), row)
    assert json.loads(run(f"{command} --json"))["digest"] == row["record"]
    failure = json.loads((results.path / "failures.jsonl").read_text())
    assert "KeyError: 'planted'" in run(failure["replay"])
    [story] = Path("found").glob("*.toml")
    assert "not linearizable" in run(f"capray run {story}")
    if shutil.which("pwsh"):
        with monkeypatch.context() as windows:
            windows.setattr(sys, "platform", "win32")
            command = replay_command(results.manifest(), row)
        assert row["record"] in run(command.replace(" run ", " run --json "), "pwsh")


def test_a_scripts_class_is_validated_once_for_each_definition(monkeypatch):
    validated = []
    monkeypatch.setattr(validation, "find_policy_problem", validated.append)
    classes = [type("Mine", (Replica,), {"__module__": "__main__"}) for _ in range(2)]
    for policy in classes:
        monkeypatch.setattr(sys.modules["__main__"], "Mine", policy, raising=False)
        for nodes in (1, 2):
            capray.simulate({"policy": policy, "nodes": nodes, "duration": "10ms"})
    assert validated == classes
