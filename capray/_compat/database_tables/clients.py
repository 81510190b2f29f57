"""The tables of client libraries that releases had, built from the databases' profiles.

Python asks the package `capray.policies.clients` for every submodule before it imports the submodule. The
tables are therefore built only on request.
"""

from __future__ import annotations

from capray.policies import POLICIES
from capray.policies.clients import all_libraries, default_library


def __getattr__(name: str) -> dict[str, str]:
    if name == "LIBRARIES":
        return all_libraries()
    if name == "OWN":
        libraries = {policy: default_library(policy) for policy in POLICIES}
        return {policy: library for policy, library in libraries.items() if library != "balancer"}
    raise AttributeError(name)
