"""Write a results directory with `ResultsWriter`. `results.py` lists the directory's files.

The package `validity` decides whether a resumed sweep can reuse the stored trials. If it cannot,
the difference is reported and the directory is left untouched. Failed trials are retried, and rows
that do not match their digest are verified by a rerun.

If several points of a sweep have the same scenario, their trial runs once, but the files list it
once for each of these points.

Each row is appended as soon as its trial ends, so it survives a killed process. The file is synced
to disk on an append at most every `SYNC_EVERY_S`. An incomplete last line is dropped on resumption,
and a full disk leaves no partial row. A finished sweep sorts the rows by key, so that equal results
are equal files.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from capray.common.atomic_write import (
    TEMPORARY,
    clear_links,
    delete_generated_file,
    make_generated_folder,
    remove_temporary_files,
    replace_generated_file,
)
from capray.common.import_guard import SOURCES
from capray.common.plain_data import Row
from capray.common.private_paths import shorten_paths
from capray.common.theme import format_count
from capray.common.written_files import LEDGER, create_ledger
from capray.errors import UNWRITABLE, InputError, invalid_value, quote, refused_because
from capray.ray_actors.cluster.ray_job import is_ray_job
from capray.record.stored_records import holds_only_server_logs, is_real, is_simulated
from capray.sweep.results import Results, repair_tables
from capray.sweep.specification.comparable_spec import describe_first_difference
from capray.sweep.storage.digest_check import describe_digest_mismatch
from capray.sweep.storage.export_tables import (
    TABLES,
    ColumnTypes,
    row_positions_in_table_order,
    stream_tables,
)
from capray.sweep.storage.manifest import (
    Manifest,
    encode_manifest,
    source_digests,
)
from capray.sweep.storage.migration.conversion import convert_directory
from capray.sweep.storage.old_files import (
    adopt_listed_copies,
    delete_old_files,
    forget_deleted_sources,
)
from capray.sweep.storage.rows import (
    RowDigest,
)
from capray.sweep.storage.trial_lines import (
    append_row,
    index_row_offsets_by_key,
    open_for_appending,
    read_rows_at_offsets,
    repair_last_line,
    rewrite_lines,
    summarize_error,
)
from capray.sweep.storage.trials_file import decompress_for_writing, stored_file
from capray.sweep.user_measures import CUSTOM_COLUMNS
from capray.sweep.validity.matching import (
    describe_why_sweep_cannot_resume,
    find_foreign_trials,
    has_stored_spec,
)
from capray.sweep.validity.provenance import HAS_UNKNOWN_INPUTS, PRIVATE_INPUTS
from capray.sweep.validity.row_comparison import (
    describe_first_row_difference,
    has_custom_metrics,
    has_failed,
)
from capray.user_files.project_paths import is_inside_project
from capray.user_files.source_notes import print_source_notes
from capray.user_files.user_sources import select_copied_sources

if TYPE_CHECKING:
    from filelock import BaseFileLock

    from capray.sweep.validity.verification import TrialRerunner, Verification

SYNC_EVERY_S = 1.0
LOCK = ".lock"
NEW_DIRECTORY_HINT = "Pass --fresh to delete the existing results, or use another directory"
UNREPEATABLE_HINT = "For other trials, use another directory, because these cannot be repeated"
RerunTrial = Callable[[Row], Row]  # reruns the trial of a stored row


class ResultsWriter(Results):
    """A results directory that a sweep, a single trial or an import writes.

    Inside `open_for_writing`, call `append` for each trial and then `finish`.
    """

    def __init__(self, directory: str | Path) -> None:
        super().__init__(directory)
        self.file: int | None = None  # The descriptor of trials.jsonl while it is open for writing.
        self.synced = 0.0  # The monotonic time at which that file was last synced to disk.
        self.earlier_copies: Mapping[str, str] = {}  # See `_find_earlier_copies`.
        self.custom_columns = frozenset[str]()  # The columns that the user's metrics have given.
        self.verification: Verification | None = None
        # The index that `open_for_writing` yields, which a conversion updates.
        self.offsets: dict[str, int] = {}
        self.has_mismatch = False  # Whether the rows did not match their digest at the opening.

    def index(self) -> dict[str, int]:
        """Locate each trial that trials.jsonl has. The writer adds any that the file has lost."""
        return index_row_offsets_by_key(self.trials_path)

    def _directory_error(self, accepts: str) -> InputError:
        """Build the InputError that explains why this directory cannot be used for output."""
        return invalid_value("out", str(self.path), accepts)

    def _other_results_error(self, difference: str, remedy: str = "") -> InputError:
        """Build the InputError for a directory whose results differ from the requested ones."""
        if not remedy:
            remedy = NEW_DIRECTORY_HINT if is_simulated(self.manifest()) else UNREPEATABLE_HINT
        return refused_because("out", str(self.path), f"{difference}. {remedy}.")

    @contextmanager
    def writing(
        self,
        manifest: Manifest,
        again: RerunTrial | TrialRerunner | None = None,
        fresh: bool = False,
    ) -> Iterator[list[Row]]:
        """Lock the results directory for writing, and yield a list of the rows that it already has.

        `manifest` describes the trials to write. `again` is a function that reruns a stored row's
        trial, to verify the row. If `fresh` is true, existing results are deleted first.
        """
        with self.open_for_writing(manifest, again, fresh) as index:
            yield list(read_rows_at_offsets(self.trials_path, sorted(index.values())))

    @contextmanager
    def open_for_writing(
        self,
        manifest: Manifest,
        again: RerunTrial | TrialRerunner | None = None,
        fresh: bool = False,
    ) -> Iterator[dict[str, int]]:
        """Lock the directory to start or resume a sweep, as a context manager.

        Args:
            manifest: The manifest of the sweep to run.
            again: A function that reruns the trial of a stored row. It verifies the rows that may
                have changed, for example after an upgrade of capray.
            fresh: Whether to delete existing results first.

        Yields:
            The byte offset of each stored row in trials.jsonl, as the method `index` returns it.

        Raises:
            InputError: Another process is writing to the directory, the directory holds different
                results, or the directory cannot be written.
        """
        if self.path.exists() and not self.path.is_dir():
            raise self._directory_error("a directory, but this is a file")
        had_lock_file = (self.path / LOCK).exists()
        had_results = self.manifest_path.exists()
        is_rejected = False
        lock = self._lock()
        try:
            try:
                self._prepare(manifest, fresh)
                self.custom_columns = frozenset(self.manifest().get("custom_columns", ()))
                index = self.offsets = self.index()
                self.has_mismatch = bool(describe_digest_mismatch(self.path))
                self._verify_stored_rows(manifest, index, again)
            except InputError:
                is_rejected = True
                raise
            self.earlier_copies = self._find_earlier_copies(manifest) if index else {}
            print_source_notes(
                self.path / SOURCES,
                manifest.get(SOURCES, {}),
                self.earlier_copies,
                is_sweep=manifest["kind"] == "sweep",
                is_job=is_ray_job(),
            )
            yield index
        except OSError as error:
            if error.errno not in UNWRITABLE:
                raise
            kept = "the finished trials are kept, so fix this and run the same command"
            resume = "without --fresh to resume" if fresh else "to resume"
            path = error.filename2 or error.filename or self.path
            raise _unwritable_file_error(path, error, f"{kept} {resume}") from None
        finally:
            self._close_trials_file()
            self.verification = None
            # A directory that is only rejected or verified may be in git, and must stay unchanged.
            if (is_rejected or had_results) and not had_lock_file:
                with suppress(PermissionError):  # On Windows, releasing the lock deletes its file.
                    (self.path / LOCK).unlink(missing_ok=True)
            lock.release()  # Killing the process also releases the lock.

    def _lock(self) -> BaseFileLock:
        """Create and lock the directory. Raises InputError if another process holds the lock."""
        from filelock import FileLock, Timeout  # Readers do not need this slow import.

        lock_file = quote(str(self.path / LOCK))
        try:
            self.path.mkdir(parents=True, exist_ok=True)
            lock = FileLock(clear_links(self.path, LOCK))
            lock.acquire(blocking=False)
        except Timeout:  # filelock reports some file systems without locks in the same way.
            raise self._directory_error(
                "a directory that no other capray process is writing. If none is, delete "
                f"{lock_file}, or use a file system that supports locks"
            ) from None
        except NotImplementedError:
            raise self._directory_error(
                f"a directory on a file system that supports locks, but {lock_file} cannot be locked"
            ) from None
        except OSError as error:
            raise self._directory_error(
                f"a directory that can be written ({summarize_error(error)})"
            ) from None
        return lock

    def _prepare(self, manifest: Manifest, fresh: bool) -> None:
        """Prepare the locked directory for the sweep that `manifest` describes.

        `fresh` deletes the existing results. Temporary files and a half-written row from a killed
        process are removed. Raises InputError if the directory holds another sweep.
        """
        if fresh and self.manifest_path.exists():
            stored = self.manifest()  # raises InputError unless capray wrote this directory
            self._protect_unrepeatable_trials(manifest)
            try:
                adopt_listed_copies(self.path, stored)
                with delete_old_files(self.path):
                    self.write_manifest(manifest)
            except OSError as error:
                raise _unwritable_file_error(error.filename, error, "nothing was deleted") from None
        self.require_same_sweep(manifest)
        if not self.manifest_path.exists():
            self.write_manifest(manifest)
        remove_temporary_files(self.path)
        forget_deleted_sources(self.path)
        repair_last_line(self.trials_path)

    def _protect_unrepeatable_trials(self, manifest: Manifest) -> None:
        """Raise InputError if a simulation would replace real-server or imported trials."""
        stored = self.manifest()
        has_trials = stored_file(self.trials_path).exists()
        if has_trials and is_simulated(manifest) and not is_simulated(stored):
            origin = "ran on real servers" if is_real(stored) else "were imported"
            reason = (
                f"the stored trials {origin}, and a simulation never replaces such trials. "
                "Use another directory."
            )
            raise refused_because("out", str(self.path), reason)

    def require_same_sweep(self, manifest: Manifest) -> None:
        """Raise InputError if the sweep that `manifest` describes may not write to this directory.

        The sweep may use a new directory, an empty one, or one that holds its own earlier results.
        """
        if self.manifest_path.exists():
            self._protect_unrepeatable_trials(manifest)
            if mismatch := describe_why_sweep_cannot_resume(self.path, manifest):
                raise self._other_results_error(mismatch)
        elif self.path.exists() and not self.path.is_dir():
            raise self._directory_error("a directory, but this is a file")
        elif self.path.exists() and not all(map(_is_left_by_failed_start, self.path.iterdir())):
            raise self._directory_error(
                "a new or empty directory, or the results directory of this sweep"
            )

    def foreign_trials_error(self, keys: Sequence[str]) -> InputError:
        """Build the InputError for stored rows that the requested trials do not include."""
        return self._other_results_error(
            f"trials.jsonl has {format_count(len(keys), 'trial')} that this run lacks, such as "
            f"{min(keys)!r}",
            "Add those trials to the run, or remove their lines from the file",
        )

    def _verify_stored_rows(
        self, manifest: Manifest, index: dict[str, int], rerun: RerunTrial | TrialRerunner | None
    ) -> None:
        """Rerun the stored trials that may have changed, and raise InputError if one differs.

        If `rerun` is None, results that another version of capray wrote are rejected without a check.
        """
        # Readers do not need this module, which imports the engines.
        from capray.sweep.validity.verification import TrialRerunner, Verification

        stored = self.manifest()
        if rerun is None:
            old, new = (it.get("version") for it in (stored, manifest))
            if index and old != new:
                raise self._other_results_error(describe_first_difference(old, new, "version"))
        # These two kinds recompute their rows anyway, and pass them to `require_same_row`.
        elif manifest["kind"] not in ("run", "recorded"):
            if manifest["kind"] == "sweep" and (foreign := find_foreign_trials(manifest, index)):
                raise self.foreign_trials_error(foreign)
            self.verification = Verification(self.path, stored, manifest, self.has_mismatch)
            trials = rerun if isinstance(rerun, TrialRerunner) else TrialRerunner(rerun)
            self.verification.verify(
                index, trials, partial(self.require_same_row, spec=stored["spec"])
            )

    def _find_earlier_copies(self, manifest: Manifest) -> dict[str, str]:
        """Return the files in `sources/` that an earlier run copied, but the new run would not.

        The result maps each file's name to its digest. `manifest` describes the new run. These
        files are kept until the user deletes them, because the stored trials may not be
        reproducible without them.
        """
        copied = select_copied_sources(manifest.get(SOURCES, {}))
        return {
            name: digest
            for name, digest in self.manifest().get(SOURCES, {}).items()
            if name not in copied
            and is_inside_project(name)
            and os.path.isfile(self.path / SOURCES / name)
        }

    def _digests_to_store(self, manifest: Manifest) -> dict[str, str]:
        return {**self.earlier_copies, **source_digests(manifest)}

    def require_same_row(
        self, there: Mapping[str, Any], now: Row, spec: Mapping[str, Any] | None = None
    ) -> None:
        """Raise InputError if the stored row `there` differs from the recomputed row `now`."""
        has_user_metrics = has_custom_metrics(spec or self.manifest()["spec"])
        if not (change := describe_first_row_difference(there, now, has_user_metrics)):
            return
        if has_failed(now):  # Deleting the results would not prevent this failure.
            raise self._other_results_error(change, "The stored trials are unchanged")
        if self.has_mismatch:
            raise self._other_results_error(
                f"the stored rows do not match the digest in manifest.json: {change}",
                "Restore both files, or remove that trial's line so that it runs again",
            )
        raise self._other_results_error(f"the stored trials give different results now: {change}")

    def convert(self) -> None:
        """Give the stored trials today's format if they lack it, which any change of them needs."""
        convert_directory(self.path, self.offsets)

    def write_manifest(self, manifest: Manifest) -> None:
        """Replace manifest.json atomically, and store a copy of the user's custom code.

        `manifest["sources"]` maps file names to source code or data, which is written to the folder
        `sources/`, and manifest.json keeps only a hash of each file.
        """
        self.convert()
        create_ledger(self.path)
        for name, text in select_copied_sources(manifest.get(SOURCES, {})).items():
            make_generated_folder(self.path, Path(SOURCES, name).parent)
            replace_generated_file(self.path / SOURCES / name, text)
        replace_generated_file(self.manifest_path, self._encode_manifest(manifest))

    def _encode_manifest(self, manifest: Manifest) -> str:
        fields = {name: value for name, value in manifest.items() if name != PRIVATE_INPUTS}
        if SOURCES in manifest or self.earlier_copies:
            fields[SOURCES] = self._digests_to_store(manifest)
        if self.custom_columns:
            fields[CUSTOM_COLUMNS] = sorted(self.custom_columns)
        return encode_manifest(fields)

    def append(self, row: Row) -> int:
        """Append the row of one finished trial, and return the byte offset of its line."""
        if self.file is None:
            self.convert()
            decompress_for_writing(self.trials_path)
            if self.trials_path.is_symlink() and self.index():
                replace_generated_file(self.trials_path, self.trials_path.read_bytes())
            repair_last_line(self.trials_path)
            self.file = open_for_appending(self.trials_path)
        if CUSTOM_COLUMNS in row:
            row = dict(row)
            self._declare_custom_columns(row.pop(CUSTOM_COLUMNS))
        offset = append_row(self.file, row)
        if self.verification is not None:
            self.verification.remember_new_row(offset)
        # A killed process loses nothing that it has written. Only a host crash needs the sync, so
        # it is not worth one for each row.
        if time.monotonic() - self.synced > SYNC_EVERY_S:
            os.fsync(self.file)
            self.synced = time.monotonic()
        return offset

    def _declare_custom_columns(self, columns: Sequence[str]) -> None:
        """Add the user's `columns` to those in manifest.json, before a row with them is stored."""
        if not self.custom_columns.issuperset(columns):
            self.custom_columns = self.custom_columns.union(columns)
            stored = json.loads(self.manifest_path.read_bytes())
            stored[CUSTOM_COLUMNS] = sorted(self.custom_columns)
            replace_generated_file(self.manifest_path, encode_manifest(stored))

    def remove_rows(self, index: dict[str, int], keys: list[str]) -> None:
        """Remove the rows of the trials `keys` from trials.jsonl, ignoring any that are not there.

        `index` maps each trial's key to the byte offset of its row, and is updated in place.
        """
        if removed := index.keys() & keys:
            decompress_for_writing(self.trials_path)
            self._rewrite_rows(index, [key for key in index if key not in removed])

    def sort_rows(self, index: dict[str, int]) -> None:
        """Sort the lines of trials.jsonl by their column `key`. A compressed file is left alone.

        `index` maps each trial's key to the byte offset of its row, and is updated in place.
        """
        keys = sorted(index)
        if self.trials_path.exists() and keys != sorted(index, key=index.__getitem__):
            self._rewrite_rows(index, keys)

    def _rewrite_rows(self, index: dict[str, int], keys: list[str]) -> None:
        self._close_trials_file()  # Windows cannot replace a file that is open.
        offsets = rewrite_lines(self.trials_path, [index[key] for key in keys])
        index.clear()
        index.update(zip(keys, offsets))

    def _close_trials_file(self) -> None:
        if self.file is not None:
            os.close(self.file)
            self.file = None

    def append_failure(self, row: Row) -> None:
        """Append a row to failures.jsonl for a trial that raised an exception."""
        file = open_for_appending(self.failures_path)
        try:
            append_row(file, row | {name: shorten_paths(row[name]) for name in ("error", "replay")})
        finally:
            os.close(file)

    def clear_failures(self) -> None:
        """Delete failures.jsonl, because the failed trials are about to be retried."""
        delete_generated_file(self.failures_path)

    def update_manifest(self, manifest: Manifest) -> None:
        """Write the manifest of a resumed sweep that has trials to run, unless it is already stored."""
        stored = self.manifest()
        wanted = json.loads(self._encode_manifest(manifest))
        fields = (
            "format",
            "digest",
            "command",
            "engine",
            "spec",
            "capray",
            SOURCES,
            HAS_UNKNOWN_INPUTS,
        )
        if any(stored.get(name) != wanted.get(name) for name in fields):
            self.write_manifest(manifest)

    def digest_if_complete(self, manifest: Manifest, trials: int) -> str:
        """Return the digest of the stored results if the sweep is finished, and otherwise "".

        The sweep is finished if the stored manifest has a digest, counts exactly `trials` trials,
        and has the same specification and source files as the argument `manifest`.

        If a table of a finished sweep is missing or cut, that file is written.
        """
        stored = self.manifest()
        if not stored.get("digest") or stored.get("trials") != trials or self.has_mismatch:
            return ""
        if not has_stored_spec(stored, manifest):
            return ""
        if stored.get(SOURCES, {}).keys() != self._digests_to_store(manifest).keys():
            return ""
        repair_tables(self, adds_missing=True)
        return str(stored["digest"])

    def finish(self, manifest: Manifest) -> str:
        """Write the result tables and the final manifest.json, and return the digest of the results."""
        self.convert()
        ordered = self.ordered()
        if self.file is not None:
            os.fsync(self.file)
        hashed = RowDigest()
        types = ColumnTypes()

        def scan() -> Iterator[Row]:
            """Read each row once for the digest, the columns' types and the order of the table."""
            for row in ordered:
                hashed.add(row)
                types.add(row)
                yield row

        order = row_positions_in_table_order(scan())
        table = iter(ordered.select(order))
        stream_tables(table, types.schema(order, has_names=True), self.path, TABLES, manifest)
        # The digest marks the sweep as complete, so it is written after the tables.
        columns, final = sorted(hashed.columns), hashed.hexdigest()
        self.write_manifest({**manifest, "digest": final, "trials": len(order), "columns": columns})
        return final


def _unwritable_file_error(path: str | Path, error: OSError, outcome: str) -> InputError:
    """Build the error for a file of the results that cannot be written, replaced or deleted."""
    reason = error.strerror
    if isinstance(error, PermissionError):  # Windows reports an open file in this way.
        reason = f"{reason}; close it if another program has it open"
    return InputError(f"out: {quote(str(path))} cannot be written ({reason}); {outcome}")


def _is_left_by_failed_start(path: Path) -> bool:
    """Return whether `path` may be a leftover of a sweep that failed before writing its manifest.

    An example is the lock file. A directory that has only such files counts as empty.
    """
    if path.name in (LOCK, LEDGER, "manifest.json.part", SOURCES) or path.match(TEMPORARY):
        return True
    return holds_only_server_logs(path)
