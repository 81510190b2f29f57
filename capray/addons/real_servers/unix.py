"""The system calls and signals that real servers need, and that Windows lacks.

Real servers run only on Linux, but the drivers and their settings can be imported anywhere.
"""

import sys
from typing import Any

if sys.platform == "win32":

    def __getattr__(name: str) -> Any:
        raise AttributeError(f"Windows has no {name}")

else:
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
