"""Write a results directory with `ResultsWriter`. `results.py` lists the directory's files.

The writer only adds rows. If the stored rows cannot be reused (`validity/reuse.py`), its caller
computes them again with `rerun.py`. A directory that holds other trials is refused and left untouched.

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
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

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
from capray.common.written_files import LEDGER, create_ledger
from capray.errors import UNWRITABLE, InputError, invalid_value, quote, refused_because
from capray.ray_actors.cluster.ray_job import is_ray_job
from capray.record.stored_records import holds_only_server_logs, is_real, is_simulated
from capray.sweep.results import Results, repair_tables
from capray.sweep.storage.digest_check import describe_digest_mismatch
from capray.sweep.storage.export_tables import (
    TABLES,
    ColumnTypes,
    row_positions_in_table_order,
    stream_tables,
)
from capray.sweep.storage.manifest import (
    NO_MANIFEST,
    Manifest,
    encode_manifest,
    source_digests,
)
from capray.sweep.storage.old_files import (
    adopt_listed_copies,
    delete_old_files,
    forget_deleted_sources,
)
from capray.sweep.storage.replacement import (
    RERUN,
    delete_earlier_results,
    delete_folder,
    finish_replacement,
)
from capray.sweep.storage.rows import (
    RowDigest,
)
from capray.sweep.storage.trial_lines import (
    append_row,
    index_row_offsets_by_key,
    open_for_appending,
    repair_last_line,
    rewrite_lines,
    summarize_error,
)
from capray.sweep.storage.trials_file import decompress_for_writing, stored_file
from capray.sweep.user_measures import CUSTOM_COLUMNS
from capray.sweep.validity.matching import (
    describe_refused_change,
    has_stored_spec,
)
from capray.sweep.validity.private_cache import delete_stamp
from capray.sweep.validity.provenance import HAS_UNKNOWN_INPUTS, PRIVATE_INPUTS, private_inputs_of
from capray.sweep.validity.reuse import stamp_rows
from capray.user_files.project_paths import is_inside_project
from capray.user_files.source_notes import print_source_notes
from capray.user_files.user_sources import select_copied_sources

if TYPE_CHECKING:
    from filelock import BaseFileLock

SYNC_EVERY_S = 1.0
LOCK = ".lock"
NEW_DIRECTORY_HINT = "Pass --fresh to delete the existing results, or use another directory"
UNREPEATABLE_HINT = "For other trials, use another directory, because these cannot be repeated"


class ResultsWriter(Results):
    """A results directory that a sweep, a single trial or an import writes.

    Inside `open_for_writing`, call `append` for each trial and then `finish`.
    """

    def __init__(self, directory: str | Path, destination: Path | None = None) -> None:
        """Prepare to write `directory`. A rerun gives the `destination` whose results it replaces."""
        super().__init__(directory)
        self.destination = destination or self.path
        self.wanted = NO_MANIFEST  # The manifest of the run that has opened the directory.
        self.file: int | None = None  # The descriptor of trials.jsonl while it is open for writing.
        self.synced = 0.0  # The monotonic time at which that file was last synced to disk.
        self.earlier_copies: Mapping[str, str] = {}  # See `_find_earlier_copies`.
        self.custom_columns = frozenset[str]()  # The columns that the user's metrics have given.
        self.offsets: dict[str, int] = {}  # The byte offset of each row in that file, by its key.

    def index(self) -> dict[str, int]:
        """Locate each trial that trials.jsonl has. The writer adds any that the file has lost."""
        return index_row_offsets_by_key(self.trials_path)

    def _directory_error(self, accepts: str) -> InputError:
        """Build the InputError that explains why this directory cannot be used for output."""
        return invalid_value("out", str(self.path), accepts)

    def other_results_error(self, difference: str, remedy: str = "") -> InputError:
        """Build the InputError for a directory whose results differ from the requested ones."""
        if not remedy:
            remedy = NEW_DIRECTORY_HINT if is_simulated(self.manifest()) else UNREPEATABLE_HINT
        return refused_because("out", str(self.path), f"{difference}. {remedy}.")

    @contextmanager
    def open_for_writing(self, manifest: Manifest, fresh: bool = False) -> Iterator[None]:
        """Lock the directory to start or resume a sweep, as a context manager.

        Args:
            manifest: The manifest of the sweep to run.
            fresh: Whether to delete existing results first.

        Raises:
            InputError: Another process is writing to the directory, the directory holds different
                results, or the directory cannot be written.
        """
        if self.path.exists() and not self.path.is_dir():
            raise self._directory_error("a directory, but this is a file")
        had_lock_file = (self.path / LOCK).exists()
        had_results = self.manifest_path.exists()
        is_rejected = False
        self.wanted = manifest
        lock = self._lock()
        try:
            try:
                self._prepare(manifest, fresh)
                self.reload()
            except InputError:
                is_rejected = True
                raise
            yield
        except OSError as error:
            if error.errno not in UNWRITABLE:
                raise
            kept = "the finished trials are kept, so fix this and run the same command"
            resume = "without --fresh to resume" if fresh else "to resume"
            path = error.filename2 or error.filename or self.path
            raise _unwritable_file_error(path, error, f"{kept} {resume}") from None
        finally:
            self._close_trials_file()
            # A directory that is only rejected or confirmed may be in git, and must stay unchanged.
            if (is_rejected or had_results) and not had_lock_file:
                with suppress(PermissionError):  # On Windows, releasing the lock deletes its file.
                    (self.path / LOCK).unlink(missing_ok=True)
            lock.release()  # Killing the process also releases the lock.

    def reload(self) -> None:
        """Read what the writer must know about the stored rows, which a rerun may have replaced."""
        self.offsets.clear()
        self.offsets.update(self.index())
        stored = self.manifest() if self.offsets else NO_MANIFEST
        self.custom_columns = frozenset(stored.get("custom_columns", ()))
        self.earlier_copies = self._find_earlier_copies(self.wanted) if self.offsets else {}

    def print_source_notes(self) -> None:
        """Tell the user which of their files the results hold, and which files they lack."""
        print_source_notes(
            self.destination / SOURCES,
            self.wanted.get(SOURCES, {}),
            self.earlier_copies,
            is_sweep=self.wanted["kind"] == "sweep",
            is_job=is_ray_job(),
        )

    def has_valid_digest(self) -> bool:
        """Return whether the stored results are finished, and their rows match their digest."""
        return bool(self.manifest()["digest"]) and not describe_digest_mismatch(self.path)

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
        if self.manifest_path.exists():
            self.manifest()  # This raises InputError unless capray wrote the directory.
            finish_replacement(self.path)
        if fresh and self.manifest_path.exists():
            stored = self.manifest()
            self._protect_unrepeatable_trials(manifest)
            try:
                adopt_listed_copies(self.path, stored)
                with delete_old_files(self.path):
                    self.write_manifest(manifest)
            except OSError as error:
                raise _unwritable_file_error(error.filename, error, "nothing was deleted") from None
            delete_folder(self.path, RERUN)
            delete_earlier_results(self.path, spares_unrepeatable=is_simulated(manifest))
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
            if mismatch := describe_refused_change(self.manifest(), manifest):
                raise self.other_results_error(mismatch)
        elif self.path.exists() and not self.path.is_dir():
            raise self._directory_error("a directory, but this is a file")
        elif self.path.exists() and not all(map(_is_left_by_failed_start, self.path.iterdir())):
            raise self._directory_error(
                "a new or empty directory, or the results directory of this sweep"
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

    def write_manifest(self, manifest: Manifest) -> None:
        """Replace manifest.json atomically, and store a copy of the user's custom code.

        `manifest["sources"]` maps file names to source code or data, which is written to the folder
        `sources/`, and manifest.json keeps only a hash of each file.
        """
        create_ledger(self.path)
        for name, text in select_copied_sources(manifest.get(SOURCES, {})).items():
            make_generated_folder(self.path, Path(SOURCES, name).parent)
            replace_generated_file(self.path / SOURCES / name, text)
        self._store_manifest(self._encode_manifest(manifest))

    def _store_manifest(self, text: str) -> None:
        if self.wanted.get(HAS_UNKNOWN_INPUTS):
            stamp_rows(self.path, self.wanted, text.encode())
        replace_generated_file(self.manifest_path, text)

    def _encode_manifest(self, manifest: Manifest) -> str:
        fields = {name: value for name, value in manifest.items() if name != PRIVATE_INPUTS}
        if SOURCES in manifest or self.earlier_copies:
            fields[SOURCES] = self._digests_to_store(manifest)
        if self.custom_columns:
            fields[CUSTOM_COLUMNS] = sorted(self.custom_columns)
        return encode_manifest(fields)

    def append(self, row: Row) -> None:
        """Append the row of one finished trial."""
        if self.file is None:
            decompress_for_writing(self.trials_path)
            if self.trials_path.is_symlink() and self.index():
                replace_generated_file(self.trials_path, self.trials_path.read_bytes())
            repair_last_line(self.trials_path)
            self.file = open_for_appending(self.trials_path)
        if CUSTOM_COLUMNS in row:
            row = dict(row)
            self._declare_custom_columns(row.pop(CUSTOM_COLUMNS))
        if not private_inputs_of(self.wanted).are_unchanged():
            delete_stamp(self.path)  # The trial may have read either content of the file.
        self.offsets[row["key"]] = append_row(self.file, row)
        # A killed process loses nothing that it has written. Only a host crash needs the sync, so
        # it is not worth one for each row.
        if time.monotonic() - self.synced > SYNC_EVERY_S:
            os.fsync(self.file)
            self.synced = time.monotonic()

    def _declare_custom_columns(self, columns: Sequence[str]) -> None:
        """Add the user's `columns` to those in manifest.json, before a row with them is stored."""
        if not self.custom_columns.issuperset(columns):
            self.custom_columns = self.custom_columns.union(columns)
            stored = json.loads(self.manifest_path.read_bytes())
            stored[CUSTOM_COLUMNS] = sorted(self.custom_columns)
            self._store_manifest(encode_manifest(stored))

    def remove_rows(self, keys: set[str]) -> None:
        """Remove the rows of the trials `keys` from trials.jsonl."""
        decompress_for_writing(self.trials_path)
        self._rewrite_rows([key for key in self.offsets if key not in keys])

    def sort_rows(self) -> None:
        """Sort the lines of trials.jsonl by their column `key`. A compressed file is left alone."""
        keys = sorted(self.offsets)
        if self.trials_path.exists() and keys != sorted(keys, key=self.offsets.__getitem__):
            self._rewrite_rows(keys)

    def _rewrite_rows(self, keys: list[str]) -> None:
        self._close_trials_file()  # Windows cannot replace a file that is open.
        offsets = rewrite_lines(self.trials_path, [self.offsets[key] for key in keys])
        self.offsets.clear()
        self.offsets.update(zip(keys, offsets))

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

    def digest_if_complete(self, manifest: Manifest, trials: int) -> str:
        """Return the digest of the stored results if the sweep is finished, and otherwise "".

        The sweep is finished if the stored manifest has a digest, counts exactly `trials` trials,
        and has the same specification and source files as the argument `manifest`.

        If a table of a finished sweep is missing or cut, that file is written.
        """
        stored = self.manifest()
        if not stored.get("digest") or stored.get("trials") != trials:
            return ""
        if not has_stored_spec(stored, manifest):
            return ""
        if stored.get(SOURCES, {}).keys() != self._digests_to_store(manifest).keys():
            return ""
        repair_tables(self, adds_missing=True)
        return str(stored["digest"])

    def finish(self, manifest: Manifest) -> str:
        """Write the result tables and the final manifest.json, and return the digest of the results."""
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
