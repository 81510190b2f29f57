"""Import histories that were recorded elsewhere, such as on a real database, as a results
directory.

`capray report` and `capray compare` accept the directory like that of a sweep. The runs are
described in a TOML file with one table per run:

    [[runs]]
    history = "monday.jsonl.gz"  # JSON Lines or Jepsen EDN, relative to this file
    label = "my store"           # runs with the same label, size and duration form one point
    nodes = 5                    # by default, inferred from the history and the faults
    duration = "10s"             # the planned partition duration; by default, the actual duration
    [[runs.faults]]              # the faults as they happened, with explicit partition groups
    shape = "0,1|2,3,4"
    at = "10.0064s"
    for = "10.0272s"

Alternatively, a folder holds each run's history as NAME.jsonl.gz and an index.json with times in
seconds:

    {"NAME": {"system": "my store", "variant": "leader_cut", "D": 10.0, "nodes": 5,
              "t_cut": 10.006, "t_heal": 20.034, "minority": ["n1", "n2"],
              "majority": ["n3", "n4", "n5"], "replicas": {"x": ["n1", "n2", "n3"]}}}

The histories are copied into the results directory, so that `capray reproduce` can measure them
again. Imported runs have no replica versions or counters, so the metrics that need those are null.
"""

import json
import re
from collections.abc import Iterator, Sequence
from datetime import datetime, time
from pathlib import Path
from typing import Any

import msgspec

from capray.common.atomic_write import (
    make_generated_folder,
    replace_generated_file,
)
from capray.common.bare_durations import require_unit
from capray.common.plain_data import Row
from capray.common.text_files import file_extension, read_text
from capray.errors import (
    InputError,
    describe_error,
    duration_us,
    invalid_value,
    show_us,
)
from capray.measures.inputs.phases import Groups
from capray.measures.inputs.register_view import initial_of
from capray.measures.measure import count_nodes, measure
from capray.measures.service.availability_bound import Placement
from capray.measures.unknown_values import clear_unproven_values
from capray.record.history_files import HistoryFile, read_file, read_history
from capray.record.importers.timestamps import DAY_NS, is_time_of_day, parse_times_ns
from capray.record.record import FaultWindow, Operation, Record
from capray.scenario.faults import Fault
from capray.scenario.partition_shapes import named_shape, resolve
from capray.scenario.toml_format import convert_units, read_toml
from capray.sweep.rerun import store_computed_rows
from capray.sweep.results_writer import ResultsWriter
from capray.sweep.storage.manifest import Manifest, new_manifest
from capray.sweep.storage.recorded_runs import (
    FOLDER,
    RecordedRun,
    build_record,
    read_record_of_run,
    read_stored_run,
    runs_listed_in_manifest,
)
from capray.sweep.validity.provenance import build_provenance

EPOCH_US = 1_000_000_000_000_000  # later times (from 2001) are treated as Unix timestamps
RUN_FIELDS = ("history", "label", "nodes", "duration", "faults")


def import_runs(
    sources: Sequence[Path], out: Path, command: str, fresh: bool = False
) -> tuple[str, int]:
    """Measure histories that were recorded outside capray, and write the results directory `out`.

    Each source lists histories with their faults, and is a TOML file or a folder with an
    index.json. `fresh` replaces existing results. Returns the digest of the results and the number
    of runs. Invalid input raises InputError before anything is written.
    """
    described = [item for source in sources for item in _read_run_descriptions(source)]
    if not described:
        raise invalid_value(
            "runs", " ".join(map(str, sources)), "a description with at least one run"
        )
    files: dict[str, Path] = {}
    runs: list[RecordedRun] = []
    rows: list[Row] = []
    for file, run in described:
        seed = sum(
            (item.label, item.nodes, item.duration) == (run.label, run.nodes, run.duration)
            for item in runs
        )
        name = f"{len(runs):04d}-{file.name}"
        run = msgspec.structs.replace(run, seed=seed, history=name)
        rows.append(_build_row(run, read_record_of_run(run, file)))
        runs.append(run)
        files[name] = file
    spec = {"runs": [_run_to_dict(run) for run in runs]}
    manifest = new_manifest("recorded", out.name, "recorded", command, spec, **build_provenance(()))
    results = ResultsWriter(out)

    def store_histories() -> None:
        make_generated_folder(out, FOLDER)
        for name, file in files.items():
            replace_generated_file(out / FOLDER / name, Path(file).read_bytes())

    with results.open_for_writing(manifest, fresh):
        return store_computed_rows(results, rows, store_histories), len(rows)


def _run_to_dict(run: RecordedRun) -> dict[str, Any]:
    """Convert an imported run to plain data, omitting its clock offset `origin` if that is 0."""
    plain: dict[str, Any] = msgspec.to_builtins(run)
    return plain if run.origin else {name: plain[name] for name in plain if name != "origin"}


def remeasure_runs(manifest: Manifest, directory: Path) -> list[Row]:
    """Recompute the rows of imported results from their stored histories, sorted by key.

    Raises InputError if a history cannot be read.
    """
    rows = [
        _build_row(run, read_stored_run(run, directory))
        for run in runs_listed_in_manifest(manifest)
    ]
    return sorted(rows, key=lambda row: str(row["key"]))


def iter_first_record_per_label(
    manifest: Manifest, directory: Path
) -> Iterator[tuple[str, Record]]:
    """Yield a title and a `Record` for the first imported run of each configuration.

    The HTML report shows these runs as timelines.
    """
    seen: set[str] = set()
    for run in runs_listed_in_manifest(manifest):
        if run.label not in seen:
            seen.add(run.label)
            yield (
                f"{run.label}, {run.nodes} nodes, {run.duration} partition, recorded",
                read_stored_run(run, directory),
            )


def _build_row(run: RecordedRun, record: Record) -> Row:
    partition = next((fault for fault in run.faults if fault.kind == "partition"), None)
    partition_us = 0
    if partition is not None:
        healed_at = record.end if partition.until is None else partition.until
        partition_us = healed_at - partition.at
    return {
        "key": f"{run.label}|{run.nodes}|{run.duration}|{run.seed:06d}",
        "label": run.label,
        "policy": run.label,
        "nodes": run.nodes,
        "seed": run.seed,
        "shape": "none" if partition is None else partition.shape,
        "duration": run.duration,
        "duration_us": partition_us,
        "record": record.digest(),
        **clear_unproven_values(measure(record, initial_of(record.history))),
    }


# ---- reading the descriptions of runs ------------------------------------------------------------
def _read_run_descriptions(source: Path) -> Iterator[tuple[Path, RecordedRun]]:
    if source.is_dir() or source.name == "index.json":
        folder = source if source.is_dir() else source.parent
        for name, entry in read_real_server_run_index(folder).items():
            record = read_real_server_record(name, folder)
            run = RecordedRun(
                label=f"{entry['system']} {entry['variant']}",
                nodes=record.nodes,
                duration=show_us(_seconds_to_us(entry["D"])),
                faults=record.faults,
                placement=record.placement if entry.get("replicas") else {},
            )
            yield folder / f"{name}.jsonl.gz", run
        return
    if file_extension(source) != ".toml":
        accepts = "a TOML file of [[runs]], or a folder with an index.json (see docs/histories.md)"
        raise invalid_value("runs", str(source), accepts)
    raw = read_toml(source)
    tables = raw.get("runs")
    is_table_list = isinstance(tables, list) and all(isinstance(entry, dict) for entry in tables)
    if set(raw) != {"runs"} or not is_table_list:
        raise invalid_value(str(source), sorted(raw), "tables [[runs]] and nothing else")
    for number, table in enumerate(tables or (), 1):
        try:
            file_and_run = _parse_run_table(table, source)
        except InputError as error:
            raise InputError(f"{source}: run {number}: {error}") from None
        yield file_and_run


def _parse_run_table(table: dict[str, Any], source: Path) -> tuple[Path, RecordedRun]:
    for name in table:
        if name not in RUN_FIELDS:
            raise invalid_value("field", name, "one of " + ", ".join(RUN_FIELDS))
    file = table.get("history")
    label = table.get("label")
    if not isinstance(file, str) or not isinstance(label, str) or not label:
        raise InputError("history and label: each run needs the name of a history file and a label")
    described = table.get("faults", [])
    if not isinstance(described, list):
        raise invalid_value("faults", described, "tables [[runs.faults]]")
    path = source.parent / file
    history_file = read_file(path)
    history = history_file.operations
    _require_storable_values(path, history_file)
    nodes = table.get(
        "nodes", max(count_nodes(history, ()), _infer_node_count_from_faults(described))
    )
    if nodes == 0 and "nodes" not in table:
        raise InputError(
            "nodes: this field is required, because no operation or fault names a node"
        )
    if not isinstance(nodes, int) or isinstance(nodes, bool) or nodes < 1:
        raise invalid_value("nodes", nodes, "a whole number of 1 or more")
    faults = [
        _parse_fault_window(_convert_fault_timestamp_to_us(raw, history), nodes)
        for raw in described
    ]
    named = [op.node for op in history if op.node is not None and not 0 <= op.node < nodes]
    if named:
        raise invalid_value(
            "nodes", nodes, f"a larger cluster, because the history names node {named[0]}"
        )
    _require_fault_to_overlap_history(history, faults)
    origin = _find_unix_time_origin(history)
    for fault in faults:
        fault.at -= origin
        fault.until = None if fault.until is None else fault.until - origin
    partition = next((fault for fault in faults if fault.kind == "partition"), None)
    partition_us = (
        0 if partition is None or partition.until is None else partition.until - partition.at
    )
    duration = table.get("duration", show_us(partition_us) if partition_us else "0s")
    planned_us = duration_us(duration, "duration")
    if isinstance(duration, int):
        require_unit("duration", duration)
        duration = show_us(planned_us)
    run = RecordedRun(label=label, nodes=nodes, duration=duration, faults=faults, origin=origin)
    return path, run


def _require_storable_values(path: Path, file: HistoryFile) -> None:
    """Raise InputError if a history has a value that MessagePack cannot encode for its digest."""
    accepted = {
        OverflowError: "whole numbers of at most 64 bits; write larger ones as text",
        UnicodeEncodeError: "valid Unicode text; write other bytes in hexadecimal",
    }
    for i, op in enumerate(file.operations):
        try:
            msgspec.msgpack.encode(op)
        except OverflowError, UnicodeEncodeError:
            for name in op.__struct_fields__:
                try:
                    msgspec.msgpack.encode(getattr(op, name))
                except (OverflowError, UnicodeEncodeError) as error:
                    problem = invalid_value(name, getattr(op, name), accepted[type(error)])
                    raise InputError(f"{path}:{file.line(i)}: {problem}") from None


def _find_unix_time_origin(history: Sequence[Operation]) -> int:
    """Return the time to subtract from a history's timestamps so that it starts near 0.

    For a history with Unix timestamps, this is the start of its first operation in microseconds,
    rounded down to a whole second. For a history with relative times, it is 0.
    """
    begins = min((op.invoke for op in history), default=0)
    return begins - begins % 1_000_000 if begins >= EPOCH_US else 0


def _require_fault_to_overlap_history(
    history: Sequence[Operation], faults: Sequence[FaultWindow]
) -> None:
    """Raise InputError if a run has faults, but all lie outside the time span of its history.

    The faults' times and the operations' times then probably come from different clocks.
    """
    if not history or not faults:
        return
    begins = min(op.invoke for op in history)
    ends = max(op.invoke if op.complete is None else op.complete for op in history)
    if any(fault.at <= ends and (fault.until is None or fault.until >= begins) for fault in faults):
        return
    first = faults[0]
    until = "" if first.until is None else f" to {_format_seconds(first.until)}"
    raise InputError(
        f"faults: no fault overlaps the history, which runs from {_format_seconds(begins)} to "
        f"{_format_seconds(ends)}; the first fault runs from {_format_seconds(first.at)}{until}, so give `at` "
        "on the history's clock"
    )


def _format_seconds(us: int) -> str:
    return f"{us / 1_000_000:.6f}".rstrip("0").rstrip(".") + " s"


def _infer_node_count_from_faults(described: list[Any]) -> int:
    """Infer the cluster size from the highest node number in an imported run's faults.

    `described` holds the TOML tables `[[runs.faults]]`. The result is 0 if they name no node.

    Malformed tables are skipped here and reported later.
    """
    named = [0]
    for fault in described:
        if isinstance(fault, dict):
            written = f"{fault.get('shape')} {fault.get('links')}"
            named += [int(node) + 1 for node in re.findall(r"\d+", written)]
    return max(named)


def _convert_fault_timestamp_to_us(raw: Any, history: Sequence[Operation]) -> Any:
    """Convert a fault's `at` to microseconds if it is a timestamp or a time of day.

    A time of day is placed on the day that brings it closest to the start of the history.
    """
    at = raw.get("at") if isinstance(raw, dict) else None
    at = at.isoformat() if isinstance(at, (datetime, time)) else at
    if not isinstance(at, str) or ":" not in at:
        return raw
    try:
        at_ns = parse_times_ns([at], "at", "us")[0] or 0
    except ValueError:
        raise invalid_value(
            "faults: at", at, "10s, 23:59:59.125 or 2026-01-31T23:59:59.125Z"
        ) from None
    if is_time_of_day(at):
        begins_ns = 1000 * min((op.invoke for op in history), default=0)
        at_ns += (begins_ns - at_ns + DAY_NS // 2) // DAY_NS * DAY_NS
    return {"at_us": at_ns // 1000} | {name: raw[name] for name in raw if name != "at"}


def _parse_fault_window(raw: Any, nodes: int) -> FaultWindow:
    try:
        fault = msgspec.convert(convert_units(raw), Fault).numbered(nodes, ())
    except (msgspec.ValidationError, InputError) as error:
        raise InputError(f"faults: {error}") from None
    if problems := fault.problems(nodes):
        raise InputError(problems[0])
    until = fault.at_us + fault.for_us if fault.for_us else None
    if fault.kind != "partition":
        return FaultWindow(kind=fault.kind, at=fault.at_us, until=until, nodes=fault.numbers)
    if named_shape(fault.shape):
        accepts = "the partition's actual groups (0,1|2,3,4) or its blocked links (0-3, 1>2)"
        raise invalid_value("shape", fault.shape, accepts)
    partition = resolve(fault.shape, nodes, 0, fault.numbers)
    return _build_partition_fault_window(
        fault.at_us, until, fault.shape, partition.groups, partition.blocked
    )


def _build_partition_fault_window(
    at: int, until: int | None, shape: str, groups: Groups, blocked: Any = ()
) -> FaultWindow:
    window = FaultWindow(kind="partition", at=at, until=until, shape=shape)
    window.groups = groups
    window.blocked = blocked
    return window


def record_from_history(
    name: str,
    history: Sequence[Operation],
    nodes: int,
    cut_us: int,
    heal_us: int,
    groups: Groups,
    placement: Placement | None = None,
) -> Record:
    """Build a `Record` from an imported history that had one complete network partition.

    The partition splits the nodes into `groups`, and lasts from `cut_us` to `heal_us`. `name`
    becomes the record's policy. `placement` maps each key to the nodes that store it, which by
    default are all nodes. The operations are not changed or reordered.
    """
    window = _build_partition_fault_window(
        cut_us, heal_us, "|".join(",".join(map(str, group)) for group in groups), groups
    )
    return build_record(name, nodes, list(history), [window], placement or {})


def read_real_server_run_index(folder: str | Path) -> dict[str, dict[str, Any]]:
    """Read the index.json of a folder of recorded histories, and return its runs by name.

    Raises InputError if the file is unreadable or a run lacks a required field.
    """
    path = Path(folder) / "index.json"
    try:
        index: dict[str, dict[str, Any]] = json.loads(read_text(path))
    except (OSError, ValueError) as error:
        raise InputError(f"{path}: cannot be read: {describe_error(error)}") from None
    if not isinstance(index, dict) or not all(isinstance(run, dict) for run in index.values()):
        raise InputError(f"{path}: the file must hold a JSON object with one object for each run")
    for name, run in index.items():
        for field in ("system", "variant", "D", "nodes", "minority", "majority", "t_cut", "t_heal"):
            if field not in run:
                raise InputError(f"{path}: run {name}: {field} is missing")
    return index


def read_real_server_record(name: str, folder: str | Path) -> Record:
    """Build the record of one recorded run from `<folder>/<name>.jsonl.gz` and index.json.

    Raises InputError if the index has no such run.
    """
    index = read_real_server_run_index(folder)
    if name not in index:
        raise invalid_value("run", name, "one of " + ", ".join(index))
    run = index[name]
    sides = [sorted(map(_parse_jepsen_node_number, run[side])) for side in ("minority", "majority")]
    return record_from_history(
        run["system"],
        read_history(Path(folder) / f"{name}.jsonl.gz"),
        run["nodes"],
        _seconds_to_us(run["t_cut"]),
        _seconds_to_us(run["t_heal"]),
        tuple(map(tuple, sides)),
        {
            key: tuple(map(_parse_jepsen_node_number, servers))
            for key, servers in run.get("replicas", {}).items()
        },
    )


def _parse_jepsen_node_number(server: str) -> int:
    """Convert a Jepsen node name to a node number, so that `n1` becomes 0."""
    return int(server[1:]) - 1


def _seconds_to_us(seconds: float) -> int:
    return round(seconds * 1_000_000)
