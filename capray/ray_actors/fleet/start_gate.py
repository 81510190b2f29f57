"""Let the node actors that have started sleep until the rest of their fleet has started too.

A Ray actor without a call wakes 100 times a second to check for signals, which takes 0.3% of a CPU.
Hundreds of waiting actors would take most of the CPU time from those that are still starting. So each
actor instead waits inside a call, for the lock on a file. The lock also ends if its owner dies.
"""

import sys
import tempfile
from contextlib import suppress

if sys.platform != "win32":
    import fcntl


class StartGate:
    """A locked temporary file, at which the processes of this machine can wait until `open`."""

    def __init__(self) -> None:
        self.file = tempfile.NamedTemporaryFile(prefix="capray-")  # noqa: SIM115 (see `open`)
        self.path = self.file.name
        if sys.platform != "win32":
            with suppress(OSError):  # If the file system has no locks, nobody waits.
                fcntl.flock(self.file, fcntl.LOCK_EX)

    def open(self) -> None:
        """Let the waiting processes continue, and delete the file."""
        self.file.close()


def wait_at_gate(path: str) -> None:
    """Sleep until the gate at `path` opens. On Windows or on another machine, return at once."""
    if sys.platform != "win32":
        with suppress(OSError), open(path, "rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH)
