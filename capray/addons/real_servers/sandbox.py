"""The first process of the sandbox, in which a private Ray cluster runs the real trials.

`engine.py` starts this module in new user, process, network, IPC and mount namespaces. The network
namespace has only a loopback interface, so nothing inside can reach the machine's network or a
server that runs on the machine. All files go to a private file system in memory.

The process forks at once. The child drives Ray. The parent stays process 1 and exits as soon as its
standard input closes, which happens however the caller ends, even by `kill -9`. The kernel then
kills every other process in the sandbox and frees all its namespaces and files.
"""

from __future__ import annotations

import os
import subprocess
import sys
import threading
import time
from multiprocessing.connection import Connection
from pathlib import Path
from typing import TYPE_CHECKING, Any

from capray.addons.real_servers import unix
from capray.errors import InputError

if TYPE_CHECKING:
    from capray.addons.real_servers.plan import TrialPlan

PRIVATE_DIRECTORY = "/dev/shm"
START_DELAY_S = 0.5  # Every actor must have received the trial's time 0 before that time comes.
RAY_ENVIRONMENT = {
    "HOME": PRIVATE_DIRECTORY,  # Ray writes its authentication token there.
    "TMPDIR": PRIVATE_DIRECTORY,
    "RAY_TMPDIR": PRIVATE_DIRECTORY,
    "CAPRAY_FORK_WORKERS": "0",  # Workers that start servers are ordinary processes.
    "RAY_USAGE_STATS_ENABLED": "0",
    "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0",  # This makes Ray use the loopback address.
    "RAY_worker_niceness": "0",  # The servers would inherit the workers' usual low priority.
    "RAY_worker_register_timeout_seconds": "600",  # Dozens of workers start at the same time.
}


def run_clusters(plans: list[TrialPlan], caller: Connection) -> None:
    """Boot one cluster for each plan, run the trials side by side, and send events to the caller.

    The events are `("started", origin_s)`, `("finished", index, record, server_logs)` and
    `("failed", index, message, server_logs)`. No trial starts before all clusters have booted,
    because a starting JVM would take CPU time away from a running trial.
    """
    import ray

    from capray.addons.real_servers.network_actor import RealNetworkActor
    from capray.addons.real_servers.node import NodeActor
    from capray.addons.real_servers.server_processes import read_node_log
    from capray.ray_actors.cluster.ray_cluster import start_ray

    def directories_of(index: int) -> list[Path]:
        numbers = range(plans[index].scenario.nodes)
        return [Path(PRIVATE_DIRECTORY, f"trial{index}", f"node{node}") for node in numbers]

    def results_of(calls: dict[Any, int]) -> Any:
        while calls:
            [call], _ = ray.wait(list(calls))
            index = calls.pop(call)
            try:
                yield index, ray.get(call)
            except ray.exceptions.RayError as error:
                logs = [read_node_log(directory) for directory in directories_of(index)]
                caller.send(("failed", index, describe_root_cause(error), logs))

    start_ray("local")
    node_actor, network_actor = (
        ray.remote(num_cpus=0)(cls) for cls in (NodeActor, RealNetworkActor)
    )
    networks = []
    for index, plan in enumerate(plans):
        nodes = [node_actor.remote(plan, *place) for place in enumerate(directories_of(index))]
        networks.append(network_actor.remote(plan, nodes, directories_of(index)))
    boots = {network.boot.remote(): index for index, network in enumerate(networks)}
    booted = [index for index, _ in results_of(boots)]
    origin_s = time.monotonic() + START_DELAY_S
    runs = {networks[index].run.remote(origin_s): index for index in booted}
    caller.send(("started", origin_s))
    for index, (record, server_logs) in results_of(runs):
        caller.send(("finished", index, record, server_logs))


def describe_root_cause(error: BaseException) -> str:
    """Return the message of the error that Ray has wrapped, in one line."""
    while isinstance(cause := getattr(error, "cause", None), BaseException):
        error = cause
    message = str(error).strip().rpartition("\n")[2]
    is_sentence = type(error) is RuntimeError or isinstance(error, InputError)
    return message if is_sentence else f"{type(error).__name__}: {message}"


def _drive(caller: Connection) -> None:
    """Set up the sandbox's file system and loopback interface, and run the caller's plans."""
    from capray.addons.real_servers.network.namespaces import bring_up

    plans = caller.recv()
    unix.setsid()
    subprocess.run(["mount", "-t", "tmpfs", "none", PRIVATE_DIRECTORY], check=True)
    os.chdir(PRIVATE_DIRECTORY)
    os.environ.update(RAY_ENVIRONMENT)
    bring_up("lo", "127.0.0.1")
    run_clusters(plans, caller)


def _exit_when_caller_ends() -> None:
    os.read(sys.stdin.fileno(), 1)
    os._exit(1)


def main() -> None:
    """Fork the driver, and reap orphaned processes until the driver or the caller has ended."""
    if os.getpid() != 1:
        sys.exit("This module runs only inside the sandbox that `--engine real` creates.")
    driver = unix.fork()
    if driver == 0:
        try:
            _drive(Connection(int(sys.argv[1])))
        except Exception as error:  # noqa: BLE001 (The caller reports the last line of the output.)
            print(describe_root_cause(error), file=sys.stderr, flush=True)
    else:
        threading.Thread(target=_exit_when_caller_ends, daemon=True).start()
        while unix.wait()[0] != driver:
            pass
    os._exit(0)  # An orderly shutdown of Ray would only delay the kernel's cleanup.


if __name__ == "__main__":
    main()
