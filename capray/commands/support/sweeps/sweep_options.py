"""Turn the options of `capray sweep` and of the scripts into an engine configuration.

The module also keeps the released rule for naming a results directory. The commands choose theirs
with `sweep_directory.py`.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import msgspec

from capray.ray_actors.engines.engine import EngineConfig, parse_fleet_count
from capray.ray_actors.jobs.trial_jobs import DEFAULT_IN_FLIGHT
from capray.sweep.grid import Sweep, spec_without_display_names_and_unused_fields


def engine_config_from_options(
    engine: str,
    address: str | None,
    in_flight: int | None,
    nodes_per_actor: int,
    fleets: str,
    placement: str,
    on_actors: str = "first-seed",
    ray_calls: bool = False,
    dashboard: bool = False,
    databases: Sequence[str] = (),
    server_path: Sequence[str] = (),
) -> EngineConfig:
    """Build an `EngineConfig` from a sweep's options. Raises InputError if `fleets` is invalid."""
    return EngineConfig(
        engine=engine,
        address=address,
        in_flight=DEFAULT_IN_FLIGHT if in_flight is None else in_flight,
        nodes_per_actor=nodes_per_actor,
        fleets=parse_fleet_count(fleets),
        placement=placement,
        on_actors=on_actors,
        ray_calls=ray_calls,
        dashboard=dashboard,
        databases=tuple(databases),
        server_path=tuple(server_path),
    )


def name_for(name: str, request: Any, own_question: bool) -> str:
    """Return the name of an experiment's results.

    If the experiment was changed (`own_question` is false), a digest of `request` is appended to
    `name`, so that different experiments get different directories.
    """
    if own_question:
        return name
    return f"{name}-{hashlib.blake2b(msgspec.msgpack.encode(request), digest_size=4).hexdigest()}"


def resolve_name_and_directory(
    wanted: Sweep, own_question: bool, out: Path | None
) -> tuple[Sweep, Path]:
    """Return the sweep with its final name, and its results directory (`out` or results/NAME)."""
    request = spec_without_display_names_and_unused_fields(msgspec.structs.replace(wanted, name=""))
    name = name_for(wanted.name, request, own_question or out is not None)
    return msgspec.structs.replace(wanted, name=name), out or Path("results") / name
