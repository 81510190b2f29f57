"""Reading and writing a results directory.

A results directory contains these files:

    manifest.json   the specification, versions, engine, command, digest and number of trials
    sources/        the source code of custom policies, faults, metrics and studies
    trials.jsonl    one line per finished trial, with its coordinates, record digest and metrics
    failures.jsonl  one line per trial that raised an exception, with a command that replays it
    ran_on.jsonl    where each trial ran: on node actors, in a Ray task or locally (ran_on.py)
    table.csv, table.parquet   the sorted rows of trials.jsonl, written when the sweep is complete
    figures/, report.html      the output of `capray report`

A resumed sweep reuses stored trials only if the specification and the custom code are unchanged,
and capray still computes the same results. Only display fields may differ, and a fixed number of
seeds may rise. Any other difference is reported and the directory is left untouched. Failed trials
are retried.

If several points of a sweep have the same scenario, their trial runs once, but the files list it
once for each of these points.

Each row is appended as soon as its trial ends, so it survives a killed process. The file is synced
to disk on an append at most every `SYNC_EVERY_S`. An incomplete last line is dropped on resumption,
and a full disk leaves no partial row. `LazyRows` reads rows on demand, so that a large sweep need
not fit in memory.

The digest covers the rows' coordinates, record digests and metrics in key order. It excludes
wall-clock times, the engine and the metrics that were added after the first version.
"""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from copy import copy
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Any, overload

import msgspec

from capray._compat.manifests import as_of_today
from capray.atomic_write import TEMPORARY, remove_temporary_files, replace_file
from capray.errors import UNWRITABLE, InputError, invalid_value
from capray.measures.measure import (
    current_name,
    downgrade_row,
    find_column,
    unknown_metric,
    upgrade_column_names,
)
from capray.real.stored_records import holds_only_server_logs, is_real
from capray.scenario.links import inline_sample_files
from capray.sweep.comparable_spec import deciding
from capray.sweep.export_tables import (
    PLACE,
    TABLES,
    display_name_in,
    natural_order,
    schema_of,
    table_row,
    write_tables,
)
from capray.sweep.extend_seeds import with_more_seeds
from capray.sweep.provenance import (
    changed_sources,
    code_digest,
    first_change,
    trials_to_recheck,
)
from capray.sweep.user_measures import GRID
from capray.sweep.user_sources import MAIN_FILE
from capray.version import VERSION
from capray.vocabulary import metric_column

if TYPE_CHECKING:
    import polars

FORMAT = 1
SYNC_EVERY_S = 1.0
FIRST = 500  # the number of trials whose labels are read along with the manifest
SOURCES = "sources"
# The files that `fresh` removes. Files that capray did not write are left alone.
WRITTEN = (
    *("trials.jsonl", "failures.jsonl", "table.csv", "table.parquet", "report.html", "lesson.html"),
    *("ran_on.jsonl", "history.jsonl.gz", "histories/*", f"{SOURCES}/**/*.py"),
    *("figures/*.figure.json", "figures/*.png", "records/*.json.xz", "logs/node*.log"),
)
ANEW = "another directory, or --fresh to delete the existing results"
Row = dict[str, Any]


class _Named(msgspec.Struct):
    """A row decoded only as far as its key, which is faster than decoding all columns."""

    key: str


_key_in = msgspec.json.Decoder(_Named).decode
_row_in = msgspec.json.Decoder().decode
Again = Callable[[Row], Row]  # reruns the trial of a stored row


class LazyRows(Sequence[Row]):
    """The rows of a results directory in key order, read from the file on each access."""

    def __init__(self, path: Path, index: dict[str, int]) -> None:
        """Create a view of the file `path`. `index` maps each key to the byte offset of its
        line.
        """
        self.path = path
        self.offsets = [index[key] for key in sorted(index)]

    def __len__(self) -> int:
        return len(self.offsets)

    def __iter__(self) -> Iterator[Row]:
        return _read_at(self.path, self.offsets)

    @overload
    def __getitem__(self, at: int) -> Row: ...
    @overload
    def __getitem__(self, at: slice) -> list[Row]: ...
    def __getitem__(self, at: int | slice) -> Row | list[Row]:
        if isinstance(at, slice):
            return list(_read_at(self.path, self.offsets[at]))
        return next(_read_at(self.path, [self.offsets[at]]))

    def __repr__(self) -> str:
        return f"<{len(self):,} result rows of {str(self.path.parent)!r}>"

    def in_table_order(self) -> LazyRows:
        """Return the same rows sorted by configuration, cluster size, duration and seed."""
        rows = copy(self)
        rows.offsets = [self.offsets[at] for at in natural_order(self)]
        return rows

    def frame(self, *measures: str) -> polars.DataFrame:
        """Return the rows as a Polars data frame, as described in `Results.frame`."""
        import polars

        results = Results(self.path.parent)
        name_of = display_name_in(results.manifest() if results.manifest_path.exists() else {})
        rows = self.in_table_order()
        schema = schema_of(rows, has_names=True)
        if measures:
            places = [*PLACE, *(name for name in schema if name.startswith(GRID))]
            columns = {name: name for name in places if name in schema}
            for name in measures:  # A column has the name that the caller used for its metric.
                column = resolve_column(name, schema)
                is_whole = column in (current_name(name), metric_column(name))
                columns[name if is_whole else column] = column
            schema = {name: schema[column] for name, column in columns.items()}
        cells = [table_row(row, schema, name_of) for row in rows]
        return polars.DataFrame(cells, schema=schema, strict=False)


def resolve_column(name: str, columns: Collection[str]) -> str:
    """Return the column that a user's name for a metric denotes, or raise InputError.

    `find_column` says which names are accepted.

    >>> resolve_column("convergence", ["seed", "convergence_us"])
    'convergence_us'
    """
    if column := find_column(name, columns):
        return column
    raise unknown_metric("measure", name, name, columns)


def _read_at(path: Path, offsets: list[int]) -> Iterator[Row]:
    if not offsets:
        return
    # To save memory, rows with the same columns share the strings of their column names.
    names: dict[tuple[str, ...], tuple[str, ...]] = {}
    with path.open("rb") as file:
        for offset in offsets:
            file.seek(offset)
            row = parse_json_line(file.readline())
            shape = tuple(row)
            yield upgrade_column_names(dict(zip(names.setdefault(shape, shape), row.values())))


def parse_json_line(line: bytes) -> Any:
    """Parse one JSON line with the fast msgspec decoder, falling back to the `json` module."""
    try:
        return _row_in(line)
    except msgspec.DecodeError:  # the line may contain NaN, which msgspec rejects
        return json.loads(line)


class Results:
    """A results directory, as written by `run_sweep` or `capray sweep`.

    Use the methods `frame`, `rows` and `manifest` to read results. Each trial is one row, with a
    unique identifier in the column `key`.

    Args:
        directory: The path of the results directory, which is not accessed until a method is
            called.

    Example:
        >>> results = Results("results/mine")  # written by `run_sweep` or `capray sweep`
        >>> results.frame("availability_during").columns
        ['label', 'nodes', 'duration', 'duration_us', 'seed', 'availability_during']
    """

    # The methods that only `run_sweep` needs, which the API reference leaves out.
    _INTERNAL = (
        *("index", "writing", "opened", "refuse_other", "refuse_changed", "write_manifest"),
        *("append", "remove_rows", "fail", "forget_failures", "renew_manifest", "digest_as_it_is"),
        "finish",
    )

    def __init__(self, directory: str | Path) -> None:
        self.path = Path(directory)
        self.manifest_path = self.path / "manifest.json"
        self.trials_path = self.path / "trials.jsonl"
        self.failures_path = self.path / "failures.jsonl"
        self.file: int | None = None  # the descriptor of trials.jsonl while it is open for writing
        self.synced = time.monotonic()

    def __repr__(self) -> str:
        try:
            manifest, trials = self.manifest(), len(self.index())
        except InputError:
            return f"<Results {str(self.path)!r}: no readable results>"
        state = "" if manifest.get("digest") else ", incomplete"
        return f"<Results {str(self.path)!r}: {manifest['kind']}, {trials:,} trials{state}>"

    # ---- reading ---------------------------------------------------------------------------------
    def manifest(self) -> dict[str, Any]:
        """Read the manifest, which describes how the results were produced.

        Returns:
            The content of manifest.json, including `kind`, `spec`, `version`, `command` and
            `digest`.

        Raises:
            InputError: The manifest is missing, invalid or in an unsupported format.
        """
        try:
            manifest = json.loads(self.manifest_path.read_text(encoding="utf-8"))
        except (OSError, UnicodeDecodeError, json.JSONDecodeError) as error:
            accepts = f"a results directory with a readable manifest.json ({_short(error)})"
            raise invalid_value("directory", str(self.path), accepts) from None
        whole = (
            isinstance(manifest, dict)
            and isinstance(manifest.get("spec"), dict)
            and "kind" in manifest
        )
        if not whole:
            raise invalid_value(
                "directory", str(self.path), "a results directory written by capray"
            )
        if manifest.get("format") != FORMAT:
            accepts = (
                f"format {FORMAT}, which this version of capray writes, in {self.manifest_path}"
            )
            raise invalid_value("format", manifest.get("format"), accepts)
        return as_of_today(manifest, self._labels())

    def _labels(self) -> Iterator[str]:
        """Yield the labels of the first `FIRST` stored trials."""
        with suppress(OSError, ValueError), self.trials_path.open("rb") as file:
            for line in islice(file, FIRST):
                yield str(parse_json_line(line).get("label"))

    def rows(self) -> list[Row]:
        """Read all finished trials into memory.

        Returns:
            One dictionary per trial, in the order in which the trials finished. An incomplete last
            line, which a killed sweep may leave, is skipped.

        Raises:
            InputError: A line of trials.jsonl is invalid, other than an incomplete last line.
        """
        return list(_read_at(self.trials_path, sorted(self.index().values())))

    def ordered(self) -> LazyRows:
        """Return all finished trials without loading them into memory.

        Returns:
            A sequence of result rows, sorted by the column `key`. Each row is read from
            trials.jsonl when it is accessed.

        Raises:
            InputError: A line of trials.jsonl is invalid.
        """
        return LazyRows(self.trials_path, self.index())

    def frame(self, *measures: str) -> polars.DataFrame:
        """Return all finished trials as a Polars data frame.

        Args:
            *measures: The metric columns to include. The suffix `_us` is optional. By default all
                columns are included, with `display_name` and the most common metrics first.

        Returns:
            A data frame with one row per trial. The data frame starts with the columns `label`,
            `nodes`, `duration`, `duration_us` and `seed` and those of any additional axes. Rows are
            sorted by configuration, cluster size, partition duration and seed.

        Raises:
            InputError: The directory does not exist, or no row has a requested column.
        """
        if not self.path.is_dir():
            raise invalid_value("directory", str(self.path), "a results directory")
        return self.ordered().frame(*measures)

    def index(self) -> dict[str, int]:
        """Locate each finished trial in trials.jsonl.

        Returns:
            The byte offset of each trial's line, by the trial's key.

        Raises:
            InputError: The file trials.jsonl is unreadable or has an invalid line.
        """
        if not self.trials_path.exists():
            return {}
        offsets: dict[str, int] = {}
        offset = 0
        try:
            with self.trials_path.open("rb") as file:
                for number, line in enumerate(file, 1):
                    if line.endswith(b"\n") or _is_whole(line):
                        offsets[self._key(line, number)] = offset
                    offset += len(line)
        except OSError as error:
            accepts = f"a readable JSON Lines file ({_short(error)})"
            raise invalid_value("file", str(self.trials_path), accepts) from None
        return offsets

    def _key(self, line: bytes, number: int) -> str:
        with suppress(msgspec.DecodeError, UnicodeDecodeError):
            return _key_in(line.decode()).key
        try:
            row = json.loads(line)
            if not isinstance(row, dict) or "key" not in row:
                raise ValueError("no key")
        except ValueError as error:
            raise InputError(
                f"{self.trials_path} line {number}: this is not a valid result row "
                f"({_short(error)}); remove the line or the directory"
            ) from None
        return str(row["key"])

    def complete(self) -> bool:
        """Return whether the sweep has finished, as shown by a hash of the results in
        manifest.json.
        """
        return bool(self.manifest().get("digest"))

    # ---- writing ---------------------------------------------------------------------------------
    def _refused(self, accepts: str, why: str = "") -> InputError:
        """Build the InputError that explains why this directory cannot be used for output."""
        return invalid_value("out", str(self.path), f"{accepts}, because {why}" if why else accepts)

    @contextmanager
    def writing(
        self, manifest: dict[str, Any], again: Again | None = None, fresh: bool = False
    ) -> Iterator[list[Row]]:
        """Open the results directory for writing, and yield the rows of the trials stored so far.

        This method takes the same arguments as `Results.opened`, which locks the directory for a
        sweep.
        """
        with self.opened(manifest, again, fresh) as index:
            yield list(_read_at(self.trials_path, sorted(index.values())))

    @contextmanager
    def opened(
        self, manifest: dict[str, Any], again: Again | None = None, fresh: bool = False
    ) -> Iterator[dict[str, int]]:
        """Lock the directory to start or resume a sweep, as a context manager.

        Args:
            manifest: The manifest of the sweep to run.
            again: A function that reruns the trial of a stored row. If a different version of
                capray wrote the stored rows, capray reruns a sample of them to check that the
                results are the same.
            fresh: Whether to delete existing results first.

        Yields:
            The byte offset of each stored row in trials.jsonl, as the method `index` returns it.

        Raises:
            InputError: Another process is writing to the directory, the directory holds different
                results, or the directory cannot be written.
        """
        if self.path.exists() and not self.path.is_dir():
            raise self._refused("a directory, but this is a file")
        locked = self.path / ".lock"
        known = locked.exists()
        try:
            self.path.mkdir(parents=True, exist_ok=True)
            lock = os.open(locked, os.O_CREAT | os.O_RDWR, 0o644)
        except OSError as error:
            raise self._refused(f"a directory that can be written ({_short(error)})") from None
        try:
            try:
                self._begin(lock, manifest, fresh)
                index = self.index()
                self._refuse_moved(manifest, index, again)
            except InputError:
                if not known:  # leave a rejected directory unchanged
                    locked.unlink(missing_ok=True)
                raise
            yield index
        except OSError as error:
            if error.errno not in UNWRITABLE:
                raise
            kept = "the finished trials are kept, so fix this and run the same command to resume"
            raise InputError(
                f"out: {str(self.path)!r} cannot be written ({error.strerror}); {kept}"
            ) from None
        finally:
            if self.file is not None:
                os.close(self.file)
                self.file = None
            os.close(lock)  # This releases the lock. Killing the process also releases it.

    def _begin(self, lock: int, manifest: dict[str, Any], fresh: bool) -> None:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            raise self._refused("a directory that no other capray process is writing") from None
        if fresh and self.manifest_path.exists():
            self.manifest()  # raises InputError unless capray wrote this directory
            for pattern in WRITTEN:
                for path in self.path.glob(pattern):
                    path.unlink()
            self.write_manifest(manifest)
        self.refuse_other(manifest)
        if not self.manifest_path.exists():
            self.write_manifest(manifest)
        remove_temporary_files(self.path)
        self._mend()

    def refuse_other(self, manifest: dict[str, Any]) -> None:
        """Raise InputError unless the directory is new, is empty or holds the results of the sweep
        that the argument `manifest` describes.
        """
        if self.manifest_path.exists():
            self._same(manifest)
        elif self.path.exists() and not self.path.is_dir():
            raise self._refused("a directory, but this is a file")
        elif self.path.exists() and any(
            p.name not in (".lock", "manifest.json.part", SOURCES)
            and not p.match(TEMPORARY)
            and not holds_only_server_logs(p)  # A failed start on real servers leaves these.
            for p in self.path.iterdir()
        ):
            raise self._refused("a new or empty directory, or the results directory of this sweep")

    def _same(self, manifest: dict[str, Any]) -> None:
        stored = self.manifest()
        wanted = json.loads(json.dumps(manifest))
        # Older manifests refer to sample files, whereas new manifests contain the samples.
        spec = json.loads(json.dumps(inline_sample_files(stored["spec"])))
        for name in ("kind", "name"):
            if stored.get(name) != wanted.get(name):
                raise self._refused(
                    ANEW, first_difference(stored.get(name), wanted.get(name), name)
                )
        if is_real(stored) != is_real(wanted):
            kind = "ran on real servers" if is_real(stored) else "are simulated"
            raise self._refused(ANEW, f"the stored trials {kind}")
        spec = with_more_seeds(spec, wanted["spec"])
        difference = first_difference(deciding(spec), deciding(wanted["spec"]), "spec")
        if difference:
            raise self._refused(ANEW, difference)
        if not self.trials_path.exists() or not stored.get("capray"):
            return  # No trials or no provenance are stored. `_refuse_moved` checks the latter case.
        changed = changed_sources(stored.get(SOURCES, {}), _digests(manifest))
        if changed:
            files = ", ".join(changed).replace(MAIN_FILE, "the code defined in this script")
            problem = f"{files} {'has' if len(changed) == 1 else 'have'} changed"
            reason = (
                f"{problem} since the stored trials were run "
                f"(`capray report {self.path}` renders their report without rerunning them)"
            )
            raise self._refused(ANEW, reason)

    def _refuse_moved(
        self, manifest: dict[str, Any], index: dict[str, int], again: Again | None
    ) -> None:
        """Raise InputError if the stored rows come from different capray code and a rerun of one
        trial per configuration gives other results.

        Without the function `again`, nothing is rerun, and rows of another version number are
        rejected.
        """
        stored = self.manifest()
        if not index or all(
            stored.get(name) == manifest.get(name) for name in ("version", "capray")
        ):
            return
        if again is None:
            if stored.get("version") == manifest.get("version"):
                return
            difference = first_difference(stored.get("version"), manifest.get("version"), "version")
            raise self._refused(ANEW, difference)
        for row in trials_to_recheck(stored, LazyRows(self.trials_path, index)):
            self.refuse_changed(row, again(dict(row)))

    def refuse_changed(self, there: Mapping[str, Any], now: Row) -> None:
        """Raise InputError if the stored row `there` differs from the recomputed row `now`."""
        if change := first_change(there, now):
            raise self._refused(ANEW, f"the stored trials give different results now: {change}")

    def _mend(self) -> None:
        """Repair the end of trials.jsonl by removing an incomplete row or adding a missing
        newline.
        """
        if self.trials_path.exists():
            with self.trials_path.open("r+b") as file:
                size = file.seek(0, os.SEEK_END)
                keep = size
                while keep and _byte(file, keep - 1) != b"\n":
                    keep -= 1
                file.seek(keep)
                if _is_whole(file.read()):
                    file.write(b"\n")
                elif keep < size:
                    file.truncate(keep)

    def write_manifest(self, manifest: dict[str, Any]) -> None:
        """Replace the manifest atomically.

        The texts in the manifest's entry `sources` are written to the folder `sources/`. The file
        manifest.json keeps only a hash of each text.
        """
        for name, text in manifest.get(SOURCES, {}).items():
            (self.path / SOURCES / name).parent.mkdir(parents=True, exist_ok=True)
            replace_file(self.path / SOURCES / name, text)
        if SOURCES in manifest:
            manifest = {**manifest, SOURCES: _digests(manifest)}
        replace_file(self.manifest_path, json.dumps(_in_order(manifest), indent=1) + "\n")

    def append(self, row: Row) -> int:
        """Append the row of one finished trial, and return the byte offset of its line."""
        if self.file is None:
            self.file = os.open(self.trials_path, os.O_CREAT | os.O_APPEND | os.O_WRONLY, 0o644)
        offset = _append(self.file, row)
        if time.monotonic() - self.synced > SYNC_EVERY_S:
            os.fsync(self.file)
            self.synced = time.monotonic()
        return offset

    def remove_rows(self, index: dict[str, int], keys: list[str]) -> None:
        """Remove the rows with the given keys from trials.jsonl, if the file has them, and update
        the byte offsets in the argument `index`.
        """
        if offsets := {index.pop(key) for key in keys if key in index}:
            with self.trials_path.open("rb") as file:
                kept = [line for line in file if file.tell() - len(line) not in offsets]
            replace_file(self.trials_path, b"".join(kept).decode())
            if self.file is not None:
                os.close(self.file)
                self.file = None
            index.update(self.index())

    def fail(self, row: Row) -> None:
        """Append a row to failures.jsonl for a trial that raised an exception."""
        file = os.open(self.failures_path, os.O_CREAT | os.O_APPEND | os.O_WRONLY, 0o644)
        try:
            _append(file, row)
        finally:
            os.close(file)

    def forget_failures(self) -> None:
        """Delete failures.jsonl, because the failed trials are about to be retried."""
        self.failures_path.unlink(missing_ok=True)

    def renew_manifest(self, manifest: dict[str, Any]) -> None:
        """Rewrite the manifest of a resumed sweep if its command, engine or seed count has
        changed.
        """

        def run_details(fields: dict[str, Any]) -> list[Any]:
            return [fields.get("command"), fields.get("engine"), fields["spec"].get("seeds")]

        if run_details(self.manifest()) != run_details(manifest):
            self.write_manifest(manifest)

    def digest_as_it_is(self, manifest: dict[str, Any], trials: int) -> str:
        """Return the stored hash of a finished sweep's results, if the directory has exactly the
        given number of trials.

        Existing files are not modified, because they may be under version control, but missing
        tables are written. The method returns an empty string if the directory is incomplete or its
        manifest is out of date.
        """
        stored = self.manifest()
        if not stored.get("digest") or stored.get("trials") != trials or not stored.get("capray"):
            return ""
        if stored["spec"] != json.loads(json.dumps(manifest["spec"])):
            return ""
        missing = [name for name in TABLES if not (self.path / name).exists()]
        if missing:
            write_tables(self.ordered().in_table_order(), self.path, missing, stored)
        return str(stored["digest"])

    def finish(self, manifest: dict[str, Any], rows: Iterable[Row] | None = None) -> str:
        """Write the result tables and the final manifest.json, and return the hash of the results.

        The result rows are read from trials.jsonl unless the caller passes them in the argument
        `rows`.
        """
        ordered: Sequence[Row] = self.ordered() if rows is None else sort_rows_by_key(list(rows))
        if self.file is not None:
            os.fsync(self.file)
        if isinstance(ordered, LazyRows):
            table: Sequence[Row] = ordered.in_table_order()
        else:
            table = [ordered[at] for at in natural_order(ordered)]
        write_tables(table, self.path, TABLES, manifest)
        manifest = {**manifest, "digest": digest(ordered), "trials": len(ordered)}
        self.write_manifest(manifest)
        return str(manifest["digest"])


def new_manifest(
    kind: str, name: str, engine: str, command: str, spec: Mapping[str, Any], **made: Any
) -> dict[str, Any]:
    """Build the manifest of a new results directory. `made` holds its provenance fields."""
    asked = {"kind": kind, "name": name, "engine": engine, "command": command, "spec": spec}
    return {"format": FORMAT, "version": VERSION, **asked, "digest": "", "trials": 0, **made}


def _in_order(value: Any, as_given: bool = False) -> Any:
    """Sort the keys of nested dictionaries, except in a grid's `over`, whose order determines the
    keys of the trials.
    """
    if isinstance(value, (list, tuple)):
        return [_in_order(item) for item in value]
    if not isinstance(value, dict):
        return value
    names = value if as_given else sorted(value)
    return {name: _in_order(value[name], name == "over") for name in names}


def _digests(manifest: dict[str, Any]) -> dict[str, str]:
    return {name: code_digest(text) for name, text in manifest.get(SOURCES, {}).items()}


def _is_whole(line: bytes) -> bool:
    """Return whether a line is a complete row. An editor may have removed the final newline."""
    try:
        return isinstance(parse_json_line(line), dict)
    except ValueError:
        return False


def _byte(file: Any, at: int) -> bytes:
    file.seek(at)
    return bytes(file.read(1))


def _append(file: int, row: Row) -> int:
    """Append a row as one JSON line and return its offset. A partial write is rolled back."""
    offset = os.lseek(file, 0, os.SEEK_END)
    line = (json.dumps(row, sort_keys=True) + "\n").encode()
    try:
        written = 0
        while written < len(line):
            written += os.write(file, line[written:])
    except BaseException:
        os.ftruncate(file, offset)
        raise
    return offset


def require_coordinates(rows: LazyRows, directory: Path) -> LazyRows:
    """Return `rows` after checking that each has `label`, `nodes`, `duration` and `seed`.

    Raises InputError otherwise.
    """
    for row in rows:
        if missing := [name for name in ("label", "nodes", "duration", "seed") if name not in row]:
            problem = f"the trial {row['key']!r} has no column {missing[0]}"
            raise invalid_value(
                "directory", str(directory), f"results written by capray, but {problem}"
            )
    return rows


def sort_rows_by_key(rows: Iterable[Row]) -> list[Row]:
    """Return result rows sorted by their `key` column."""
    return sorted(rows, key=lambda row: str(row["key"]))


def digest(rows: Sequence[Row]) -> str:
    """Return the hexadecimal BLAKE2b-128 digest of result rows in key order.

    Floats are hashed in their shortest decimal form. The `wall_` columns and metrics that were
    added after the first version are excluded.
    """
    state = hashlib.blake2b(digest_size=16)
    for row in rows if isinstance(rows, LazyRows) else sort_rows_by_key(rows):
        known = {k: v for k, v in downgrade_row((), row).items() if not k.startswith("wall_")}
        state.update(json.dumps(known, sort_keys=True).encode() + b"\n")
    return state.hexdigest()


def first_difference(a: Any, b: Any, where: str) -> str:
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
            if difference := first_difference(a[name], b[name], f"{where}.{name}"):
                return difference
        return ""
    if isinstance(a, list) and isinstance(b, list):
        if len(a) != len(b):
            return f"{where} has length {len(a)} in the stored results and {len(b)} in this run"
        differences = (
            first_difference(x, y, f"{where}[{i}]") for i, (x, y) in enumerate(zip(a, b))
        )
        return next(filter(None, differences), "")
    return "" if a == b else f"{where} is {a!r} in the stored results and {b!r} in this run"


def _short(error: Exception) -> str:
    return str(error).splitlines()[0][:160] if str(error) else type(error).__name__
