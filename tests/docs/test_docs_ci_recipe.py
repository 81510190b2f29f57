"""Follow the manual's recipe for reproducing results in CI, in an empty project."""

import shlex
import shutil
import subprocess
import sys

import pytest
import yaml
from generators.doc_pages import ROOT

SWEEP = """name = "mine"
seeds = 1
base = { workload = { rate = 2 } }
variants = [{ label = "etcd", policy = "etcd", settings = { election_timeout = "1s" } }]
grids = [{ nodes = [3], durations = ["3s"] }]
"""


def run(command, project):
    words = [sys.executable, "-m", *shlex.split(command)]
    return subprocess.run(words, cwd=project, capture_output=True, text=True, check=False)


@pytest.mark.slow
@pytest.mark.extended
def test_the_workflow_passes_until_a_setting_or_a_result_changes(tmp_path):
    section = (ROOT / "docs/researchers.md").read_text().split("## Reproducing results in CI")[1]
    workflow = yaml.safe_load(section.split("```yaml")[1].split("```")[0])
    steps = [step.get("run", "") for step in workflow["jobs"]["reproduce"]["steps"]]
    commands = [step for step in steps if step.startswith("capray ")]
    author = tmp_path / "author"
    author.mkdir()
    (author / "mine.toml").write_text(SWEEP)
    assert run(commands[0], author).returncode == 2
    first = run(commands[0].removesuffix(" --check"), author)
    assert first.returncode == 0, first.stderr

    def passes(name, file="mine.toml", old="", new=""):
        clone = tmp_path / name
        (clone / "results/mine").mkdir(parents=True)
        for path in ("mine.toml", "results/mine/manifest.json", "results/mine/trials.jsonl"):
            shutil.copy(author / path, clone / path)
        text = (clone / file).read_text()
        assert old in text
        (clone / file).write_text(text.replace(old, new))
        return all(run(command, clone).returncode == 0 for command in commands)

    assert passes("unchanged")
    assert not passes("setting", old='"1s"', new='"2s"')
    assert not passes("result", "results/mine/trials.jsonl", '"valid"', '"invalid"')
