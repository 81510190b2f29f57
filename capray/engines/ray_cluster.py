"""The Ray cluster itself: started or found, its machines, its head's death.

Decides: which cluster this process belongs to, how often a start is tried, which capray the workers
import, how long a silent head is waited for, on which machine a node actor stands.
May not know: what the actors do.
"""

from __future__ import annotations

import os
import socket
import sys
import threading
import time
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import Any

import ray
from ray.job_config import JobConfig

from capray.engines import pickle_by_value  # noqa: F401 (registers how a scenario is pickled)
from capray.errors import InputError, invalid_value

HEAD_GONE_S = 30.0  # half of what Ray waits (gcs_rpc_server_reconnect_timeout_s)
LOOK_EVERY_S = 5.0
# A raylet that asks its own object store a moment too early asks again only after this: a second,
# unless told otherwise.
QUICKLY = {
    "RAY_raylet_client_connect_timeout_milliseconds": "50",
    "RAY_raylet_client_num_connect_attempts": "600",
}
TRIES = 4  # to start Ray, which gives up after half a minute
PAUSE_S = 2.0  # before the second; each next one is twice as long
HERE = str(Path(__file__).parents[2])  # the folder that this capray is in
_joined = ""  # the control store of the cluster that `start_ray` joined
_asking = threading.Lock()  # held while Ray is left: to ask it something then would start it anew


def start_ray(address: str | None = None) -> None:
    """Connect to the Ray cluster at `address` (`auto`: the running one), or start one on this
    machine. Raises InputError where none answers."""
    with _asking:
        if ray.is_initialized():
            return
    options: dict[str, Any] = {
        "log_to_driver": False,
        "logging_level": "ERROR",
        "configure_logging": True,
    }
    try:
        if address is None:
            os.environ.update({**QUICKLY, **os.environ})
            # not a cluster that happens to run here
            _patiently(
                lambda: ray.init(
                    address="local",
                    include_dashboard=False,
                    job_config=SameCaprayJobConfig(),
                    **options,
                )
            )
        else:
            _knock(address)
            if not address.startswith("ray://"):
                options["job_config"] = SameCaprayJobConfig()
            ray.init(address=address, **options)
    except Exception as error:  # noqa: BLE001  Ray raises bare Exceptions too, where a machine is too busy to start it
        raise _refusal(address, _cause(error)[:160]) from None
    if not (address or "").startswith("ray://"):
        global _joined
        _joined = ray.get_runtime_context().gcs_address
        threading.Thread(target=_watch_head, args=(_joined,), daemon=True).start()


class SameCaprayJobConfig(JobConfig):  # type: ignore[misc]
    """A job whose workers import the capray that this process runs. Ray has them look in the working
    directory first, where the sources of another one may lie: those of a clone, beside the installed
    package."""

    def _serialize(self) -> Any:
        folders = self._py_driver_sys_path  # each is put before those that precede it here
        if any(Path(folder, "capray").is_dir() for folder in folders if folder != HERE):
            folders.append(HERE)
        return super()._serialize()


def _patiently(start: Callable[[], object]) -> None:
    """Start Ray. Where the machine is too busy for it to be up in time, say so and try again."""
    for tries_left in reversed(range(TRIES)):
        try:
            start()
            return
        except Exception as error:
            if "timed out" not in str(error) or not tries_left:
                raise
            _end_half_started(error)
            pause = PAUSE_S * 2 ** (TRIES - 1 - tries_left)
            said = f"Ray was not up in time on this busy machine; next try in {pause:g} s"
            print(said, file=sys.stderr, flush=True)
            time.sleep(pause)


def _end_half_started(error: Exception) -> None:
    """End the processes of a start that failed. Ray keeps their node nowhere but in the frames that
    the error passed."""
    for frame, _ in traceback.walk_tb(error.__traceback__):
        end = getattr(frame.f_locals.get("self"), "kill_all_processes", None)
        if end is not None:
            end(check_alive=False, allow_graceful=False)
            return


def _refusal(address: str | None, cause: str) -> InputError:
    """Why there is no cluster, and what else the user can do."""
    home = os.path.expanduser("~")
    if os.path.join(home, ".ray") in cause:
        accepts = f"a folder that can be written, for Ray keeps its token there ({cause})"
        return invalid_value("HOME", home, f"{accepts}; or --engine local, which needs no Ray")
    if address is not None:
        return invalid_value(
            "address", address, f"the address of a running Ray cluster, or auto ({cause})"
        )
    return InputError(
        f"engine: Ray does not start on this machine ({cause}); --engine local needs none"
    )


def leave_ray() -> None:
    """Leave the cluster that `start_ray` joined, which stops one that it started. Ray waits over a
    second for its processes to end: a thread does, and this process ends after it."""
    if _joined and _is_in(_joined):
        _asking.acquire()
        threading.Thread(target=_leave).start()


def _leave() -> None:
    try:
        ray.shutdown()
    finally:
        _asking.release()


def _is_in(gcs: str) -> bool:
    """Whether this process is in that cluster still; a user's own program may have joined another."""
    with _asking:
        return bool(ray.is_initialized() and ray.get_runtime_context().gcs_address == gcs)


def _cause(error: Exception) -> str:
    """What Ray complains of, in one line: the first, with the last where that announces it."""
    lines = [line.strip() for line in str(error).splitlines() if line.strip()]
    if len(lines) > 1 and lines[0].endswith(":"):
        return f"{lines[0]} {lines[-1]}"
    return lines[0] if lines else type(error).__name__


def _watch_head(gcs: str) -> None:
    """End this process with one line where the cluster's head (`host:port` of its control store)
    has not answered for HEAD_GONE_S. Ray would do the same a minute after the death, with a line
    about its own inside, and until then whatever asks the head hangs; so no error is raised into
    it."""
    host, _, port = gcs.rpartition(":")
    heard = time.monotonic()
    while _is_in(gcs):
        try:
            socket.create_connection((host.strip("[]"), int(port)), timeout=LOOK_EVERY_S).close()
            heard = time.monotonic()
        except OSError:
            if time.monotonic() - heard > HEAD_GONE_S:
                print(
                    f"\ncapray: engine: the Ray cluster's head, {gcs}, has died; what was finished is kept: the same command goes on, on any cluster or "
                    "engine",
                    file=sys.stderr,
                    flush=True,
                )
                os._exit(2)
        time.sleep(LOOK_EVERY_S)


def _knock(address: str) -> None:
    """Ray itself waits minutes for an address where nobody listens. Raises OSError or ValueError at
    once."""
    host, _, port = address.removeprefix("ray://").rpartition(":")
    if address not in ("auto", "local") and host:
        socket.create_connection((host.strip("[]"), int(port)), timeout=10).close()


def current_machine() -> str:
    """Return Ray's id of the machine that runs this process, or "" outside a Ray cluster."""
    return str(ray.get_runtime_context().get_node_id()) if ray.is_initialized() else ""


def machines() -> list[dict[str, Any]]:
    """The cluster's living machines, as Ray describes them, in a fixed order."""
    return sorted(
        (machine for machine in ray.nodes() if machine["Alive"]),
        key=lambda machine: str(machine["NodeID"]),
    )


class MachineMonitor:
    """The machines of a cluster that were alive when it was last asked."""

    def __init__(self) -> None:
        self.alive: dict[str, str] = {}  # Ray's id -> address
        self.due = 0.0

    def call(self) -> None:
        """Say which machines have died since; it asks once in LOOK_EVERY_S."""
        if time.monotonic() < self.due or not _joined or not _is_in(_joined):
            return
        self.due = time.monotonic() + LOOK_EVERY_S
        alive = {one["NodeID"]: one["NodeManagerAddress"] for one in machines()}
        for gone in self.alive.keys() - alive.keys():
            said = f"the machine {self.alive[gone]} has died; its trials run again"
            print(f"capray: note: {said}", file=sys.stderr, flush=True)
        self.alive = alive


def node_actor_scheduling(placement: str, number: int) -> Any:
    """Where Ray should start the node actor of that number: on this process's machine (`pack`), or
    on the machines in turn, this one last (`spread`)."""
    from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

    here = ray.get_runtime_context().get_node_id()
    if placement == "spread":
        others = [machine["NodeID"] for machine in machines() if machine["NodeID"] != here]
        here = [*others, here][number % (len(others) + 1)]
    return NodeAffinitySchedulingStrategy(here, soft=True)
