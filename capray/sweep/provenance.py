"""Record which code produced a results directory, so that a resumed sweep reuses only valid trials.

The manifest stores a digest of capray's own code, and of each custom source file and data file that
the user shares (`shared_files.py`). The digests cannot show whether a change to capray affects
results, or whether custom code has other inputs. In both cases, a resumed sweep therefore reruns
some trials and compares them with the stored rows.
"""

from __future__ import annotations

import hashlib
import sys
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from capray._compat.model_corrections import REVISION as REVISION_OF_MODELS
from capray.errors import NOTED
from capray.measures.corrections import REVISION
from capray.measures.measure import downgrade_row
from capray.plain_data import Row
from capray.replica.user_modules import MAIN
from capray.scenario.faults import load_user_fault_kind
from capray.scenario.remote_clients import ClientGroup, library_of
from capray.scenario.scenario import Scenario
from capray.sweep.study_registry import import_study_module
from capray.sweep.user_measures import load_user_measure
from capray.user_files.user_sources import (
    DATA_PREFIX,
    MAIN_FILE,
    digest_sources,
    extract_definitions_from_main_script,
    read_module_and_local_import_sources,
    read_profile_and_client_sources,
)

if TYPE_CHECKING:
    from capray.sweep.storage.manifest import Manifest

# These folders only display results, so a change in them cannot change a row. Every other Python
# file of the package is part of capray's digest, which therefore covers a new folder by default.
DISPLAY_ONLY = ("benchmarks", "browser", "choose", "commands", "play", "rendering", "report", "why")
# Manifests without these fields have the revision 0.
METRICS_REVISION: Final = "metrics_revision"
MODELS_REVISION: Final = "models_revision"
HAS_UNKNOWN_INPUTS: Final = "has_unknown_inputs"


def build_provenance(policies: Iterable[str], spec: Any = None) -> dict[str, Any]:
    """Return the manifest fields that identify the code behind a set of results.

    `capray` is the digest of capray's code. `sources` holds a `Source` for each file with a custom
    policy, fault, metric or study and for each of their data files, by its path relative to
    Python's import path. `has_unknown_inputs` says that this code may depend on a file without a
    digest. `read as` records how ambiguous input was interpreted. `metrics_revision` and
    `models_revision` are version numbers that increase when a bug in a metric or in a database
    model is fixed. Empty fields are omitted.
    """
    fields = spec if isinstance(spec, Mapping) else {}
    classes = [Scenario(policy=name).policy_class for name in sorted(set(policies))]
    definitions: list[Any] = list(classes)
    definitions += map(load_user_measure, fields.get("measures", ()))
    definitions += map(load_user_fault_kind, sorted(_custom_names(spec, "faults", "kind")))
    libraries = sorted(_custom_names(spec, "clients", "library"))
    definitions += [library_of(ClientGroup(library=name), "") for name in libraries]
    sources = extract_definitions_from_main_script(
        [definition.__qualname__ for definition in definitions if definition.__module__ == MAIN]
    )
    study = str(fields.get("study", ""))
    modules = [import_study_module(study)] if ":" in study else []
    for module in (*modules, *(sys.modules[definition.__module__] for definition in definitions)):
        sources.update(read_module_and_local_import_sources(module))
    for policy in classes:
        sources.update(read_profile_and_client_sources(policy))
    optional = {
        **_describe_user_files(sources, definitions, fields),
        "read as": "; ".join(NOTED),
    }
    present = {name: value for name, value in optional.items() if value}
    return {
        "capray": capray_source_digest(),
        METRICS_REVISION: REVISION,
        MODELS_REVISION: REVISION_OF_MODELS,
        **present,
    }


def _describe_user_files(
    code: Mapping[str, str], definitions: list[Any], spec: Mapping[str, Any]
) -> dict[str, Any]:
    """Return the manifest's fields for the files behind the classes and functions `definitions`."""
    # Code that was typed at Python's prompt has no source.
    lacks_code = not code and any(it.__module__.partition(".")[0] != "capray" for it in definitions)
    if not code and not spec.get("files"):
        return {HAS_UNKNOWN_INPUTS: lacks_code}
    from capray.user_files.shared_files import (
        choose_shared_files,  # Reading results does not need it.
    )

    # The function around a local definition may run the sweep and name its output.
    names = {it.__qualname__.rpartition("<locals>.")[2].partition(".")[0] for it in definitions}
    sources, has_unknown_inputs = choose_shared_files(code, {"STUDY", *names}, spec)
    return {"sources": sources, HAS_UNKNOWN_INPUTS: has_unknown_inputs or lacks_code}


@cache
def capray_source_digest() -> str:
    """Return a digest of the capray source files that can affect results."""
    package = Path(__file__).parents[1]
    state = hashlib.blake2b(digest_size=8)
    for path in sorted(package.rglob("*.py")):
        name = path.relative_to(package)
        if name.parts[0] not in DISPLAY_ONLY:
            state.update(name.as_posix().encode() + b"\0" + path.read_bytes())
    return state.hexdigest()


def _custom_names(spec: Any, tables: str, field: str) -> set[str]:
    """Return each `module:Class` in the `field` of `tables`, anywhere in a specification."""

    def search(value: Any, is_in_table: bool) -> Iterator[str]:
        if isinstance(value, (list, tuple)):
            for item in value:
                yield from search(item, is_in_table)
        elif isinstance(value, Mapping):
            if is_in_table and ":" in str(value.get(field)):
                yield value[field]
            for name, item in value.items():
                yield from search(item, name == tables)

    return set(search(spec, False))


def custom_policy_source_files(policy: str) -> dict[str, str]:
    """Return the source files of a custom policy, by their paths relative to Python's import path.

    The result is empty for a built-in policy. Raises InputError for an unknown policy.
    """
    policy_class = Scenario(policy=policy).policy_class
    sources = read_module_and_local_import_sources(sys.modules[policy_class.__module__])
    return sources | read_profile_and_client_sources(policy_class)


def changed_sources(there: Mapping[str, str], now: Mapping[str, str]) -> list[str]:
    """Return the user's source files whose digests differ from those of stored results.

    `there` maps file names to their stored digests, and `now` to their current digests. Earlier
    versions of capray did not store the code from the user's main script. If `there` lacks that
    code, only the files in `there` are compared.

    A data file that `there` lacks does not count, because version 0.6.0 stored none, and because
    further trials may read further files. A resumed sweep reruns stored trials in that case.
    """
    lacks_main_file = MAIN_FILE in now and MAIN_FILE not in there
    new_code = {name for name, digest in now.items() if not digest.startswith(DATA_PREFIX)}
    names = there.keys() if lacks_main_file else {*there, *new_code}
    return sorted(
        name
        for name in names
        # Version 0.6.0 also stored capray's files, if the user's module was in a clone of capray.
        if not name.startswith("capray/") and there.get(name) != now.get(name)
    )


def rows_to_rerun_before_resuming(
    manifest: Manifest, rows: Iterable[Row], wanted: Manifest | None = None
) -> Iterable[Row]:
    """Choose the stored trials to rerun as a check before the sweep of `wanted` resumes.

    One trial per configuration is usually enough. A file whose digest the stored `manifest` lacks
    may matter at only one point, so every point is then checked. If a bug in a metric or a database
    model has been fixed since the rows were stored, all rows are returned, because such a fix may
    change only one trial in a hundred.
    """
    is_current = (
        manifest.get(METRICS_REVISION, 0) >= REVISION
        and manifest.get(MODELS_REVISION, 0) >= REVISION_OF_MODELS
    )
    if not is_current:
        return rows
    if wanted and _may_read_file_without_digest(manifest, wanted):
        return _cheapest_trial_per_group(rows, ("policy", "label", "nodes", "duration"))
    return cheapest_trial_per_configuration(rows)


def _may_read_file_without_digest(stored: Manifest, wanted: Manifest) -> bool:
    new = digest_sources(wanted.get("sources", {})).items() - stored.get("sources", {}).items()
    has_new_data = any(digest.startswith(DATA_PREFIX) for _, digest in new)
    return has_new_data or any(it.get(HAS_UNKNOWN_INPUTS) for it in (stored, wanted))


def cheapest_trial_per_configuration(rows: Iterable[Row]) -> list[Row]:
    """Choose, for each configuration of a sweep, the stored trial that is cheapest to rerun.

    The trial has the smallest cluster, and the shortest partition if any trial of that size has a
    partition. One trial per policy would not be enough, because two configurations of one policy
    can run different code, for example different client libraries.
    """
    return _cheapest_trial_per_group(rows, ("policy", "label"))


def _cheapest_trial_per_group(rows: Iterable[Row], columns: tuple[str, ...]) -> list[Row]:
    chosen: dict[tuple[str, ...], Row] = {}
    for row in rows:
        group = tuple(str(row.get(column)) for column in columns)
        chosen[group] = min(chosen.get(group, row), row, key=_rerun_cost)
    return [chosen[group] for group in sorted(chosen)]


def _rerun_cost(row: Row) -> tuple[int, bool, int, str]:
    partition_us = row.get("duration_us") or 0
    return row.get("nodes") or 0, partition_us == 0, partition_us, str(row["key"])


def describe_first_row_difference(there: Mapping[str, Any], now: Row) -> str:
    """Describe the first value that differs between a stored row and its rerun, or return "".

    Wall-clock times are ignored, and so are columns that only one row has, because newer versions
    add metrics.
    """
    now = downgrade_row(there.keys(), now)
    digests_last = sorted(
        there.keys() & now.keys(), key=lambda name: (name in ("record", "scenario"), name)
    )
    for name in digests_last:
        if there[name] != now[name] and not name.startswith("wall_"):
            return f"{name} of trial {there['key']} was {there[name]!r} and is now {now[name]!r}"
    return ""
