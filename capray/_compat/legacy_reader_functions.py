"""Functions of the readers of input files that only programs written for released versions call."""

from __future__ import annotations

from pathlib import Path

from capray.record.history_files import read_file
from capray.scenario.latency.sample_files import column_of, read_samples_lines


def process_names(path: str | Path) -> dict[int, str]:
    """The names of a file's processes by the numbers that `read_history` gives them; of those that
    have one."""
    return read_file(path).names


def read_column(path: str, column: str, field: str) -> tuple[str, list[float]]:
    """One column of numbers, 0 or more, with its name. Raises InputError naming file and line."""
    return column_of(read_samples_lines(path, field), path, column, field)
