"""The note for a renamed subclass of a built-in policy, which a search does not recognize."""

from collections.abc import Iterator

from capray.policies.profiles import built_in_parent
from capray.replica import Replica


def describe_uninherited_guarantees(policy: type[Replica]) -> Iterator[str]:
    """Yield a note if a search treats a renamed subclass as an unknown database."""
    parent = built_in_parent(policy)
    is_own_class = not policy.__module__.startswith("capray.")
    if parent and is_own_class and policy.name != parent and not policy.database_profile:
        yield (
            f"{policy.__name__} has another name than its parent {parent}, so the search does not "
            f"use the guarantees and short timeouts of {parent}; to use them, "
            f'set database_profile = "{parent}" in the class'
        )
