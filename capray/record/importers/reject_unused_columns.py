"""Reject an imported history if a column that would be ignored might change the verdict.

Such a column is a second outcome that reports a failure, a second result, a clock that orders the
operations differently, or the likely key of a history without keys. The user must then map the
column or ignore it explicitly with `--columns`.
"""

import warnings
from collections.abc import Collection, Mapping, Sequence
from difflib import get_close_matches
from typing import Any

import numpy as np
import numpy.typing as npt
from msgspec import UNSET

from capray.common.text_files import bare_column_name, unit_in
from capray.errors import InputError, InputWarning
from capray.record.importers.field_aliases import (
    ANSWERS,
    CLOCKS,
    ERRORS,
    LOG_LEVELS,
    OUTCOME_COLUMNS,
)
from capray.record.importers.history_columns import ColumnTable
from capray.record.importers.key_column import find_second_key_row
from capray.record.importers.outcome_aliases import (
    outcome_of_error,
    parse_outcome,
    translate_outcome_codes,
)
from capray.record.importers.timestamps import parse_times_ns

# Columns that are ignored without a note, such as row numbers and Jepsen's bookkeeping.
IDLE = frozenset(("index", "", "id", "metadata", "opindex", "n", "no", "row", "line", "seq"))
# Further fields that Jepsen's Kafka workload adds to polls and assignments.
_OF_POLLS = ("poll-ms", "seek-to-beginning?", "rebalance-log", "unseen")
Cells = Sequence[Any]
Times = npt.NDArray[np.float64]


def check_unused_columns(
    table: ColumnTable,
    ours: Mapping[str, str],
    others: Sequence[str],
    file: str,
    column_mapping: Mapping[str, str] = {},
) -> list[str]:
    """Return the unused columns (`others`) that deserve a note.

    Raise InputError if an unused column might change the verdict. `ours` maps the used columns to
    capray's fields, and `column_mapping` does the same for the columns that `--columns` names.
    """
    fields = {field: name for name, field in ours.items()}
    for name in others:
        word, cells = bare_column_name(name), table.cells(name)
        if all(cell is None for cell in cells):
            continue
        field, at = _find_relevance(word, name, cells, table, fields)
        is_settled = field in column_mapping.values()
        if field and not (is_settled and field in ("invoke", "time")):  # The user chose the clock.
            so_far = "".join(f"{theirs}={column}," for column, theirs in column_mapping.items())
            takes = "" if is_settled else f"--columns {so_far}{field}={name} to use the field, or "
            raise InputError(
                f"{file}:{table.lines[at]}: the field {name} (here {cells[at]!r}) is not "
                f"used, but it might change the verdict. Add {takes}--columns "
                f"{so_far}other={name} to ignore it."
            )
    known = {*IDLE, "exception"}
    return [
        name for name in others if name not in _OF_POLLS and bare_column_name(name) not in known
    ]


def _find_relevance(
    word: str, name: str, cells: Cells, table: ColumnTable, fields: Mapping[str, str]
) -> tuple[str, int]:
    """Return the field that an unused column may hold, and the first row where that would matter.

    Return ("", -1) if the column can safely be ignored.
    """
    whole = {"invoke", "complete"} <= fields.keys() and "result" not in fields
    if whole and get_close_matches(word, ["result"], 1, 0.8):  # a misspelling
        return "result", next(i for i, cell in enumerate(cells) if cell is not None)
    at = -1
    if word in LOG_LEVELS:
        return "", -1
    if word in ERRORS or word in OUTCOME_COLUMNS or _are_outcomes(cells):
        field = "error" if word in ERRORS else "type"
        at = _first_failure(field, name, cells, table, fields)
    elif word in ANSWERS and "result" in fields:
        field, at = "result", _first_different_result(cells, table, fields, ("result", "value"))
    elif word in CLOCKS or unit_in(name):
        field = "invoke" if "invoke" in fields else "time"
        at = _first_in_another_order(name, cells, table, fields)
    elif "key" not in fields:
        field, at = "key", find_second_key_row(word, cells, table, fields)
    return (field, at) if at >= 0 else ("", -1)


def _are_outcomes(cells: Cells) -> bool:
    """Return whether a column holds only outcome words, and not just the log levels INFO and
    ERROR.
    """
    words = {cell for cell in cells if cell.__class__ is str}
    return (
        bool(words)
        and not ("info" in (small := set(map(str.lower, words))) and small <= {"info", "error"})
        and all(cell is None or cell.__class__ is str for cell in cells)
        and all(parse_outcome(word) in ("ok", "fail", "info") for word in words)
    )


def _first_failure(
    field: str, name: str, cells: Cells, table: ColumnTable, fields: Mapping[str, str]
) -> int:
    """Return the first row in which only this unused column reports a failure, or -1.

    An unused error column always gives -1 if the outcomes come from a column named `type`.
    """
    if field == "error":
        if fields.get("type") == "type":  # An explicit type overrides any error.
            return -1
        fails = [bool(outcome_of_error(cell)) for cell in cells]
    else:
        fails = [
            cell is not None and parse_outcome(cell) != "ok"
            for cell in translate_outcome_codes(name, cells)
        ]
    if "type" in fields:
        known = translate_outcome_codes(fields["type"], table.cells(fields["type"]))
        fails = [fail and parse_outcome(used_cell) == "ok" for fail, used_cell in zip(fails, known)]
    elif "error" in fields:
        known = table.cells(fields["error"])
        fails = [fail and not outcome_of_error(used_cell) for fail, used_cell in zip(fails, known)]
    return fails.index(True) if True in fails else -1


def _first_different_result(
    cells: Cells, table: ColumnTable, fields: Mapping[str, str], known: Collection[str]
) -> int:
    """Return the first row in which a second result column differs from the used columns, or -1."""
    taken = [table.given(fields[field]) for field in known if field in fields]
    for at, cell in enumerate(cells):
        if cell is not None and all(
            column[at] in (None, UNSET) or column[at] != cell for column in taken
        ):
            return at
    return -1


def _first_in_another_order(
    name: str, cells: Cells, table: ColumnTable, fields: Mapping[str, str]
) -> int:
    """Return the first row that an unused clock orders differently from the used clocks, or -1.

    The result is -1 if the column is constant or agrees with any one used clock. If no clock is in
    use, return the first row with a time. A column with a much smaller range than the clocks holds
    durations and gives -1, unless the column is named like a clock.
    """
    times = _as_times(cells, name)
    if times is None or _spread(times) == 0:
        return -1
    clocks = [fields[field] for field in ("invoke", "complete", "time") if field in fields]
    known = [
        used_times
        for clock in clocks
        if (used_times := _as_times(table.cells(clock), clock)) is not None
    ]
    if not known:
        return int(np.flatnonzero(~np.isnan(times))[0])
    if bare_column_name(name) not in CLOCKS and 2 * _spread(times) < max(map(_spread, known)):
        return -1
    firsts = [_first_decrease(times, used_times) for used_times in known]
    return -1 if -1 in firsts else firsts[0]


def _first_decrease(times: Times, known: Times) -> int:
    """Return the first row at which `times` decreases when the rows are sorted by `known`, or
    -1.
    """
    both = np.flatnonzero(~np.isnan(times) & ~np.isnan(known))
    order = both[np.lexsort((times[both], known[both]))]
    back = np.flatnonzero(np.diff(times[order]) < 0)
    return int(order[back[0] + 1]) if len(back) else -1


def _spread(times: Times) -> float:
    return float(np.nanmax(times) - np.nanmin(times)) if not np.isnan(times).all() else 0.0


def _as_times(cells: Cells, name: str) -> Times | None:
    """Parse a column as times with NaN for empty cells, or return None if it does not hold
    times.
    """
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", InputWarning)  # The column is only being probed.
        try:
            return np.array(parse_times_ns(cells, name, "us"), np.float64)
        except ValueError:
            return None
