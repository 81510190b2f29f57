"""Let `--set` take a product's own names, units and spellings, such as `tickTime=2000`."""

from __future__ import annotations

import re
from collections.abc import Sequence

from capray.configs.entries import Entry, unquote
from capray.configs.values import (
    UnmodelledValue,
    UnreadableValue,
    convert_value,
    is_same_value,
    keys_by_name,
)
from capray.errors import UNITS_US, invalid_value, warn_input
from capray.policies import load
from capray.policies.common.render_config_files import FILES, ConfigKey, format_value
from capray.scenario.parse_settings import fields_of

_NUMBERED_STANDBYS = re.compile(r"(?i)(?:first|any)?[0-9(),* ]*")


def translate_set_options(policy: object, pairs: Sequence[str]) -> list[str]:
    """Rewrite `KEY=VALUE` pairs in the product's terms as pairs in capray's terms.

    Any other pair is returned unchanged. A key that depends on a switch moves to the end, or is
    dropped with a note if another pair turns that switch off. Raises InputError for a value that a
    product's key does not accept.

    >>> translate_set_options("zookeeper", ["tickTime=500", "read_mode=sync"])
    ['tick_time=500ms', 'read_mode=sync']
    """
    if not isinstance(policy, str) or policy not in FILES:
        return list(pairs)
    index = keys_by_name(policy)
    translated, dependent = [], []
    for pair in pairs:
        name, equals, value = (part.strip() for part in pair.partition("="))
        keys = next((index[known] for known in Entry(name, "").names if known in index), None)
        if keys is None or not equals:
            translated.append(pair)
        elif not (needed := keys[0].line.needs):
            translated.append(_translate(policy, keys, name, unquote(value)) or pair)
        elif any(_switches_off(other, needed) for other in pairs):
            warn_input(f"{name} has no effect here, because {needed} is off")
        else:  # This pair refines another pair, so it must come last.
            dependent.append(_translate(policy, keys, name, unquote(value)) or pair)
    return translated + dependent


def _switches_off(pair: str, key: str) -> bool:
    name, _, value = pair.partition("=")
    return name == key and is_same_value(value, "false")


def _translate(policy: str, keys: list[ConfigKey], name: str, value: str) -> str:
    """Return the pair in capray's terms, or "" if the pair already is in capray's terms."""
    fields = fields_of(load(policy).Settings)
    own_name = name.replace("-", "_")
    is_own_name = own_name in fields or f"{own_name}_us" in fields
    unit = next((key.unit for key in keys if key.unit), "")
    if own_name == "synchronous_standby_names" and _NUMBERED_STANDBYS.fullmatch(value):
        return f"{own_name}={value}"
    try:
        setting, converted = convert_value(policy, keys, value)
    except (UnreadableValue, UnmodelledValue):
        if is_own_name:
            return ""
        accepts = f"a number of {unit}, or a duration with a unit" if unit else ""
        accepts = accepts or f"a value that `capray policies {policy}` lists for {keys[0].setting}"
        raise invalid_value(f"setting {name}", value, accepts) from None
    if is_own_name and unit and value.isdecimal() and int(value):
        # Under capray's own name, a bare number is in microseconds unless that is implausible.
        # Hyphens are the product's spelling, so there only a second or more stays microseconds.
        if int(value) >= UNITS_US["s" if "-" in name else unit]:
            return ""
        warn_input(f"{name}={value} is read as {converted}, because that is its unit in {policy}")
    return f"{setting}={format_value(converted)}"
