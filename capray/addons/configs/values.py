"""Convert a product's keys and values to capray's settings.

The database's table of configuration lines gives the name and unit of each key, and the policy's
`Settings` class gives the type. A converted value is a number, a boolean, a duration, one of the
setting's own choices or the result of the line's own `convert`, so no other text of a file can pass
through.
"""

import re
from collections.abc import Sequence
from decimal import Decimal
from functools import cache
from typing import Annotated, Any, Literal, get_args, get_origin

from capray.addons.configs.entries import Entry, normalize
from capray.errors import UNITS_US
from capray.policies import load
from capray.policies.common.render_config_files import ConfigKey, config_keys
from capray.policies.profiles import registered_profile
from capray.scenario.parse_settings import fields_of

_BOOLEANS = {
    **dict.fromkeys(("true", "yes", "on", "1"), True),
    **dict.fromkeys(("false", "no", "off", "0"), False),
}
_TIME_UNITS_US = {**UNITS_US, "m": UNITS_US["min"]}
# `m` is a million bytes and `mb` is 2^20 bytes. A format's `spell` converts other conventions.
_BYTE_UNITS = {
    "": 1,
    "b": 1,
    "k": 10**3,
    "m": 10**6,
    "g": 10**9,
    "kb": 2**10,
    "mb": 2**20,
    "gb": 2**30,
    "kib": 2**10,
    "mib": 2**20,
    "gib": 2**30,
}
_QUANTITY = re.compile(r"([0-9][0-9_]{0,18}(?:\.[0-9]{1,9})?) ?([a-z]{0,3})")


class UnreadableValue(ValueError):
    """A value is a placeholder, or does not have the type that its key needs."""


class UnmodelledValue(ValueError):
    """A value may be valid for the product, but the policy has no equivalent."""


@cache
def keys_by_name(policy: str) -> dict[str, list[ConfigKey]]:
    """Map each normalized name of a product's key, including older names, to its `ConfigKey`s."""
    index: dict[str, list[ConfigKey]] = {}
    for key in config_keys(policy):
        main_name = normalize(key.name or key.line.template)
        for name in (main_name, *map(normalize, key.line.names)):
            index[name] = index.setdefault(main_name, [])
        index[main_name].append(key)
    return index


def find_keys(policy: str, name: str) -> list[ConfigKey] | None:
    """Return the lines in a policy's config_keys.py that define a key, or None.

    `name` may be the key in any spelling, or an image's environment variable for the key.
    """
    index = keys_by_name(policy)
    if normalize(name) in index or not name.isupper():
        return index.get(normalize(name))
    part = registered_profile(policy).part("config_format")
    return index.get(part.FORMAT.mark_prefix(Entry(name, "")).names[1]) if part else None


def parse_boolean(text: str) -> bool | None:
    """Return the meaning of `on`, `yes`, `true`, `1` or their opposites, and otherwise None."""
    return _BOOLEANS.get(text.lower())


def is_same_value(text: str, other: str) -> bool:
    """Return whether two spellings mean the same value, as `on` and `TRUE` do."""
    text, other = text.lower(), other.lower()
    return _BOOLEANS.get(text, text) == _BOOLEANS.get(other, other)


def convert_value(policy: str, keys: Sequence[ConfigKey], text: str) -> tuple[str, Any]:
    """Return the setting and its value for one key of a product, given the key's table entries.

    Raises UnreadableValue or UnmodelledValue. Neither exception contains the text.
    """
    word = text.rpartition(".")[2] if text.startswith("org.") else text  # This is a Java class.
    for key in keys:
        if key.fixed and (not key.name or is_same_value(word, key.spelling)):
            is_boolean = _is_boolean(policy, key)
            return key.setting, parse_boolean(key.fixed) if is_boolean else key.fixed
    key = next((key for key in keys if not key.fixed), keys[0])
    spellings = key.line.words.items()
    word = next((ours for theirs, ours in spellings if is_same_value(word, theirs)), word)
    if key.unit:
        return key.setting, format_exact_duration(_parse_quantity(word, _TIME_UNITS_US, key.unit))
    kind = _type_of(policy, key.setting)
    if _is_boolean(policy, key):
        if parse_boolean(word) is None:
            raise UnreadableValue
        return key.setting, parse_boolean(word)
    if get_origin(kind) is Literal:
        for choice in get_args(kind):
            if str(choice).lower() == word.lower():
                return key.setting, choice
        raise UnmodelledValue if re.fullmatch(r"[A-Za-z0-9][\w. -]*", word) else UnreadableValue
    if key.line.convert:
        if (converted := key.line.convert(word)) is None:
            raise UnreadableValue
        return key.setting, converted
    return key.setting, _parse_quantity(word, _BYTE_UNITS, "")


def format_exact_duration(us: int) -> str:
    """Return a duration without rounding, in the largest of s, ms and us that divides it."""
    unit = next(unit for unit in ("s", "ms", "us") if us % UNITS_US[unit] == 0)
    return f"{us // UNITS_US[unit]}{unit}"


def parse_amount(text: str, unit: str = "") -> float | None:
    """Return a duration in `unit`, or without a unit a count or a size, or None if it is neither."""
    units = {**_TIME_UNITS_US, "d": 24 * UNITS_US["h"]} if unit else _BYTE_UNITS
    try:
        amount = _parse_quantity(text, units, unit)
    except UnreadableValue, UnmodelledValue:
        return None
    return amount / units[unit] if unit else amount


def _type_of(policy: str, setting: str) -> Any:
    fields = fields_of(load(policy).Settings)
    kind = fields[setting if setting in fields else f"{setting}_us"].type
    return get_args(kind)[0] if get_origin(kind) is Annotated else kind


def _is_boolean(policy: str, key: ConfigKey) -> bool:
    return _type_of(policy, key.setting) in (bool, bool | None)


def _parse_quantity(text: str, units: dict[str, int], bare_unit: str) -> int:
    match = _QUANTITY.fullmatch(text.lower())
    if match is None or (match[2] or bare_unit) not in units:
        # A negative number switches a feature off or lifts a limit.
        raise UnmodelledValue if re.fullmatch("-[0-9]+", text) else UnreadableValue
    return round(Decimal(match[1].replace("_", "")) * units[match[2] or bare_unit])
