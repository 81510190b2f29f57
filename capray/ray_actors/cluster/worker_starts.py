"""Find out from Ray's logs why its workers do not start.

The raylet notices only after a minute that a worker has died during its start, and gives up after six
attempts, without the reason. Time alone cannot tell such a failure from a slow machine or a busy
cluster, so this module looks for processes that have ended without ever connecting to Ray. They write
their errors to the file raylet.err, which capray can read only on the driver's machine.
"""

import os
import re
from contextlib import suppress
from pathlib import Path

import psutil
import ray

from capray.errors import InputError, print_note
from capray.ray_actors.cluster.ray_internals import has_started_head, local_log_folder

CHECK_AFTER_EMPTY_WAITS = 10  # The driver waits about a second for an answer each time.
MOST_READ_BYTES = 1_000_000
LONGEST_REASON = 300
STARTED = re.compile(r"Started worker process with pid (\d+) worker_id=(\w+)")
# Ray rejects a worker that has needed more than a minute, and starts another.
TOO_SLOW = re.compile(r"process\((\d+)\) have not registered within the timeout. .* still alive")
GIVEN_UP = re.compile(r"Failed to startup worker after retrying(?:.* on node (\w+))?")
# Ray's C++ code begins a line with the time, the severity, the process and the place in its source.
NATIVE_PREFIX = r"^\[[-\d]+ [\d:,]+ {severity} \d+ \d+\] (?:\(\w+\) )?\S+: +"
CRITICAL_ERROR = re.compile(
    NATIVE_PREFIX.format(severity="C") + "(?:.*Check failed: )?(.*)", re.MULTILINE
)
# The frames of a stack, a list of possible causes, and the raylet's notice of a dead worker.
NO_REASON = re.compile(r"\s|$|- |The raylet fate shares|.* have not registered within")


class WorkersCannotStart(InputError):
    """Ray's workers die during their start."""


class WorkerStartWatch:
    """Checks the starts of this machine's workers while a run gets no answer from Ray."""

    def __init__(self) -> None:
        self.empty_waits = 0
        self.has_printed_note = False

    def count_wait(self, is_answered: bool) -> None:
        """Note whether the driver's latest wait for Ray got an answer, and check for dying workers.

        Ray's logs are read after `CHECK_AFTER_EMPTY_WAITS` unanswered waits in a row. Raises
        InputError if the workers of a Ray that this process has started cannot start. On a shared
        cluster, only a note is printed.
        """
        self.empty_waits = 0 if is_answered else self.empty_waits + 1
        if self.empty_waits < CHECK_AFTER_EMPTY_WAITS:
            return
        self.empty_waits = 0
        logs = local_log_folder()
        if logs is None or not are_workers_dying(logs):
            return
        if has_started_head():
            raise _refuse_machine("this machine", logs)
        if not self.has_printed_note:  # On a shared cluster, the workers may be another job's.
            self.has_printed_note = True
            print_note(f"Some Ray workers cannot start on this machine {_describe_reason(logs)}.")


def require_first_workers(logs: Path) -> None:
    """Raise WorkersCannotStart if a Ray node's workers die before any driver has connected.

    The first driver would otherwise wait for those workers forever. `logs` is the node's log
    folder.
    """
    if not any(logs.glob("python-core-driver-*")) and are_workers_dying(logs):
        raise _refuse_machine("this machine", logs)


def are_workers_dying(logs: Path) -> bool:
    """Return whether Ray's log folder `logs` shows that the newest workers died while starting.

    A single worker that has left no message may just have been killed, so it does not count.
    """
    events = _read_end(logs / "raylet.out")
    too_slow = set(TOO_SLOW.findall(events))
    deaths = 0
    for pid, worker in reversed(STARTED.findall(events)):
        # A worker creates its file for output as soon as it has connected.
        if pid in too_slow or _is_alive(int(pid)) or any(logs.glob(f"worker-{worker}*")):
            break
        deaths += 1
    return deaths >= (1 if read_last_error(logs) else 2)


def read_last_error(logs: Path) -> str:
    """Return the last error message of a raylet or its workers in the log folder `logs`, or ""."""
    text = _read_end(logs / "raylet.err")
    lines = [line for line in text.splitlines() if not NO_REASON.match(line)]
    errors = CRITICAL_ERROR.findall(text) or lines or [""]
    return re.sub(NATIVE_PREFIX.format(severity="E"), "", errors[-1])[:LONGEST_REASON].strip()


def raise_if_ray_gave_up(error: Exception) -> None:
    """Raise InputError if `error` says that Ray has given up starting a worker on some machine."""
    given_up = GIVEN_UP.search(str(error))
    if given_up is None:
        return
    is_here = given_up[1] == ray.get_runtime_context().get_node_id()
    addresses = {node["NodeID"]: node["NodeManagerAddress"] for node in ray.nodes()}
    machine = f"the machine {addresses[given_up[1]]}" if given_up[1] in addresses else "a machine"
    raise _refuse_machine(machine, local_log_folder() if is_here else None) from None


def explain_dead_raylet() -> InputError:
    """Return the error for a Ray on this machine whose raylet, which starts the workers, has died."""
    return _refuse_machine("this machine, because its raylet has died", local_log_folder())


def _describe_reason(logs: Path | None) -> str:
    if logs is None:
        return "(the file session_latest/logs/raylet.err in Ray's folder there has the reason)"
    return f"({read_last_error(logs) or 'there is no error message'}; Ray's logs are in {logs})"


def _refuse_machine(machine: str, logs: Path | None) -> InputError:
    return WorkersCannotStart(
        f"engine: Ray's workers cannot start on {machine} {_describe_reason(logs)}. The finished "
        "trials are kept, and --engine local runs without Ray."
    )


def _read_end(log: Path) -> str:
    with suppress(OSError), log.open("rb") as file:
        file.seek(max(0, file.seek(0, os.SEEK_END) - MOST_READ_BYTES))
        return file.read().decode(errors="replace")
    return ""


def _is_alive(pid: int) -> bool:
    try:
        return bool(psutil.Process(pid).status() != psutil.STATUS_ZOMBIE)
    except psutil.Error as error:
        return not isinstance(error, psutil.NoSuchProcess)
