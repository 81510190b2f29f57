"""Translate between result rows and the form in which format 1 stores and hashes them.

Eighteen metrics are stored under other names (`common/stored_names.py`). A row gets its current
names when it is read, and its stored names when it is written or hashed.

Earlier releases let a custom metric have a built-in metric's current name, such as
`timeout_fraction`. If a stored row has both, the custom one is read as `custom_timeout_fraction`.
"""

from collections.abc import Callable, Collection, Mapping
from functools import lru_cache
from typing import Any

from capray.common.plain_data import Row
from capray.common.stored_names import current_metric_name, stored_metric_name
from capray.measures.consistency.stale_by_write_order import ONLY_BY_ORDER
from capray.measures.measure import (
    CONDITION_COLUMNS,
    DEFINITION_BY_NAME,
    DEFINITIONS,
    WINDOW_COUNTS,
    parse_column,
)
from capray.measures.stored_doubts import STORED_DOUBTS

Names = tuple[str, ...]
CUSTOM = "custom_"
# These columns hold dictionaries of metrics. The second belongs to experiments/members.py.
_NESTED_COLUMNS = (STORED_DOUBTS, "beside_pause")
RETIRED_NOTE = ":new_cluster"  # Version 0.14.0 stored this note, which no policy gives today.
# The metrics by the starts of their stored columns. The two outages were once the metric `gap`.
_BY_STORED_START = {
    **{f"{stored_metric_name(it.measure)}_": it for it in DEFINITIONS},
    "gap_": DEFINITION_BY_NAME["write_outage"],
}


def is_reserved(column: str) -> bool:
    """Return whether a user's column may not have this name, because a metric is stored under it."""
    return current_column(column) != column


def from_stored(row: Mapping[str, Any]) -> Row:
    """Return a stored row with the current names of its metrics.

    Rows with the same columns share the strings of their names, which saves memory.

    >>> from_stored({"gap_write_us": 5, "newcomer_wait": 1})
    {'write_outage_us': 5, 'newcomer_wait': 1}
    """
    return _rename(row, _current_names)


def to_stored(row: Mapping[str, Any]) -> Row:
    """Return a row with the names under which its metrics are stored."""
    return _rename(row, _stored_names)


def _rename(row: Mapping[str, Any], names_of: Callable[[Names], Names]) -> Row:
    renamed = dict(zip(names_of(tuple(row)), row.values()))
    for column in _NESTED_COLUMNS:
        if isinstance(metrics := renamed.get(column), dict):
            renamed[column] = _rename(metrics, names_of)
    return renamed


@lru_cache(maxsize=4096)
def current_column(stored: str) -> str:
    """Return the current name of a stored column. Only built-in columns have another name."""
    current = current_metric_name(stored)
    return current if current != stored and parse_column(current) else stored


@lru_cache(maxsize=4096)
def _stored_column(column: str) -> str:
    return stored_metric_name(column) if parse_column(column) else column


@lru_cache(maxsize=256)
def _current_names(names: Names) -> Names:
    taken = {current_column(name) for name in names if current_column(name) != name}
    return tuple(CUSTOM + name if name in taken else current_column(name) for name in names)


@lru_cache(maxsize=256)
def _stored_names(names: Names) -> Names:
    custom = {CUSTOM + name: name for name in names if _stored_column(name) != name}
    return tuple(custom.get(name) or _stored_column(name) for name in names)


@lru_cache(maxsize=4096)
def _is_added_later(stored: str) -> bool:
    """Return whether format 1 takes the column with this stored name for newer than its first release.

    Such columns are `CONDITION_COLUMNS`, `WINDOW_COUNTS`, the `beside_...` columns that studies
    add, and the columns of any metric with a `since` date, apart from those in `always`. The format
    goes by the start of a name, so the digests also omit a custom column with such a start.
    """
    if stored.startswith("beside_") or stored in (*CONDITION_COLUMNS, WINDOW_COUNTS):
        return True
    starts = [it for it in _BY_STORED_START if f"{stored}_".startswith(it)]
    metric = _BY_STORED_START.get(max(starts, key=len, default=""))
    return bool(metric and metric.since and current_column(stored) not in metric.always)


@lru_cache(maxsize=256)
def _hashed_names(names: Names) -> Names:
    return tuple(it for it in names if not it.startswith("wall_") and not _is_added_later(it))


def select_hashed_columns(stored: Mapping[str, Any]) -> Row:
    """Return the part of a stored row that a digest covers, which is what the first release had."""
    hashed = {name: stored[name] for name in _hashed_names(tuple(stored))}
    return hashed | to_stored(_unmeasured_by_first_release(stored))


def downgrade_row(there: Collection[str], row: Mapping[str, Any]) -> Row:
    """Return `row` as an older version of capray, whose rows have the columns `there`, gave it."""
    known = {it: row[it] for it in row if it in there or not _is_added_later(_stored_column(it))}
    return known if "stale_by" in there else known | _unmeasured_by_first_release(row)


def without_retired_note(row: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return a stored row without `RETIRED_NOTE`, so that the row can equal its rerun."""
    if RETIRED_NOTE not in (notes := row.get("condition_notes") or ""):
        return row
    kept = [note for note in notes.split() if not note.endswith(RETIRED_NOTE)]
    return {**row, "condition_notes": " ".join(kept) or None}


def _unmeasured_by_first_release(row: Mapping[str, Any]) -> Row:
    """Return the nulls that the first release had for stale reads that it could not order."""
    return dict.fromkeys(ONLY_BY_ORDER if row.get("stale_by") == "replacement" else ())
