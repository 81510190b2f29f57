"""Find the settings of a scenario that cannot have any effect, so that capray can print a note.

Some settings matter only in a certain mode. For example, Cassandra's `max_hint_window` does nothing
while `hinted_handoff` is off. Each rule names such settings, the condition under which they are
unused, and the reason that the note gives. This module has the rules for the workload and the shared
client libraries, and each database has its own rules (see `setting_rules.py`).
`transaction_clients.py` has the notes for the settings in `[transactions]`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any

from capray.policies.profiles import profile_of_settings, registered_profile
from capray.scenario.parse_settings import field_name, fields_of
from capray.scenario.remote_clients import NOT_INHERITED, inherited_settings, library_of
from capray.scenario.setting_rules import Rule, lock_rule
from capray.scenario.transaction_clients import (
    PREFIX,
    application_settings_by_host,
    resolve_client_groups,
    unused_transaction_settings,
)
from capray.scenario.workload import Workload

if TYPE_CHECKING:
    from capray.replica.profile import DatabaseProfile
    from capray.scenario.scenario import Scenario

NO_EFFECT = " has no effect here, because "


def _works(scenario: Scenario) -> set[str]:
    """Return the `work` of each client that generates load, or "" if it runs no transactions."""
    applications = application_settings_by_host(scenario)
    return {
        applications[host].work if host in applications else ""
        for host, rate in enumerate(scenario.rates)
        if rate
    }


def _read_shares(scenario: Scenario) -> set[float]:
    """Return the fraction of reads of each client that generates load."""
    hosts = [host for host, rate in enumerate(scenario.rates) if rate]
    return {scenario.workload_of(host).read_share for host in hosts}


def _all_groups_set_read_share(load: Workload, scenario: Scenario) -> bool:
    busy = [
        host
        for host, rate in zip(scenario.remote_clients, scenario.rates[scenario.nodes :])
        if rate
    ]
    return bool(busy) and all(host.read_share is not None for host in busy)


SHARED_LIBRARY_RULES = dict.fromkeys(
    ("jdbc", "libpq", "jdbc-transactions", "transactions"), (lock_rule("locks"),)
)
WORKLOAD_RULES: tuple[Rule[Workload], ...] = (
    Rule(
        "read_share delete_share update_share updates increments ttl levels key_distribution "
        "arrivals",
        lambda _, scenario: not any(scenario.rates),
        "no client generates load (the rate is 0)",
    ),
    Rule(
        "read_share key_distribution arrivals",
        lambda _, scenario: _works(scenario) == {"on_call"},
        "the on_call work runs in fixed rounds",
    ),
    Rule(
        "delete_share update_share ttl increments",
        lambda _, scenario: _read_shares(scenario) == {1},
        "all requests are reads (read_share is 1)",
    ),
    Rule(
        "updates",
        lambda load, _: not (load.update_share or load.increments),
        "the workload has no updates (see update_share)",
    ),
    Rule("key_distribution", lambda load, _: load.keys == 1, "there is only one key"),
    Rule("read_share", _all_groups_set_read_share, "each client group has its own read_share"),
    Rule(
        "client_placement",
        lambda _, scenario: any(scenario.rates[scenario.nodes :]),
        "named clients generate the load, and each group is placed by its own `beside`",
    ),
)


def policy_rules(profile: DatabaseProfile) -> tuple[Rule[Any], ...]:
    """Return the rules for the settings of a database's policy."""
    return getattr(profile.part("unused_settings"), "RULES", ())


def library_rules(library: str, profile: DatabaseProfile) -> tuple[Rule[Any], ...]:
    """Return the rules for the client library `library` in a scenario with this profile."""
    if library in SHARED_LIBRARY_RULES:
        return SHARED_LIBRARY_RULES[library]
    # A policy may borrow the library of another database, which has that database's name.
    parts = (it.part("unused_settings") for it in (profile, registered_profile(library)))
    tables = (getattr(part, "LIBRARY_RULES", {}) for part in parts)
    return next((table[library] for table in tables if library in table), ())


def _reason(rules: Iterable[Rule[Any]], name: str, settings: Any, scenario: Scenario) -> str:
    """Return the reason of the first rule that finds the setting `name` unused, or ""."""
    name = name.removesuffix("_us")
    applicable = (rule for rule in rules if name in rule.names.split())
    return next((rule.reason for rule in applicable if rule.is_unused(settings, scenario)), "")


def _client_reason(scenario: Scenario, name: str, group: str | None = None) -> str:
    """Return why no client of `group`, or no client at all, uses a library setting, or ""."""
    profile = profile_of_settings(scenario.policy_class)
    reasons = [
        _reason(library_rules(host.library.name, profile), name, host.settings, scenario)
        for host in scenario.remote_clients
        if group in (None, host.group)
        and field_name(host.library.Settings, name) in fields_of(host.library.Settings)
    ]
    return reasons[0] if reasons and all(reasons) else ""


def reason_unused(scenario: Scenario, name: str) -> str:
    """Return why a setting has no effect in `scenario`, or "" if the setting can have an effect.

    `name` is written as for `--set`, so it is a policy's setting or `transactions.NAME`.
    """
    if name.startswith(PREFIX):
        notes = (note.partition(NO_EFFECT) for note in unused_transaction_settings(scenario))
        return next((reason for setting, _, reason in notes if setting == name), "")
    settings = scenario.policy_settings
    rules = policy_rules(profile_of_settings(scenario.policy_class))
    reason = _reason(rules, name, settings, scenario)
    # A group may have chosen the mode in which the value that it inherits does matter.
    is_shared = any(isinstance(settings, host.library.Settings) for host in scenario.remote_clients)
    return _client_reason(scenario, name) if reason and is_shared else reason


def describe_unused_settings(scenario: Scenario) -> Iterator[str]:
    """Yield one note for each value that differs from its default and cannot have an effect."""
    reasons = {name: reason_unused(scenario, name) for name in scenario.settings}
    for group in scenario.clients:
        for name in group.settings:
            reasons[f"clients.{group.name}.settings.{name}"] = _client_reason(
                scenario, name, group.name
            )
    load = scenario.workload
    for name, field in fields_of(Workload).items():
        if getattr(load, name) != field.default:
            reasons[f"workload.{name}"] = _reason(WORKLOAD_RULES, name, load, scenario)
    for name, reason in reasons.items():
        if reason:
            yield f"{name.removesuffix('_us')}{NO_EFFECT}{reason}"
    yield from _describe_not_inherited(scenario)


def _describe_not_inherited(scenario: Scenario) -> Iterator[str]:
    """Yield a note for each client setting of the policy that the named clients do not get."""
    if any(scenario.rates[scenario.nodes :]):
        set_names = {name.removesuffix("_us") for name in scenario.settings}
        part = profile_of_settings(scenario.policy_class).part("unused_settings")
        for name in getattr(part, "NODE_CLIENT_SETTINGS", ()):
            if name in set_names:
                yield (
                    f"{name} has no effect on the named clients, because their library has its own "
                    "settings (see `capray policies`)"
                )
    name = "connect_timeout_us"
    if name not in scenario.settings:
        return
    for library in dict.fromkeys(host.library for host in scenario.remote_clients):
        inherited = inherited_settings(library, scenario.given_settings)
        if name in fields_of(library.Settings) and name not in inherited:
            yield (
                "connect_timeout has no effect on the named clients, because their library, "
                f"{library.name}, does not accept this value"
            )


def describe_hidden_settings(scenario: Scenario, names: Iterable[str]) -> Iterator[str]:
    """Yield a note for each client group whose own settings override one of `names`.

    `names` were given on the command line, where the user expects a setting to apply everywhere.
    """
    for name in names:
        for written, group in zip(scenario.clients, resolve_client_groups(scenario)):
            library = library_of(group, scenario.policy)
            field = field_name(library.Settings, name.removeprefix(PREFIX))
            applies = name.startswith(PREFIX) or field not in NOT_INHERITED
            for own, value in written.settings.items():
                if applies and field_name(library.Settings, own) == field:
                    yield (
                        f"{name} has no effect on the client group {group.name!r}, because the "
                        f"group's own settings say {own} = {value}"
                    )
