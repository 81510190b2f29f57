"""The Linux calls that give each node a network of its own.

A network namespace belongs to a thread, not to a process. A node actor therefore moves one thread
into a new namespace, and that thread runs the client and starts the servers. Ray's own threads stay
outside, so no partition can separate the actors. Namespaces are identified by the ID of their
thread, so there is no named namespace that could be left behind.
"""

import os
import socket
import struct
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from capray.addons.real_servers import unix

DEVICE = "eth0"  # The name of each node's network interface.
# These constants are from <linux/sockios.h> and <linux/if.h>.
SIOCSIFFLAGS, SIOCSIFADDR, SIOCSIFNETMASK = 0x8914, 0x8916, 0x891C
IFF_UP = 1


def enter_new_network() -> int:
    """Move the calling thread into a new network namespace, and return the thread's ID."""
    unix.unshare(unix.CLONE_NEWNET)
    bring_up("lo", "127.0.0.1")
    return threading.get_native_id()


def call_in_network_of[Result](thread_id: int, function: Callable[[], Result]) -> Result:
    """Call `function` in a temporary thread that has joined another thread's network namespace."""

    def join_and_call() -> Result:
        with open(f"/proc/{thread_id}/ns/net", "rb") as namespace:
            unix.setns(namespace, unix.CLONE_NEWNET)
        return function()

    with ThreadPoolExecutor(1) as temporary_thread:
        return temporary_thread.submit(join_and_call).result()


def bring_up(device: str, address: str) -> None:
    """Give an interface of the calling thread's namespace a /24 address, and switch it on."""
    name = device.encode()
    with socket.socket() as control:
        for request, value in ((SIOCSIFADDR, address), (SIOCSIFNETMASK, "255.255.255.0")):
            packed = socket.inet_aton(value)
            unix.ioctl(control, request, struct.pack("16sH2x4s16x", name, socket.AF_INET, packed))
        unix.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", name, IFF_UP))


def start_own_session() -> None:
    """Move this Ray worker into a session of its own, if Linux permits that.

    Linux divides CPU time between sessions first (autogroup scheduling). Each server has its own
    session, so without this step all actors together would get the share of a single server.
    """
    with suppress(OSError):
        unix.setpgid(0, unix.getpgid(os.getppid()))  # The leader of a process group may not leave.
        unix.setsid()
