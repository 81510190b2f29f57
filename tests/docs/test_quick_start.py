"""The README's main command runs on Ray actors, and gives trials of the README's figures."""

import shlex
import subprocess
import sys

import pytest
from generators.doc_pages import ROOT, code_blocks
from generators.stored_real_trials import QUICK_START

from capray import Results

pytestmark = [pytest.mark.ray, pytest.mark.extended, pytest.mark.timeout(900)]
ADVICE = "run: python docs/generate.py sweeps readme"


@pytest.fixture(scope="module")
def results(tmp_path_factory):
    """Run the README's main command in an empty folder, without the installation before it."""
    folder = tmp_path_factory.mktemp("quick-start")
    command = code_blocks(ROOT / "README.md")[0].text.split("&&")[-1]
    _, script, *arguments = shlex.split(command.replace("\\\n", ""))
    subprocess.run([sys.executable, ROOT / script, *arguments], cwd=folder, check=True)
    [manifest] = folder.glob("results/*/manifest.json")
    return Results(manifest.parent)


def test_every_trial_has_one_actor_for_each_node(results):
    manifest = results.manifest()
    assert manifest["ran_on"] == {"actors": 54, "tasks": 0, "local": 0}
    assert manifest["nodes_per_actor"] == {"3": 1, "21": 1}


def test_the_trials_are_the_first_seeds_of_those_in_the_figures(results):
    seeds = results.manifest()["spec"]["seeds"]
    stored = {row["key"]: row for row in Results(QUICK_START).rows() if row["seed"] < seeds}
    rows = {row["key"]: row for row in results.rows()}
    assert rows == stored, ADVICE
