"""Give experiments/validation/differential.py one stored real trial to judge, so that it needs no server."""

import json
import shutil
from pathlib import Path

DRAW = Path(__file__).parents[3] / "results/real/accuracy-2"


def copy_first_schedule(folder: Path) -> None:
    """Write a results directory that has only the first schedule of a stored draw."""
    from capray.sweep.results import Results

    results = Results(DRAW)
    manifest = json.loads((DRAW / "manifest.json").read_text(encoding="utf-8"))
    del manifest["spec"]["variants"][1:]
    manifest["trials"] = 1
    [row] = [it for it in results.rows() if it["label"] == manifest["spec"]["variants"][0]["label"]]
    record = f"records/{row['record']}.json.xz"
    (folder / "records").mkdir(parents=True)
    shutil.copy(DRAW / record, folder / record)
    (folder / "manifest.json").write_text(json.dumps(manifest), encoding="utf-8")
    (folder / "trials.jsonl").write_text(json.dumps(row) + "\n", encoding="utf-8")


def simulate_locally() -> None:
    """Make the script simulate two seeds in this process, which overwrites their rows."""
    from capray.addons.validation.differential import accuracy, judge
    from capray.commands import differential
    from capray.ray_actors.engines.engine import Engine, EngineConfig

    accuracy.has_intact_seal = lambda _: True  # Otherwise the headline would show no value.
    judge.SIMULATED_SEEDS = 2
    differential.Engine = lambda *_: Engine(EngineConfig(engine="local"))
