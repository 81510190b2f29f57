"""Decide whether a resumed sweep must compute its custom metrics anew, and keep the new rows.

A sweep stores no simulated record, so it replays its trials for a further or an edited metric. That
is a `Verification` of every row, in which only the custom columns may differ. The directory changes
only after the last trial, so a refusal leaves it whole. Until then, the private cache collects the
new rows, and an interrupted sweep takes them from there.
"""

from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from capray.common.import_guard import SOURCES
from capray.common.plain_data import Row
from capray.common.theme import join_names
from capray.record.stored_records import is_real
from capray.sweep.storage.manifest import Manifest
from capray.sweep.validity.private_cache import Origin, add_rerun_row, read_rerun_rows
from capray.user_files.changed_files import find_changed_files
from capray.user_files.module_files import list_file_names
from capray.user_files.user_sources import MAIN_FILE


class ChangedMetrics(NamedTuple):
    """The further custom metrics of a sweep, and the edited files that its metrics may depend on."""

    added: Sequence[str] = ()
    edited_files: Sequence[str] = ()

    def __bool__(self) -> bool:
        return bool(self.added or self.edited_files)

    @property
    def reason(self) -> str:
        """A clause that says why the stored trials must be measured again."""
        if self.added:
            return f"the stored rows lack {join_names(self.added)}"
        names = list_file_names(self.edited_files).replace(MAIN_FILE, "this script")
        return f"the custom metrics may have changed with {names}"


def may_measure_again(manifest: Manifest) -> bool:
    """Return whether an edit of the user's files leads to new custom metrics instead of a refusal.

    One file can define both a metric and a policy, so only the replay shows what an edit has changed.
    Real trials have no replay that would reveal an edit of a custom database.
    """
    spec = manifest["spec"]
    if manifest["kind"] != "sweep" or not spec.get("measures"):
        return False
    return not (is_real(manifest) and any(":" in it["policy"] for it in spec["variants"]))


def find_changed_metrics(directory: Path, stored: Manifest, wanted: Manifest) -> ChangedMetrics:
    """Return how the custom metrics of the sweep `wanted` may differ from the stored ones."""
    old, new = (it["spec"].get("measures", ()) for it in (stored, wanted))
    added = [name for name in new if name not in old]
    if not may_measure_again(wanted):
        return ChangedMetrics(added)
    sources = (it.get(SOURCES, {}) for it in (stored, wanted))
    return ChangedMetrics(added, find_changed_files(directory, *sources))


def resume_reruns(
    directory: Path,
    origin: Origin,
    rerun: Callable[[Sequence[Row]], Iterator[Row]],
    rows: Sequence[Row],
) -> Iterator[Row]:
    """Yield a new row for each of `rows`, and call `rerun` only for those that the cache lacks.

    A cached row counts only if it has the same `origin` and replaces the same stored row.
    """
    hashes = {row["key"]: origin.hash_row(row) for row in rows}
    for stored_hash, row in read_rerun_rows(directory):
        if hashes.get(row["key"]) == stored_hash:
            del hashes[row["key"]]
            yield row
    missing = [row for row in rows if row["key"] in hashes]
    for row in rerun(missing) if missing else ():
        add_rerun_row(directory, hashes[row["key"]], row)
        yield row
