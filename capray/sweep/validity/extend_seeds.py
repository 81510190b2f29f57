"""Reuse the finished trials of a sweep when the user asks for more seeds or more points.

`reuse.py` decides whether the stored trials stay valid. An existing results directory is then
resumed, and a new directory starts with a copy of the trials from a matching sibling directory.
"""

import json
import os
import shutil
import warnings
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from capray.common.atomic_write import replace_file, temporary_folder
from capray.common.import_guard import SOURCES
from capray.common.text_files import read_text
from capray.errors import InputError, InputWarning
from capray.record.stored_records import is_real
from capray.sweep.grid import sweep_from_stored_spec
from capray.sweep.running.trial_locations import RAN_ON_FILE
from capray.sweep.specification.comparable_spec import without_name_hash
from capray.sweep.storage.manifest import Manifest, encode_manifest, source_digests
from capray.sweep.storage.trials_file import open_trials, stored_file
from capray.sweep.validity.matching import describe_changed_trials
from capray.sweep.validity.reuse import explain_outdated_rows, stamp_rows

Spec = Mapping[str, Any]


def reuse_trials_of_fewer_seeds(manifest: Manifest, directory: Path) -> Path | None:
    """Start a new results directory with a copy of the trials of a smaller run of the same sweep.

    `manifest` describes the requested sweep, and `directory` is the directory to create. The
    smaller run has fewer seeds or grid points. It must lie in the same parent folder and come from
    the same code.

    Returns the path of the copied run, or None if nothing was copied. Nothing is copied if
    `directory` already exists, nor for a sweep that adds seeds adaptively or runs on real servers.
    """
    if directory.exists() or manifest["spec"].get("until") or is_real(manifest):
        return None
    siblings: dict[int, Path] = {}  # The key is the size of the stored trials in bytes.
    for file in directory.parent.glob("*/manifest.json"):
        with suppress(OSError, ValueError, KeyError, TypeError, AttributeError, InputError):
            stored = json.loads(read_text(file))
            if not _is_smaller_sweep(stored["spec"], manifest["spec"]):
                continue
            # The rows must suit a run of the smaller sweep with the code of the larger one.
            smaller: Manifest = {**manifest, "name": stored["name"], "spec": stored["spec"]}
            if not explain_outdated_rows(file.parent, smaller):
                with open_trials(file.with_name("trials.jsonl")) as trials:
                    siblings[trials.seek(0, os.SEEK_END)] = file.parent
    if not siblings:
        return None
    source = siblings[max(siblings)]
    stored = json.loads(read_text(source / "manifest.json"))
    stored.update(name=manifest["name"], digest="", trials=0)
    stored["spec"]["name"] = manifest["spec"]["name"]
    stored["spec"].pop("until", None)
    if SOURCES in stored:  # The new directory has no copies with which to compare reformatted code.
        digests = source_digests(manifest)
        stored[SOURCES] = {name: digests[name] for name in digests if name in stored[SOURCES]}
    with temporary_folder(directory.parent) as new:
        content = encode_manifest(stored).encode()
        replace_file(new / "manifest.json", content)
        stamp_rows(directory, manifest, content)
        for name in (stored_file(source / "trials.jsonl").name, RAN_ON_FILE):
            if (source / name).exists():
                shutil.copyfile(source / name, new / name)
        os.replace(new, directory)
    return source


def _is_smaller_sweep(stored: Spec, wanted: Spec) -> bool:
    """Return whether the specification `wanted` has every trial of `stored`, and further trials."""
    wanted = json.loads(json.dumps(wanted))
    if stored.get("measures") != wanted.get("measures"):
        return False  # A further metric needs every trial to run again.
    fixed = {**stored, "name": wanted["name"]}
    if until := fixed.pop("until", None):
        fixed["seeds"] = until["max_seeds"]
    has_same_points = all(stored[part] == wanted[part] for part in ("variants", "grids"))
    if has_same_points and stored["seeds"] == wanted["seeds"]:
        return False  # A user who repeats a sweep in another directory wants it to run again.
    # A stored name can end with a hash of the options that changed its sweep.
    names = {without_name_hash(spec["name"]) for spec in (stored, wanted)}
    if not has_same_points and len(names) > 1:
        return False
    # The comparison builds the other sweep's scenarios, whose notes do not concern this run.
    with warnings.catch_warnings(action="ignore", category=InputWarning):
        old, new = map(sweep_from_stored_spec, (fixed, wanted))
        return not describe_changed_trials(old, new, may_grow=True)
