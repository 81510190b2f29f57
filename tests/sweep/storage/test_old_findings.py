"""The findings that `capray why` stored up to version 0.14.0 still appear in a report."""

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
def test_a_report_reads_the_stored_name_of_a_failure(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("story.toml").write_text(STORY)
    assert run_cli(monkeypatch, capsys, "why", "story.toml", "--out", "out")[0] == 0
    file = Path("out/why.json")
    file.write_text(json.dumps(json.loads(file.read_text()) | {"end": "lost"}))
    Path("out/report.html").unlink()
    assert run_cli(monkeypatch, capsys, "report", "out")[0] == 0
    assert "percentage that lost writes" in Path("out/report.html").read_text()
