"""Notice that the network actor cannot reach another machine of its fleet.

Ray declares a machine dead only if the head loses contact with it. If two workers lose only the
link between them, a call from one to the other hangs for minutes, and looks like a long turn. So
the network actor tries to connect to the other machines whenever its node actors are silent.
"""

import socket
import time
from typing import Any, Final

from ray.util import get_current_placement_group, placement_group_table

from capray.ray_actors.cluster.placement import current_ray_node_id, machines

CHECK_LINKS_AFTER_S: Final = 5.0  # The links are checked after this long without an answer.
LINK_TIMEOUT_S: Final = 15.0  # A shorter interruption of a link only delays the trials.
CONNECT_TIMEOUT_S: Final = 2.0


class MachineUnreachable(Exception):
    """The network actor cannot connect to a machine of its fleet that Ray considers alive."""


def require_links_to_fleet() -> None:
    """Raise MachineUnreachable unless this actor can connect to every machine of its fleet."""
    group = get_current_placement_group()
    if group is None or group.bundle_count == 1:
        return
    of_fleet = set(placement_group_table(group)["bundles_to_node_id"].values())
    alive = {machine["NodeID"]: machine for machine in machines()}
    here = alive.pop(current_ray_node_id())
    for other in (alive[machine_id] for machine_id in sorted(of_fleet & alive.keys())):
        if not _accepts_connection(other):
            raise MachineUnreachable(
                f"The machine {here['NodeManagerAddress']} cannot reach the machine "
                f"{other['NodeManagerAddress']}"
            )


def _accepts_connection(machine: dict[str, Any]) -> bool:
    """Return whether the raylet of `machine` accepts a connection within `LINK_TIMEOUT_S`."""
    address = machine["NodeManagerAddress"], machine["NodeManagerPort"]
    deadline = time.monotonic() + LINK_TIMEOUT_S
    while time.monotonic() < deadline:
        try:
            socket.create_connection(address, timeout=CONNECT_TIMEOUT_S).close()
        except OSError:
            time.sleep(0.5)  # A firewall can reject the attempt at once.
        else:
            return True
    return False
