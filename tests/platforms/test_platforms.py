"""A sweep gives the local digest on macOS, under uv, in a small container and without root.

CAPRAY_FULL=1 python -m pytest -n0 tests/platforms/test_platforms.py

macOS is emulated (`support/as_macos/`). The containers are real user and mount namespaces, but their
limits are only files that capray and Ray read, because a test may not change the host's cgroups.
"""

import json
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from generators.doc_pages import ROOT, code_blocks

import capray

pytestmark = [
    pytest.mark.ray,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not os.environ.get("CAPRAY_FULL"), reason="takes minutes: CAPRAY_FULL=1"),
]
SWEEP = "sweep --policy etcd,cassandra --durations 1s,2s --nodes 3 --seeds 2 --json"
CAPRAY = (sys.executable, "-m", "capray")
NAMESPACES = ("unshare", "--user", "--map-root-user", "--mount")
MACOS_TMPDIR = "/private/var/folders/zz/zyxvpxvq6csfxvn_n0000000000000/T/"
CLONE = Path(os.environ.get("CAPRAY_CLONE", ROOT))  # CI runs a copy of the tests outside the clone.
CLONE_IN_MANUAL = "/path/to/capray"


def run(command, folder, **variables):
    done = subprocess.run(
        list(map(str, command)),
        cwd=folder,
        env=os.environ | {name: str(value) for name, value in variables.items()},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    assert "Traceback" not in done.stderr
    return done


def sweep(folder, engine="actors", program=CAPRAY, **variables):
    """Run the small sweep, check its report and that Ray has run trials, and return its digest."""
    done = run([*program, *SWEEP.split(), "--engine", engine, "--out", "out"], folder, **variables)
    assert "token" not in done.stderr
    assert "<svg" in (folder / "out/report.html").read_text()
    assert f'"{engine}"' in (folder / "out/ran_on.jsonl").read_text()
    return json.loads(done.stdout.splitlines()[-1])["digest"]


@pytest.fixture(scope="module")
def local_results(tmp_path_factory):
    folder = tmp_path_factory.mktemp("local")
    sweep(folder, "local")
    return folder / "out"


@pytest.fixture
def local_digest(local_results):
    return capray.Results(local_results).manifest()["digest"]


# ---- macOS ---------------------------------------------------------------------------------------


@pytest.fixture
def macos():
    """Return the environment variables that emulate macOS, including its long TMPDIR."""
    with tempfile.TemporaryDirectory(prefix="T" * len(MACOS_TMPDIR)) as folder:
        yield {"PYTHONPATH": Path(__file__).parents[1] / "support/as_macos", "TMPDIR": folder}


def test_the_emulation_reaches_capray(macos, tmp_path):
    code = (
        "from capray.common.this_machine import *; print(may_fork(), (PROC / 'meminfo').exists())"
    )
    assert run([sys.executable, "-c", code], tmp_path, **macos).stdout == "False False\n"


@pytest.mark.parametrize("engine", ["local", "tasks", "actors"])
def test_macos_runs_a_sweep_on_every_engine(engine, macos, tmp_path, local_results, local_digest):
    assert sweep(tmp_path, engine, **macos) == local_digest
    run([*CAPRAY, "compare", local_results, "out", "--out", "both"], tmp_path, **macos)


@pytest.mark.parametrize(
    "command",
    [
        f"run --config {shlex.quote(str(ROOT))}/docs/samples/patroni.yml --fault isolate-leader=5s",
        "run own_policy.py:PrimaryCopy --nodes 3 --fault isolate-leader=2s --seeds 3",
        "search --policy abd --schedules 20 --engine local",
        "why redis --nodes 3 --rate 1 --set down_after=2s --partition isolate-leader --for 6s",
    ],
    ids=["config", "own-policy", "search", "why"],
)
def test_macos_prints_the_same_answer_as_linux(command, macos, tmp_path):
    shutil.copy(Path(__file__).parents[1] / "docs/own_policy.py", tmp_path)
    words = [*CAPRAY, *shlex.split(command)]
    assert run(words, tmp_path, **macos).stdout == run(words, tmp_path).stdout != ""


# ---- Containers ----------------------------------------------------------------------------------


@pytest.fixture
def container():
    """Return a function that puts capray's command behind a shell script, in new namespaces."""
    works = shutil.which("unshare") and not subprocess.call([*NAMESPACES, "true"])
    if not works and os.environ.get("CI") != "true":
        pytest.skip("this machine allows no user namespaces")
    return lambda script, *runner: [
        *(*NAMESPACES, "sh", "-ec", f'{script}; exec "$@"', "sh"),
        *(*runner, *CAPRAY),
    ]


def test_half_a_cpu_and_a_small_dev_shm_suffice(container, tmp_path, local_digest):
    program = container(
        "mount -t tmpfs -o size=64m shm /dev/shm; mount -t tmpfs cgroup /sys/fs/cgroup; "
        "echo 50000 100000 > /sys/fs/cgroup/cpu.max"
    )
    code = "from capray.common.this_machine import usable_cpus; print(usable_cpus())"
    assert run([*program[:-2], "-c", code], tmp_path).stdout == "1\n"
    assert sweep(tmp_path, program=program) == local_digest


def test_two_gigabytes_refuse_61_node_actors_with_an_option_that_works(container, tmp_path):
    program = container(
        "mount -t tmpfs cgroup /sys/fs/cgroup; (cd /sys/fs/cgroup; echo 2147483648 > memory.max; "
        r"echo 0 > memory.current; printf '%s 0\n' anon shmem inactive_file active_file > memory.stat)"
    )
    options = "--engine actors --policy cp --nodes 3,61 --durations 5s --seeds 1"
    command = [*program, "experiment", "cap_tradeoff", *options.split()]
    refusal = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert refusal.returncode == 2
    assert "--nodes-per-actor" in refusal.stderr
    assert not (tmp_path / "results").exists()
    run([*command, "--nodes-per-actor", "2"], tmp_path)


def test_a_new_user_without_root_can_use_a_read_only_installation(
    container, tmp_path, local_digest
):
    folders = {sys.prefix, str(Path(capray.__file__).parent)}
    script = "; ".join(f"mount --bind -o ro {it} {it}" for it in map(shlex.quote, folders))
    program = container(script, "unshare", "--map-user=1000", "--map-group=1000")
    code = "import capray, os; print(os.geteuid(), os.access(capray.__file__, os.W_OK))"
    assert run([*program[:-2], "-c", code], tmp_path).stdout == "1000 False\n"
    (tmp_path / "home").mkdir()
    assert sweep(tmp_path, program=program, HOME=tmp_path / "home") == local_digest


# ---- A user's own project ------------------------------------------------------------------------


def command_in_manual(beginning):
    """Return the command of Getting started that adds capray to a project, for this clone."""
    blocks = code_blocks(ROOT / "docs/getting-started.md")
    lines = [line for block in blocks for line in block.text.splitlines()]
    [line] = [it for it in lines if it.startswith(beginning) and CLONE_IN_MANUAL in it]
    return [word.replace(CLONE_IN_MANUAL, str(CLONE)) for word in shlex.split(line)]


@pytest.fixture
def uv(monkeypatch):
    """Keep uv's installations quick, and their versions pinned."""
    if not shutil.which("uv") and os.environ.get("CI") != "true":
        pytest.skip("uv is not installed")
    monkeypatch.setenv("CAPRAY_COMPILE", "0")
    monkeypatch.setenv("UV_CONSTRAINT", str(CLONE / "constraints.txt"))
    monkeypatch.setenv("UV_PYTHON", os.path.realpath(sys.executable))
    monkeypatch.setenv("UV_PYTHON_DOWNLOADS", "never")


def test_uv_runs_a_sweep_from_a_projects_root_and_from_a_subfolder(uv, tmp_path, local_digest):
    run(["uv", "init", "--bare", "--name", "mine"], tmp_path)
    run(command_in_manual("uv add"), tmp_path)
    (tmp_path / "sub").mkdir()
    for folder in (tmp_path, tmp_path / "sub"):
        assert sweep(folder, program=["uv", "run", "capray"]) == local_digest

    bench = ["uv", "run", "capray", "bench", "--only", "local"]
    refusal = subprocess.run(bench, cwd=folder, capture_output=True, text=True, check=False)
    run(shlex.split(refusal.stderr.partition("with: ")[2]), folder)
    run(["uv", "run", "python", "-c", "import simpy"], folder)


def test_pip_installs_capray_from_a_git_url(tmp_path, local_digest):
    # The dependencies come from this environment, because installing them again would take a minute.
    command = [sys.executable, "-m", *command_in_manual("pip install"), "--no-deps", "-t", "site"]
    run(command, tmp_path, CAPRAY_COMPILE=0)
    code = "import capray; print(capray.__file__)"
    site = tmp_path / "site"
    assert run([sys.executable, "-c", code], tmp_path, PYTHONPATH=site).stdout.startswith(str(site))
    assert sweep(tmp_path, "local", PYTHONPATH=site) == local_digest
