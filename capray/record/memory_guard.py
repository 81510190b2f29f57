"""Estimate from a history's text whether it fits into memory, before the text is parsed."""

import re
from pathlib import Path

from capray.common.text_files import format_size
from capray.common.this_machine import free_bytes
from capray.errors import InputError

# Measured peak memory of reading and checking, in addition to the text: for a line in capray's own
# format, for a line in any other format, and for each read or write inside a transaction.
BYTES_A_LINE, BYTES_A_FOREIGN_LINE, BYTES_A_STEP = 700, 1000, 800
IN_PARTS = (
    "check a shorter recording, or use a machine with more memory. Splitting the file by key "
    "preserves only linearizability of single-key operations. Do not split transactions by key, "
    "because anomalies such as write skew span several keys."
)
# A step as Jepsen, dbcop (JSON and text) or an object with a one-letter operation writes it.
_STEP = re.compile(r'\[ ?(?::|"{1,2})(?:r|w|append|read|write)\b|"variable"|: ?"[rw]"|:=\d|==[\d?]')
_SAMPLE_CHARACTERS = 1 << 20


def require_enough_memory(text: str, path: str | Path, bytes_a_line: int = BYTES_A_LINE) -> None:
    """Raise InputError if checking the history would take more memory than is free."""
    lines, sample = text.count("\n"), text[:_SAMPLE_CHARACTERS]
    steps = len(_STEP.findall(sample)) * len(text) // max(1, len(sample))
    needed, free = lines * bytes_a_line + steps * BYTES_A_STEP, free_bytes()
    if needed > free:
        with_steps = f" with about {steps:,} reads and writes in transactions" if steps else ""
        raise InputError(
            f"{path}: {lines:,} lines{with_steps} need about {format_size(needed)} of memory, but "
            f"only {format_size(free)} are free; {IN_PARTS}"
        )
