"""The pool of local processes, in which `capray choose` and `capray run --config` run trials."""

import subprocess
import sys

import pytest

from capray.common.this_machine import may_fork

SCRIPT = """
from capray.ray_actors.engines.process_pool import open_process_pool

print("started", flush=True)
with open_process_pool(1) as pool:
    print(pool.submit(abs, -3).result())
"""


@pytest.mark.skipif(not may_fork(), reason="only Linux forks its workers")
def test_a_script_without_a_main_guard_runs_once(tmp_path):
    script = tmp_path / "unguarded.py"
    script.write_text(SCRIPT)
    assert subprocess.check_output([sys.executable, script], text=True) == "started\n3\n"
