"""Give a stored scenario the defaults with which it ran, and keep its digest.

Results and saved stories name only the values that were given, and record `DEFAULTS_REVISION`. To
change the default of a setting, raise that number and add the old value to `former_defaults` in the
policy's `Settings`. Revision 0 stands for all releases up to 0.14.0, revision 1 for 0.15.0,
revision 2 for 0.16.0, and revision 3 for 0.17.0.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import msgspec

from capray.errors import InputError, invalid_value
from capray.policies import load
from capray.policies.profiles import NO_PROFILE
from capray.scenario.first_defaults import FIRST_WORKLOAD, inherits_library, settings_at_revision
from capray.scenario.former_keys import keys_at_revision_1
from capray.scenario.links import Link
from capray.scenario.workload import ROWS_PER_TRANSACTION, override_workload

DEFAULTS_REVISION = 3


def require_known_revision(revision: int) -> None:
    """Raise InputError if this version of capray does not know the defaults of a revision."""
    if not 0 <= revision <= DEFAULTS_REVISION:
        accepts = f"a number from 0 to {DEFAULTS_REVISION}. A higher number needs a newer capray"
        raise invalid_value("defaults_revision", revision, accepts)


def with_unless_given(given: Mapping[str, Any], defaults: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings `given`, in either spelling, with the `defaults` that they lack.

    >>> with_unless_given({"timeout": "1s"}, {"timeout_us": 5, "tokens": 1})
    {'timeout': '1s', 'tokens': 1}
    """
    named = {name.removesuffix("_us") for name in given}
    missing = {name: it for name, it in defaults.items() if name.removesuffix("_us") not in named}
    return {**given, **missing}


def state_former_defaults(raw: Mapping[str, Any], revision: int) -> dict[str, Any]:
    """Return a scenario's plain data with the defaults of `revision` written out.

    A field of the wrong type, or a policy that cannot be loaded, is left for validation to report.
    """
    stated = dict(raw)
    if revision == DEFAULTS_REVISION:
        return stated
    policy = None
    with suppress(InputError):
        policy = load(raw["policy"]) if isinstance(raw.get("policy"), str) else None
    if policy and isinstance(given := raw.get("settings", {}), dict):
        former = settings_at_revision(policy.Settings, revision, bool(raw.get("zones")))
        stated["settings"] = with_unless_given(given, msgspec.to_builtins(former))
    if revision >= 2:
        return stated
    stated.setdefault("final_reads", True)
    if isinstance(given := raw.get("workload", {}), dict):
        stated["workload"] = override_workload(FIRST_WORKLOAD, given)
        if revision == 1 and "keys" not in given:
            stated["workload"]["keys"] = keys_at_revision_1(stated)
    if revision > 0:
        return stated
    if isinstance(link := raw.get("link"), dict):
        stated["link"] = {"latency": msgspec.to_builtins(Link().latency), **link}
    groups = raw.get("clients")
    inherits = policy and inherits_library(raw["policy"], policy) and not _has_transactions(raw)
    if inherits and isinstance(groups, (list, tuple)):
        stated["clients"] = [_with_first_library(group) for group in groups]
    return stated


def _has_transactions(raw: Mapping[str, Any]) -> bool:
    """Return whether a scenario's clients get a library for transactions, whatever the policy."""
    requests = raw.get("requests")
    listed = requests if isinstance(requests, (list, tuple)) else ()
    operations = (str(request.get("f")) for request in listed if isinstance(request, dict))
    return bool(raw.get("transactions")) or any(it in ROWS_PER_TRANSACTION for it in operations)


def _with_first_library(group: Any) -> Any:
    if not isinstance(group, dict):
        return group
    return {**group, "library": group.get("library") or NO_PROFILE.client_library}
