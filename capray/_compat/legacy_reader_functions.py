"""Functions of the readers of input files that only programs written for released versions call."""

from __future__ import annotations

from pathlib import Path

from capray.record.history_files import read_file
from capray.scenario.latency.sample_files import column_of, read_samples_lines


def process_names(path: str | Path) -> dict[int, str]:
    """Return the names of a history's named processes, by their numbers in `read_history`."""
    return read_file(path).names


def read_column(path: str, column: str, field: str) -> tuple[str, list[float]]:
    """Read a column of non-negative numbers from a file, and return its name and its values.

    Raises InputError if the file or a cell is invalid.
    """
    return column_of(read_samples_lines(path, field), path, column, field)
