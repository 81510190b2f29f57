"""A story that version 0.14.0 stored in a manifest still appears in its report."""

import json
from pathlib import Path

import pytest
from support.command_line import run_cli

STORY = """
policy = "redis"
nodes = 3
steps = ["1s write x = 1 at A", "2s partition A|B,C", "3s write x = 2 at A", "50s heal"]
"""


@pytest.mark.extended
def test_a_stored_story_may_have_a_time_without_a_unit(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("story.toml").write_text(STORY + 'workload = { deadline = "500ms" }')
    run = ("run", "story.toml", "--engine", "local", "--out", "out")
    assert run_cli(monkeypatch, capsys, *run)[0] == 0
    file = Path("out/manifest.json")
    manifest = json.loads(file.read_text())
    del manifest["defaults_revision"]
    manifest["told"]["story"]["workload"]["deadline"] = 500_000
    file.write_text(json.dumps(manifest))
    Path("out/report.html").unlink()
    assert run_cli(monkeypatch, capsys, "report", "out")[0] == 0
    assert Path("out/report.html").is_file()
