"""The syntax of postgresql.conf and repmgr.conf, and the output of `pg_settings` and `SHOW ALL`.

The tests compare the parser with `postgres -C`.
"""

import re
from pathlib import Path

from capray.addons.configs.entries import UNRESOLVED, Entry, Section, printable
from capray.addons.configs.file_formats.line_files import without_templates
from capray.addons.configs.file_formats.loader import Loader
from capray.addons.configs.file_formats.tables import output_section, parse_bare_rows, parse_table
from capray.addons.configs.values import UnmodelledValue, UnreadableValue
from capray.errors import UNITS_US
from capray.policies.common.render_config_files import ConfigKey

_LINE = re.compile(r"\s*([A-Za-z_][\w.]*)(?:\s*=\s*|\s+|(?='))(.*)")
_VALUE = re.compile(r"""(?:'((?:[^'\\]|\\.|'')*)'|([^\s'#]+))\s*(?:#.*)?""")
_NUMBER = re.compile(r"\+?(0[xX][0-9a-fA-F]{1,15}|[0-9]{1,18}(?:\.[0-9]{0,9})?) *([a-zA-Z]*)")
_TIME_UNITS_US = {unit: UNITS_US[unit] for unit in ("us", "ms", "s", "min", "h")}
_TIME_UNITS_US["d"] = 24 * UNITS_US["h"]


def parse_conf(text: str, loader: Loader, path: Path | None) -> list[Entry]:
    """Return the entries of a file, with those of included files in place of each include."""
    entries = []
    for line in without_templates(text).split("\n"):
        loader.count_item()
        if (pair := _LINE.fullmatch(line)) is None:
            continue
        key, parts = pair[1].lower(), _VALUE.fullmatch(pair[2])
        value = "".join(part or "" for part in parts.groups()) if parts else UNRESOLVED
        if key not in ("include", "include_if_exists", "include_dir"):
            entries.append(Entry(key, value, file=printable(path.name) if path else ""))
            continue
        pattern = "[!.]*.conf" if key == "include_dir" else ""
        for file in loader.included_files(key, value, path, pattern):
            entries += parse_conf(loader.read(file), loader, file)
    return entries


def parse_settings_table(text: str) -> list[Section]:
    """Read `pg_settings` or `SHOW ALL`, as psql prints them aligned, expanded or as CSV."""
    entries = parse_table(text, "name", "setting") or parse_bare_rows(text, "|")
    return output_section(entries, "fsync")


def find_short_options(text: str) -> list[Section]:
    """Return the setting of the server's option -F, which switches off fsync."""
    is_off = re.search(r"(?m)(?:^|[\s/])postgres(?: +-\w \S+| +-\S+){0,20} +-F(?!\S)", text)
    return [Section([Entry("fsync", "off")])] if is_off else []


def find_subscriptions(text: str) -> list[Section]:
    """Return a refused section if a script makes a server a subscriber, which is no standby."""
    statement = r"(?i)\bcreate\s+subscription\s+\S+\s+connection\b"
    extensions = r"\b(?:pglogical\.create_subscription|spock\.sub_create)\s*\("
    is_subscriber = re.search(f"{statement}|{extensions}", text)
    return [Section([], refused="PostgreSQL's logical replication")] if is_subscriber else []


def _parse_number(digits: str) -> float:
    """Parse an octal, hexadecimal or decimal number. Raises ValueError if it is not valid."""
    if digits.startswith("0") and digits.isdecimal():
        return int(digits, 8)
    return int(digits, 16) if "x" in digits.lower() else float(digits)


def spell_value(key: ConfigKey, text: str) -> str | None:
    """Rewrite PostgreSQL's numbers, units and abbreviated booleans."""
    if "{on}" in key.line.template and text and text.lower() != "o":
        words = ("true", "false", "yes", "no", "on", "off")
        return next((word for word in words if word.startswith(text.lower())), text)
    number = _NUMBER.fullmatch(text)
    if number is None or not (key.unit or key.setting == "tcp_keepalives_count"):
        return text
    digits, unit = number.groups()
    try:
        value = _parse_number(digits)
    except ValueError:
        raise UnreadableValue from None
    if unit and not (key.unit and unit in _TIME_UNITS_US):
        raise UnreadableValue
    whole = round(value * _TIME_UNITS_US[unit] / UNITS_US[key.unit] if unit else value)
    if not whole and key.setting.startswith("tcp_keepalives"):
        return None  # 0 selects the default of the operating system.
    if not whole and key.setting.startswith("wal_"):
        raise UnmodelledValue
    return str(whole)
