"""The steps that the tests on real servers share."""

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

from generators.doc_pages import ROOT

SERVER_PATH = [*filter(None, os.environ.get("CAPRAY_SERVER_PATH", "").split(os.pathsep))]
FIRST_NODE_LOG = "dev/shm/trial0/node0/notes.log"


def successes_within(record, window):
    """Return the successful operations that began and ended within a fault's window."""
    return [
        op
        for op in record.history
        if op.type == "ok" and window.at <= op.invoke and op.complete <= window.until
    ]


def start_capray(directory, *arguments):
    """Start the command with `directory` as its working, home and temporary directory."""
    directories = {"HOME": str(directory), "TMPDIR": str(directory), "PYTHONPATH": str(ROOT)}
    directories["XDG_DATA_HOME"] = os.environ.get("XDG_DATA_HOME", f"{Path.home()}/.local/share")
    return subprocess.Popen(
        [sys.executable, "-B", "-m", "capray", *arguments, "--engine", "real"],
        cwd=directory,
        env={**os.environ, **directories},
        stdout=subprocess.PIPE,
        text=True,
    )


def assert_kill_9_leaves_nothing(tmp_path, program, *options):
    """Kill capray once its trial with the server `program` has begun, and check that nothing remains."""
    import psutil

    def is_running(process):
        try:
            return process.is_running() and process.status() != psutil.STATUS_ZOMBIE
        except psutil.NoSuchProcess:
            return False

    def name_of(process):
        try:
            return process.name()
        except psutil.NoSuchProcess:
            return ""

    def has_begun(process):
        try:
            return "time 0" in Path(f"/proc/{process.pid}/root", FIRST_NODE_LOG).read_text()
        except OSError:
            return False

    mounts = Path("/proc/self/mountinfo").read_text()
    scenario = (*options, "--partition", "halves", "--for", "1h")
    with start_capray(tmp_path, "run", *scenario) as command:
        try:
            sandbox = []
            while not any(name_of(each) == program and has_begun(each) for each in sandbox):
                assert command.poll() is None, "capray ended before its servers started"
                time.sleep(0.2)
                sandbox = psutil.Process(command.pid).children(recursive=True)
            server = next(process for process in sandbox if name_of(process) == program)
            routes = Path(f"/proc/{server.pid}/net/route").read_text().splitlines()[1:]
            files = Path(os.readlink(f"/proc/{server.pid}/cwd"))
        finally:
            command.send_signal(signal.SIGKILL)
    # A namespace ends with its last process. pytest's timeout fails the test if a process stays.
    while any(map(is_running, sandbox)):
        time.sleep(0.1)
    assert [route.split()[1] for route in routes] == ["0000000A"]  # The only route is 10.0.0.0.
    assert not files.exists() and not list(tmp_path.iterdir())
    assert Path("/proc/self/mountinfo").read_text() == mounts
