"""Convert rows that each hold a whole operation, with its start and its end, to operations.

If a row has no outcome, the operation is `ok` if it ended and `info` otherwise. An error column can
override that, and so can a result such as `timeout` unless a read could have returned that value.
The end time of an `info` operation becomes its deadline, because the operation never completed.
Porcupine's `Input` and `Output` may be maps that hold f, key and value.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from capray.errors import InputError, warn_input
from capray.record.importers.column_mapping import normalize_nested_fields, require_fields
from capray.record.importers.edn import key_text
from capray.record.importers.history_columns import ColumnTable
from capray.record.importers.jepsen_events import (
    EventPairs,
    copy_optional_fields,
    keep_client_rows,
    numbered_processes,
)
from capray.record.importers.operation_aliases import ASK_NOTHING
from capray.record.importers.outcome_aliases import outcome_of_error, parse_outcome
from capray.record.importers.timestamps import NS, detect_epoch_unit, read_durations, read_times
from capray.record.record import Operation, Outcome

_LONGEST_WORD = 24  # A longer result is not taken for an outcome.
_TIMES = ("invoke", "complete", "intended", "deadline")


def rows_to_operations(
    table: ColumnTable, file: str, called: Mapping[str, str]
) -> tuple[list[Operation], Sequence[int]]:
    """Return one operation for each client row of a table, in order, and the rows' line numbers.

    `called` maps capray's fields to the file's column names. Raise InputError for a malformed row.
    """
    table = keep_client_rows(_flatten_maps(table))
    _require_operation_fields(table, file)
    names = ("f", "key", "value", "result", "type")
    functions, keys, values, results, types = (table.cells(name) for name in names)
    errors = table.cells("error")
    times = _read_times(table, file, called)
    written = set(map(str, values)) if any(map(_outcome_in_result, results)) else set[str]()
    ops = []
    for i, process in enumerate(numbered_processes(table.cells("process"))):
        op = Operation(
            process=process,
            f=str(functions[i]).strip().lstrip(":"),
            key=key_text(keys[i]),
            value=values[i],
            result=results[i],
            invoke=times["invoke"][i],  # type: ignore[arg-type]
            complete=times["complete"][i],
            type="ok",
            intended=times["intended"][i],
            deadline=times["deadline"][i],
        )
        if types[i] is None:
            op.type = _infer_outcome(op, written)
        else:
            op.type = _outcome(types[i], f"{file}:{table.lines[i]}")
        if errors[i] is not None and op.type == "ok" and (types[i] is None or "type" in called):
            op.type = outcome_of_error(errors[i]) or "ok"  # type: ignore[assignment]
        clear_info_completion(op)
        ops.append(op)
    whole = EventPairs([*range(len(ops))], [-1] * len(ops))
    copy_optional_fields(ops, table, whole, file)
    return ops, table.lines


def _require_operation_fields(table: ColumnTable, file: str) -> None:
    """Raise InputError for the first row that lacks a process, an operation name or a time."""
    needed = ("process", "f", "complete" if _has_end_and_duration(table) else "invoke")
    columns = [table.numbers(name) for name in needed]
    if all(column is not None for column in columns):
        return
    if all(None not in table.cells(name) for name in needed):
        return
    for line, row in table.rows():
        require_fields(row, needed, f"{file}:{line}")


def clear_info_completion(op: Operation) -> None:
    """Move the completion time of an operation with an unknown outcome to its `deadline`, in
    place.
    """
    if op.type == "info" and op.complete is not None:
        op.deadline, op.complete = op.complete, None


def _flatten_maps(table: ColumnTable) -> ColumnTable:
    """Flatten Porcupine's requests and responses, which are maps, into f, key, value and result.

    A table that already has the column `f` is returned unchanged.
    """
    if "f" in table.columns or not any(isinstance(cell, dict) for cell in table.cells("value")):
        return table
    rows = []
    for line, row in table.rows():
        request, response = row.get("value"), row.get("result")
        if isinstance(request, dict):
            row = {**row, "value": None, **normalize_nested_fields(request)}
            if isinstance(response, dict):
                inner = normalize_nested_fields(response)
                row["result"] = inner.get("result", inner.get("value"))
        rows.append((line, row))
    return _numbers_as_words(ColumnTable.of(rows))


def _numbers_as_words(table: ColumnTable) -> ColumnTable:
    """Replace the operation codes 0, 1 and 2 of Porcupine's model with get, put and append.

    The table is returned unchanged if it has other codes, or if an operation 0 has an argument.
    """
    numbers = table.numbers("f")
    if numbers is None or not set(numbers.tolist()) <= {0, 1, 2}:
        return table
    if any(value not in (None, "", 0) for f, value in zip(numbers, table.cells("value")) if not f):
        return table
    warn_input(
        "The operations 0, 1 and 2 are read as get, put and append, as in "
        "Porcupine's key-value model."
    )
    words = [("get", "put", "append")[f] for f in numbers]
    return ColumnTable(table.lines, {**table.columns, "f": words})


def _outcome(word: Any, place: str) -> Outcome:
    kind = parse_outcome(word)
    if kind in ("", "invoke"):
        raise InputError(
            f"{place}: type: {word!r} is not accepted; it takes ok, fail or info (unknown "
            "outcome), or a synonym such as committed, aborted or timeout. The name of the "
            "operation belongs in the field f."
        )
    return kind  # type: ignore[return-value]


def _outcome_in_result(result: Any) -> str:
    """Return the outcome that a result such as `timeout` stands for, or "" for an ordinary
    result.
    """
    if result.__class__ is not str or len(result) > _LONGEST_WORD or result[-1:].isdecimal():
        return ""
    outcome = parse_outcome(result)
    return "" if outcome == "invoke" or result.lower() in ("true", "false") else outcome


def _infer_outcome(op: Operation, written: set[str]) -> Outcome:
    if op.complete is None:
        return "info"
    outcome = _outcome_in_result(op.result)
    if not outcome:
        return "ok"
    if op.f in ASK_NOTHING and str(op.result) in written:
        return "ok"
    op.result = None
    return outcome  # type: ignore[return-value]


# ---- times ---------------------------------------------------------------------------------------


def _read_times(
    table: ColumnTable, file: str, called: Mapping[str, str]
) -> Mapping[str, list[int | None]]:
    """Return a table's time columns in microseconds, and derive a missing end or start from
    durations.

    Finer timestamps keep their order: an operation that began in the same microsecond in which
    another had ended is moved one microsecond later.
    """
    default = "ns" if called.get("invoke") == "Call" else "us"  # Porcupine uses nanoseconds.
    columns = {
        name: read_times(table, name, called.get(name, name), default, file) for name in _TIMES
    }
    if "duration" in table.columns and not {"invoke", "complete"} <= table.columns.keys():
        known, wanted, sign = ("invoke", "complete", 1)
        if _has_end_and_duration(table):
            known, wanted, sign = ("complete", "invoke", -1)
        lengths = read_durations(table, called, known, default, file)
        columns[wanted] = [
            None if at is None or length is None else at + sign * length
            for at, length in zip(columns[known], lengths)
        ]
    moved = dict(_ordered_microseconds(columns))
    return {
        name: [
            moved.get((name, at), None if time is None else time // 1000)
            for at, time in enumerate(times)
        ]
        for name, times in columns.items()
    }


def _has_end_and_duration(table: ColumnTable) -> bool:
    """Return whether the rows have an end time and a duration, but no start time."""
    return "invoke" not in table.columns and {"complete", "duration"} <= table.columns.keys()


def _ordered_microseconds(
    columns: Mapping[str, list[int | None]],
) -> Iterator[tuple[tuple[str, int], int]]:
    """Yield ((column, row), microseconds) for each start and end, so that rounding keeps their
    order.

    Yield nothing if all times are whole microseconds.
    """
    both = [columns.get(name, ()) for name in ("invoke", "complete")]
    if all(time is None or time % 1000 == 0 for times in both for time in times):
        return
    ends = [
        (time, name == "complete", name, at)
        for name in ("invoke", "complete")
        for at, time in enumerate(columns.get(name, ()))
        if time is not None
    ]
    now = ended = -1
    for time, is_end, name, at in sorted(ends):
        now = max(now, time // 1000)
        if is_end:
            ended = now
        elif now == ended:
            now += 1
        yield (name, at), now


def convert_epoch_times_to_us(ops: Sequence[Operation]) -> None:
    """Convert Unix timestamps in milliseconds or nanoseconds to microseconds, in place."""
    least = min((op.invoke for op in ops), default=0)
    unit = detect_epoch_unit(least)
    if unit in ("ms", "ns"):
        for op in ops:
            for name in _TIMES:
                at = getattr(op, name)
                if at is not None:
                    setattr(op, name, at * NS[unit] // 1000)
