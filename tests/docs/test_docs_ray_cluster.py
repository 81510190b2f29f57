"""Carry out the manual's steps for starting a Ray cluster, on three mock machines with SSH servers.

The machines have no route out, and their Ray has its outside requests disabled. They install the
version of Ray in `constraints.txt`, and its import fails if it lacks one of the known functions.

CAPRAY_FULL=1 python -m pytest tests/docs/test_docs_ray_cluster.py
"""

import os
import shlex
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from generators.doc_pages import ROOT, code_blocks
from support.ray_isolation import offline_ray_variables

from capray import Results

PATH = f"{os.environ['PATH']}{os.pathsep}/usr/sbin"
pytestmark = [
    pytest.mark.ray,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(not os.environ.get("CAPRAY_FULL"), reason="takes long: CAPRAY_FULL=1"),
    pytest.mark.skipif(
        os.geteuid() != 0 or not all(shutil.which(name, path=PATH) for name in ("sshd", "rsync")),
        reason="needs root, sshd and rsync",
    ),
]

SMALL_SWEEP = "--policy etcd --durations 2s --nodes 3 --seeds 2 --engine actors --placement spread"
# The manual has the reader run `ray dashboard` in a second terminal, and the workers start later.
AFTER_RAY_UP = """
ray dashboard cluster.yaml > ~/dashboard.log 2>&1 < /dev/null &
ray exec cluster.yaml 'until grep -qs "^ 3 local.cluster.node" /tmp/ray/session_latest/logs/monitor.log
    do sleep 2; done'
"""


def download_wheels(folder: Path) -> None:
    """Download what the machines install, because their network has no route to a package index."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    needed = [*project["dependencies"], *project["optional-dependencies"]["cluster"], "setuptools"]
    pip = [sys.executable, "-m", "pip", "download", "-q", "-c", ROOT / "constraints.txt"]
    subprocess.run([*pip, "--dest", folder, *needed], check=True)


def create_homes(folder: Path, wheels: Path) -> None:
    """Create the reader's home and those of the three machines, which all trust one SSH key."""
    keys = folder / "0/.ssh"
    keys.mkdir(parents=True)
    key = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", keys / "capray_cluster"]
    subprocess.run(key, check=True)
    shutil.copy(keys / "capray_cluster.pub", keys / "authorized_keys")
    settings = (
        f"export PATH={sys.base_prefix}/bin:{Path(shutil.which('rsync')).parent}:$PATH\n"
        f"export PIP_NO_INDEX=1 PIP_FIND_LINKS={wheels} PIP_COMPILE=0\n"
    )
    for name, value in offline_ray_variables().items():
        settings += f"export {name}={shlex.quote(value)}\n"
    for name in (".profile", ".bashrc"):
        (folder / "0" / name).write_text(settings)
    for machine in "123":
        shutil.copytree(folder / "0", folder / machine)


def test_a_sweep_runs_on_the_cluster_that_the_manual_starts(tmp_path):
    download_wheels(tmp_path / "wheels")
    create_homes(tmp_path, tmp_path / "wheels")
    clone = tmp_path / "clone"
    subprocess.run(["git", "checkout-index", "--all", f"--prefix={clone}/"], cwd=ROOT, check=True)
    [steps] = (b.text for b in code_blocks(ROOT / "docs/ray-cluster.md") if "ray up" in b.text)
    steps = steps.replace("pip install -e '.[cluster]'", "")  # `.ci/run full` has done that.
    steps = steps.replace("usage-stats cluster.yaml", f"usage-stats cluster.yaml{AFTER_RAY_UP}")
    steps = steps.replace("capray sweep", f"capray sweep {SMALL_SWEEP}")
    path = f"{Path(sys.executable).parent}{os.pathsep}{PATH}"
    subprocess.run(
        [ROOT / "tests/support/mock_ssh_machines.sh", tmp_path, "bash", "-ec", steps],
        cwd=clone,
        env={"PATH": path, **offline_ray_variables()},
        stdin=subprocess.DEVNULL,
        check=True,
    )
    manifest = Results(clone / "results/partition-sweep").manifest()
    assert (manifest["ran_on"]["actors"], manifest["machines"]) == (2, 3)
