"""Notes for a subclass of a built-in policy that does not behave like its parent.

A subclass inherits the parent's whole profile only if it sets `database_profile`. Otherwise, a user
who has changed one rule would attribute the effect of another client library to that change.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from capray.policies.clients import default_library
from capray.policies.profiles import built_in_parent
from capray.replica import Replica
from capray.scenario.transaction_clients import with_transaction_libraries

if TYPE_CHECKING:
    from capray.scenario.scenario import Scenario


def describe_uninherited_client(scenario: Scenario) -> Iterator[str]:
    """Yield a note if remote clients use another library than those of the policy's parent."""
    if all(group.library for group in with_transaction_libraries(scenario)):
        return
    policy = scenario.policy_class
    if policy.database_profile or not (parent := built_in_parent(policy)):
        return
    used, usual = default_library(scenario.policy, policy), default_library(parent)
    if used != usual:
        is_own_class = not policy.__module__.startswith("capray.")
        remedy = _how_to_inherit(parent) if is_own_class else f'give them library = "{usual}"'
        yield (
            f"the remote clients of {scenario.policy} use the library {used}, but those of "
            f"{parent} use the library {usual}, so the results differ; to use the same library, "
            f"{remedy}"
        )


def describe_uninherited_guarantees(policy: type[Replica]) -> Iterator[str]:
    """Yield a note if a search treats a renamed subclass as an unknown database."""
    parent = built_in_parent(policy)
    is_own_class = not policy.__module__.startswith("capray.")
    if parent and is_own_class and policy.name != parent and not policy.database_profile:
        yield (
            f"{policy.__name__} has another name than its parent {parent}, so the search does not "
            f"use the guarantees and short timeouts of {parent}; to use them, "
            f"{_how_to_inherit(parent)}"
        )


def _how_to_inherit(parent: str) -> str:
    return f'set database_profile = "{parent}" in the class'
