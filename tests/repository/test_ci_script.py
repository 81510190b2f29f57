"""`.ci/run` reports every failed step, and the parts of its long tests omit nothing."""

import re
import shutil
import subprocess
import sys

import pytest
import yaml
from generators.doc_pages import ROOT, code_blocks

SCRIPT = (ROOT / ".ci/run").read_text()


def run_with_stubs(folder, failing_command, *steps):
    """Run the script with programs that do nothing, and of which one command fails."""
    programs = folder / ".venv/bin"
    programs.mkdir(parents=True)
    for name in ("python3", "python", "pip", "uv", "ruff", "mypy"):
        (programs / name).write_text(f'#!/bin/sh\ntest "{name} $*" != "{failing_command}"\n')
        (programs / name).chmod(0o755)
    (folder / ".ci").mkdir()
    (folder / ".ci/run").write_text(SCRIPT)
    command, environment = (
        ["bash", folder / ".ci/run", *steps],
        {"PATH": f"{programs}:/usr/bin:/bin"},
    )
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


@pytest.mark.repeats
@pytest.mark.skipif(sys.platform != "linux", reason="the script needs a recent bash")
@pytest.mark.parametrize(
    ("failing_command", "steps", "status", "last_line"),
    [
        ("", "lint types actors", 0, "All steps passed"),
        ("ruff check", "lint types actors", 1, "These steps failed: lint"),
        ("mypy ", "lint types actors", 1, "These steps failed: types"),
        ("ruff check", "lint", 1, "These steps failed: lint"),
        ("", "package cluster", 1, "These steps failed: package cluster"),  # Nothing is installed.
        ("", "full 99", 2, "'99' is not accepted"),
    ],
)
def test_a_failure_of_any_command_fails_the_run(
    tmp_path, failing_command, steps, status, last_line
):
    done = run_with_stubs(tmp_path, failing_command, *steps.split())
    assert done.returncode == status
    assert last_line in (done.stdout or done.stderr).splitlines()[-1]


@pytest.mark.skipif(sys.platform != "linux", reason="the script needs a recent bash")
def test_the_run_ends_with_the_result_and_time_of_each_step(tmp_path):
    output = run_with_stubs(tmp_path, "mypy ", "lint", "types").stdout
    assert re.search(r"Time \(s\)\nlint +passed +\d+\ntypes +FAILED +\d+\n====.*\n$", output)


def test_the_workflow_runs_every_step_and_every_part():
    jobs = yaml.safe_load((ROOT / ".github/workflows/ci.yml").read_text())["jobs"]
    steps = " ".join(jobs["checks"]["strategy"]["matrix"]["steps"]).split()
    assert sorted([*steps, "full"]) == sorted(re.findall(r"(?m)^step_(\w+)", SCRIPT))
    listed = re.findall(r"(?:DEFAULT_STEPS|OTHER_ENVIRONMENTS)=\((.*)\)", SCRIPT)
    assert sorted(steps) == sorted(" ".join(listed).split())
    count = int(re.search(r"FULL_PARTS=(\d+)", SCRIPT)[1])
    assert jobs["full"]["strategy"]["matrix"]["part"] == list(range(1, count + 1))


def test_the_macos_job_runs_the_two_commands_of_the_readme():
    job = yaml.safe_load((ROOT / ".github/workflows/ci.yml").read_text())["jobs"]["macos"]
    commands = [step["run"].strip() for step in job["steps"] if "run" in step]
    blocks = [block.text.strip() for block in code_blocks(ROOT / "README.md")]
    assert commands == [text for text in blocks if text.startswith("python3 -m venv")]


def test_the_windows_job_installs_capray_as_the_manual_says():
    job = yaml.safe_load((ROOT / ".github/workflows/ci.yml").read_text())["jobs"]["windows"]
    installation = next(step["run"] for step in job["steps"] if "run" in step)
    assert installation in (ROOT / "docs/getting-started.md").read_text()


@pytest.mark.extended
def test_every_test_is_in_exactly_one_part():
    def collect(part):
        command = [sys.executable, "-m", "pytest", "-n0", "--collect-only", "-q", "--part", part]
        return re.findall(r".*::.*", subprocess.check_output([*command, __file__], text=True))

    assert sorted(collect("1/2") + collect("2/2")) == sorted(collect("1/1"))


UNMARKED_TESTS = """
import subprocess, sys

def test_starts_ray():
    code = "from capray.ray_actors.cluster.ray_cluster import start_ray; start_ray()"
    subprocess.run([sys.executable, "-c", code])

def test_starts_nothing(): ...
"""


@pytest.mark.ray
@pytest.mark.extended
def test_a_test_that_starts_ray_without_the_marker_fails(tmp_path):
    shutil.copy(ROOT / "tests/conftest.py", tmp_path)
    shutil.copy(ROOT / "pyproject.toml", tmp_path)
    (tmp_path / "test_unmarked.py").write_text(UNMARKED_TESTS)
    command = [sys.executable, "-m", "pytest", "-n0", "test_unmarked.py"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert re.findall(r"(?m)^ERROR \S+::(\w+)", done.stdout) == ["test_starts_ray"]
    assert "pytest.mark.ray" in done.stdout
