"""Apply `--config` files underneath a scenario file and the other options of a command."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from capray.configs.cluster import ClusterConfig
from capray.configs.reader import read_cluster, require_readable
from capray.errors import warn_input
from capray.policies.common.render_config_files import format_value


def read_config_under(
    files: Sequence[Path], raw: dict[str, Any], set_options: Sequence[str]
) -> ClusterConfig:
    """Read configuration files, with the scenario `raw` and then `--set` taking precedence.

    Raises InputError if the files cannot be read or a needed key has no value.
    """
    settings = raw["settings"] if isinstance(raw.get("settings"), dict) else {}
    pairs = [f"{name}={format_value(value)}" for name, value in settings.items()]
    config = read_cluster(files, raw.get("policy"), raw.get("nodes"), [*pairs, *set_options])
    require_readable(config)
    return config


def note_config(config: ClusterConfig) -> None:
    """Print notes on the used keys, the keys that are not modelled, and the assumptions."""
    used = [f"{name}={format_value(value)}" for name, value in config.settings.items()]
    cluster = f"{config.policy} with nodes={config.nodes}"
    warn_input(f"the configuration is read as {', '.join([cluster, *used])}")
    if config.not_modelled:
        warn_input(f"these keys matter but are not modelled: {', '.join(config.not_modelled)}")
    for note in config.notes:
        warn_input(note)
