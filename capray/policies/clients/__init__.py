"""Models of the client libraries that remote clients use to reach a cluster.

Start reading at `base.py`, which defines `Library`. This package has the libraries that several
databases share. A database's own libraries are the tuple `LIBRARIES` in its part `client`, and the
first of them is its default. A scenario names a custom library as `package.module:Class`.
"""

from contextlib import suppress

from capray.errors import InputError, invalid_value, unknown_name
from capray.policies import load
from capray.policies.clients.base import Library
from capray.policies.profiles import (
    NO_PROFILE,
    all_profiles,
    declared_profile,
    profile_of_settings,
    registered_profile,
)
from capray.replica import Replica
from capray.replica.profile import DatabaseProfile
from capray.replica.user_modules import ClassLoader, import_user_module

SHARED_LIBRARIES = {
    "balancer": "capray.policies.clients.balancer:Balancer",
    "jdbc": "capray.policies.clients.jdbc:Jdbc",
    "jdbc-transactions": "capray.policies.clients.transactions.jdbc_application:JdbcApplication",
    "libpq": "capray.policies.clients.libpq:Libpq",
    "transactions": "capray.policies.clients.transactions.application:Application",
}


def default_library(policy: str, policy_class: type[Replica] | None = None) -> str:
    """Return the name of the client library that a policy's remote clients use by default."""
    profile = declared_profile(policy, policy_class)
    if profile is NO_PROFILE:
        with suppress(InputError):  # The scenario reports an unknown policy.
            profile = profile_of_settings(policy_class or load(policy))
    for library in _libraries_of(profile).values():
        # A package's library may have the name of another library, or may not be registered.
        return library.name if library.__module__.startswith("capray.") else _place_of(library)
    return profile.client_library


def all_libraries() -> dict[str, str]:
    """Return every library that a scenario can name, as name -> `module:Class`."""
    places = dict(SHARED_LIBRARIES)
    for profile in all_profiles().values():
        for name, library in _libraries_of(profile).items():
            places.setdefault(name, _place_of(library))
    return dict(sorted(places.items()))


@ClassLoader
def load_library(name: str) -> type[Library]:
    """Return the class of the named client library, or raise InputError if there is none."""
    place = SHARED_LIBRARIES.get(name, name)
    if ":" not in place:
        # Most libraries have the name of their database, which saves importing all the others.
        if own := _libraries_of(registered_profile(name)).get(name):
            return own
        place = all_libraries().get(name, "")
    module, _, attribute = place.partition(":")
    if not attribute:
        own_class = "package.module:Class of your own"
        raise unknown_name("clients.library", name, all_libraries(), "a library", also=own_class)
    library = getattr(import_user_module("clients.library", name, module), attribute, None)
    if not (isinstance(library, type) and issubclass(library, Library)):
        raise invalid_value(
            "clients.library", name, "a subclass of capray.policies.clients.base.Library"
        )
    return library


def _libraries_of(profile: DatabaseProfile) -> dict[str, type[Library]]:
    """Return a database's own libraries by name."""
    part = profile.part("client")
    return {} if part is None else {library.name: library for library in part.LIBRARIES}


def _place_of(library: type[Library]) -> str:
    return f"{library.__module__}:{library.__name__}"
