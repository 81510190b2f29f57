"""The system calls and signals that real servers need, and that Windows or macOS lacks.

Real servers run only on Linux, but the drivers and their settings can be imported anywhere.
"""

import sys
from typing import Any

if sys.platform != "linux":

    def __getattr__(name: str) -> Any:
        raise AttributeError(f"This system has no {name}")


if sys.platform != "win32":
    from fcntl import LOCK_EX, flock, ioctl
    from os import O_NONBLOCK, fork, getpgid, killpg, setpgid, setsid, wait
    from signal import SIGCONT, SIGKILL, SIGSTOP

    __all__ = [
        "LOCK_EX",
        "O_NONBLOCK",
        "SIGCONT",
        "SIGKILL",
        "SIGSTOP",
        "flock",
        "fork",
        "getpgid",
        "ioctl",
        "killpg",
        "setpgid",
        "setsid",
        "wait",
    ]

if sys.platform == "linux":
    from os import CLONE_NEWNET, setns, unshare

    __all__ += ["CLONE_NEWNET", "setns", "unshare"]
