"""capray knows the nine-database sweep, but no other sweep executes a script in experiments/."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from capray import InputError, Sweep
from capray.addons.partition_sweep import VARIANTS
from capray.commands.experiment import parse_request
from capray.commands.support.sweeps.nine_database_names import (
    NAMED_AFTER_PARTITION,
    NAMES,
)

ROOT = Path(__file__).parents[3]
FILE = """
variants = [{ label = "etcd", name = "etcd", policy = "etcd" }]
grids = [{ nodes = [3], durations = ["1s"] }]
after = "1s"
"""


def test_the_tables_agree_with_the_script():
    assert {it.label: it.name for it in VARIANTS} == NAMES
    settings = [(it.policy, it.settings) for it in VARIANTS]
    twins = {it.label for it in VARIANTS if settings.count((it.policy, it.settings)) > 1}
    assert twins == set(NAMED_AFTER_PARTITION)


@pytest.mark.parametrize(
    ("words", "layout"),
    [("--scale ci", "grouped"), ("--seeds 2", "grouped"), ("--nodes 3", ""), ("--keys 2", "")],
)
def test_the_layout_holds_unless_an_option_asks_for_other_trials(words, layout):
    assert parse_request("partition_sweep", words.split())[1].layout == layout


def test_an_unknown_layout_is_refused():
    with pytest.raises(InputError, match="layout: 'tidy' is not accepted; it takes grouped"):
        Sweep(variants=["etcd"], layout="tidy").validate()


@pytest.mark.extended
@pytest.mark.parametrize(
    "words",
    [
        "experiments/mine.py --policy cp --nodes 3 --durations 1s --set voters=3",
        "-m capray sweep mine.toml --grid keys=1,2",
    ],
)
def test_a_users_sweep_runs_while_every_other_script_is_broken(tmp_path, words):
    (tmp_path / "capray").symlink_to(ROOT / "capray")
    (tmp_path / "experiments").mkdir()
    for script in (ROOT / "experiments").glob("*.py"):
        (tmp_path / "experiments" / script.name).write_text("open('executed', 'w'); raise OSError")
    shutil.copy(ROOT / "experiments/cap_tradeoff.py", tmp_path / "experiments/mine.py")
    (tmp_path / "mine.toml").write_text(FILE)
    command = [sys.executable, *words.split(), "--seeds=1", "--engine=local", "--out=out"]
    subprocess.run(
        command, cwd=tmp_path, env=os.environ | {"PYTHONPATH": str(tmp_path)}, check=True
    )
    assert (tmp_path / "out/report.html").exists()
    assert (tmp_path / "out/plot.html").exists()
    assert not (tmp_path / "executed").exists()
