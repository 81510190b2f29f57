"""Find the profile of a policy, which leads to all that capray knows about its database.

A built-in policy has the class `Profile` in the module `profile.py` of its folder, which loads
without the model. Any other policy names its profile in `Replica.database_profile`.
"""

from collections.abc import Callable
from functools import cache, lru_cache

from capray.errors import InputError, invalid_value
from capray.policies import POLICIES, entry_point_policies, load
from capray.replica import Replica
from capray.replica.profile import DatabaseProfile
from capray.replica.user_modules import import_user_module

NO_PROFILE = DatabaseProfile()


def profile_of(policy: type[Replica] | str) -> DatabaseProfile:
    """Return the profile of a policy, given its class or the name that a scenario uses.

    A class that names no profile gets the profile of the built-in policy whose `name` it has, as a
    subclass does unless it is renamed, and otherwise `NO_PROFILE`. Raises InputError if the policy
    or its profile cannot be loaded.

    >>> profile_of("redis").title
    'Redis Sentinel'
    """
    if isinstance(policy, str):
        return _built_in_profile(policy) if policy in POLICIES else profile_of(load(policy))
    if policy.database_profile:
        return _load_profile(policy.database_profile)
    return _built_in_profile(policy.name) if policy.name in POLICIES else NO_PROFILE


def declared_profile(policy: str, policy_class: type[Replica] | None = None) -> DatabaseProfile:
    """Return the profile of a built-in name, or the profile that the policy's class names itself.

    Only this profile chooses the real servers. A subclass of a built-in policy has none until it
    sets `database_profile`, because the parent's real servers would not have the subclass's changes.

    Pass `policy_class` if it is at hand, because a Ray worker cannot load a notebook's class by
    name.
    """
    if policy in POLICIES:
        return _built_in_profile(policy)
    try:
        place = (policy_class or load(policy)).database_profile
    except InputError:  # The scenario reports an unknown policy.
        return NO_PROFILE
    return _load_profile(place) if place else NO_PROFILE


def built_in_parent(policy: type[Replica]) -> str:
    """Return the name of the nearest built-in policy that a class is or extends, or ""."""
    names = {place: name for name, place in POLICIES.items()}
    places = (f"{owner.__module__}:{owner.__qualname__}" for owner in policy.__mro__)
    return next((names[place] for place in places if place in names), "")


def profile_of_settings(policy: type[Replica]) -> DatabaseProfile:
    """Return the profile with a policy's settings and client library, even for a renamed subclass."""
    place = policy.database_profile or built_in_parent(policy)
    return _load_profile(place) if place else NO_PROFILE


def registered_profile(name: str) -> DatabaseProfile:
    """Return the profile of the database that is registered as `name`, or else `NO_PROFILE`.

    Use this function for a name from stored results. It accepts any text, and it never imports a
    module that the text names. A policy that only borrows another database's profile gets
    `NO_PROFILE`, so that the two policies keep different display names.
    """
    if (built_in := name.replace("_", "-")) in POLICIES:
        return _built_in_profile(built_in)
    if ":" in name or name not in _installed_names():
        return NO_PROFILE
    try:
        profile = profile_of(name)
    except InputError:  # A broken package must not stop commands that do not run its policy.
        return NO_PROFILE
    return profile if profile.name == name else NO_PROFILE


def all_profiles() -> dict[str, DatabaseProfile]:
    """Return the profiles of the built-in databases and of installed packages, by policy name."""
    found = {name: registered_profile(name) for name in (*POLICIES, *_installed_names())}
    return {name: profile for name, profile in found.items() if profile is not NO_PROFILE}


@cache
def _installed_names() -> tuple[str, ...]:
    """Return the names of the installed policies. Finding them reads every package's metadata."""
    return tuple(sorted(entry_point_policies()))


@cache
def _built_in_profile(name: str) -> DatabaseProfile:
    package = POLICIES[name].partition(":")[0].rpartition(".")[0]
    return _load_profile(f"{package}.profile:Profile")


def _load_profile(place: str) -> DatabaseProfile:
    """Return the profile that a value of `Replica.database_profile` names."""
    if place in POLICIES:
        return _built_in_profile(place)
    module, _, attribute = place.partition(":")
    if not attribute:
        accepts = f"one of {', '.join(POLICIES)}, or package.module:Class of your own"
        raise invalid_value("database_profile", place, accepts)
    profile = getattr(import_user_module("database_profile", place, module), attribute, None)
    if not (isinstance(profile, type) and issubclass(profile, DatabaseProfile)):
        accepts = "a subclass of capray.replica.profile.DatabaseProfile"
        raise invalid_value("database_profile", place, accepts)
    return _instance_of(profile)


# Each profile has one instance. The key is the class and not its name, because a reload replaces it.
_instance_of: Callable[..., DatabaseProfile] = lru_cache(maxsize=64)(lambda profile: profile())
