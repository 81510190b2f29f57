"""Replay a stored trial, or build the shell command that replays it.

The command for a trial of a sweep passes the whole scenario as one line of TOML, so it needs no
sweep file. It needs the results directory only for custom code that the working directory lacks,
such as a policy from a script. The trial has the digest that is stored in the row's `record`
column.
"""

import re
import shlex
import sys
from collections.abc import Mapping
from functools import lru_cache
from pathlib import Path
from typing import Any

import msgspec
import tomli_w

from capray.common.import_guard import SOURCES
from capray.common.plain_data import Row
from capray.errors import InputError, invalid_value
from capray.record.record import Record
from capray.record.stored_records import is_real
from capray.replica.user_modules import KEPT_MAIN, MAIN
from capray.scenario.scenario import Scenario
from capray.scenario.toml_format import with_matrix_units
from capray.sweep.grid import (
    Point,
    Sweep,
    build_scenario_dict,
    build_trial_scenario,
    partition_duration_us,
    points,
)
from capray.sweep.specification.point_key import place_of_row
from capray.sweep.storage.manifest import Manifest
from capray.sweep.storage.stored_scenarios import SWEEP_FIELDS, stored_scenario, sweep_from_manifest

# Between double quotes, such text means the same in POSIX shells and in PowerShell.
PORTABLE_TEXT = re.compile(r"(?:[\w ,.:;=+*/|<>@#~^&?'(){}\[\]%-]|\\(?=\w))*")


def scenario_toml(manifest: Manifest, row: Row) -> str | None:
    """Return, as TOML, the scenario of the trial that produced the result row `row`.

    The result is None unless `manifest` describes a sweep that contains this trial.
    """
    raw = _scenario_dict(manifest, row)
    return None if raw is None else format_toml(raw)


def _scenario_dict(manifest: Manifest, row: Row) -> dict[str, Any] | None:
    if manifest.get("kind") != "sweep" or not isinstance(manifest.get("spec"), dict):
        return None
    sweep, point = _find_sweep_and_point_of_row(manifest, row)
    if point is None:
        return None
    return build_scenario_dict(sweep, point, partition_duration_us(point, row["seed"]))


def _find_sweep_and_point_of_row(manifest: Manifest, row: Row) -> tuple[Sweep, Point | None]:
    """Return the sweep that `manifest` describes, and the grid point that produced a result row.

    The point is None if the sweep has none with the row's label, cluster size and duration.
    """
    spec_fields = {name: value for name, value in manifest.items() if name in SWEEP_FIELDS}
    sweep, by_coordinates = _parse_sweep_and_index_points(msgspec.json.encode(spec_fields))
    spelled = row.get("label"), row.get("nodes"), row.get("duration")
    return sweep, by_coordinates.get(spelled) or by_coordinates.get(place_of_row(row))


@lru_cache(maxsize=4)
def _parse_sweep_and_index_points(spec_fields: bytes) -> tuple[Sweep, dict[Any, Point]]:
    sweep = sweep_from_manifest(msgspec.json.decode(spec_fields))
    stored = points(sweep, every_spelling=True)
    spelled = {(point.variant.label, point.nodes, point.duration): point for point in stored}
    return sweep, {**{point.place: point for point in reversed(stored)}, **spelled}


def replay_command(manifest: Manifest, row: Row, directory: Path | None = None) -> str:
    """Return the shell command that replays the trial of a result row.

    If the row has a command in its column `replay`, that command is returned. The result is "" if
    the trial's scenario cannot be rebuilt, as for an imported history.
    `directory` holds the results, and defaults to the directory from which `manifest` was read.
    """
    if row.get("replay"):
        return str(row["replay"])
    is_run = manifest.get("kind") == "run" and "scenario" in manifest.get("spec", {})
    raw = stored_scenario(manifest) if is_run else _scenario_dict(manifest, row)
    if raw is None:
        return ""
    fields = {name: value for name, value in _without_nulls(raw).items() if value != {}}
    command = f"capray run --seed {int(row['seed'])} --toml {_quote(format_inline_toml(fields))}"
    if not _needs_stored_code(raw, manifest):
        return command
    read_from: Path = getattr(manifest, "directory", Path())  # See `StoredManifest`.
    folder = (directory or read_from) / SOURCES
    if folder.is_relative_to(Path.cwd()):
        folder = folder.relative_to(Path.cwd())
    if sys.platform == "win32":  # In PowerShell, a variable would outlast the command.
        return f"pushd -LiteralPath {_quote(folder.as_posix())}; {command}; popd"
    return f"PYTHONPATH={shlex.quote(str(folder))} {command}"


def _needs_stored_code(raw: Mapping[str, Any], manifest: Manifest) -> bool:
    """Return whether a replay of the scenario `raw` needs code from the results directory.

    That is so if the module of a custom policy or fault is stored with the results, but is missing
    from the working directory.
    """
    names = [raw["policy"], *(fault.get("kind", "") for fault in raw.get("faults", ()))]
    modules = [name.partition(":")[0] for name in names if ":" in name]
    stems = [KEPT_MAIN if module == MAIN else module.replace(".", "/") for module in modules]
    files = [stem + ending for stem in stems for ending in (".py", "/__init__.py")]
    return any(file in manifest.get(SOURCES, ()) and not Path(file).exists() for file in files)


def _quote(text: str) -> str:
    """Quote `text` as one argument of a shell command.

    If possible, the quoting works both in POSIX shells and in PowerShell. Otherwise it suits the
    shell of the current operating system.
    """
    if PORTABLE_TEXT.fullmatch(text):
        return f'"{text}"'
    if sys.platform == "win32":  # PowerShell also ends a string at a typographic quote.
        return "'" + re.sub("['\u2018-\u201b]", r"\g<0>\g<0>", text) + "'"
    return shlex.quote(text)


def format_inline_toml(value: Any) -> str:
    """Format plain data as one line of TOML, which `tomli_w` cannot do.

    Strings get single quotes if possible, because PowerShell 5 drops an argument's double quotes.
    """
    if isinstance(value, Mapping):
        keys = [it if re.fullmatch(r"(?a)\w+", it) else format_inline_toml(it) for it in value]
        items = map(format_inline_toml, value.values())
        return "{" + ", ".join(f"{key}={item}" for key, item in zip(keys, items)) + "}"
    if isinstance(value, (list, tuple)):
        return f"[{', '.join(map(format_inline_toml, value))}]"
    if isinstance(value, str) and value.isprintable() and "'" not in value:
        return f"'{value}'"
    return tomli_w.dumps({"value": value}).removeprefix("value = ").strip()


def format_toml(raw: Mapping[str, Any]) -> str:
    """Format plain data as a TOML document, omitting None values and empty top-level tables."""
    given = {name: _without_nulls(value) for name, value in raw.items() if value not in (None, {})}
    return tomli_w.dumps(with_matrix_units(given))


def _without_nulls(value: Any) -> Any:
    """Remove None entries from nested tables, because TOML has no null."""
    if isinstance(value, Mapping):
        return {name: _without_nulls(item) for name, item in value.items() if item is not None}
    return [_without_nulls(item) for item in value] if isinstance(value, (list, tuple)) else value


def scenario_of_row(manifest: Manifest, row: Row) -> Scenario:
    """Rebuild the scenario of a result row from the manifest of its directory."""
    if manifest["kind"] == "run":
        try:
            return msgspec.convert(stored_scenario(manifest), Scenario).resolved()
        except (KeyError, TypeError, msgspec.ValidationError) as error:
            raise InputError(
                f"manifest: this version of capray cannot read the stored scenario ({error})"
            ) from None
    if manifest["kind"] != "sweep":
        raise invalid_value("kind", manifest["kind"], "a directory of `capray run` or of a sweep")
    sweep, point = _find_sweep_and_point_of_row(manifest, row)
    if point is None:
        raise invalid_value("key", row["key"], "a trial of this sweep")
    return build_trial_scenario(sweep, point, row["seed"])


def replay(manifest: Manifest, row: Row, trace_us: tuple[int, int] | None = None) -> Record:
    """Simulate the trial of a result row again, and return its record.

    Messages are traced in the optional period `trace_us`. Raises InputError if the trial ran on
    real servers or the hash of the new record differs from the hash in `row`.
    """
    from capray.simulation.trial import simulate

    if is_real(manifest):
        raise InputError(f"trial {row['key']}: a trial on real servers cannot be replayed")
    scenario = scenario_of_row(manifest, row)
    if trace_us is not None:
        scenario = msgspec.structs.replace(scenario, trace_us=trace_us)
    record = simulate(scenario, row["seed"])
    if record.digest() != row["record"]:
        problem = f"the replay has digest {record.digest()} instead of {row['record']}"
        raise InputError(f"trial {row['key']}: {problem}, so different code wrote this result")
    return record
