"""Decide whether an address names the Ray cluster to which this process is already connected.

One cluster has many addresses: `auto`, the head's name, each of its IP addresses, and the port of
`ray://` beside that of its control store (GCS).
"""

import socket

import psutil
import ray

from capray.ray_actors.cluster.ray_address import (
    CLIENT_SCHEME,
    LOCAL_ADDRESS,
    check_reachable,
    split_address,
)
from capray.ray_actors.cluster.ray_internals import (
    current_client,
    has_started_head,
    read_machines_cluster,
)


def connected_address() -> str:
    """Return the address at which this process has reached its Ray cluster."""
    client = current_client()
    return CLIENT_SCHEME + client.address if client else str(ray.get_runtime_context().gcs_address)


def names_connected_cluster(address: str) -> bool:
    """Return whether `address` names the cluster of the present connection."""
    if address == LOCAL_ADDRESS:
        return has_started_head()
    if address == "auto":
        if current_client() is None and not has_started_head():
            return True  # A direct connection needs a node of the cluster on this machine.
        recorded = read_machines_cluster()
        return recorded is None or names_connected_cluster(recorded)
    try:
        return address == connected_address() or _is_address_of_head(address)
    except OSError, ValueError:
        return False


def _is_address_of_head(address: str) -> bool:
    host, port = split_address(address)
    gcs_host, gcs_port = split_address(ray.get_runtime_context().gcs_address)
    used_host, used_port = split_address(connected_address())
    if _ip_addresses(host).isdisjoint(_ip_addresses(gcs_host) | _ip_addresses(used_host)):
        return False
    if not address.startswith(CLIENT_SCHEME):
        return port == gcs_port
    if current_client() is not None:
        return port == used_port
    check_reachable(address)
    # `ray.init` starts no server for clients, so a port beside its head is a tunnel to elsewhere.
    return not has_started_head()


def _ip_addresses(host: str) -> set[str]:
    """Return the IP addresses to which the name `host` resolves.

    If `host` is this machine, the addresses of all its network interfaces are included.
    """
    found = {str(entry[4][0]) for entry in socket.getaddrinfo(host, None)}
    own = {entry.address for entries in psutil.net_if_addrs().values() for entry in entries}
    is_own = any(it in own or it.startswith("127.") for it in found)
    return found | own if is_own else found
