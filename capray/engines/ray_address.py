"""Decide which Ray cluster an address means, without importing Ray."""

from __future__ import annotations

import os

LOCAL_ADDRESS = "local"  # This address starts a new Ray, even if a cluster is running.


def resolve_address(address: str | None) -> str:
    """Return the address to connect to, which `RAY_ADDRESS` decides if `address` is None or auto."""
    announced = os.environ.get("RAY_ADDRESS", "")
    if address is None:
        return announced or LOCAL_ADDRESS
    return announced if announced and address == "auto" else address
