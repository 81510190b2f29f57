"""Map the columns of an imported history to capray's fields, such as process, f, key and value.

Names are compared without case, punctuation and units, so `Start time (ms)` is `starttime`. If a
name is ambiguous, the cells decide: `type` may hold `write` or `ok`. Unused columns are listed in a
note, except for bookkeeping such as row numbers. `reject_unused_columns.py` rejects the history if
an unused column might change the verdict.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from capray.common.text_files import bare_column_name, unit_in
from capray.errors import InputError, invalid_value, warn_input
from capray.record.importers.field_aliases import (
    ENDS,
    EXTRAS,
    FIELDS,
    MAPPABLE_FIELDS,
    NEW,
    OLD,
    OPERATIONS,
    OTHER,
    OUTCOME_COLUMNS,
    OWN,
    TIMES,
    USUAL,
)
from capray.record.importers.fill_transaction_columns import holds_transactions
from capray.record.importers.history_columns import ColumnTable
from capray.record.importers.operation_aliases import (
    OUR_WORDS,
    canonical_operation_name,
    transaction_control,
)
from capray.record.importers.outcome_aliases import (
    COMMIT_FLAGS,
    parse_outcome,
    translate_outcome_codes,
)
from capray.record.importers.reject_unused_columns import check_unused_columns

_ASKS = frozenset(USUAL["f"])
_ID_COLUMNS = frozenset(("transaction", *USUAL["transaction"]))
_STEP_COLUMNS = ("txn", "transaction", "steps", "ops", "operations", "statements", "events")


def parse_columns(text: str | None) -> dict[str, str]:
    """Parse the option `--columns`, such as `process=client,f=op`, or raise InputError."""
    columns: dict[str, str] = {}
    for pair in text.split(",") if text else ():
        ours, equals, theirs = map(str.strip, pair.partition("="))
        if not equals or ours not in {*MAPPABLE_FIELDS, *OWN, *OUR_WORDS} or not theirs:
            accepts = (
                f"FIELD=COLUMN,... with the fields {', '.join(MAPPABLE_FIELDS)}, or pairs such as "
                "read=NAME that rename an operation"
            )
            raise invalid_value("columns", pair, accepts)
        several = ours == OTHER and OTHER in columns
        columns[ours] = f"{columns[OTHER]}|{theirs}" if several else theirs
    return columns


def normalize_columns(
    table: ColumnTable, columns: Mapping[str, str], file: str
) -> tuple[ColumnTable, dict[str, str]]:
    """Rename a table's columns to capray's fields. `columns` holds the user's explicit mappings.

    Return the table, and the file's name for each field that was renamed. Print a note about
    ignored columns, and raise InputError if one of them might change the verdict.
    """
    file_columns = table.columns
    if "valid?" in file_columns:
        raise InputError(
            f"{file}: this file is not a history, but Jepsen's results. The history is the "
            "file history.edn in the same directory."
        )
    if (
        not columns
        and OWN.issuperset(file_columns)
        and "f" in file_columns
        and not {"invoke", "time"} <= {*file_columns}
    ):
        return table, {}
    words = {theirs: word for word, theirs in columns.items() if word in OUR_WORDS}
    fields = {field: name for field, name in columns.items() if field not in OUR_WORDS}
    explicit = _explicit_mappings(fields, list(file_columns), file)
    mapped = {name: field for name, field in explicit.items() if field != OTHER}
    mapped |= _usual_names(table, explicit)
    others = [name for name in file_columns if name not in {**mapped, **explicit}]
    table, pair = _merge_cas_columns(table, mapped, others)
    others = [name for name in others if name not in pair]
    if ignored := check_unused_columns(table, mapped, others, file, explicit):
        advice = (
            ""
            if "key" in mapped.values()
            else " If one of them is the key, add --columns key=NAME."
        )
        warn_input(f"These fields are ignored: {', '.join(ignored)}.{advice}")
    called = {field: name for name, field in mapped.items() if name != field}
    left_out = {name for name in others if name in called} | {*explicit} - {*mapped}
    table = table.renamed({name: field for field, name in called.items()}, left_out)
    changed = {}
    if "type" in called:
        changed["type"] = list(translate_outcome_codes(called["type"], table.cells("type")))
    if words:
        changed["f"] = [words.get(str(f).lstrip(":"), f) for f in table.cells("f")]
    if "invoke" in fields and fields["invoke"] == fields.get("complete"):  # instantaneous
        changed["invoke"], called["invoke"] = table.cells("complete"), fields["invoke"]
    return ColumnTable(table.lines, {**table.columns, **changed}), called


def _merge_cas_columns(
    table: ColumnTable, ours: dict[str, str], others: Sequence[str]
) -> tuple[ColumnTable, tuple[str, ...]]:
    """Merge separate old and new columns of compare-and-sets into values of the form `[old, new]`.

    Return the new table and the names of the merged columns. The value column is added to `ours`.
    """
    fields = {field: name for name, field in ours.items()}
    old, new = (
        next((name for word in words for name in others if bare_column_name(name) == word), "")
        for words in (OLD, NEW)
    )
    if not old or "f" not in fields:
        return table, ()
    functions = [str(f).lstrip(":") for f in table.cells(fields["f"])]
    swaps = {f for f in set(functions) if canonical_operation_name(f) == "cas"}
    if not swaps:
        return table, ()
    name, values = fields.get("value", "value"), []
    for f, value, before, after in zip(functions, *map(table.cells, (name, old, new))):
        value = after if value is None else value
        values.append([before, value] if f in swaps and not isinstance(value, list) else value)
    ours[name] = "value"
    return ColumnTable(table.lines, {**table.columns, name: values}), (old, new)


def _explicit_mappings(
    columns: Mapping[str, str], file_columns: Sequence[str], file: str
) -> dict[str, str]:
    """Map each column that `--columns` names to its field. Raise InputError if a column is
    missing.
    """
    mappings = {}
    for field, names in columns.items():
        for name in names.split("|") if field == OTHER else (names,):
            if name not in file_columns:
                accepts = "a column of " + file + ": " + ", ".join(file_columns)
                raise invalid_value(f"columns: {field}", name, accepts)
            mappings[name] = field
    return mappings


def _usual_names(table: ColumnTable, explicit: Mapping[str, str]) -> dict[str, str]:
    """Map the columns that `--columns` did not name to capray's fields, using the known aliases."""
    free: dict[str, str] = {}
    for name in table.columns:
        if name not in explicit:
            free.setdefault(_lookup_alias(name, table), name)
    mapped, taken = dict[str, str](), set(explicit.values())
    for field in (*USUAL, *EXTRAS, "at", "final?"):
        options = [alias for alias in (field, *USUAL.get(field, ())) if alias in free]
        if options and field not in taken and not (field == "time" and "invoke" in taken):
            mapped[free.pop(options[0])] = field
            taken.add(field)
    return mapped


def _lookup_alias(name: str, table: ColumnTable) -> str:
    """Return the alias under which to look a column up. The cells decide if its name is
    ambiguous.
    """
    word = name if name in OWN else bare_column_name(name)
    if unit_in(name) and word not in TIMES:
        return name  # `server_ms` is a time, not a server.
    if word in OUTCOME_COLUMNS - COMMIT_FLAGS.keys() and _holds_operations(table.cells(name)):
        return OPERATIONS
    if word in _STEP_COLUMNS and holds_transactions(table, name):
        return "value"
    if word in _ID_COLUMNS and not {int, float, str} & set(map(type, table.cells(name))):
        return f"{name} (no id)"  # Jepsen's `:txn? true`
    if word in _ASKS and _holds_events(table.cells(name)):
        return "event"  # `action`: call or return
    if word in ENDS and set(map(type, table.cells(name))) <= {bool, type(None)}:
        return "success"  # `done` holds booleans.
    return word


def _holds_operations(cells: Iterable[Any]) -> bool:
    """Return whether a column that is named like an outcome holds the names of operations
    instead.
    """
    words = {cell for cell in cells if cell.__class__ is str}
    words = {word for word in words if not transaction_control(word)}
    return bool(words) and not any(map(parse_outcome, words))


def _holds_events(cells: Sequence[Any]) -> bool:
    """Return whether a column that is named like an operation marks invocations and completions."""
    if not cells or not parse_outcome(cells[0]):
        return False
    kinds = set(map(parse_outcome, set(map(str, cells))))
    return "invoke" in kinds and "" not in kinds


def normalize_nested_fields(cells: Mapping[str, Any]) -> dict[str, Any]:
    """Rename the keys of a nested map in a row to the fields f, key, value and result."""
    usual = {alias: field for field in FIELDS[1:5] for alias in (field, *USUAL[field])}
    usual |= dict.fromkeys(("type", "kind", "optype"), "f")
    return {
        usual.get(bare_column_name(name.lstrip(":")), name): cell for name, cell in cells.items()
    }


def require_fields(row: Mapping[str, Any], names: Iterable[str], place: str) -> None:
    """Raise InputError if one of the fields `names` is missing or empty in a history's row."""
    for name in names:
        if name in row and row[name] is None:
            raise InputError(f"{place}: not an operation: the field {name} is empty")
        if name not in row:
            raise InputError(
                f"{place}: not an operation: the field {name} is missing. The row has "
                f"{', '.join(filter(None, row)) or 'no fields'}. If the field has another "
                f"name, add --columns {name}=NAME."
            )
