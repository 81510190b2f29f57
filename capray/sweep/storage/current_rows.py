"""Read the rows of trials.jsonl as rows of today, whichever release stored them."""

from collections.abc import Iterator, Sequence
from pathlib import Path

from capray.common.plain_data import Row
from capray.sweep.storage.migration.missing_bounds import add_missing_bounds
from capray.sweep.storage.migration.rows import upgrade_rows
from capray.sweep.storage.trial_lines import read_stored_rows


def read_rows_at_offsets(
    path: Path, offsets: list[int], keys: Sequence[str] = (), share_floats: bool = False
) -> Iterator[Row]:
    """Yield the result rows that begin at the byte `offsets` of a JSON Lines file.

    `read_stored_rows` describes the arguments.
    """
    stored = read_stored_rows(path, offsets, keys, share_floats)
    return add_missing_bounds(path, upgrade_rows(path, stored))
