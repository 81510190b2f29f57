"""Replay a stored trial, or build the shell command that replays it.

The command for a trial of a sweep passes the whole scenario as TOML on standard input, so it needs
neither the results directory nor the sweep file. It prints the digest that is stored in the row's
`record` column. For a directory written by `capray run`, the manifest already has the command.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from functools import lru_cache
from typing import TYPE_CHECKING, Any

import msgspec
import tomli_w

from capray.errors import InputError, invalid_value
from capray.plain_data import Row
from capray.record.record import Record
from capray.record.stored_records import is_real
from capray.scenario.scenario import Scenario
from capray.sweep.grid import (
    Point,
    Sweep,
    build_scenario_dict,
    build_trial_scenario,
    partition_duration_us,
    points,
    sweep_from_manifest,
)

if TYPE_CHECKING:
    from capray.sweep.storage.manifest import Manifest


def scenario_toml(manifest: Manifest, row: Row) -> str | None:
    """Return, as TOML, the scenario of the trial that produced the result row `row`.

    The result is None unless `manifest` describes a sweep that contains this trial.
    """
    if manifest.get("kind") != "sweep" or not isinstance(manifest.get("spec"), dict):
        return None
    sweep, point = _find_sweep_and_point_of_row(manifest, row)
    if point is None:
        return None
    partition_us = partition_duration_us(point, row["seed"])
    return format_toml(build_scenario_dict(sweep, point, partition_us))


def _find_sweep_and_point_of_row(manifest: Manifest, row: Row) -> tuple[Sweep, Point | None]:
    """Return the sweep that `manifest` describes, and the grid point that produced a result row.

    The point is None if the sweep has none with the row's label, cluster size and duration.
    """
    spec_fields = {name: manifest[name] for name in ("spec", "version") if name in manifest}
    sweep, by_coordinates = _parse_sweep_and_index_points(msgspec.json.encode(spec_fields))
    return sweep, by_coordinates.get((row.get("label"), row.get("nodes"), row.get("duration")))


@lru_cache(maxsize=4)
def _parse_sweep_and_index_points(spec_fields: bytes) -> tuple[Sweep, dict[Any, Point]]:
    sweep = sweep_from_manifest(msgspec.json.decode(spec_fields))
    return sweep, {
        (point.variant.label, point.nodes, point.duration): point for point in points(sweep)
    }


def replay_command(manifest: Manifest, row: Row) -> str:
    """Return the shell command that replays the trial of a result row.

    If the row has a command in its column `replay`, that command is returned. If the trial's
    scenario cannot be rebuilt, the result is the command that produced the whole results directory.
    """
    if row.get("replay"):
        return str(row["replay"])
    text = scenario_toml(manifest, row)
    if text is None:
        plain = f"--policy {shlex.quote(str(row.get('policy')))} --nodes {row.get('nodes')}"
        return str(manifest.get("command") or f"capray run {plain} --seed {row.get('seed')}")
    return f"capray run /dev/stdin --seed {row['seed']} <<'EOF'\n{text}EOF"


def format_toml(raw: Mapping[str, Any]) -> str:
    """Format plain data as a TOML document, omitting None values and empty top-level tables."""
    return tomli_w.dumps(
        {name: _without_nulls(value) for name, value in raw.items() if value not in (None, {})}
    )


def _without_nulls(value: Any) -> Any:
    """Remove None entries from nested tables, because TOML has no null."""
    if isinstance(value, Mapping):
        return {name: _without_nulls(item) for name, item in value.items() if item is not None}
    return [_without_nulls(item) for item in value] if isinstance(value, (list, tuple)) else value


def scenario_of_row(manifest: Manifest, row: Row) -> Scenario:
    """Rebuild the scenario of a result row from the manifest of its directory."""
    if manifest["kind"] == "run":
        try:
            return msgspec.convert(manifest["spec"]["scenario"], Scenario).resolved()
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

    Messages are traced in the optional time window `trace_us`. Raises InputError if the trial ran
    on real servers or the hash of the new record differs from the hash in `row`.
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
