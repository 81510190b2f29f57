"""results/<name>/: the manifest, the trials as they finish, the table, the figures and the report.

Decides: what a results directory holds, when it may be continued, and its digest.
May not know: how trials are run, what measures mean.

    manifest.json   what was asked: spec, versions, engine, digest, number of trials, the command
    sources/        the source of the user's own policies, faults, measures and studies
    trials.jsonl    one line a finished trial, appended and flushed at once: coordinates, record digest, measurement
    failures.jsonl  one line a trial whose policy raised: coordinates, error, the command that replays it; they are tried again when the sweep goes on
    ran_on.jsonl    where each trial ran: on node actors, in a Ray task or locally (ran_on.py)
    table.csv table.parquet   the same rows, sorted, when the sweep is complete
    figures/ report.html      what `capray report` draws

- Rows that are there are taken where what was asked and what they were made of is the same: spec, the
  user's own sources, and what capray measures. Else the difference is named, and nothing is touched.
- A killed sweep leaves a valid directory: a last line that was cut short is dropped when it goes on.
- What was appended survives the end of the process at once, and that of the machine after SYNC_EVERY_S.
- A full disk is one line, and leaves nothing half-written.
- Rows are read from the file when they are needed, and never all held in memory.
- The digest covers the rows' coordinates, record digests and measurements, in a fixed order. It leaves
  out wall times and the engine.
"""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from difflib import get_close_matches
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Any, overload

import msgspec

from capray._compat.manifests import as_of_today
from capray.atomic_write import TEMPORARY, remove_temporary_files, replace_file
from capray.errors import UNWRITABLE, InputError, invalid_value
from capray.measures.measure import current_name, downgrade_row, upgrade_column_names
from capray.real.stored_records import is_real
from capray.scenario.links import inline_sample_files
from capray.sweep.comparable_spec import deciding
from capray.sweep.export_tables import TABLES, schema_of, write_tables
from capray.sweep.extend_seeds import with_more_seeds
from capray.sweep.provenance import (
    changed_sources,
    cheapest_trial_per_configuration,
    code_digest,
    first_change,
)
from capray.sweep.user_measures import GRID
from capray.sweep.user_sources import MAIN_FILE

if TYPE_CHECKING:
    import polars

FORMAT = 1
VERSION = "0.2.0"  # The version of capray, as in pyproject.toml. Each manifest records it.
SYNC_EVERY_S = 1.0
FIRST = 500  # trials whose labels are looked at
# What a data frame begins with: where a trial stands, and what is looked at first.
PLACE = ("label", "nodes", "duration", "duration_us", "seed")
USUAL = (
    "availability_during",
    "availability_during_minority",
    "availability_during_majority",
    "stale_share_ordered",
    "stale_share",
    "lost_writes",
    "linearizable",
    "latency_p50_us",
    "latency_p99_us",
    "convergence_us",
)
SOURCES = "sources"
# what `fresh` removes: whatever capray writes into a directory, and nothing else
WRITTEN = (
    *("trials.jsonl", "failures.jsonl", "table.csv", "table.parquet", "report.html", "lesson.html"),
    *("ran_on.jsonl", "history.jsonl.gz", "histories/*", f"{SOURCES}/**/*.py"),
    *("figures/*.figure.json", "figures/*.png", "records/*.json.xz", "logs/node*.log"),
)
ANEW = "another directory, or --fresh, which begins this one anew"
Row = dict[str, Any]


class _Named(msgspec.Struct):
    """A row of which only the key is wanted."""

    key: str


_key_in = msgspec.json.Decoder(_Named).decode
_row_in = msgspec.json.Decoder().decode
Again = Callable[[Row], Row]  # runs the trial of a row once more


class LazyRows(Sequence[Row]):
    """The rows of a results directory in the fixed order of their keys, each read from the file
    when it is asked for."""

    def __init__(self, path: Path, index: dict[str, int]) -> None:
        """`index`: where each key's line begins."""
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

    def frame(self, *measures: str) -> polars.DataFrame:
        """The rows as a polars data frame, as `Results.frame` gives them."""
        import polars

        schema = schema_of(self)
        now = {name: current_name(name) for name in (*schema, *measures)}
        for name in measures:
            if now[name] not in schema:
                near = get_close_matches(name, schema, 5, 0.5) or list(USUAL)
                raise invalid_value(
                    "measure", name, "a column of the table, such as " + ", ".join(near)
                )
        usual = [name for name in USUAL if name in schema]
        grid = [name for name in schema if name.startswith(GRID)]
        names = [*PLACE, *grid, *(measures or dict.fromkeys([*usual, *schema]))]
        chosen = {name: schema[now[name]] for name in names if now.get(name) in schema}
        found = polars.DataFrame(
            [{name: row.get(name) for name in chosen} for row in self], schema=chosen, strict=False
        )
        if not {*PLACE} <= chosen.keys():
            return found
        # a length of the field differs by seed
        length = polars.col("duration_us").min().over("label", "nodes", "duration")
        numbers = [name for name in grid if chosen[name].is_numeric()]
        line = f"{GRID}label" if grid else "label"
        return found.sort(line, "nodes", *numbers, "label", length, "duration", "seed")


def _read_at(path: Path, offsets: list[int]) -> Iterator[Row]:
    if not offsets:
        return
    # rows of one shape share their columns' names
    names: dict[tuple[str, ...], tuple[str, ...]] = {}
    with path.open("rb") as file:
        for offset in offsets:
            file.seek(offset)
            row = parse_json_line(file.readline())
            shape = tuple(row)
            yield upgrade_column_names(dict(zip(names.setdefault(shape, shape), row.values())))


def parse_json_line(line: bytes) -> Any:
    """A line as `json` reads it, mostly in a fraction of the time."""
    try:
        return _row_in(line)
    except msgspec.DecodeError:  # NaN, which only Python's writes
        return json.loads(line)


class Results:
    """A results directory.  `key` names a trial within it.

    >>> results = Results("results/mine")  # that `run_sweep` or `capray sweep` wrote
    >>> results.frame("availability_during").columns
    ['label', 'nodes', 'duration', 'duration_us', 'seed', 'availability_during']
    """

    def __init__(self, directory: str | Path) -> None:
        self.path = Path(directory)
        self.manifest_path = self.path / "manifest.json"
        self.trials_path = self.path / "trials.jsonl"
        self.failures_path = self.path / "failures.jsonl"
        self.file: int | None = None  # trials.jsonl, while it is written
        self.synced = time.monotonic()

    # ---- reading ---------------------------------------------------------------------------------
    def manifest(self) -> dict[str, Any]:
        """The manifest.  Raises InputError where there is none, or it is not one."""
        try:
            found = json.loads(self.manifest_path.read_text(encoding="utf-8"))
        except (OSError, UnicodeDecodeError, json.JSONDecodeError) as error:
            accepts = f"a results directory with a readable manifest.json ({_short(error)})"
            raise invalid_value("directory", str(self.path), accepts) from None
        whole = isinstance(found, dict) and isinstance(found.get("spec"), dict) and "kind" in found
        if not whole:
            raise invalid_value(
                "directory", str(self.path), "a results directory written by capray"
            )
        if found.get("format") != FORMAT:
            accepts = (
                f"format {FORMAT}, which this version of capray writes, in {self.manifest_path}"
            )
            raise invalid_value("format", found.get("format"), accepts)
        return as_of_today(found, self._labels())

    def _labels(self) -> Iterator[str]:
        """The labels of the first trials that are there."""
        with suppress(OSError, ValueError), self.trials_path.open("rb") as file:
            for line in islice(file, FIRST):
                yield str(parse_json_line(line).get("label"))

    def rows(self) -> list[Row]:
        """Every finished trial's row, in the order of finishing. A last line cut short is left out;
        any other bad line is an InputError."""
        return list(_read_at(self.trials_path, sorted(self.index().values())))

    def ordered(self) -> LazyRows:
        """Every finished trial's row, in the order of keys, read when asked for. Raises InputError
        as `rows`."""
        return LazyRows(self.trials_path, self.index())

    def frame(self, *measures: str) -> polars.DataFrame:
        """Every finished trial as a row of a polars data frame.

            Results("results/mine").frame("availability_during", "stale_share")

        First where a trial stands (label, nodes, duration, duration_us, seed), then the measures that
        are asked for, or all of them, the usual ones first. Trials come in the order of that, shorter
        cuts first. Raises InputError for a name that no row has, and where there are no results.
        """
        if not self.path.is_dir():
            raise invalid_value("directory", str(self.path), "a results directory")
        return self.ordered().frame(*measures)

    def index(self) -> dict[str, int]:
        """Where each trial's line begins in trials.jsonl, by its key. Raises InputError for a line
        that is no trial's."""
        if not self.trials_path.exists():
            return {}
        found: dict[str, int] = {}
        offset = 0
        try:
            with self.trials_path.open("rb") as file:
                for number, line in enumerate(file, 1):
                    if line.endswith(b"\n") or _is_whole(line):
                        found[self._key(line, number)] = offset
                    offset += len(line)
        except OSError as error:
            accepts = f"a readable JSON Lines file ({_short(error)})"
            raise invalid_value("file", str(self.trials_path), accepts) from None
        return found

    def _key(self, line: bytes, number: int) -> str:
        with suppress(msgspec.DecodeError, UnicodeDecodeError):
            return _key_in(line.decode()).key
        try:
            row = json.loads(line)
            if not isinstance(row, dict) or "key" not in row:
                raise ValueError("no key")
        except ValueError as error:
            raise InputError(
                f"{self.trials_path} line {number}: not a trial's row ({_short(error)}); remove the directory or the line"
            ) from None
        return str(row["key"])

    def complete(self) -> bool:
        """Whether the sweep has ended: its manifest carries a digest."""
        return bool(self.manifest().get("digest"))

    # ---- writing ---------------------------------------------------------------------------------
    def _refused(self, accepts: str, why: str = "") -> InputError:
        """The complaint that this directory cannot be written to."""
        return invalid_value("out", str(self.path), f"{accepts}: {why}" if why else accepts)

    @contextmanager
    def writing(
        self, manifest: dict[str, Any], again: Again | None = None, fresh: bool = False
    ) -> Iterator[list[Row]]:
        """`opened`, with the rows that are there themselves."""
        with self.opened(manifest, again, fresh) as index:
            yield list(_read_at(self.trials_path, sorted(index.values())))

    @contextmanager
    def opened(
        self, manifest: dict[str, Any], again: Again | None = None, fresh: bool = False
    ) -> Iterator[dict[str, int]]:
        """Open the directory to begin or continue what `manifest` asks; yields the index of the
        rows that are there. Where another capray wrote them, `again` says what some of them are
        now; `fresh` removes them first. Raises InputError where another process writes it, where it
        holds something else (naming what differs), or where the disk is full."""
        if self.path.exists() and not self.path.is_dir():
            raise self._refused("a directory, and this is a file")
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
                if not known:  # a directory that is refused stays as it was
                    locked.unlink(missing_ok=True)
                raise
            yield index
        except OSError as error:
            if error.errno not in UNWRITABLE:
                raise
            kept = "what was finished is kept: the same command goes on once it can be"
            raise InputError(
                f"out: {str(self.path)!r} cannot be written ({error.strerror}); {kept}"
            ) from None
        finally:
            if self.file is not None:
                os.close(self.file)
                self.file = None
            os.close(lock)  # closing releases the lock, as does the end of a killed process

    def _begin(self, lock: int, manifest: dict[str, Any], fresh: bool) -> None:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            raise self._refused("a directory that no other capray process is writing") from None
        if fresh and self.manifest_path.exists():
            self.manifest()  # raises where it is none of capray's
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
        """Raise InputError where the directory holds something else than what `manifest` asks, or
        is none."""
        if self.manifest_path.exists():
            self._same(manifest)
        elif self.path.exists() and not self.path.is_dir():
            raise self._refused("a directory, and this is a file")
        elif self.path.exists() and any(
            p.name not in (".lock", "manifest.json.part", SOURCES) and not p.match(TEMPORARY)
            for p in self.path.iterdir()
        ):
            raise self._refused("an empty or new directory, or one that this sweep began")

    def _same(self, manifest: dict[str, Any]) -> None:
        there = self.manifest()
        wanted = json.loads(json.dumps(manifest))
        # a manifest of old names the tables that ours holds
        spec = json.loads(json.dumps(inline_sample_files(there["spec"])))
        for name in ("kind", "name"):
            if there.get(name) != wanted.get(name):
                raise self._refused(
                    ANEW, f"{name} there is {there.get(name)!r}, not {wanted.get(name)!r}"
                )
        if is_real(there) != is_real(wanted):
            kind = "ran on real servers" if is_real(there) else "are simulated"
            raise self._refused(ANEW, f"its trials {kind}")
        spec = with_more_seeds(spec, wanted["spec"])
        difference = first_difference(deciding(spec), deciding(wanted["spec"]), "spec")
        if difference:
            raise self._refused(ANEW, difference)
        if not self.trials_path.exists() or not there.get("capray"):
            return  # nothing was made of them, or nobody noted of what: `again` finds out
        changed = changed_sources(there.get(SOURCES, {}), _digests(manifest))
        if changed:
            files = ", ".join(changed).replace(MAIN_FILE, "what this program itself defines")
            said = f"{files} {'has' if len(changed) == 1 else 'have'} changed"
            drawn = (
                f"{said} since its trials were run (`capray report {self.path}` draws them anew)"
            )
            raise self._refused(ANEW, drawn)

    def _refuse_moved(
        self, manifest: dict[str, Any], index: dict[str, int], again: Again | None
    ) -> None:
        """Raise InputError where another capray wrote rows that are not what they would be now."""
        there = self.manifest()
        if not index or all(
            there.get(name) == manifest.get(name) for name in ("version", "capray")
        ):
            return
        if again is None:
            if there.get("version") == manifest.get("version"):
                return
            said = f"version there is {there.get('version')!r}, not {manifest.get('version')!r}"
            raise self._refused(ANEW, said)
        for row in cheapest_trial_per_configuration(LazyRows(self.trials_path, index)):
            self.refuse_changed(row, again(dict(row)))

    def refuse_changed(self, there: Mapping[str, Any], now: Row) -> None:
        """Raise InputError where a trial that is there is not what it is now."""
        if change := first_change(there, now):
            raise self._refused(ANEW, f"its trials come out otherwise now: {change}")

    def _mend(self) -> None:
        """Cut off a last line that a kill cut short. One that lacks nothing but its end gets it."""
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
        """Replace the manifest in one step. Of `sources` (texts by name) it keeps the digests; the
        texts go into their folder."""
        for name, text in manifest.get(SOURCES, {}).items():
            (self.path / SOURCES / name).parent.mkdir(parents=True, exist_ok=True)
            replace_file(self.path / SOURCES / name, text)
        if SOURCES in manifest:
            manifest = {**manifest, SOURCES: _digests(manifest)}
        replace_file(self.manifest_path, json.dumps(_in_order(manifest), indent=1) + "\n")

    def append(self, row: Row) -> int:
        """Add one finished trial, at once and whole.  Returns where its line begins."""
        if self.file is None:
            self.file = os.open(self.trials_path, os.O_CREAT | os.O_APPEND | os.O_WRONLY, 0o644)
        offset = _append(self.file, row)
        if time.monotonic() - self.synced > SYNC_EVERY_S:
            os.fsync(self.file)
            self.synced = time.monotonic()
        return offset

    def remove_rows(self, index: dict[str, int], keys: list[str]) -> None:
        """Remove the rows `keys` from trials.jsonl, if the file has them, and update `index`."""
        if offsets := {index.pop(key) for key in keys if key in index}:
            with self.trials_path.open("rb") as file:
                kept = [line for line in file if file.tell() - len(line) not in offsets]
            replace_file(self.trials_path, b"".join(kept).decode())
            if self.file is not None:
                os.close(self.file)
                self.file = None
            index.update(self.index())

    def fail(self, row: Row) -> None:
        """Note a trial that failed by itself, with its seed, its error, and the command that
        replays it."""
        file = os.open(self.failures_path, os.O_CREAT | os.O_APPEND | os.O_WRONLY, 0o644)
        try:
            _append(file, row)
        finally:
            os.close(file)

    def forget_failures(self) -> None:
        """They are tried again."""
        self.failures_path.unlink(missing_ok=True)

    def renew_manifest(self, manifest: dict[str, Any]) -> None:
        """More trials come: the manifest tells of the command that runs them, and of their seeds."""

        def told(one: dict[str, Any]) -> list[Any]:
            return [one.get("command"), one.get("engine"), one["spec"].get("seeds")]

        if told(self.manifest()) != told(manifest):
            self.write_manifest(manifest)

    def digest_as_it_is(self, manifest: dict[str, Any], trials: int) -> str:
        """The digest of a complete directory of so many trials, in which nothing is changed: it may
        be under version control. Only a table that is missing is written. Empty where the directory
        is not complete, or its manifest lacks something: a variant's new name, what made it."""
        there = self.manifest()
        if not there.get("digest") or there.get("trials") != trials or not there.get("capray"):
            return ""
        if there["spec"] != json.loads(json.dumps(manifest["spec"])):
            return ""
        missing = [name for name in TABLES if not (self.path / name).exists()]
        if missing:
            write_tables(self.ordered(), self.path, missing)
        return str(there["digest"])

    def finish(self, manifest: dict[str, Any], rows: Iterable[Row] | None = None) -> str:
        """Write the table and the digest, of the rows in the file unless others are given. Returns
        the digest."""
        ordered: Sequence[Row] = self.ordered() if rows is None else sort_rows_by_key(list(rows))
        if self.file is not None:
            os.fsync(self.file)
        write_tables(ordered, self.path)
        manifest = {**manifest, "digest": digest(ordered), "trials": len(ordered)}
        self.write_manifest(manifest)
        return str(manifest["digest"])


def new_manifest(
    kind: str, name: str, engine: str, command: str, spec: Mapping[str, Any], **made: Any
) -> dict[str, Any]:
    """What a directory says that is begun; `made`: what it is made of beside what was asked."""
    asked = {"kind": kind, "name": name, "engine": engine, "command": command, "spec": spec}
    return {"format": FORMAT, "version": VERSION, **asked, "digest": "", "trials": 0, **made}


def _in_order(value: Any, as_given: bool = False) -> Any:
    """Plain data with sorted names; but those of a grid's `over` as they were given, for trials are
    named in that order."""
    if isinstance(value, (list, tuple)):
        return [_in_order(one) for one in value]
    if not isinstance(value, dict):
        return value
    names = value if as_given else sorted(value)
    return {name: _in_order(value[name], name == "over") for name in names}


def _digests(manifest: dict[str, Any]) -> dict[str, str]:
    return {name: code_digest(text) for name, text in manifest.get(SOURCES, {}).items()}


def _is_whole(line: bytes) -> bool:
    """Whether a last line without its end is a whole row: an editor may have saved it so."""
    try:
        return isinstance(parse_json_line(line), dict)
    except ValueError:
        return False


def _byte(file: Any, at: int) -> bytes:
    file.seek(at)
    return bytes(file.read(1))


def _append(file: int, row: Row) -> int:
    """One line, whole: where it cannot be written whole, nothing of it stays."""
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
    """The rows, each known to say where it stands.  Raises InputError for one that does not."""
    for row in rows:
        if missing := [name for name in ("label", "nodes", "duration", "seed") if name not in row]:
            said = f"its trial {row['key']!r} has no {missing[0]}"
            raise invalid_value(
                "directory", str(directory), f"results as capray writes them; {said}"
            )
    return rows


def sort_rows_by_key(rows: Iterable[Row]) -> list[Row]:
    """Rows in the fixed order of their keys."""
    return sorted(rows, key=lambda row: str(row["key"]))


def digest(rows: Sequence[Row]) -> str:
    """BLAKE2b-128, in hex, of rows in their fixed order (floats by their shortest decimal form);
    `wall_` columns and measures that came later are left out."""
    state = hashlib.blake2b(digest_size=16)
    for row in rows if isinstance(rows, LazyRows) else sort_rows_by_key(rows):
        known = {k: v for k, v in downgrade_row((), row).items() if not k.startswith("wall_")}
        state.update(json.dumps(known, sort_keys=True).encode() + b"\n")
    return state.hexdigest()


def first_difference(a: Any, b: Any, where: str) -> str:
    """Where two plain values first differ, in words; empty where they are equal. A field that only
    one has, and that is empty, is no difference: earlier versions did not have them all."""
    if isinstance(a, dict) and isinstance(b, dict):
        for name in sorted({*a, *b}):
            if name not in a or name not in b:
                if a.get(name, b.get(name)) in ("", None, {}, []):
                    continue
                return f"{where}.{name} is only {'here' if name in b else 'there'}"
            if found := first_difference(a[name], b[name], f"{where}.{name}"):
                return found
        return ""
    if isinstance(a, list) and isinstance(b, list):
        if len(a) != len(b):
            return f"{where} has {len(a)} items there, {len(b)} here"
        differences = (
            first_difference(x, y, f"{where}[{i}]") for i, (x, y) in enumerate(zip(a, b))
        )
        return next(filter(None, differences), "")
    return "" if a == b else f"{where} there is {a!r}, not {b!r}"


def _short(error: Exception) -> str:
    return str(error).splitlines()[0][:160] if str(error) else type(error).__name__
