"""The settings `client_hosts` and `client_discovery`, with which a node's client finds the primary.

A client that lists every host of a large cluster spends a whole partition on unreachable ones. Such
clusters therefore list a few hosts, and announce a new primary through DNS or a service registry.
"""

from collections.abc import Collection
from typing import Any

from capray.errors import Check


def list_one_host_in_each_zone(given: tuple[int, ...], zones: tuple[int, ...]) -> dict[str, Any]:
    """Return the defaults of both settings for nodes in `zones`. A `given` list is left as it is.

    >>> list_one_host_in_each_zone((), (0, 1, 0, 1))
    {'client_hosts': (0, 1), 'client_discovery': True}
    """
    hosts = tuple(map(zones.index, dict.fromkeys(zones)))
    if given or len(hosts) == len(zones):
        return {}
    return {"client_hosts": hosts, "client_discovery": True}


def check_client_hosts(hosts: tuple[int, ...], servers: Collection[int]) -> Check:
    """Return the check that `hosts` are different nodes among `servers`."""
    accepts = f"different nodes that run a server, from 0 to {max(servers)}"
    return "client_hosts", hosts, len(set(hosts).intersection(servers)) == len(hosts), accepts
