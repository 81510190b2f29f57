"""Build and read manifest.json, which describes how a results directory was produced."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Any

from capray._compat.manifests import as_of_today
from capray.errors import invalid_value
from capray.sweep.provenance import code_digest
from capray.sweep.storage.trial_lines import parse_json_line, summarize_error
from capray.version import VERSION

FORMAT = 1
LABEL_SAMPLE_SIZE = 500  # the number of trials whose labels are read along with the manifest
SOURCES = "sources"


def new_manifest(
    kind: str, name: str, engine: str, command: str, spec: Mapping[str, Any], **made: Any
) -> dict[str, Any]:
    """Build the manifest of a new results directory. `made` holds its provenance fields."""
    request = {"kind": kind, "name": name, "engine": engine, "command": command, "spec": spec}
    return {"format": FORMAT, "version": VERSION, **request, "digest": "", "trials": 0, **made}


def read_manifest(directory: Path) -> dict[str, Any]:
    """Read the manifest of a results directory. Raises InputError if it is missing or invalid."""
    path = directory / "manifest.json"
    try:
        manifest = json.loads(path.read_text(encoding="utf-8"))
    except (OSError, UnicodeDecodeError, json.JSONDecodeError) as error:
        accepts = f"a results directory with a readable manifest.json ({summarize_error(error)})"
        raise invalid_value("directory", str(directory), accepts) from None
    is_valid = (
        isinstance(manifest, dict) and isinstance(manifest.get("spec"), dict) and "kind" in manifest
    )
    if not is_valid:
        raise invalid_value("directory", str(directory), "a results directory written by capray")
    if manifest.get("format") != FORMAT:
        accepts = f"format {FORMAT}, which this version of capray writes, in {path}"
        raise invalid_value("format", manifest.get("format"), accepts)
    return as_of_today(manifest, _labels_of_first_stored_trials(directory))


def _labels_of_first_stored_trials(directory: Path) -> Iterator[str]:
    """Yield the labels of the first `LABEL_SAMPLE_SIZE` stored trials."""
    with suppress(OSError, ValueError), (directory / "trials.jsonl").open("rb") as file:
        for line in islice(file, LABEL_SAMPLE_SIZE):
            yield str(parse_json_line(line).get("label"))


def sort_manifest_keys(value: Any, as_given: bool = False) -> Any:
    """Sort the keys of nested dictionaries, except in a grid's `over`, whose order determines the
    keys of the trials.
    """
    if isinstance(value, (list, tuple)):
        return [sort_manifest_keys(item) for item in value]
    if not isinstance(value, dict):
        return value
    names = value if as_given else sorted(value)
    return {name: sort_manifest_keys(value[name], name == "over") for name in names}


def source_digests(manifest: dict[str, Any]) -> dict[str, str]:
    return {name: code_digest(text) for name, text in manifest.get(SOURCES, {}).items()}
