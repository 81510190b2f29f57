"""Choose one number of keys for all the trials of a sweep whose workloads do not give one.

The configurations then receive the same requests, although only some databases need many keys.
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any

import msgspec

from capray.errors import InputError
from capray.policies import load
from capray.policies.profiles import profile_of_settings
from capray.replica.profile import DatabaseProfile
from capray.scenario.scenario import Scenario
from capray.scenario.toml_format import convert_units
from capray.scenario.workload import Workload

LAYOUT = ("policy", "settings", "nodes", "zones", "link", "workload")


def may_need_keys(policy: str) -> bool:
    """Return whether a policy can need more keys than a workload has by default."""
    with suppress(InputError):  # Validation reports a policy that cannot be loaded.
        profile = profile_of_settings(load(policy))
        return type(profile).enough_keys is not DatabaseProfile.enough_keys
    return False


def count_shared_keys(scenarios: Iterable[Mapping[str, Any]]) -> int:
    """Return the most keys that one of the scenarios needs, or 0 if the default is enough for all.

    The scenarios are plain data. Those that give their number of keys, or are invalid, are skipped.
    """
    most = max(map(_count_needed_keys, scenarios), default=0)
    return most if most > Workload().keys else 0


def _count_needed_keys(raw: Mapping[str, Any]) -> int:
    workload = raw.get("workload", {})
    if not isinstance(workload, dict) or "keys" in workload:
        return 0
    with suppress(InputError, msgspec.ValidationError):
        plain = convert_units({name: raw[name] for name in LAYOUT if name in raw})
        scenario = msgspec.convert(plain, Scenario)
        has_load = scenario.workload.rate or raw.get("clients")
        if has_load and not scenario.policy_settings.problems(scenario.nodes):
            return scenario.enough_keys
    return 0
