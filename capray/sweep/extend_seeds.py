"""Reuse the finished trials of a sweep when the user asks for more seeds.

If two sweep specifications differ only in the number of seeds, only the additional trials need to
run. An existing results directory is then resumed, and a new directory starts with a copy of the
trials from a matching sibling directory.
"""

from __future__ import annotations

import json
import os
import shutil
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from capray.atomic_write import replace_file, temporary_folder
from capray.real.stored_records import is_real
from capray.sweep.provenance import code_digest
from capray.sweep.ran_on import RAN_ON_FILE

if TYPE_CHECKING:
    from capray.sweep.grid import Sweep

Spec = Mapping[str, Any]


def spec_with_larger_seed_count(there: dict[str, Any], wanted: Spec) -> dict[str, Any]:
    """Return the stored specification `there` with the seed count of `wanted`, if that is larger.

    A sweep with `--until-interval` is returned unchanged, because its later rounds depend on the
    initial number of seeds.
    """
    seeds, wanted_seeds = there.get("seeds"), wanted.get("seeds")
    if (
        isinstance(seeds, int)
        and isinstance(wanted_seeds, int)
        and seeds < wanted_seeds
        and not there.get("until")
    ):
        return {**there, "seeds": wanted_seeds}
    return there


def keep_stored_fixed_seed_count(sweep: Sweep, directory: Path) -> Sweep:
    """Switch an adaptive sweep to a fixed seed count if its directory was started that way.

    This applies if the directory already has the maximum number of seeds for every point. Earlier
    versions of capray ran the built-in partition sweep like that.
    """
    with suppress(OSError, ValueError, KeyError, TypeError, AttributeError):
        stored = json.loads((directory / "manifest.json").read_text(encoding="utf-8"))["spec"]
        if sweep.until and not stored.get("until") and stored["seeds"] >= sweep.until.max_seeds:
            return msgspec.structs.replace(sweep, seeds=stored["seeds"], until=None)
    return sweep


def reuse_trials_of_fewer_seeds(manifest: Mapping[str, Any], directory: Path) -> Path | None:
    """Create `directory` from a sibling directory that ran the same sweep with fewer seeds.

    The sibling must come from the same code. Returns the sibling's path, or None if there is no
    such sibling, `directory` already exists, or the requested sweep adds seeds adaptively or runs
    on real servers.
    """
    if directory.exists() or manifest["spec"].get("until") or is_real(manifest):
        return None
    siblings: dict[int, Path] = {}
    for file in directory.parent.glob("*/manifest.json"):
        with suppress(OSError, ValueError, KeyError, TypeError, AttributeError):
            stored = json.loads(file.read_text(encoding="utf-8"))
            until = stored["spec"].pop("until", None) or {}
            max_seeds = until.get("max_seeds", stored["spec"]["seeds"] + 1)
            if max_seeds <= manifest["spec"]["seeds"] and _is_same_apart_from_seeds(
                stored, manifest
            ):
                siblings[stored["spec"]["seeds"]] = file.parent
    if not siblings:
        return None
    source = siblings[max(siblings)]
    stored = json.loads((source / "manifest.json").read_text(encoding="utf-8"))
    stored.update(name=manifest["name"], digest="", trials=0)
    stored["spec"]["name"] = manifest["spec"]["name"]
    stored["spec"].pop("until", None)
    with temporary_folder(directory.parent) as new:
        replace_file(new / "manifest.json", json.dumps(stored, indent=1) + "\n")
        for name in ("trials.jsonl", RAN_ON_FILE):
            if (source / name).exists():
                shutil.copyfile(source / name, new / name)
        os.replace(new, directory)
    return source


def _is_same_apart_from_seeds(stored: Mapping[str, Any], wanted: Mapping[str, Any]) -> bool:
    """Return whether two manifests have the same code and specification, apart from name and seeds.

    The manifest `stored` has digests of the custom source files, whereas `wanted` has their text.
    """
    sources = {name: code_digest(text) for name, text in wanted.get("sources", {}).items()}
    requested = json.loads(json.dumps({**wanted, "sources": sources}))
    return not is_real(stored) and _manifest_fields_except_name_and_seeds(
        {"sources": {}, **stored}
    ) == _manifest_fields_except_name_and_seeds(requested)


def _manifest_fields_except_name_and_seeds(manifest: Mapping[str, Any]) -> dict[str, Any]:
    spec = {
        name: value for name, value in manifest["spec"].items() if name not in ("name", "seeds")
    }
    provenance = {
        name: manifest.get(name) for name in ("kind", "format", "version", "capray", "sources")
    }
    # The order of the axes matters, because it is part of each trial's key.
    return {**provenance, "spec": json.dumps(spec, sort_keys=True), "over": _axis_names(spec)}


def _axis_names(spec: Spec) -> list[list[str]]:
    return [list(grid.get("over") or ()) for grid in spec["grids"]]
