"""Whether a history fits into memory, told from its lines before it is read.

Decides: how much memory a line takes.
May not know: what the lines say.
"""

from __future__ import annotations

from pathlib import Path

from capray.errors import InputError
from capray.text_files import format_size, free_bytes

# Measured, read and checked, beside the text: lines that are written as ours, and all others.
BYTES_A_LINE, BYTES_A_FOREIGN_LINE = 700, 1000
IN_PARTS = "keys are judged one by one, so a part of them in each file says the same"


def require_enough_memory(text: str, path: str | Path, bytes_a_line: int = BYTES_A_LINE) -> None:
    """Raise InputError for a history that would take more memory than there is."""
    lines = text.count("\n")
    needed, free = lines * bytes_a_line, free_bytes()
    if needed > free:
        raise InputError(
            f"{path}: {lines:,} lines take some {format_size(needed)} of memory, and "
            f"{format_size(free)} are free; {IN_PARTS}"
        )
