"""Start, pause and kill the server processes of one node.

Each server runs in a further user namespace as the user `nobody`. There it has no capability to
change the trial's network, and PostgreSQL, which refuses to run as root, accepts that user.
"""

from __future__ import annotations

import re
import signal
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import psutil

from capray.atomic_write import replace_file
from capray.real.requirements import server_environment

AS_NOBODY = ("unshare", "--user", "--map-user=65534", "--map-group=65534")
MAX_LOG_BYTES = 1_000_000
MAX_SUMMARY_LENGTH = 500


class ServerProcesses:
    """The server processes of one node, which share a directory and a log file."""

    def __init__(self, directory: Path, files: Mapping[str, str]) -> None:
        """Create the directory with the configuration files, which servers may later rewrite."""
        self.directory, self.log_path = directory, directory / "server.log"
        self.processes: list[subprocess.Popen[bytes]] = []
        directory.mkdir(parents=True)
        self.log_path.touch()
        for name, text in files.items():
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            replace_file(directory / name, text + "\n")

    def start(self, commands: Sequence[Sequence[str]]) -> None:
        """Start the servers in the network namespace of the calling thread."""
        home = str(self.directory)
        with self.log_path.open("ab") as log:
            self.processes = [
                subprocess.Popen(
                    [*AS_NOBODY, *command],
                    cwd=self.directory,
                    env={**server_environment(), "HOME": home, "TMPDIR": home},
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    start_new_session=True,
                )
                for command in commands
            ]

    def has_exited(self) -> bool:
        """Return whether a server has exited although nobody killed it."""
        return any(process.poll() is not None for process in self.processes)

    def send_signal(self, number: int) -> None:
        """Send a signal to the servers and to all their descendants.

        A signal to the process group would miss PostgreSQL's children, which leave the group.
        """
        running = [process for process in self.processes if process.poll() is None]
        for process in running:
            process.send_signal(signal.SIGSTOP)  # A stopped server cannot fork another child.
        for process in running:
            with suppress(psutil.NoSuchProcess):
                for child in psutil.Process(process.pid).children(recursive=True):
                    with suppress(psutil.NoSuchProcess):
                        child.send_signal(number)
            process.send_signal(number)

    def kill(self) -> None:
        """Kill the servers with SIGKILL, and wait until they have released their ports."""
        self.send_signal(signal.SIGKILL)
        for process in self.processes:
            process.wait()
        self.processes = []

    def summarize_log(self) -> str:
        """Return the first lines of the log that report an error, or else its last lines."""
        lines = [line.strip() for line in self.read_log().splitlines() if line.strip()]
        errors = [line for line in lines if re.search("error|exception|fatal", line, re.IGNORECASE)]
        return " | ".join(errors[:3] or lines[-3:])[:MAX_SUMMARY_LENGTH] or "nothing"

    def read_log(self) -> str:
        """Return the last megabyte of the servers' output."""
        return self.log_path.read_bytes()[-MAX_LOG_BYTES:].decode(errors="replace")
