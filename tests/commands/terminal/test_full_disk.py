"""A full disk behind standard output is reported in one line."""

import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
STORED = ROOT / "results/ci-partition-sweep"


@pytest.mark.repeats
@pytest.mark.skipif(not Path("/dev/full").exists(), reason="only Linux has a device that is full")
@pytest.mark.parametrize(
    "words",
    [
        ["-m", "capray", "--version"],
        ["-u", "-m", "capray", "--version"],
        ["-m", "capray", "sweep", "--help"],
        ["-m", "capray", "compare", STORED, STORED, "--json"],
        [ROOT / "experiments/cap_tradeoff.py", "--help"],
    ],
    ids=["short", "unbuffered", "help", "long", "script"],
)
def test_a_full_disk_gives_one_line_and_exit_code_2(words):
    with open("/dev/full", "wb") as full:
        done = subprocess.run(
            [sys.executable, *words], stdout=full, stderr=subprocess.PIPE, text=True, check=False
        )
    [line] = done.stderr.splitlines()
    assert "cannot be written (No space left on device)" in line
    assert done.returncode == 2
