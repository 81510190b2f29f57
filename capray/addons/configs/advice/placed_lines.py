"""Write a change of settings in the form of the files that were read.

The table of a database's keys gives the lines for the product's own files. Users of an operator, a
chart or a container edit other files, so this module moves each line to the `Place` that the reader
has reported. The result maps a heading, which names the file and the path in it, to the lines.
"""

import re
from collections.abc import Iterable, Sequence

import msgspec

from capray.addons.configs.advice import Change, Settings, advice_of
from capray.addons.configs.cluster import ClusterConfig
from capray.addons.configs.entries import Place, normalize, printable, unquote
from capray.errors import UNITS_US, duration_us, warn_input
from capray.policies.common.render_config_files import config_keys, render_config_files

_LAST_VALUE = re.compile(r"""('[^']*'|[^\s=]+?);?$""")
_FIRST_KEY = re.compile(r"\s*([A-Za-z][\w.-]*)")
_WORD_BREAK = re.compile(r"[.-]|(?<=[a-z])(?=[A-Z])")
MAX_HEADINGS = 4
# YAML 1.1, which Kubernetes and Helm use, reads these words as booleans.
_YAML_BOOLEAN = re.compile(r"(?i)on|off|yes|no")


def group_lines(changes: Sequence[Change], lines: Sequence[list[str]]) -> dict[str, list[str]]:
    """Return the lines of each change under a heading that says where they go.

    Containers with the same lines share a heading, and so do more than a few other places.
    """
    alike: dict[tuple[str, ...], list[Change]] = {}
    for change, own in zip(changes, lines):
        alike.setdefault(
            (change.setting, change.place.form if change.place else "", *own), []
        ).append(change)
    blocks: dict[str, list[str]] = {}
    for (_, form, *own), group in alike.items():
        headings = [describe_place(one.place) if one.place else one.file for one in group]
        first = group[0].place
        is_chart = first and first.path[:1] not in ((), ("services",), ("spec",), ("items",))
        if form in ("env", "flags") and not is_chart:
            headings = [f"{headings[0]}, and likewise for every other instance"]
        elif len(set(headings)) > MAX_HEADINGS:
            headings = [f"{headings[0]}, and likewise for every other one that has a weaker value"]
        for heading in headings:
            blocks.setdefault(heading, []).extend(own)
    # Lines under the same YAML key or option group share that key or group.
    return {heading: _without_repeats(own) for heading, own in blocks.items()}


def _without_repeats(lines: list[str]) -> list[str]:
    """Remove repeated lines, except in a list, whose items can repeat, as `-c` does."""
    return lines if lines and lines[0].startswith("- ") else list(dict.fromkeys(lines))


def place_changes(config: ClusterConfig, settings: Settings) -> list[Change]:
    """Return a change for each place of each setting that has a line, in the order of the table of keys."""
    order = [key.setting for key in config_keys(config.policy)]
    after = msgspec.structs.replace(config, settings={**config.settings, **settings})
    changes = []
    for setting in sorted(filter(order.__contains__, settings), key=order.index):
        value = settings[setting]
        for file, lines in render_config_files(config.policy, {setting: value}).items():
            _note_rounding(config.policy, setting, value)
            usual = config.places.get(setting) or config.homes.get(setting)
            places: Sequence[Place | None] = config.peers.get(setting, [])
            for place in places or [usual]:
                change = Change(setting, value, file, tuple(lines), place)
                if place is None or not _can_hold(place, config.policy, change):
                    change = change._replace(place=_home(config, file, place))
                change = _with_old_name_if_needed(config, change)
                change = advice_of(config.policy).adapt(change, after)
                change = change._replace(place=None) if change.is_for_running_server else change
                if change not in changes:
                    changes.append(change)
    return [*changes, *advice_of(config.policy).further_changes(settings, after)]


def _with_old_name_if_needed(config: ClusterConfig, change: Change) -> Change:
    """Give a renamed key the name that the file already uses, or else the one that its version has.

    The old name of any other key also counts as evidence, because newer versions still accept the
    old names.
    """
    renamed = {key.setting: key for key in config_keys(config.policy) if key.line.old_template}
    if change.setting not in renamed:
        return change
    if change.place and _is_named(change.place, renamed[change.setting].name):
        return change
    places = list(filter(None, [change.place, *config.places.values()]))
    old_names = [name for key in renamed.values() for name in key.line.names]
    has_old_name = any(_is_named(place, name) for place in places for name in old_names)
    advice = advice_of(config.policy)
    if not (has_old_name or advice.predates(config, advice.renamed_in)):
        return change
    files = render_config_files(config.policy, {change.setting: change.value}, old_names=True)
    return change._replace(lines=tuple(files[change.file]), is_for_old_version=True)


def _home(config: ClusterConfig, file: str, beside: Place | None) -> Place | None:
    """Return where a missing key goes, in the same container as `beside` if that is a variable."""
    home = config.homes.get(file)
    if home and beside and home.path[:1] == beside.path[:1] == ("services",):
        return msgspec.structs.replace(home, path=(*beside.path[:2], *home.path[2:]))
    return home


def _note_rounding(policy: str, setting: str, value: str) -> None:
    """Print a note if the product's line cannot hold a duration exactly."""
    keys = [key for key in config_keys(policy) if key.setting == setting]
    unit = next((key.unit for key in keys if key.unit), "")
    if unit and not any(key.fixed == value for key in keys):
        us = duration_us(int(value) if value.isdecimal() else value, setting)
        if us % UNITS_US[unit]:
            warn_input(f"the line for {setting}={value} is rounded up to a whole number of {unit}")


def _can_hold(place: Place, policy: str, change: Change) -> bool:
    """Return whether the key at `place` can express a change, which may need several keys."""
    if place.values or place.form not in ("mapping", "env"):
        return not place.values or change.value in place.values
    pairs = key_value_pairs(policy, change)
    return len(pairs) == 1 or any(_is_named(place, key) for key, _ in pairs)


def _is_named(place: Place, key: str) -> bool:
    return normalize(place.key).endswith(normalize(key))


def describe_place(place: Place) -> str:
    """Return a heading such as `kafka.yaml (Kafka), under spec.kafka.config`."""
    resource = f"{place.resource} {place.name}".strip()
    file = f"{place.file} ({resource})" if resource else place.file
    path = ".".join(map(printable, place.path))
    return f"{file}, under {path}" if place.path and place.form != "lines" else file


def key_value_pairs(policy: str, change: Change) -> list[tuple[str, str]]:
    """Return the product's keys and values in the lines of a change, without headings."""
    lines = [line for line in change.lines if not line.endswith(":")]
    names = [key.name for key in config_keys(policy) if key.setting == change.setting]
    pairs = []
    for line in lines:
        key, value = _FIRST_KEY.match(line), _LAST_VALUE.search(line)
        known = (name for name in names if name and re.search(rf"\b{re.escape(name)}\b", line))
        if key and value:
            pairs.append((next(known, key[1]), value[1]))
    return pairs


def format_change(policy: str, change: Change) -> list[str]:
    """Return the lines of a change in the form of its place."""
    place = change.place
    if place is None:
        return list(change.lines)
    if place.values:
        pairs = [(place.key, place.values[change.value])]
    else:
        pairs = _spell_keys(place, key_value_pairs(policy, change))
    if place.form == "mapping":
        return [f"{key}: {value if place.values else yaml_scalar(value)}" for key, value in pairs]
    if place.form == "env":
        return [line for key, value in pairs for line in _variable(place, key, unquote(value))]
    if place.form == "flags":
        return [advice_of(policy).flag.format(key=key, value=value) for key, value in pairs]
    lines: Iterable[str] = change.lines
    if len(pairs) == len(change.lines):  # The file may know a key by an older name.
        usual = key_value_pairs(policy, change)
        lines = (line.replace(old, new, 1) for line, (old, _), (new, _) in zip(lines, usual, pairs))
    if place.form == "list":
        return [f'- "{line}"' for line in lines]
    has_group = place.form == "lines" and place.path
    return [*filter(None, [f"[{place.path[0]}]" if has_group else advice_of(policy).group]), *lines]


def _spell_keys(place: Place, pairs: list[tuple[str, str]]) -> list[tuple[str, str]]:
    """Return the pairs with their keys spelled as the file at `place` spells keys."""
    is_prefix = not place.key or place.key.endswith("_")
    if not is_prefix and len(pairs) == 1:
        return [(printable(place.key), pairs[0][1])]
    if place.form != "env":
        return pairs
    variables = [(_WORD_BREAK.sub("_", key).upper(), value) for key, value in pairs]
    prefix = place.key
    for name, _ in variables:
        prefix = prefix.removesuffix(name)
    return [(prefix + name, value) for name, value in variables]


def _variable(place: Place, name: str, value: str) -> list[str]:
    if not place.path:  # The place is an environment file.
        return [f"{name}={value}"]
    if place.path[-1] == "environment":
        return [f'{name}: "{value}"']
    return [f"- name: {name}", f'  value: "{value}"']


def yaml_scalar(value: str) -> str:
    """Return a value for a YAML file, with quotes if YAML would take the word for a boolean."""
    return f'"{value}"' if _YAML_BOOLEAN.fullmatch(value) else value
