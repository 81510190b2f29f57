"""Resume and reproduce the sweeps that earlier releases planned or logged in another way.

`manifests.py` upgrades a stored manifest. The functions here adapt today's run to such a manifest.
"""

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from capray.common.plain_data import Row
from capray.errors import InputError
from capray.record.stored_records import is_real
from capray.sweep.grid import Sweep, points
from capray.sweep.storage.manifest import Manifest, read_manifest


def keep_stored_fixed_seed_count(sweep: Sweep, directory: Path) -> Sweep:
    """Return `sweep`, adjusted so that it can resume results that have a fixed number of seeds.

    Earlier versions ran the nine-database sweep with a fixed number of seeds, whereas it now adds
    seeds until a confidence interval is narrow enough.

    For example, if `directory` holds 8 seeds for every point and `sweep` would add seeds up to a
    limit of 8 or fewer, the result has a fixed 8 seeds. If that limit is higher, or the stored
    sweep also added seeds adaptively, `sweep` is returned unchanged.
    """
    with suppress(InputError, KeyError, TypeError):  # Opening it reports a damaged manifest.
        stored = read_manifest(directory)["spec"]
        if sweep.until and not stored.get("until") and stored["seeds"] >= sweep.until.max_seeds:
            return replace(sweep, seeds=stored["seeds"], until=None)
    return sweep


def keep_fixed_length_of_real_trials(sweep: Sweep, directory: Path) -> Sweep:
    """Return a sweep for real servers whose trials are as long as the real ones in `directory`.

    Before version 0.11.0, real trials were not extended until the cluster had settled. They cannot
    be repeated, so a resumed sweep gives its new trials the same fixed length.
    """
    with suppress(InputError):  # The directory is new, or opening it will report this error.
        stored = read_manifest(directory)
        if is_real(stored) and not stored["spec"].get("until_settled"):
            return replace(sweep, until_settled=False)
    return sweep


def with_length_like(stored: Manifest, until_settled: bool) -> Manifest:
    """Return a manifest to compare with a sweep that has this value of `Sweep.until_settled`.

    The releases that stored no `models_revision` never extended a trial, and did not record whether
    `after` was given. Such a manifest gets the sweep's value, and a rerun shows whether it matters.
    """
    if "models_revision" in stored or not until_settled:
        return stored
    return {**stored, "spec": {**stored["spec"], "until_settled": True}}


def engine_of_unlogged_trials(manifest: Manifest) -> str:
    """Return the engine that ran the trials of a release that did not write `ran_on.jsonl`.

    In those releases, the engine `mixed` kept the results of its Ray tasks.
    """
    engine = manifest.get("engine", "")
    return engine if engine in ("local", "actors", "real") else "tasks"


def select_rows_of_second_spellings(sweep: Sweep, rows: Iterable[Row]) -> list[Row]:
    """Return the rows that version 0.11.0 stored for a second spelling of a point's duration."""
    every, distinct = (
        {(point.variant.label, point.nodes, point.duration) for point in points(sweep, spelled)}
        for spelled in (True, False)
    )
    if not (second := every - distinct):
        return []
    return [row for row in rows if (row["label"], row["nodes"], row["duration"]) in second]
