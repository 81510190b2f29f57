"""The databases that run as real servers, with one module for each.

Start reading with `postgres.py`, which is the shortest. Each module imports its client library only
when it connects, so that a scenario can be checked on a machine without that library.
"""

from __future__ import annotations

from collections.abc import Sequence
from inspect import isabstract

from capray.errors import invalid_value
from capray.policies.etcd.integration.real_server import Etcd
from capray.policies.rdbms.integration.real_server import Postgres
from capray.policies.redis.integration.real_server import Redis
from capray.policies.zookeeper.integration.real_server import ZooKeeper
from capray.real.database import Database
from capray.replica.user_modules import MAIN, import_user_module

DATABASES: tuple[type[Database], ...] = (Redis, Etcd, ZooKeeper, Postgres)


def find_database(policy: str, custom: Sequence[str] = ()) -> type[Database]:
    """Return the class that runs real servers for `policy`, or raise InputError.

    `custom` names the user's own classes as `module:Class`. They replace the built-in classes.
    """
    by_policy = {database.policy: database for database in (*DATABASES, *map(load_custom, custom))}
    if policy not in by_policy:
        accepts = f"one of {', '.join(by_policy)} with --engine real, unless --database adds it"
        raise invalid_value("policy", policy, accepts)
    return by_policy[policy]


def load_custom(name: str) -> type[Database]:
    """Import the user's subclass of `Database` that `module:Class` names, or raise InputError."""
    module, _, attribute = name.partition(":")
    if not attribute or module in ("", MAIN):
        raise invalid_value("database", name, "module:Class, in a module that can be imported")
    database = getattr(import_user_module("database", name, module), attribute, None)
    if not (isinstance(database, type) and issubclass(database, Database)):
        raise invalid_value("database", name, "a subclass of capray.real.Database")
    missing = [field for field in ("name", "policy", "programs") if not hasattr(database, field)]
    if isabstract(database):
        missing += sorted(database.__abstractmethods__)
    if missing:
        raise invalid_value("database", name, f"a class that also defines {', '.join(missing)}")
    return database
