"""Parse the settings that a user wrote into a typed struct.

The values come from TOML, as in `read_timeout = "5s"`, or from the command line, as in `--set
replicas=1,2`. Policies, client libraries and custom faults all use this module.
"""

from collections.abc import Mapping
from functools import lru_cache
from inspect import get_annotations
from typing import Annotated, Any, cast, get_args, get_origin

import msgspec

from capray.common.bare_durations import require_unit
from capray.common.deferred_annotations import expanded_fields
from capray.common.vocabulary import nearest_names
from capray.errors import (
    ONE_OF,
    InputError,
    ask_if_meant,
    duration_us,
    extract_violated_bound,
    invalid_value,
    show_us,
    unknown_name,
)
from capray.policies import POLICIES
from capray.replica.messages import Settings
from capray.replica.replica import Replica
from capray.replica.validation import describe_accepted_values

# Operators write timeouts such as 10^18 ms to mean "never". A replica sees at most this duration,
# which is 317 years. No trial reaches it, and 900 times as much still fits the 64-bit times
# of the compiled event queue and of encoded messages.
LONGEST_US = 10**16
BOOLEANS = {"on": True, "yes": True, "off": False, "no": False}


@lru_cache(maxsize=256)
def fields_of(struct: type[msgspec.Struct]) -> dict[str, Any]:
    """Return a struct's fields by name. The result is cached because msgspec needs milliseconds."""
    return {field.name: field for field in expanded_fields(struct)}


def is_declared_once(struct: type[msgspec.Struct], name: str) -> bool:
    """Return whether a struct has a field, and no subclass has given that field a new default."""
    return sum(name in get_annotations(owner) for owner in struct.__mro__) == 1


def field_name(struct: type[msgspec.Struct], name: str) -> str:
    """Return the field that a user's `name` refers to: `read_timeout` is `read_timeout_us`."""
    return f"{name}_us" if name not in fields_of(struct) else name


def settings_of(policy: type[Replica], given: dict[str, Any]) -> Settings:
    """Parse a policy's settings. Raises InputError for an unknown name or an invalid value."""
    return cast(Settings, parse_settings_struct(policy.Settings, policy.name, given))


def cap_durations[S: msgspec.Struct](settings: S) -> S:
    """Return the settings with every duration above `LONGEST_US` replaced by that duration."""
    endless = [
        name
        for name in settings.__struct_fields__
        if name.endswith("_us")
        and isinstance(us := getattr(settings, name), int)
        and us > LONGEST_US
    ]
    return msgspec.structs.replace(settings, **dict.fromkeys(endless, LONGEST_US))


def parse_settings_struct(
    struct: type[msgspec.Struct], owner: str, given: dict[str, Any]
) -> msgspec.Struct:
    """Parse the user's values into `struct`. Raises InputError, which calls the struct `owner`."""
    fields = fields_of(struct)
    out: dict[str, Any] = {}
    for name, value in given.items():
        field = fields.get(name) or fields.get(name + "_us")
        if field is None:
            raise unknown_setting("setting", name, owner, fields)
        kind = get_args(field.type)[0] if get_origin(field.type) is Annotated else field.type
        typed = _typed(value, kind)
        if field.name.endswith("_us") and typed is not None:
            bare = int(value) if isinstance(value, str) and value.isdecimal() else value
            out[field.name] = us = duration_us(bare, f"setting {name}")
            try:
                msgspec.convert(us, field.type)
            except msgspec.ValidationError as error:
                least = show_us(int(extract_violated_bound(error).split()[-1]))
                raise invalid_value(f"setting {name}", value, f"at least {least}") from None
            if isinstance(bare, int) and field.name != name:
                require_unit(f"setting {name}", bare)
            continue
        try:
            out[field.name] = msgspec.convert(typed, field.type, strict=False)
        except msgspec.ValidationError as error:
            raise invalid_value(
                f"setting {name}",
                value,
                describe_accepted_values(kind) + extract_violated_bound(error),
            ) from None
    return struct(**out)


def unknown_setting(field: str, name: str, owner: str, known: Mapping[str, Any]) -> InputError:
    """Build the error for a name that is not among the settings of a policy or a library.

    `known` has the fields of the settings by name, as `fields_of` returns them.
    """
    if not known:
        return invalid_value(field, name, f"no value, because {owner} has no settings")
    listed = f" (`capray policies {owner}` lists them)" if owner in POLICIES else ""
    accepts = f"{ONE_OF} {owner}'s settings{listed}"
    names = [setting.removesuffix("_us") for setting in known]
    if as_value := [f"{it}={name}" for it in known if name in get_args(known[it].type)]:
        meant = [*as_value, *nearest_names(name, names)]
        return invalid_value(field, name, accepts + ask_if_meant(meant))
    return unknown_name(field, name, names, accepts)


def _typed(value: Any, kind: Any) -> Any:
    """Convert `none` to None or (), convert a word such as `on` to a boolean, and split a list such
    as `1,2,3`.
    """
    if isinstance(value, str) and (kind is bool or bool in get_args(kind)):
        value = BOOLEANS.get(value.lower(), value)
    many = get_origin(kind) is tuple
    if value == "none" and (many or type(None) in get_args(kind)):
        return () if many else None
    if isinstance(value, str) and "," in value:  # A setting may take either a number or a list.
        many = many or any(get_origin(choice) is tuple for choice in get_args(kind))
    return value.split(",") if many and isinstance(value, str) else value
