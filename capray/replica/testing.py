"""Tools for testing a policy.

`FakeLink` lets a test deliver messages to a few replicas step by step. `Reply` is the response that
a client of those replicas receives, and `ContractError` is raised if the policy breaks the contract
of a replica. `withstands` searches for a fault schedule that violates what the policy claims.

These names are defined in layers above `capray.replica`, because they run whole trials. This module
only re-exports them, and it imports each name on first use.
"""

from importlib import import_module
from typing import Any

_HOMES = ("capray.simulation.fake_link", "capray.addons.searching.api")


def __getattr__(name: str) -> Any:
    if not name.startswith("__"):
        for path in _HOMES:
            if hasattr(module := import_module(path), name):
                return getattr(module, name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
