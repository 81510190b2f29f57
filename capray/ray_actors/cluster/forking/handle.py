"""Start and stop the fork server from the driver."""

import atexit
import os
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

from capray.common.this_machine import may_fork
from capray.policies import POLICIES
from capray.ray_actors.cluster.forking import launcher
from capray.ray_actors.cluster.forking.warm_up import request_warm_up
from capray.scenario.scenario import Scenario

# With the value 0, workers start in Ray's usual way. A runtime environment can set it too.
FORK_VARIABLE = "CAPRAY_FORK_WORKERS"
PACKAGE = Path(__file__).parents[3]
ACTOR_MODULES = ("capray.ray_actors.network_actor", "mpmath")
# Only capray itself comes from the folder that contains it, where the user may have other modules.
SERVER_CODE = """import sys
sys.path.insert(0, sys.argv[1])
import capray
del sys.path[0]
from capray.ray_actors.cluster.forking.server import serve
serve(int(sys.argv[2]), sys.argv[3].split(), sys.argv[4:])"""


class ForkServerHandle:
    """The fork server of the latest Ray that this process has started."""

    def __init__(self) -> None:
        self.process: subprocess.Popen[bytes] | None = None
        self.folder = Path()  # The private folder with the server's socket.

    @property
    def is_running(self) -> bool:
        """Whether the fork server is running, so that new workers are forked from it."""
        return self.process is not None and self.process.poll() is None

    def start_with_raylet(
        self, start_raylet: Callable[[str], int | None], worker_script: str, session_folder: str
    ) -> None:
        """Start a raylet, and a fork server for its workers if that is possible.

        Args:
            start_raylet: Starts a raylet whose workers run the given script, and returns its pid
                if that is known.
            worker_script: The path of Ray's own script for workers.
            session_folder: Ray's temporary folder, which receives the socket and the server's log.
        """
        self.stop()
        is_wanted = may_fork() and os.environ.get(FORK_VARIABLE) != "0"
        listener = _listen_in_private_folder(session_folder) if is_wanted else None
        if listener is None:
            start_raylet(worker_script)
            return
        with listener:
            self.folder = Path(listener.getsockname()).parent
            os.environ[launcher.SOCKET_VARIABLE] = listener.getsockname()
            os.environ[launcher.SCRIPT_VARIABLE] = worker_script
            raylet_pid = start_raylet(launcher.__file__)
            with suppress(OSError):  # The launchers do without a server.
                if raylet_pid is not None:
                    self.process = _start_server(listener, raylet_pid)

    def prepare_nodes(self, scenarios: Iterable[Scenario]) -> None:
        """Ask the fork server to precompute the tables that the nodes of `scenarios` need.

        Workers that are forked later inherit those tables (see `warm_up.py`).
        """
        if self.is_running:
            request_warm_up(self.folder, scenarios)

    def stop(self) -> None:
        """Kill the fork server, if there is one. Its workers keep running."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None


def _listen_in_private_folder(parent: str) -> socket.socket | None:
    """Return a socket in a new folder that only this user can enter, or None after an error."""
    with suppress(OSError):
        if sys.platform == "linux":
            path = os.path.join(tempfile.mkdtemp(prefix="fork-", dir=parent), "s")
            return socket.create_server(path, family=socket.AF_UNIX)
    return None


def _start_server(listener: socket.socket, raylet_pid: int) -> subprocess.Popen[bytes]:
    # -P keeps the working directory off the module path. Ray passes on the other two flags too.
    flags = ["-P", *["-S"] * sys.flags.no_site, *["-s"] * sys.flags.no_user_site]
    arguments = [
        str(PACKAGE.parent),
        str(raylet_pid),
        " ".join(ACTOR_MODULES),
        *_loaded_built_in_policies(),
    ]
    with Path(listener.getsockname()).with_name("server.log").open("wb") as log:
        return subprocess.Popen(
            [sys.executable, *flags, "-c", SERVER_CODE, *arguments],
            stdin=listener.fileno(),
            stdout=log,
            stderr=log,
            process_group=0,  # Ctrl-C is meant for the driver, and a notebook's Ray survives it.
        )


def _loaded_built_in_policies() -> list[str]:
    """Return the names of capray's own policies that this process has imported."""
    return [name for name, place in POLICIES.items() if place.partition(":")[0] in sys.modules]


FORK_SERVER = ForkServerHandle()
atexit.register(FORK_SERVER.stop)
