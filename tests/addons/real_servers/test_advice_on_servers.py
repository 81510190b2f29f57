"""A line counts as tried only if this file applies it to a running real server that has data.

The tests on servers need CAPRAY_REAL=1, and `.ci/run full 12` runs them.
"""

import os
import subprocess
import sys

import pytest
from generators.doc_pages import ROOT
from support.running_servers import CLUSTERS

from capray.addons.configs.advice import advice_of
from capray.addons.real_servers.requirements import UNSHARE, server_environment
from capray.policies import POLICIES


@pytest.mark.parametrize("policy", POLICIES)
def test_advice_declares_as_tried_exactly_the_lines_that_are_applied_to_servers(policy):
    tried = advice_of(policy).tried
    declared = {(file, label) for file in tried for label in tried[file].split()}
    clusters = [cluster for cluster in CLUSTERS.values() if cluster.policy == policy]
    assert declared == {kind for cluster in clusters for kind in cluster.kinds_of_line()}


@pytest.mark.skipif(not os.environ.get("CAPRAY_REAL"), reason="needs CAPRAY_REAL=1 and servers")
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("name", CLUSTERS)
def test_printed_steps_change_a_running_server_and_keep_its_data(name):
    kept = {"HOME", "XDG_DATA_HOME", "CAPRAY_SERVER_PATH"} & os.environ.keys()
    variables = server_environment() | {variable: os.environ[variable] for variable in kept}
    variables["PYTHONPATH"] = os.pathsep.join(str(ROOT / folder) for folder in ("tests", "docs"))
    command = [*UNSHARE, sys.executable, "-u", "-m", "support.running_servers", name]
    assert subprocess.run(command, env=variables, check=False).returncode == 0
