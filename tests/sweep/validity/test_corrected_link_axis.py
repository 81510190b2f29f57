"""A sweep whose axis `loss` once replaced the whole link still opens, and names the correction."""

import json
from pathlib import Path

from capray import Grid, Results, Sweep, Variant, compare_results, run_sweep
from capray.commands.reproduce import reproduce_directory
from capray.scenario.links import Link
from capray.sweep.specification import axes
from capray.sweep.validity.model_corrections import LINK_AXIS_CORRECTION
from capray.sweep.validity.pending_corrections import find_pending_corrections

SWEEP = Sweep(
    name="mine",
    variants=[Variant(label="abd", policy="abd")],
    grids=[Grid(nodes=[3], durations=["100ms"], over={"loss": [0]})],
    base={"workload": {"rate": 30}},
    at="100ms",
    after="100ms",
    seeds=1,
)
RULE = "keeps the link's other values"


def test_every_command_names_the_correction_and_the_sweep_stores_it(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("CAPRAY_TRIAL_CACHE", str(tmp_path / "cache"))
    with monkeypatch.context() as patch:
        patch.setattr(axes, "link_preset", lambda _: Link())
        run_sweep(SWEEP, "old", engine="local")
    path = Path("old/manifest.json")
    earlier = {"version": "0.10.0", "models_revision": LINK_AXIS_CORRECTION.revision - 1}
    path.write_text(json.dumps(json.loads(path.read_text()) | earlier))
    old, new = Results("old"), run_sweep(SWEEP, "new", engine="local")
    assert old.rows() != new.rows()
    [pending] = find_pending_corrections(old.rows(), old.manifest())
    assert RULE in pending.rule
    assert RULE in " ".join(compare_results("old", "new", ["latency_p50_us"]).overview)
    assert reproduce_directory(Path("old"), "local", None, False) == 1
    assert RULE in " ".join(capsys.readouterr().out.split())
    assert run_sweep(SWEEP, "old", engine="local").rows() == new.rows()
    assert RULE in " ".join(capsys.readouterr().err.split())
