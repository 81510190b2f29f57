"""Hash a struct by the fields that differ from their defaults, so that a new field changes no hash."""

import hashlib
from collections.abc import Mapping
from typing import Any

import msgspec

from capray.common.bare_durations import as_stored
from capray.scenario.parse_settings import fields_of

# For some types of structs, the values that count as the defaults in place of the fields' own.
Defaults = Mapping[type, Mapping[str, Any]]


def digest_struct(struct: msgspec.Struct, defaults: Defaults) -> str:
    """Return 32 hexadecimal digits of BLAKE2b."""
    encoded = msgspec.msgpack.encode(_without_defaults(struct, defaults), order="deterministic")
    return hashlib.blake2b(encoded, digest_size=16).hexdigest()


def changed_fields(struct: msgspec.Struct, defaults: Defaults) -> dict[str, Any]:
    """Return the fields of a struct that differ from their defaults."""
    changed = {}
    given = defaults.get(type(struct), {})
    for name, field in fields_of(type(struct)).items():
        factory = field.default_factory
        default = field.default if factory is msgspec.NODEFAULT else factory()
        if getattr(struct, name) not in (given.get(name, default), msgspec.UNSET):
            changed[name] = getattr(struct, name)
    return changed


def _without_defaults(value: Any, defaults: Defaults) -> Any:
    """Convert a struct recursively into dicts of the fields that differ from their defaults."""
    if isinstance(value, msgspec.Struct):
        tag = value.__struct_config__.tag
        fields = _without_defaults(changed_fields(value, defaults), defaults)
        return fields | ({"tag": tag} if tag else {})
    if isinstance(value, (tuple, list)):
        return [_without_defaults(item, defaults) for item in value]
    if isinstance(value, dict):
        return {name: _without_defaults(item, defaults) for name, item in value.items()}
    if isinstance(value, str):
        return as_stored(value)
    if isinstance(value, float) and value.is_integer():
        value = int(value)  # 75 and 75.0 must give the same digest.
    # MessagePack has no integers beyond 64 bits.
    return str(value) if isinstance(value, int) and not -(2**63) <= value < 2**64 else value
