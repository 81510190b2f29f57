"""Find out how many nodes of a cluster vote, for one configuration and cluster size of a sweep.

A database may have nodes that do not vote, such as ZooKeeper's observers. The answer comes from the
database's profile, which declares such facts.
"""

import warnings
from typing import NamedTuple

from capray.errors import InputError, InputWarning
from capray.policies.profiles import registered_profile
from capray.scenario.scenario import from_dict
from capray.sweep.grid import Point, Sweep, build_scenario_dict

# A scenario's clients and faults can name a user's modules, which a caption must not import.
CLUSTER_FIELDS = ("policy", "nodes", "zones", "settings")


class Voters(NamedTuple):
    """The number of nodes that vote, and what the database calls them."""

    number: int
    role: str


def voters_at(sweep: Sweep, point: Point) -> Voters | None:
    """Return how many nodes vote at a point, and the name of their role.

    The result is None if all nodes vote, the policy declares no voting role, or the stored settings
    cannot be read.
    """
    profile = registered_profile(point.variant.policy)
    if not profile.voting_role:
        return None
    scenario = build_scenario_dict(sweep, point, 0)
    cluster = {name: scenario[name] for name in CLUSTER_FIELDS if name in scenario}
    try:
        with warnings.catch_warnings():  # The sweep printed the scenario's notes when it ran.
            warnings.simplefilter("ignore", InputWarning)
            settings = from_dict(cluster).policy_settings
    except InputError:  # Another version of capray stored settings that are unknown here.
        return None
    for placement in profile.placements(settings, point.nodes):
        if placement.role == profile.voting_role and len(placement.nodes) < point.nodes:
            return Voters(len(placement.nodes), placement.role)
    return None
