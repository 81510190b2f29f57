"""The names under which figures and messages show a policy or a configuration."""

import re
from collections.abc import Mapping
from typing import Any

from capray.policies.profiles import registered_profile


def policy_name(policy: str, nodes: int | None, plain: bool = False) -> str:
    """Return the display name of a policy, whatever its settings are. With `plain`, return the
    name in plain words, which the lesson and the `play` pages use.

    >>> policy_name("redis", 3), policy_name("write-all", 5, plain=True), policy_name("mine", 3)
    ('Redis Sentinel', 'A database writing to all 5 machines', 'mine')
    >>> policy_name("write-all", None, plain=True)
    'A database writing to all machines'
    """
    profile = registered_profile(policy)
    if plain and profile.plain_title:
        return " ".join(profile.plain_title.format(nodes="" if nodes is None else nodes).split())
    return profile.title or policy


def database_name(policy: str, settings: Mapping[str, Any], nodes: int, plain: bool = False) -> str:
    """Return the display name of a configuration: the policy's name, followed by the settings
    that an operator would mention. With `plain`, return the name in plain words.

    >>> quorum = {"write_consistency": "QUORUM", "read_consistency": "QUORUM"}
    >>> database_name("cassandra", quorum, 5), database_name("cassandra", quorum, 5, plain=True)
    ('Cassandra QUORUM, RF=3', 'Cassandra, 2 machines must agree')
    """
    profile = registered_profile(policy)
    if not profile.title:
        return policy
    return (profile.plain_name if plain else profile.display_name)(settings, nodes)


def spell_out_policy(label: str) -> str:
    """Replace the policy at the start of a label by the name of its database, for a sentence.

    >>> spell_out_policy("redis, min-replicas 2"), spell_out_policy("one server")
    ('Redis, min-replicas 2', 'one server')
    """
    policy = re.split("[ ,]", label)[0]
    profile = registered_profile(policy)
    return (profile.product or profile.title or policy) + label.removeprefix(policy)
