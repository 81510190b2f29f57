"""Recognize files of transactions in layouts that capray cannot read, and say so.

Without this module, such a file would be rejected for a missing column, and the advice to map that
column would lead nowhere. If only the steps are missing, every transaction would be empty and the
history would satisfy every isolation level.
"""

import re
from collections.abc import Sequence

from capray.errors import InputError
from capray.record.record import Operation

_SAMPLE = 4_000  # The layout is judged by this many characters at the start of the file.
_ACCEPTED = (
    'Write one transaction per line, as in {"process": 1, "value": [["r", "x", 0], ["w", "y", '
    '1]], "invoke": 10, "complete": 20, "type": "ok"}. The manual\'s page histories.md lists the '
    "other layouts."
)
# A pattern for each layout, and the phrase that names the layout.
_LAYOUTS = (
    (
        re.compile(
            r"(?is)\A(?=.*?\b(reads|read[_ -]?set)\"?\s*[:,;\t{\[])"
            r"(?=.*?\b(writes|write[_ -]?set)\"?\s*[:,;\t{\[\n])"
        ),
        "read sets and write sets, which do not give the order of the steps",
    ),
    (
        re.compile(r"(?i)\b(select\s[^\n]*?\sfrom|update\s+\S+\s+set|insert\s+into)\s"),
        "SQL text, without columns for each statement's operation, key and value",
    ),
    (re.compile(r"(?i)\b[rw]_?\d*[(\[]\w+[^\n]*?[)\]]"), "a schedule such as r1(x) w2(x)"),
    (
        re.compile(r'\A\s*(\[|\{\s*"[^"]*"\s*:)\s*(\[\s*)+"(r|w|read|write|append)"\s*,'),
        "lists of steps that are not the values of operations",
    ),
    (
        re.compile(r'(?i)\[\s*\{[^{}]*:\s*"(r|w|read|write)"'),
        "steps whose fields are not named op, key and value",
    ),
)
# The errors which show that a file was not understood at all. Any other error is more precise than
# the name of a layout.
_NOT_UNDERSTOOD = re.compile(
    r"the field f is missing|the field process is missing(?!\. The row has ([^.]*, )?f[,.])"
    r"|is neither a JSON object nor a row|Expected `object`, got `array`"
)


def _refusal(file: str, layout: str) -> InputError:
    return InputError(
        f"{file}: capray cannot read this layout of transactions. The file has {layout}. "
        f"{_ACCEPTED}"
    )


def _layout_of(text: str) -> str:
    return next((name for pattern, name in _LAYOUTS if pattern.search(text[:_SAMPLE])), "")


def name_unreadable_layout(error: InputError, text: str, file: str) -> InputError:
    """Return an error that names the file's layout of transactions, or else `error`."""
    layout = _layout_of(text) if _NOT_UNDERSTOOD.search(str(error)) else ""
    return _refusal(file, layout) if layout else error


def require_transaction_steps(ops: Sequence[Operation], text: str, file: str) -> None:
    """Raise InputError if a history has committed transactions, but no steps were found in any."""
    transactions = [op for op in ops if op.f == "txn"]
    has_steps = any(op.value is not None or op.result is not None for op in transactions)
    if not has_steps and any(op.type == "ok" for op in transactions):
        raise _refusal(file, _layout_of(text) or "no steps in the field value")
