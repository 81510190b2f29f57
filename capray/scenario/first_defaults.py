"""The first defaults that capray had, which a scenario's digest leaves out.

The digest leaves out these values whatever the defaults are now. It therefore follows the trial, and
not the way in which the scenario is written. `former_defaults.py` explains the revisions.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from operator import itemgetter
from typing import TYPE_CHECKING, Any

import msgspec

from capray.errors import InputError
from capray.policies.clients import default_library
from capray.policies.profiles import NO_PROFILE, declared_profile
from capray.replica import Replica, Settings
from capray.scenario.parse_settings import is_declared_once
from capray.scenario.transaction_clients import with_transaction_libraries

if TYPE_CHECKING:
    from capray.scenario.scenario import Scenario

# The default workload before revision 2. At revision 1, some clusters got more keys.
FIRST_WORKLOAD: Mapping[str, Any] = {"rate": 20, "keys": 5}


@lru_cache(maxsize=256)
def settings_at_revision(
    settings: type[Settings], revision: int, has_zones: bool = True
) -> Mapping[str, Any]:
    """Return the defaults at `revision` of those settings whose defaults have changed since.

    A setting that a subclass declares again has the subclass's default at every revision.
    """
    changes = [*settings.former_defaults.items()]
    if not has_zones:
        changes += settings.former_defaults_without_zones.items()
    former: dict[str, Any] = {}
    for changed_in, values in sorted(changes, key=itemgetter(0), reverse=True):
        if changed_in > revision:
            former |= values
    return {name: value for name, value in former.items() if is_declared_once(settings, name)}


def inherits_library(name: str, policy: type[Replica]) -> bool:
    """Return whether a policy has its parent's client library, which it lacked at revision 0."""
    is_undeclared = declared_profile(name, policy) is NO_PROFILE
    return is_undeclared and default_library(name, policy) != NO_PROFILE.client_library


def relative_to_first_defaults(scenario: Scenario) -> Scenario:
    """Return the scenario as it was written at revision 0, which is the form that its digest covers.

    The result describes the same trial only under those defaults, and must not be simulated.
    """
    try:
        policy, values = scenario.policy_class, scenario.settings_with_defaults
        by_seed = scenario.chance_settings
    except InputError:  # A scenario that is not resolved may be invalid.
        return scenario
    first = settings_at_revision(policy.Settings, 0)
    settings = {name: value for name, value in scenario.settings.items() if name not in first}
    settings |= {name: it for name in first if (it := getattr(values, name)) != first[name]}
    settings |= {name: "by seed" for name in by_seed if name in first}
    clients = scenario.clients
    if clients and inherits_library(scenario.policy, policy):
        names = {"": default_library(scenario.policy, policy), NO_PROFILE.client_library: ""}
        clients = tuple(
            msgspec.structs.replace(group, library=names.get(used.library, group.library))
            for group, used in zip(clients, with_transaction_libraries(scenario))
        )
    return msgspec.structs.replace(
        scenario, settings=settings, clients=clients, final_reads=scenario.effective_final_reads
    )
