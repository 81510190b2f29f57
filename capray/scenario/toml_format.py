"""Read a scenario file, and convert the units that users write into the fields of `Scenario`.

For example, `at = "10s"` becomes `at_us = 10000000`. Latency files and the user's own policies are
also found next to the scenario file. If a file is not valid TOML, the error names the likely
mistake.
"""

import re
import tomllib
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from capray.common.bare_durations import require_unit
from capray.common.import_guard import (
    add_import_folder,
)
from capray.common.nesting import MAX_DEPTH, TOO_DEEP, is_too_deep
from capray.common.text_files import UnreadableFile, file_extension, normalize_typography, read_text
from capray.errors import duration_us, invalid_value, refused_because
from capray.scenario.latency.regions import OPTIONS, read_regions
from capray.scenario.named_groups import groups_to_shape
from capray.scenario.partition_shapes import links_to_shape

_DURATION = re.compile(
    "rto|duration|quiet|service|at|for|period|delay|deadline|ttl|floor|value|low|high|mean|median"
    "|scale|plus|offset|clock_offset|trace|start_time"
)
# The parser's memory grows with the square of the number of parts in a dotted key.
_KEY_PART = r"""(?:[\w-]+|"[^"\n]*"|'[^'\n]*')[ \t]*\.[ \t]*"""
_DEEP_KEY = re.compile(rf"(?m)^[ \t\[]*(?:{_KEY_PART}){{{MAX_DEPTH + 1}}}")
# Matches a string without quotes, as in `duration = 10s` or `policy = etcd`.
_BARE_WORD = re.compile(
    r"([\w.-]+)\s*=\s*(?!(?:true|false|inf|nan)\b)([0-9.]*[A-Za-z][\w:-]*)\s*(?:$|[,}\]])"
)
_YAML = re.compile(r"(?:\s*(?:#[^\n]*|---[^\n]*)?\n)*\s*[\w.-]+:(?:\s|$)")
_HISTORY = re.compile(r'\s*\[?\s*\{\s*(?::|.*"(?:process|invoke|client|op)"\s*:)')
_RATE = re.compile(r"([0-9]+(?:\.[0-9]+)?) *([kMG]?)(bit|B)(?:/s)?")


def convert_units(raw: Any, field: str = "") -> Any:
    """Convert the durations, bandwidths and shorthands in parsed TOML to their internal fields.

    For example, `at = "10s"` becomes `at_us = 10000000`, and a fault's `links` becomes its `shape`.
    """
    if isinstance(raw, list) or (
        isinstance(raw, tuple) and any(isinstance(it, dict) for it in raw)
    ):
        return [convert_units(item, field) for item in raw]
    if not isinstance(raw, dict):
        return raw
    if isinstance(raw.get("regions"), (str, dict)):
        measured = read_regions(raw["regions"], f"{field}regions")
        raw = {**measured, **raw, "regions": measured["regions"]}
    out = {}
    for name, value in raw.items():
        if name == "settings" or field + name == "requests.value":
            out[name] = value
        elif _DURATION.fullmatch(name) and not isinstance(value, dict):
            if name + "_us" in raw:
                raise invalid_value(
                    field + name, value, f"either {name} or {name}_us, but not both"
                )
            out[name + "_us"] = _microseconds(value, f"{field}{name}", say_bare=True)
        elif name == "nodes" and "faults" in field and isinstance(value, str):  # `dc:0`, `leader`
            out[name] = [value]
        elif name == "bandwidth":
            out[name] = parse_bandwidth(value, field + name)
        elif name == "levels" and isinstance(value, dict):  # { QUORUM = 0.5 }
            out[name] = [list(pair) for pair in value.items()]
        elif name == "groups" and "faults" in field:
            for other in sorted(raw.keys() & {"shape", "links"}):
                raise invalid_value(field + other, raw[other], "no value if the fault has groups")
            out["shape"] = groups_to_shape(value, field + name)
        elif name == "links":
            out["shape"] = links_to_shape(value, raw.get("shape"))
        elif (name.endswith("_us") and isinstance(value, (str, list))) or name == "regions":
            out[name] = _microseconds(value, f"{field}{name}")
        elif name == "points" and isinstance(value, list):
            out[name] = [_timed(point, f"{field}{name}") for point in value]
        else:
            out[name] = convert_units(value, f"{field}{name}.")
    return out


def parse_bandwidth(value: object, field: str) -> int:
    """Convert `10Mbit`, `1MB` or a number of bytes to bytes per second. Raises InputError."""
    match = _RATE.fullmatch(value) if isinstance(value, str) else None
    if match:
        scale = {"": 1, "k": 1_000, "M": 1_000_000, "G": 1_000_000_000}[match[2]]
        return round(float(match[1]) * scale / (8 if match[3] == "bit" else 1))
    if not isinstance(value, int) or isinstance(value, bool):
        raise invalid_value(
            field, value, "bits or bytes per second, such as 10Mbit, 500kbit or 1MB"
        )
    return value


def _timed(point: Any, field: str) -> Any:
    """Convert the time of a quantile such as `[0.5, "4ms"]` to microseconds."""
    if isinstance(point, (list, tuple)) and len(point) == 2 and isinstance(point[1], str):
        if fraction := re.fullmatch(r"([0-9]+\.[0-9]+)us", point[1]):  # A quantile may have one.
            return [point[0], float(fraction[1])]
        return [point[0], duration_us(point[1], field)]
    return point


def _microseconds(value: object, field: str, say_bare: bool = False) -> Any:
    """Convert a possibly negative duration, or a list of durations, to microseconds.

    With `say_bare`, refuse a short duration that has no unit.
    """
    if isinstance(value, (list, tuple)):
        return [_microseconds(item, field, say_bare) for item in value]
    if isinstance(value, int) and not isinstance(value, bool):
        if say_bare:
            require_unit(field, value)
        return value  # The field's own check rejects negative values.
    if isinstance(value, str) and value.startswith("-"):
        return -duration_us(value[1:], field)
    return duration_us(value, field)


def read_toml(path: str | Path) -> dict[str, Any]:
    """Parse a TOML file, and add its folder to `sys.path` so that policies there can be imported.

    A data file that it names is looked for next to the TOML file first, and then in the working
    directory. Raises InputError, which names the file and, if possible, the line.
    """
    try:
        text = read_text(path)
    except UnreadableFile as error:
        raise invalid_value("file", str(path), f"a readable TOML file ({error.problem})") from None
    raw = _parse_within_depth(text, path)
    _map_bare_matrix_times(raw, require_unit)  # A manifest has bare times, but a file may not.
    add_import_folder(Path(path).resolve().parent)
    resolved: dict[str, Any] = _resolve_file_paths(raw, Path(path).parent)
    return resolved


def _parse_within_depth(text: str, path: str | Path) -> dict[str, Any]:
    """Parse TOML. Raises InputError if it is invalid or nested too deeply."""
    with suppress(RecursionError):
        if not _DEEP_KEY.search(text) and not is_too_deep((raw := _parsed(text, path)).values()):
            return raw
    raise refused_because("file", str(path), TOO_DEEP)


def _parsed(text: str, path: str | Path) -> dict[str, Any]:
    """Parse TOML, and retry with plain quotes and spaces if that fails. Raises InputError."""
    with suppress(tomllib.TOMLDecodeError):
        return tomllib.loads(text)
    try:
        return tomllib.loads(normalize_typography(text))
    except tomllib.TOMLDecodeError as error:
        hint = _syntax_hint(normalize_typography(text), file_extension(path)) or str(error)
        raise refused_because("file", str(path), f"it is not valid TOML ({hint})") from None


def _syntax_hint(text: str, kind: str) -> str:
    """Return a hint about why a text is not valid TOML, or "" if no common mistake matches."""
    if kind in (".edn", ".jsonl", ".csv") or _HISTORY.match(text):
        return "this looks like a history, which `capray check` reads"
    if kind in (".yml", ".yaml") or _YAML.match(text):
        policies = "`capray policies` lists the settings that you can put under [settings]"
        return f"this is YAML, perhaps a database's configuration; {policies}"
    if text.lstrip().startswith("{"):
        return "this is JSON"
    for number, line in enumerate(text.split("\n"), 1):
        if bare := _BARE_WORD.search(line.partition("#")[0]):
            return f'line {number}: {bare[2]} needs quotes, as in {bare[1]} = "{bare[2]}"'
    return ""


def _resolve_file_paths(raw: Any, folder: Path) -> Any:
    """Return `raw` with the name of each latency file that exists in `folder` replaced by its
    path.
    """
    if isinstance(raw, list):
        return [_resolve_file_paths(item, folder) for item in raw]
    if not isinstance(raw, dict):
        return raw
    resolved = {name: _resolve_file_paths(value, folder) for name, value in raw.items()}
    if isinstance(resolved.get("regions"), str):
        resolved["regions"] = _resolve_file_paths({"file": resolved["regions"]}, folder)
    file = resolved.get("file")
    if (
        ("shape" in resolved or resolved.keys() <= OPTIONS)
        and isinstance(file, str)
        and (folder / file).is_file()
    ):
        resolved["file"] = str(folder / file)
    return resolved


def with_matrix_units(raw: Any) -> Any:
    """Return plain data in which each time of `points` and `regions` has the unit that a file needs.

    >>> with_matrix_units({"regions": [[0, 225]], "latency": {"points": [[1, 90]]}})
    {'regions': [[0, '225us']], 'latency': {'points': [[1, '90us']]}}
    """
    return _map_bare_matrix_times(raw, lambda _, time_us: f"{time_us}us")


def _map_bare_matrix_times(raw: Any, convert: Callable[[str, int], Any], field: str = "") -> Any:
    """Replace each bare, nonzero time in a `points` or `regions` table by `convert(field, time)`."""
    if isinstance(raw, Mapping):
        return {
            name: value
            if name in ("settings", "about")
            else _map_bare_matrix_times(value, convert, f"{field}.{name}")
            for name, value in raw.items()
        }
    if not isinstance(raw, (list, tuple)):
        return raw
    first_time = {"regions": 0, "points": 1}.get(field.rpartition(".")[2])
    if first_time is None or not all(isinstance(row, (list, tuple)) for row in raw):
        return [_map_bare_matrix_times(item, convert, field) for item in raw]
    return [
        [
            convert(field[1:], cell)
            if i >= first_time and cell and type(cell) in (int, float)
            else cell
            for i, cell in enumerate(row)
        ]
        for row in raw
    ]
