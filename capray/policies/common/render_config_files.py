"""Map capray's settings to lines in the products' configuration files.

Each database has a table `FILES` in its part `config_keys.py`, and the table serves both
directions. `render_config_files` writes the lines that `capray choose` recommends, and
`capray.addons.configs` uses `config_keys` to read a user's files and the products' own names in `--set`.
To support a new key, add its line to the table. The key's name and unit are taken from that line.

A setting that describes the topology (such as which node is the primary) or the simulation has no
line. The lines follow the sample files and manuals that each policy's `settings.py` cites.
"""

import re
from collections.abc import Callable, Mapping
from functools import cache
from math import ceil
from types import MappingProxyType
from typing import NamedTuple

from capray.errors import duration_us
from capray.policies.profiles import registered_profile
from capray.replica import MS as MILLISECOND_US
from capray.replica import SECOND as SECOND_US


class Line(NamedTuple):
    """An entry of `FILES` that needs more than a template to be read back.

    Attributes:
        template: The text to write. `{}` is the value, `{ms}` and `{s}` are a duration in that
            unit, and `{on}` is `on` or `off`.
        names: Other names of the key, such as those of older versions or of a container image.
        words: The product's spellings of values, each with capray's value.
        needs: The name of a boolean key that must be true for this key to have an effect.
        convert: For a setting that holds text, a function that converts the product's value and
            returns None if it is invalid. The result must not contain any word of the value.
        old_template: The text to write for a version in which the key had an older name.
    """

    template: str
    names: tuple[str, ...] = ()
    words: Mapping[str, str] = MappingProxyType({})
    needs: str = ""
    convert: Callable[[str], str | None] | None = None
    old_template: str = ""


class ConfigKey(NamedTuple):
    """One entry of `FILES`, prepared for reading.

    Attributes:
        setting: The name of capray's setting, without `_us`.
        name: The product's name of the key. It is empty if the line is not a key with a value.
        unit: The unit of a bare number, `ms` or `s`. It is empty if the value is not a duration.
        line: The entry of the table.
        fixed: For an entry `setting=value`, the value that the line stands for. Otherwise empty.
        spelling: For an entry `setting=value`, how the product spells the value.
    """

    setting: str
    name: str
    unit: str
    line: Line
    fixed: str = ""
    spelling: str = ""


# A file's name -> a setting -> its line. An entry `setting=value` is the line for that one value.
Files = Mapping[str, Mapping[str, str | Line]]
_KEY_AND_VALUE = re.compile(
    r"\s*(?:sentinel |ALTER TABLE t WITH )?'?([A-Za-z][\w.-]*)'?(?:\s*[=:]\s*| )"
    r"(?:mymaster (?:HOST 6379 )?)?('[^']*'|[^ ;]+);?"
)


def renamed_line(template: str, old_template: str) -> Line:
    """Return the entry of a key that older versions write as `old_template`."""
    old_name = re.split("[ :=]", old_template)[0]
    return Line(template, (old_name,), old_template=old_template)


def config_files(policy: str) -> Files:
    """Return the table of a policy's configuration lines, which is empty if the policy has none."""
    part = registered_profile(policy).part("config_keys")
    files: Files = part.FILES if part else {}
    return files


@cache
def config_keys(policy: str) -> tuple[ConfigKey, ...]:
    """Return the keys of a policy's product in the order of the table.

    >>> [(key.name, key.unit) for key in config_keys("zookeeper")][:2]
    [('tickTime', 'ms'), ('initLimit', '')]
    """
    keys = []
    for entries in config_files(policy).values():
        for label, entry in entries.items():
            setting, _, fixed = label.partition("=")
            line = Line(entry) if isinstance(entry, str) else entry
            unit = next((unit for unit in ("ms", "s") if f"{{{unit}}}" in line.template), "")
            pair = _KEY_AND_VALUE.fullmatch(line.template.rpartition("\n")[2])
            name, spelling = (pair[1], pair[2].strip("'")) if pair else ("", "")
            if line.template:
                keys.append(ConfigKey(setting, name, unit, line, fixed, spelling if fixed else ""))
    return tuple(keys)


def render_config_files(
    policy: str, settings: Mapping[str, object], *, old_names: bool = False
) -> dict[str, list[str]]:
    """Return the lines that give the real product these settings, grouped by file.

    The values are as a user types them or as a scenario holds them, such as `"3s"`, `1` or `True`.
    A duration that the product takes in whole seconds is rounded up. With `old_names`, a renamed key
    is written as older versions need it. Raises InputError for an invalid duration.
    """
    values = {name.removesuffix("_us"): format_value(value) for name, value in settings.items()}
    files = {}
    for file, entries in config_files(policy).items():
        lines: list[str] = []
        for label, entry in entries.items():
            name, _, fixed = label.partition("=")
            value = values.get(name)
            if value is None:
                continue
            if fixed == value if fixed else f"{name}={value}" not in entries:
                line = Line(entry) if isinstance(entry, str) else entry
                template = line.old_template if old_names and line.old_template else line.template
                lines += _fill_template(template, name, value).splitlines()
        if lines:
            files[file] = list(dict.fromkeys(lines))
    return files


def format_value(value: object) -> str:
    """Return the value of a setting as `--set` takes it, such as `true` or `1,2`."""
    if isinstance(value, (list, tuple)):
        return ",".join(map(str, value)) or "none"
    text = str(value)
    return text.lower() if text.lower() in ("true", "false", "none") else text


def _fill_template(template: str, name: str, value: str) -> str:
    is_time = "{ms}" in template or "{s}" in template
    us = duration_us(int(value) if value.lstrip("-").isdecimal() else value, name) if is_time else 0
    on = "on" if value in ("true", "1") else "off"
    return template.format(value, ms=ceil(us / MILLISECOND_US), s=ceil(us / SECOND_US), on=on)
