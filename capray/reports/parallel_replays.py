"""Replay the trials that a report shows on all CPU cores of this machine.

Each replay runs in a fork of this process, which already has the user's own policies. A process
pool would import the user's script again on some versions of Python, and its workers would stay
behind if the report's process were killed. Ray is not used, because `capray report` needs none.
"""

import gc
import os
import signal
import sys
import threading
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from multiprocessing.connection import Connection, Pipe, wait
from typing import Any, NoReturn

from capray.common.this_machine import may_fork, usable_cpus
from capray.record.record import Record

Replay = Callable[[], Record]
MOST_PROCESSES = 8  # This limits the memory, because each process holds a whole trial.


def replay_in_parallel(replays: Mapping[str, Replay]) -> dict[str, Record]:
    """Run replays in child processes, and return the records of those that succeeded, by key.

    The caller must itself run every replay that is missing from the result, and so sees its
    exception. The result is empty if there is only one replay or one CPU core. It is also empty on
    systems other than Linux, where forks are unsafe.
    """
    most = min(usable_cpus(), len(replays), MOST_PROCESSES)
    if most < 2 or not may_fork():
        return {}
    records = {}
    waiting = deque(replays)
    running: dict[Any, tuple[str, int]] = {}  # Each child's key and process id, by its connection.
    try:
        while waiting or running:
            if waiting and len(running) < most:
                key = waiting.popleft()
                with suppress(OSError):  # The system may refuse another process.
                    connection, process = _start_child(replays[key])
                    running[connection] = key, process
                continue
            ready: Any = wait(list(running))[0]
            with suppress(EOFError, OSError):
                records[running[ready][0]] = ready.recv()
            _stop_child(ready, running.pop(ready)[1])
    finally:
        for connection, (_, process) in running.items():
            _stop_child(connection, process)
    return records


def _start_child(replay: Replay) -> tuple[Connection, int]:
    """Fork a child that sends the record of `replay`, and return its connection and process id."""
    if sys.platform == "win32":
        raise NotImplementedError("Windows cannot fork")
    to_child, to_parent = Pipe()
    if process := os.fork():
        to_parent.close()
        return to_child, process
    try:
        gc.freeze()  # The child must not finalize the parent's objects, such as Ray's references.
        to_child.close()
        threading.Thread(target=_exit_with_parent, args=(to_parent,), daemon=True).start()
        to_parent.send(replay())
    finally:
        os._exit(0)


def _exit_with_parent(to_parent: Connection) -> NoReturn:
    to_parent.poll(None)  # The parent sends nothing, so this returns when its end is closed.
    os._exit(1)


def _stop_child(connection: Connection, process: int) -> None:
    if sys.platform == "win32":
        raise NotImplementedError("Windows cannot fork")
    connection.close()
    with suppress(ProcessLookupError, ChildProcessError):  # A Ray worker reaps children itself.
        os.kill(process, signal.SIGKILL)
        os.waitpid(process, 0)
