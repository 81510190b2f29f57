"""`--scale` applies only to the built-in sweep, and says so if a sweep file is given."""

from support.command_line import run_cli

SWEEP = """
[[variants]]
label = "register"
policy = "abd"
[[grids]]
nodes = [3]
durations = ["0s"]
"""


def test_scale_with_a_sweep_file_gets_a_note(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr("capray.commands.execute_sweep.sweep_and_report", lambda *_: 0)
    (file := tmp_path / "own.toml").write_text(SWEEP)
    status, _, notes = run_cli(monkeypatch, capsys, "sweep", file, "--scale", "full")
    assert status == 0 and "--scale full has no effect" in notes
