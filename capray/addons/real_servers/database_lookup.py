"""Find the class that runs the real servers of a policy.

The class is `DATABASE` in the part `real_server` of the policy's database. Each such part imports its
client library only when it connects, so that a scenario can be checked on a machine without that
library.
"""

from collections.abc import Sequence
from inspect import isabstract

from capray.addons.real_servers.database import Database
from capray.errors import invalid_value
from capray.policies.profiles import all_profiles, declared_profile
from capray.replica.user_modules import MAIN, import_user_module


def registered_databases() -> dict[str, type[Database]]:
    """Return the class of each database that has real servers, by the name of its policy."""
    parts = {name: profile.part("real_server") for name, profile in all_profiles().items()}
    return {name: part.DATABASE for name, part in parts.items() if part is not None}


def find_database(policy: str, custom: Sequence[str] = ()) -> type[Database]:
    """Return the class that runs real servers for `policy`, or raise InputError.

    `custom` names the user's own classes as `module:Class`. They replace the built-in classes.
    """
    by_policy = {database.policy: database for database in map(load_custom, custom)}
    if policy in by_policy:
        return by_policy[policy]
    part = declared_profile(policy).part("real_server")
    if part is None:
        known = ", ".join(registered_databases() | by_policy)
        adds = "--database or the policy's database_profile" if ":" in policy else "--database"
        accepts = f"one of {known} with --engine real, unless {adds} adds it"
        raise invalid_value("policy", policy, accepts)
    database: type[Database] = part.DATABASE
    return database


def load_custom(name: str) -> type[Database]:
    """Import the user's subclass of `Database` that `module:Class` names, or raise InputError."""
    module, _, attribute = name.partition(":")
    if not attribute or module in ("", MAIN):
        raise invalid_value("database", name, "module:Class, in a module that can be imported")
    database = getattr(import_user_module("database", name, module), attribute, None)
    if not (isinstance(database, type) and issubclass(database, Database)):
        raise invalid_value("database", name, "a subclass of capray.addons.real_servers.Database")
    missing = [field for field in ("name", "policy", "programs") if not hasattr(database, field)]
    if isabstract(database):
        missing += sorted(database.__abstractmethods__)
    if missing:
        raise invalid_value("database", name, f"a class that also defines {', '.join(missing)}")
    return database
