"""Carry out the commands of the README and the manual, page by page and in the reader's order.

Each command runs as a process of its own. One that would take minutes is shortened by a rule of
`SHORTENED`. The pages need the extras and the programs that `.ci/run full` installs.

    CAPRAY_FULL=1 python -m pytest tests/docs/test_docs_commands_run.py
"""

import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import tomllib
from contextlib import ExitStack
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import pytest
from generators.doc_pages import ROOT
from support.doc_commands import (
    PAGES_WITH_COMMANDS,
    assert_documented_result,
    prepare_folder_like_a_clone,
    record_calls,
)
from support.ray_isolation import (
    is_in_private_network,
    offline_ray_variables,
    rerun_in_private_network,
)
from support.sample_database import install_sample

from capray.addons.browser.course.exercise import fill_in_answer

pytestmark = [
    pytest.mark.ray,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(not os.environ.get("CAPRAY_FULL"), reason="takes long: CAPRAY_FULL=1"),
]

# `.ci/run` itself runs the commands that install capray and start the tests. The Ray commands need
# other machines and an SSH login, so test_docs_ray_cluster.py runs them. The contributors' commands
# would start `.ci/run` again, or rewrite a file in `tests/`. `Reader.start_ray_head` has created the
# token and started a head on a free port before the page does, and the page's worker joins that head.
NOT_RUN_HERE = (
    r"pip install (?!\./tests)|uv add|python3\.14 -m venv|python -m pytest|ray (up|job|rsync-down)"
    r"|ray get-auth-token|ray start --head|run lint|python tests/experiments/"
)
PAGES_WITH_A_RAY_HEAD = (ROOT / "README.md", ROOT / "docs/ray-cluster.md")
SMALL_SWEEP = "capray sweep --policy etcd --durations 2s --nodes 3"
SHORTENED = {
    r"^capray sweep( --scale \w+)?(?=$| --(seeds|until|engine|address))": SMALL_SWEEP,
    r"^python (my_experiment|my_sweep|experiments/sensitivity)\.py": r"\g<0> --scale ci",
    r"real_vs_simulated\.toml": r"\g<0> --durations 5s",
    r"cassandra_latency\.toml": r"\g<0> --seeds 1",
    r"--for (60s|20s)(?=.* --engine real)": "--for 5s",
    r"--config \S+(?= --engine real)": r"\g<0> --fault isolate-leader=5s",
    r"experiment (loss_probability|planned_restarts)": r"\g<0> --scale ci",
    r"(by_partition_duration|by_cluster_size)\.py[\s\\]+--(seeds 10|scale full)": r"\1.py --scale ci",
    r"^(?!.*--policy)(python (experiments/cap_tradeoff|my_tradeoff)\.py)( --scale \w+)?": r"\1 --scale ci",
    r"(--engine real .*)ca,cp,ap (--nodes 3) --durations \S+": r"\1cp \2 --durations 5s",
    r"by_cluster_size\.py --engine real": r"\g<0> --scale ci",
    r"--schedules 12 --power$": "--schedules 1 --policy etcd redis",
    r"--for 10min": "--for 5s",
    r"--nodes 999": "--nodes 9",
    r"--nodes 3,5,9,25,100": "--nodes 3,5",
    r"--trials 100,1000,3000": "--trials 10,30",
}
# Real servers are not deterministic, and other tests may keep the machine too busy for a verdict.
ANSWERS_EITHER = r"differential|(redis-short-outage|by_cluster_size\.py) --engine real|compare results/(my-simulated|quick-start)"


class Reader:
    """A reader who types commands in `folder`, and whose servers end with `cleanup`."""

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        self.folder, self.cleanup = folder, cleanup
        self.ray_address = ""
        self.environment = {
            **os.environ,
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
            **offline_ray_variables(str(ROOT), str(folder / "site")),
            "BROWSER": "true",
            "RAY_worker_niceness": "0",  # Other tests would otherwise starve Ray's workers.
        }

    def run(self, line: str, python_path: str = "") -> subprocess.CompletedProcess:
        paths = os.pathsep.join(filter(None, (self.environment["PYTHONPATH"], python_path)))
        return subprocess.run(
            shlex.split(line),
            cwd=self.folder,
            env={**self.environment, "PYTHONPATH": paths},
            capture_output=True,
            text=True,
            check=False,
        )

    def prepare(self, line: str) -> None:
        """Run a command whose result the page takes for granted."""
        done = self.run(line)
        assert done.returncode == 0, (line, done.stderr)

    def start(self, line: str, is_ready: str) -> re.Match:
        """Start a server, and return the match of `is_ready` in its output."""
        server = subprocess.Popen(
            shlex.split(line),
            cwd=self.folder,
            env={**self.environment, "PYTHONUNBUFFERED": "1"},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        self.cleanup.enter_context(server)
        self.cleanup.callback(server.send_signal, signal.SIGTERM)
        output = ""
        while not (found := re.search(is_ready, output)):
            printed = server.stdout.readline()
            assert printed, (line, output)
            output += printed
        return found

    def use_own_ray_files(self) -> None:
        """Keep Ray's token and its record of the running cluster away from the user's."""
        assert is_in_private_network(), "add this page to PAGES_WITH_A_RAY_HEAD"
        short_path = self.cleanup.enter_context(tempfile.TemporaryDirectory())  # For Unix sockets.
        self.environment |= {"HOME": str(self.folder), "RAY_TMPDIR": short_path}

    def start_ray_head(self) -> str:
        """Start a Ray cluster with a token, unless it is running, and return its address."""
        if not self.ray_address:
            self.use_own_ray_files()
            with socket.create_server(("127.0.0.1", 0)) as free:
                port = free.getsockname()[1]
            self.prepare("ray get-auth-token --generate")
            self.ray_address = f"127.0.0.1:{port}"
            self.environment |= {"RAY_ADDRESS": self.ray_address, "RAY_AUTH_MODE": "token"}
            options = f"--port {port} --num-cpus 2 --include-dashboard false"
            self.start(f"ray start --head {options} --block", "Ray runtime started")
        return self.ray_address


def prepare_submissions(reader: Reader) -> None:
    exercise = reader.folder / "mine/1-majority"
    right = tomllib.loads((exercise / "answers.toml").read_text())["right"]
    code = fill_in_answer((exercise / "policy.py").read_text(), right)
    (reader.folder / "answers").mkdir()
    for name in ("ann.txt", "bob.py", "answers/eve.py"):
        (reader.folder / name).write_text(code)


def prepare_storms(reader: Reader) -> None:
    reader.prepare(f"{SMALL_SWEEP} --engine local --out results/storms")


# The steps that a reader has taken before the command that begins with these words.
PREPARATIONS = {
    "capray course mine --grade ann.txt": prepare_submissions,
    "python -m zipfile -c storms.zip": prepare_storms,
}


def adapt_to_this_machine(line: str, reader: Reader) -> str:
    """Shorten a command, and replace its example addresses with those of our own servers."""
    for pattern, replacement in SHORTENED.items():
        line = re.sub(pattern, replacement, line)
    if "--grid hinted_handoff" in line and is_in_private_network():
        line += " --address auto"  # The README offers this option beside the command.
    if "--dashboard " in line:
        reader.use_own_ray_files()
    if "--address" in line:
        line = re.sub(r"(127\.0\.0\.1|HEAD):6379", reader.start_ray_head(), line)
    if "/opt/redis/bin" in line:
        line = line.replace("/opt/redis/bin", str(Path(shutil.which("redis-server")).parent))
    return line


def carry_out(line: str, python_path: str, reader: Reader) -> None:
    if line.startswith("pip install"):
        install_sample(reader.folder)
    elif line.startswith("ray start"):
        assert is_in_private_network(), "add this page to PAGES_WITH_A_RAY_HEAD"
        reader.start(f"{line} --block", "Ray runtime started")
    elif line.startswith("capray play"):
        url = reader.start(line, r"http://(127\.0\.0\.1|localhost):\S+")[0]
        with build_opener(ProxyHandler({})).open(url) as page:
            assert b"<html" in page.read()
    else:
        done = reader.run(line, python_path)
        assert "Traceback" not in done.stderr, (line, done.stderr)
        if re.search(ANSWERS_EITHER, line):
            assert done.returncode in (0, 1), (line, done.stderr)
        else:
            assert_documented_result(line, done.returncode, done.stdout + done.stderr)
        assert done.stdout.strip() or not line.startswith("capray"), line


@pytest.mark.parametrize("page", PAGES_WITH_COMMANDS, ids=lambda page: page.name)
def test_documented_commands_run_to_completion(page, tmp_path, request):
    if page in PAGES_WITH_A_RAY_HEAD and not is_in_private_network():
        rerun_in_private_network(request.node)
        return
    prepare_folder_like_a_clone(page, tmp_path)
    with ExitStack() as cleanup:
        reader = Reader(tmp_path, cleanup)
        for python_path, program, arguments in record_calls(page, tmp_path):
            line = shlex.join([program, *arguments])
            if re.match(NOT_RUN_HERE, line):
                continue
            for beginning, prepare in PREPARATIONS.items():
                if line.startswith(beginning):
                    prepare(reader)
            print(line)
            carry_out(adapt_to_this_machine(line, reader), python_path, reader)
