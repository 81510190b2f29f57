"""Decide which Ray cluster an address means, without importing Ray."""

import os
import socket

LOCAL_ADDRESS = "local"  # This address starts a new Ray, even if a cluster is running.
CLIENT_SCHEME = "ray://"


def resolve_address(address: str | None) -> str:
    """Return the Ray address to connect to.

    The variable `RAY_ADDRESS`, if set, replaces None and `auto`. Without that variable, None
    becomes `local`.
    """
    announced = os.environ.get("RAY_ADDRESS", "")
    if address is None:
        return announced or LOCAL_ADDRESS
    return announced if announced and address == "auto" else address


def split_address(address: str) -> tuple[str, int]:
    """Return the host and port of `HOST:PORT` or `ray://HOST:PORT`, or raise ValueError."""
    host, _, port = address.removeprefix(CLIENT_SCHEME).rpartition(":")
    return host.strip("[]"), int(port)


def check_reachable(address: str) -> None:
    """Raise OSError or ValueError if nothing listens at `address`.

    Ray itself would wait minutes. An address without a port, such as `auto`, is not checked.
    """
    if address.startswith(("http://", "https://")):
        raise ValueError("this is the address of a dashboard, which accepts only ray job submit")
    if ":" in address.removeprefix(CLIENT_SCHEME):
        socket.create_connection(split_address(address), timeout=10).close()
