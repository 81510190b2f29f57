"""Start, pause and kill the server processes of one node.

Each server runs in a further user namespace as the user `nobody`. There it has no capability to
change the trial's network, and PostgreSQL, which refuses to run as root, accepts that user.
"""

import asyncio
import os
import re
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import psutil

from capray.addons.real_servers import unix
from capray.addons.real_servers.requirements import server_environment
from capray.common.atomic_write import replace_file

AS_NOBODY = ("unshare", "--user", "--map-user=65534", "--map-group=65534")
MAX_LOG_BYTES = 1_000_000
MAX_SUMMARY_LENGTH = 500
EXIT_TIMEOUT_S = 10
EXIT_POLL_S = 0.01
OUTPUT, NOTES = "server.log", "notes.log"


def read_node_log(directory: Path) -> str:
    """Return capray's notes about a node, followed by the last megabyte of its servers' output."""
    if not (directory / OUTPUT).exists():
        return ""
    notes, output = (directory / NOTES).read_text(), (directory / OUTPUT).read_bytes()
    if len(output) > MAX_LOG_BYTES:
        notes += f"capray: the first {len(output) - MAX_LOG_BYTES:,} bytes of output are left out\n"
    return notes + output[-MAX_LOG_BYTES:].decode(errors="replace")


def _namespace(process: int | str, kind: str) -> str:
    return os.readlink(f"/proc/{process}/ns/{kind}")


class ServerProcesses:
    """The server processes of one node, which share a directory and a log file."""

    def __init__(self, directory: Path, files: Mapping[str, str]) -> None:
        """Create the directory with the configuration files, which servers may later rewrite."""
        self.directory, self.log_path = directory, directory / OUTPUT
        self.processes: list[subprocess.Popen[bytes]] = []
        directory.mkdir(parents=True)
        (directory / NOTES).touch()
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

    def kill_one(self, position: int) -> bool:
        """Kill the server at `position` with SIGKILL, and return whether it was running."""
        if position >= len(self.processes) or self.processes[position].poll() is not None:
            return False
        unix.killpg(self.processes[position].pid, unix.SIGKILL)
        self.processes[position].wait()
        return True

    def restart_one(self, position: int, command: Sequence[str]) -> None:
        """Start the server at `position` again, unless it is running."""
        servers = self.processes
        if servers and servers[position].poll() is not None:
            self.start([command])
            servers[position], self.processes = self.processes[0], servers

    def run_once(self, command: Sequence[str]) -> int:
        """Run a command in the way of a server, wait until it ends, and return its exit code."""
        self.start([command])
        return self.processes.pop().wait()

    def has_exited(self) -> bool:
        """Return whether a server has exited although nobody killed it."""
        return any(process.poll() is not None for process in self.processes)

    def send_signal(self, number: int) -> list[psutil.Process]:
        """Send a signal to the servers and to all processes that they started, and return them."""
        stopped: list[psutil.Process] = []
        while found := [process for process in self._find_processes() if process not in stopped]:
            for process in found:
                with suppress(psutil.NoSuchProcess):
                    process.send_signal(unix.SIGSTOP)  # A stopped server cannot fork a child.
            stopped += found
        for process in stopped:
            with suppress(psutil.NoSuchProcess):
                process.send_signal(number)
        return stopped

    def kill(self) -> None:
        """Kill the servers with SIGKILL, and wait until they have released their ports."""
        killed = self.send_signal(unix.SIGKILL)
        for process in self.processes:
            process.wait()
        psutil.wait_procs(killed, EXIT_TIMEOUT_S)
        self.processes = []

    async def terminate(self, number: int) -> None:
        """Send a signal to each server in reverse order, and wait for each exit, as systemd does."""
        for process in self.processes[::-1]:
            process.send_signal(number)  # This does nothing if the process has already exited.
            while process.poll() is None:
                await asyncio.sleep(EXIT_POLL_S)

    def note(self, text: str) -> None:
        """Add a line of capray's own to the node's log."""
        with (self.directory / NOTES).open("a") as notes:
            notes.write(f"capray: {text}\n")

    def summarize_log(self) -> str:
        """Return the first and the last errors in the servers' output, or else its last lines.

        The first error is often a harmless one from a server that was waiting for another server.
        """
        output = self.log_path.read_text(errors="replace")
        lines = [line.strip() for line in output.splitlines() if line.strip()]
        errors = [line for line in lines if re.search("error|exception|fatal", line, re.IGNORECASE)]
        chosen = [*errors[:1], *errors[1:][-2:]] or lines[-3:]
        return " | ".join(line[: MAX_SUMMARY_LENGTH // len(chosen)] for line in chosen) or "nothing"

    def read_log(self) -> str:
        """Return capray's notes and the last megabyte of the servers' output."""
        return read_node_log(self.directory)

    def _find_processes(self) -> list[psutil.Process]:
        """Return the processes in the calling thread's network that have a server's user namespace.

        A process group would miss PostgreSQL's children, which leave the group. A search for
        descendants would miss PostgreSQL under Patroni, which detaches it.
        """
        network, own_user = _namespace("thread-self", "net"), _namespace("self", "user")
        if network == _namespace("self", "net"):
            raise RuntimeError("only a node's own thread may signal the node's servers")
        # A server that has only just been started is not in its user namespace yet.
        started = {process.pid for process in self.processes if process.poll() is None}
        found = []
        for pid in psutil.pids():
            with suppress(OSError, psutil.NoSuchProcess):
                is_here = _namespace(pid, "net") == network
                if pid in started or (is_here and _namespace(pid, "user") != own_user):
                    found.append(psutil.Process(pid))
        return found
