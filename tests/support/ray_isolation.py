"""Keep the Ray processes of a test from trying an outside address.

A head's API server asks the metadata services of three cloud providers where it runs, even if usage
reporting is disabled. A test that starts such a head gives all its processes these variables, and
runs in a network without a route out.
"""

import os
import subprocess
import sys
from functools import cache
from pathlib import Path

import pytest

HOOK_FOLDER = Path(__file__).with_name("offline_ray")
PRIVATE_NETWORK = "CAPRAY_TEST_HAS_PRIVATE_NETWORK"
PROBE = "import sitecustomize; list(map(__import__, sitecustomize.REPLACEMENTS))"


@cache
def offline_ray_variables(*module_path: str) -> dict[str, str]:
    """Return the variables that disable Ray's outside requests, with `module_path` in PYTHONPATH.

    The calling test fails, before it has started a head, if Ray lacks one of the known functions.
    """
    path = os.pathsep.join([str(HOOK_FOLDER), *module_path])
    variables = {"PYTHONPATH": path, "RAY_USAGE_STATS_ENABLED": "0"}
    probe = subprocess.run(
        [sys.executable, "-c", PROBE],
        env=os.environ | variables,
        capture_output=True,
        text=True,
        check=False,
    )
    if probe.returncode:
        pytest.fail(
            "No Ray head was started, because this Ray's outside requests cannot be disabled "
            f"({probe.stderr.splitlines()[-1]}). Find them in its source, and adapt {HOOK_FOLDER}."
        )
    return variables


def is_in_private_network() -> bool:
    """Return whether `rerun_in_private_network` has started this process."""
    return PRIVATE_NETWORK in os.environ


def rerun_in_private_network(test: pytest.Item) -> None:
    """Run `test` in a new network namespace with only a loopback interface, and fail if it fails."""
    namespaces = "unshare", "--user", "--map-root-user", "--net"
    script = f'PATH=$PATH:/usr/sbin ip link set lo up && exec env {PRIVATE_NETWORK}=1 "$@"'
    command = sys.executable, "-m", "pytest", "-n0", f"{test.path}::{test.name}"
    subprocess.run([*namespaces, "sh", "-c", script, "sh", *command], check=True)
