"""Compare a stored manifest with that of a sweep which is about to resume in its directory."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from capray.errors import InputError
from capray.record.stored_records import is_real
from capray.scenario.links import inline_sample_files
from capray.sweep.comparable_spec import describe_first_difference, without_display_fields
from capray.sweep.extend_seeds import spec_with_larger_seed_count
from capray.sweep.growth import describe_obstacle_to_growth
from capray.sweep.storage.changed_files import find_changed_files
from capray.sweep.storage.manifest import SOURCES, Manifest, read_manifest
from capray.sweep.storage.trials_file import stored_file
from capray.user_files.user_sources import MAIN_FILE


def describe_why_sweep_cannot_resume(directory: Path, manifest: Manifest) -> str:
    """Say why the sweep of `manifest` cannot resume in `directory`, or return "" if it can."""
    stored = read_manifest(directory)
    if difference := describe_spec_change(stored, manifest, may_grow=True):
        return difference
    if not stored_file(directory / "trials.jsonl").exists() or not stored.get("capray"):
        return ""  # Without provenance, `ResultsWriter` reruns some trials to check them instead.
    stored_sources = stored.get(SOURCES, {})
    changed = find_changed_files(directory, stored, manifest.get(SOURCES, {}))
    if stored["spec"].get("variants") != _as_json(manifest["spec"].get("variants")):
        # A further configuration can bring files that no stored trial has used.
        changed = [name for name in changed if name in stored_sources]
    if not changed:
        return ""
    files = ", ".join(changed).replace(MAIN_FILE, "the code defined in this script")
    return (
        f"{files} {'has' if len(changed) == 1 else 'have'} changed since the stored trials were run "
        f"(`capray report {directory}` renders their report without rerunning them)"
    )


def describe_spec_change(stored: Manifest, wanted: Manifest, may_grow: bool = False) -> str:
    """Say how the sweep in the manifest `wanted` differs from a stored sweep, or return "".

    With `may_grow`, additional seeds or grid points in `wanted` do not count as a difference.
    """
    for name in ("kind", "name"):
        if stored.get(name) != wanted.get(name):
            return describe_first_difference(stored.get(name), wanted.get(name), name)
    if is_real(stored) != is_real(wanted):
        kind = "ran on real servers" if is_real(stored) else "are simulated"
        return f"the stored trials {kind}"
    # Older manifests refer to sample files, whereas new manifests contain the samples.
    old = _as_json(inline_sample_files(stored["spec"]))
    new = _as_json(wanted["spec"])
    for spec in (old, new):
        spec.pop("files", None)  # The list changes no trial, and the files have their own digests.
    if "models_revision" not in stored:
        # That release never extended a trial. Its rows are all rerun, which shows if that matters.
        old.pop("until_settled", None)
        new.pop("until_settled", None)
    if may_grow:
        old = spec_with_larger_seed_count(old, new)
    difference = describe_first_difference(
        without_display_fields(old), without_display_fields(new), "spec"
    )
    if not (difference and may_grow and stored["kind"] == "sweep"):
        return difference
    try:
        return describe_obstacle_to_growth(old, new)
    except InputError:  # The stored sweep cannot be expanded into its points here.
        return difference


def _as_json(value: Any) -> Any:
    """Return a copy of plain data as it would be read from JSON, with lists in place of tuples."""
    return json.loads(json.dumps(value))
