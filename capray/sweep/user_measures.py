"""Measures of the user's own: functions of a record that give named numbers.

Decides: how such a function is named and found, what it may answer, how its mistakes are told.
May not know: how trials are run, what capray measures.

A function goes to other processes as a policy of the user's own does
(capray.engines.pickle_by_value).
"""

from __future__ import annotations

import math
import traceback
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache
from typing import Any

import numpy as np

from capray.engines.pickle_by_value import make_portable
from capray.errors import InputError, invalid_value
from capray.measures.measure import definition_of
from capray.real.stored_records import REAL_COLUMNS
from capray.record.record import Record
from capray.replica.user_modules import import_user_module, name_functions
from capray.scenario.scenario import Scenario

Row = dict[str, Any]
Function = Callable[[Record], Mapping[str, Any]]
GRID = "grid_"  # columns that begin so say where on a grid a trial stands
# what else a row has that is no measure
PLACES = frozenset(
    ("key", "label", "name", "policy", "shape", "nodes", "duration", "duration_us", "seed")
    + ("scenario", "record", "replay", "error")
)
FORM = "module:function, of a record, that gives named numbers"
_given: dict[str, Function] = {}  # those that were handed over, which may have no name of their own


class MeasureFailed(InputError):
    """What went wrong in a measure of the user's own, and where."""


class RowBuilder:
    """What makes a trial's row: the digest of its record, `row_of`, and the user's own measures, by
    name."""

    def __init__(
        self, row_of: Callable[[Scenario, Record], Row], own: Iterable[tuple[str, Function]]
    ) -> None:
        self.row_of = row_of
        self.own = list(own)

    def __call__(self, scenario: Scenario, record: Record) -> Row:
        row = self.row_of(scenario, record)
        if "record" not in row:
            row = {"record": record.digest(), **row}
        return {**row, **evaluate_user_measures(self.own, record, row)}

    def __reduce__(self) -> tuple[Any, ...]:
        own = [(name, make_portable(function)) for name, function in self.own]
        return RowBuilder, (make_portable(self.row_of), own)


def evaluate_user_measures(own: Iterable[tuple[str, Function]], record: Record, row: Row) -> Row:
    """What the user's own measures say of a record, beside what its row has."""
    found: Row = {}
    for name, function in own:
        found |= _numbers(name, function, record, {**row, **found})
    return found


def _numbers(name: str, function: Function, record: Record, row: Row) -> Row:
    """What a measure says of a record.  Raises MeasureFailed, naming file and line."""
    try:
        found = function(record)
    except Exception as error:
        said = f"{type(error).__name__}: {error}"
        raise MeasureFailed(f"measure {name!r}, {_where(function, error)}: {said}") from error
    if not isinstance(found, Mapping) or not all(isinstance(one, str) for one in found):
        raise MeasureFailed(f"measure {name!r} gave {found!r}, and not named numbers")
    if taken := sorted(found.keys() & row.keys()):
        raise MeasureFailed(f"measure {name!r} gave {taken[0]!r}, which is another column's name")
    return {one: _number(f"measure {name!r}, {one}", value) for one, value in found.items()}


def _number(what: str, value: Any) -> int | float | None:
    """A number as results hold it; null for one that is none (nan)."""
    plain = value.item() if isinstance(value, np.generic) else value
    if not isinstance(plain, int | float | None) or plain in (math.inf, -math.inf):
        raise MeasureFailed(f"{what}: {value!r} is no number")
    return None if plain is None or math.isnan(plain) else plain


def _where(function: Function, error: Exception) -> str:
    """The line at which a function's own file failed."""
    frames = traceback.extract_tb(error.__traceback__)[1:]
    code = getattr(function, "__code__", None)
    own = [frame for frame in frames if code is None or frame.filename == code.co_filename]
    frame = (own or frames)[-1]
    return f"{frame.filename}, line {frame.lineno}"


@cache
def is_user_measure(column: str) -> bool:
    """Whether a column of a sweep's table is a measure of the user's own: neither capray's, nor one
    that says where a trial stands."""
    return (
        column not in (*PLACES, *REAL_COLUMNS)
        and not column.startswith(("wall_", GRID))
        and not definition_of(column)
    )


def register_user_measures(functions: Iterable[Function | str]) -> tuple[str, ...]:
    """Return the names under which a sweep can load these functions. A string is already a name."""
    return tuple(name_functions("measure", functions, _given))


def load_user_measure(name: str) -> Function:
    """A measure by its name.  Raises InputError where there is none."""
    if name in _given:
        return _given[name]
    module, colon, function = name.partition(":")
    if not colon or not module:
        raise invalid_value("measure", name, FORM)
    found: Any = import_user_module("measure", name, module)
    for part in function.split("."):
        found = getattr(found, part, None)
    if not callable(found):
        raise invalid_value(
            "measure", name, f"{FORM} (there is no function {function!r} in {module})"
        )
    return found  # type: ignore[no-any-return]


def load_user_measures(names: Iterable[str]) -> list[tuple[str, Function]]:
    """Measures with their names.  Raises InputError for one that there is not."""
    return [(name, load_user_measure(name)) for name in names]


def add_user_measures(
    row_of: Callable[[Scenario, Record], Row], names: Sequence[str]
) -> Callable[[Scenario, Record], Row]:
    """What makes a trial's row with these measures; `row_of` itself where there are none."""
    return RowBuilder(row_of, load_user_measures(names)) if names else row_of
