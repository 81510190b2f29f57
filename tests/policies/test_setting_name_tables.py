"""The tables that name a database's settings as strings, which the type checker cannot check.

Most readers of these tables ignore an unknown name, so a misspelling would have no other symptom.
"""

from collections.abc import Iterable

import pytest

from capray.addons.configs.advice import advice_of
from capray.addons.guarantees.database_guarantees import guarantees_of
from capray.policies import POLICIES, load
from capray.policies.common.render_config_files import config_files
from capray.policies.profiles import profile_of


def setting_names_by_table(policy: str) -> dict[str, list[str]]:
    """Return the names of settings that each table of a policy contains."""
    profile = profile_of(policy)
    defaults = load(policy).Settings()
    advice = advice_of(policy)
    guarantees = guarantees_of(profile)
    unused = profile.part("unused_settings")
    harmless = getattr(profile.part("search_settings"), "HARMLESS_SETTINGS", ())
    tables: dict[str, Iterable[str]] = {
        "usual": defaults.usual,
        "safety": profile.safety,
        "node_settings": profile.node_settings,
        "usual_with_transactions": profile.usual_with_transactions,
        "synchronous_setting": [profile.synchronous_setting.partition("=")[0]],
        "reactions": [name for it in profile.reactions(defaults) for name in it.settings],
        "placements": [it.setting for it in profile.placements(defaults, 7)],
        "roles": advice.roles,
        "at_least": advice.at_least,
        "at_most": advice.at_most,
        "prices": [key.partition("=")[0] for key in advice.prices],
        "steps": [key.partition("=")[0] for key in advice.steps],
        "also_varied": advice.also_varied,
        "fixes": [name for fix in advice.fixes(defaults) for name in fix],
        "levels": [name for level in advice.levels(defaults).values() for name in level],
        "short_timeouts": guarantees.short_timeouts,
        "NODE_CLIENT_SETTINGS": getattr(unused, "NODE_CLIENT_SETTINGS", ()),
        "RULES": [rule.names for rule in getattr(unused, "RULES", ())],
        "HARMLESS_SETTINGS": [name for choice in harmless for name in choice],
        "FILES": [key.partition("=")[0] for keys in config_files(policy).values() for key in keys],
    }
    # An entry can hold several names, separated by spaces.
    return {title: " ".join(entries).split() for title, entries in tables.items()}


@pytest.mark.parametrize("policy", POLICIES)
def test_tables_name_only_settings_that_the_policy_has(policy: str) -> None:
    fields = load(policy).Settings.__struct_fields__
    known = {*fields, *(field.removesuffix("_us") for field in fields)}
    tables = setting_names_by_table(policy)
    unknown = [(title, name) for title in tables for name in tables[title] if name not in known]
    assert unknown == []


def test_every_kind_of_table_is_found_for_some_policy() -> None:
    """A table that was renamed would otherwise pass the check as an empty one."""
    by_policy = [setting_names_by_table(policy) for policy in POLICIES]
    found = {title for tables in by_policy for title, names in tables.items() if names}
    assert found == set(by_policy[0])
