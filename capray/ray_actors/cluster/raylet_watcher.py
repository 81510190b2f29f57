"""A script that waits for a raylet's end, and then kills the processes that the raylet leaves behind.

Linux kills the raylet when the driver ends, even after SIGKILL. The raylet's agents and the workers
that are still starting would then try to reach the head for another minute. The script runs in the
raylet's process group, which the agents share. It imports nothing of capray or Ray.
"""

import os
import signal
import sys
import time
from collections import deque
from contextlib import suppress
from glob import glob

CHECK_RAYLET_EVERY_S = 0.2


def is_running(pid: int) -> bool:
    """Return whether the process `pid` exists and is not a zombie."""
    return _read(f"/proc/{pid}/stat").rpartition(b")")[2].split()[:1] not in ([], [b"Z"])


def _read(path: str) -> bytes:
    with suppress(OSError), open(path, "rb") as file:
        return file.read()
    return b""


def clean_up_after_raylet(raylet_pid: int, session_folder: str) -> None:
    """Wait until the raylet has ended, and kill its workers, its agents and this process."""
    if sys.platform != "linux":
        raise NotImplementedError("Only Linux gives the raylet a process group")
    # Each worker has a process group of its own. The last list may be empty if the raylet was dying.
    children: deque[bytes] = deque(maxlen=2)
    while is_running(raylet_pid):
        children.append(b" ".join(map(_read, glob(f"/proc/{raylet_pid}/task/*/children"))))
        time.sleep(CHECK_RAYLET_EVERY_S)
    workers = set(map(int, b" ".join(children).split()))
    # A newer worker has not replaced its arguments with a title yet, and they name the raylet's socket.
    argument = os.fsencode(f"--raylet-name={session_folder}/")
    for pid in filter(str.isdecimal, os.listdir("/proc")):
        if any(word.startswith(argument) for word in _read(f"/proc/{pid}/cmdline").split(b"\0")):
            workers.add(int(pid))
    for worker in workers:
        with suppress(OSError):
            os.kill(worker, signal.SIGKILL)
    os.killpg(raylet_pid, signal.SIGKILL)


if __name__ == "__main__":
    clean_up_after_raylet(int(sys.argv[1]), sys.argv[2])
