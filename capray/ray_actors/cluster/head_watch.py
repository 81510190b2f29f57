"""End the driver with a clear message if the head node of its Ray cluster dies.

Ray would exit after a minute with a message about its internals. Until then every call to the head
hangs, so an exception could not reach the main thread. A thread therefore watches the head, and
exits the process itself. If no sweep is running, the thread disconnects instead, so that the program
continues.
"""

import os
import socket
import sys
import time
from collections.abc import Callable

from capray.ray_actors.cluster.ray_address import split_address

HEAD_TIMEOUT_S = 30.0  # Half of Ray's gcs_rpc_server_reconnect_timeout_s.
CHECK_EVERY_S = 5.0


def exit_if_head_node_goes_silent(
    gcs: str,
    is_connected_to: Callable[[str], bool],
    report_silence: Callable[[float], None],
    describe_stored_trials: Callable[[], str],
    disconnect_if_unused: Callable[[], None] = lambda: None,
) -> None:
    """Watch the head node, and exit with code 2 if it is unreachable for `HEAD_TIMEOUT_S`.

    `gcs` is the host and port of the head's control store. The function returns as soon as this
    process is no longer connected to that cluster. Before it exits, it calls
    `disconnect_if_unused`, so that a program that no longer needs Ray keeps running.
    """
    last_reached = time.monotonic()
    while is_connected_to(gcs):
        try:
            socket.create_connection(split_address(gcs), timeout=CHECK_EVERY_S).close()
            last_reached = time.monotonic()
        except OSError:
            silence_s = time.monotonic() - last_reached
            report_silence(silence_s)
            if silence_s > HEAD_TIMEOUT_S:
                disconnect_if_unused()
                if not is_connected_to(gcs):
                    return
                print(
                    f"\ncapray: engine: The Ray cluster's head node, {gcs}, has died. "
                    + describe_stored_trials(),
                    file=sys.stderr,
                    flush=True,
                )
                os._exit(2)
        time.sleep(CHECK_EVERY_S)
