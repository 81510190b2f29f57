"""Let `--set` take a product's own names, units and spellings, such as `tickTime=2000`."""

from collections.abc import Mapping, Sequence

from capray.addons.configs.advice import advice_of
from capray.addons.configs.entries import unquote
from capray.addons.configs.values import (
    UnmodelledValue,
    UnreadableValue,
    convert_value,
    find_keys,
    is_same_value,
)
from capray.errors import UNITS_US, invalid_value, warn_input
from capray.policies import load
from capray.policies.common.render_config_files import ConfigKey, config_files, format_value
from capray.scenario.parse_settings import fields_of

ROUND_US = 100_000


def translate_set_options(policy: object, pairs: Sequence[str]) -> list[str]:
    """Rewrite `KEY=VALUE` pairs in the product's terms as pairs in capray's terms.

    Any other pair is returned unchanged. A key that depends on a switch moves to the end, or is
    dropped with a note if another pair turns that switch off. Raises InputError for a value that a
    product's key does not accept.

    >>> translate_set_options("zookeeper", ["tickTime=500", "read_mode=sync"])
    ['tick_time=500ms', 'read_mode=sync']
    >>> translate_set_options("zookeeper", ["zookeeper.fastleader.maxNotificationInterval=10000"])
    ['max_notification=10s']
    """
    if not isinstance(policy, str) or not config_files(policy):
        return list(pairs)
    translated, dependent = [], []
    for pair in pairs:
        name, equals, value = (part.strip() for part in pair.partition("="))
        # A JVM's system property has the product's name before the key.
        keys = find_keys(policy, name) or find_keys(policy, name.removeprefix(f"{policy}."))
        if keys is None or not equals:
            translated.append(pair)
        elif not (needed := keys[0].line.needs):
            translated.append(_translate(policy, keys, name, unquote(value)) or pair)
        elif any(_switches_off(other, needed) for other in pairs):
            warn_input(f"{name} has no effect here, because {needed} is off")
        else:  # This pair refines another pair, so it must come last.
            dependent.append(_translate(policy, keys, name, unquote(value)) or pair)
    return translated + dependent


def translate_settings_to_vary(
    policy: str, varied: Mapping[str, tuple[str, ...]]
) -> dict[str, tuple[str, ...]]:
    """Give each bare number of `capray choose --vary` the unit that it has in `--set`.

    >>> translate_settings_to_vary("mysql", {"max_connections wait_timeout": ("10 1h",)})
    {'max_connections wait_timeout': ('10 1h',)}
    """

    def translate(name: str, value: str) -> str:
        pairs = translate_set_options(policy, [f"{name}={value}"] if value.isdecimal() else [])
        return next((pair[len(name) + 1 :] for pair in pairs if pair.startswith(f"{name}=")), value)

    return {
        names: tuple(
            " ".join(map(translate, names.split(), joined.split()))
            if len(joined.split()) == len(names.split())
            else joined
            for joined in values
        )
        for names, values in varied.items()
    }


def scenario_settings_as_pairs(policy: str, settings: Mapping[str, object]) -> list[str]:
    """Return a scenario's settings as `KEY=VALUE` pairs in which microseconds keep their unit.

    A duration below 1 ms is implausible, so such a number gets the product's unit as in `--set`.

    >>> scenario_settings_as_pairs("postgres", {"lock_timeout": 2_000_000, "fsync": False})
    ['lock_timeout=2000000us', 'fsync=false']
    """
    fields = fields_of(load(policy).Settings)
    return [
        f"{name}={value}us"
        if f"{name}_us" in fields and isinstance(value, int) and value >= UNITS_US["ms"]
        else f"{name}={format_value(value)}"
        for name, value in settings.items()
    ]


def _switches_off(pair: str, key: str) -> bool:
    name, _, value = pair.partition("=")
    return name == key and is_same_value(value, "false")


def _translate(policy: str, keys: list[ConfigKey], name: str, value: str) -> str:
    """Return the pair in capray's terms, or "" if the pair already is in capray's terms."""
    fields = fields_of(load(policy).Settings)
    own_name = name.replace("-", "_")
    is_own_name = own_name in fields or f"{own_name}_us" in fields
    unit = next((key.unit for key in keys if key.unit), "")
    is_text = own_name in fields and fields[own_name].type is str
    if is_text and advice_of(policy).is_in_model_terms(own_name, value):
        return f"{own_name}={value}"
    try:
        setting, converted = convert_value(policy, keys, value)
    except UnreadableValue, UnmodelledValue:
        if is_own_name:
            return ""
        accepts = f"a number of {unit}, or a duration with a unit" if unit else ""
        accepts = accepts or f"a value that `capray policies {policy}` lists for {keys[0].setting}"
        raise invalid_value(f"setting {name}", value, accepts) from None
    if is_own_name and unit and value.isdecimal() and int(value):
        # The product spells its key like this, so a line from its file must keep its meaning.
        is_shared = "-" in name or any(
            key.name == name and key.line.template.endswith("}") for key in keys
        )
        if not is_shared and int(value) >= UNITS_US[unit]:
            return ""
        # A round number such as ttl=40000000 is not meant as more than a year in seconds.
        if unit == "s" and int(value) >= UNITS_US["s"] and int(value) % ROUND_US == 0:
            warn_input(f"{name}={value} is read as microseconds. Write {value}s for seconds")
            return ""
        warn_input(f"{name}={value} is read as {converted}, because that is its unit in {policy}")
    return f"{setting}={format_value(converted)}"
