"""Compare a stored manifest with that of a sweep which is about to resume in its directory."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from capray.real.stored_records import is_real
from capray.scenario.links import inline_sample_files
from capray.sweep.comparable_spec import without_display_fields
from capray.sweep.extend_seeds import spec_with_larger_seed_count
from capray.sweep.provenance import changed_sources
from capray.sweep.storage.manifest import SOURCES, read_manifest, source_digests
from capray.sweep.user_sources import MAIN_FILE


def describe_why_sweep_cannot_resume(directory: Path, manifest: dict[str, Any]) -> str:
    """Say why the sweep of `manifest` cannot resume in `directory`, or return "" if it can."""
    stored = read_manifest(directory)
    wanted = json.loads(json.dumps(manifest))
    # Older manifests refer to sample files, whereas new manifests contain the samples.
    spec = json.loads(json.dumps(inline_sample_files(stored["spec"])))
    for name in ("kind", "name"):
        if stored.get(name) != wanted.get(name):
            return describe_first_difference(stored.get(name), wanted.get(name), name)
    if is_real(stored) != is_real(wanted):
        kind = "ran on real servers" if is_real(stored) else "are simulated"
        return f"the stored trials {kind}"
    spec = spec_with_larger_seed_count(spec, wanted["spec"])
    difference = describe_first_difference(
        without_display_fields(spec), without_display_fields(wanted["spec"]), "spec"
    )
    if difference:
        return difference
    if not (directory / "trials.jsonl").exists() or not stored.get("capray"):
        return ""  # Without provenance, `Results` reruns some trials to check them instead.
    changed = changed_sources(stored.get(SOURCES, {}), source_digests(manifest))
    if changed:
        files = ", ".join(changed).replace(MAIN_FILE, "the code defined in this script")
        problem = f"{files} {'has' if len(changed) == 1 else 'have'} changed"
        return (
            f"{problem} since the stored trials were run "
            f"(`capray report {directory}` renders their report without rerunning them)"
        )
    return ""


def describe_first_difference(a: Any, b: Any, where: str) -> str:
    """Describe the first difference between a stored value `a` and a new value `b`, or return "".

    `where` is the path of the values. An empty field that only one side has is ignored, because
    earlier versions had fewer fields.
    """
    if isinstance(a, dict) and isinstance(b, dict):
        for name in sorted({*a, *b}):
            if name not in a or name not in b:
                if a.get(name, b.get(name)) in ("", None, {}, []):
                    continue
                source = "this run" if name in b else "the stored results"
                return f"{where}.{name} is set only in {source}"
            if difference := describe_first_difference(a[name], b[name], f"{where}.{name}"):
                return difference
        return ""
    if isinstance(a, list) and isinstance(b, list):
        if len(a) != len(b):
            return f"{where} has length {len(a)} in the stored results and {len(b)} in this run"
        differences = (
            describe_first_difference(x, y, f"{where}[{i}]") for i, (x, y) in enumerate(zip(a, b))
        )
        return next(filter(None, differences), "")
    return "" if a == b else f"{where} is {a!r} in the stored results and {b!r} in this run"
