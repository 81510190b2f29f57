"""Check that the rows in trials.jsonl are those whose digest the manifest has.

An edit, a merge in git or an interrupted copy can make the two files disagree.
"""

import json
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import NamedTuple

from capray.sweep.storage.migration.rows import select_hashed_columns, stored_format
from capray.sweep.storage.rows import digest, hash_in_order
from capray.sweep.storage.trial_lines import index_row_offsets_by_key, read_stored_rows
from capray.sweep.storage.trials_file import current_file, file_version, stored_file


class Promise(NamedTuple):
    """What a manifest says about its rows, which is nothing until the sweep has finished."""

    digest: str = ""
    trials: int = 0


def read_promise(directory: Path) -> Promise:
    """Return the digest and the number of trials that a directory's manifest has."""
    # This avoids the migration in `read_manifest`, which also reports these errors.
    with suppress(OSError, ValueError, TypeError, KeyError):
        stored = json.loads(current_file(directory / "manifest.json").read_bytes())
        if stored["digest"]:
            return Promise(stored["digest"], int(stored["trials"]))
    return Promise()


def describe_digest_mismatch(directory: Path) -> str:
    """Say that the rows of finished results do not match their digest, or return "" if they do."""
    path, promised = directory / "trials.jsonl", read_promise(directory)
    if not promised.digest or digest_of_file(path) == promised.digest:
        return ""
    if read_promise(directory) != promised:  # A sweep has resumed in the meantime.
        return ""
    return (
        f"the rows in {stored_file(path)} do not match the digest in manifest.json, so one of the "
        "two files was edited or merged after the results were written"
    )


def digest_of_file(path: Path) -> str:
    """Return the digest of the rows in trials.jsonl, by the rules of the directory's format.

    The digest is computed only once for each state of the file.
    """
    file = stored_file(path)
    if not file.exists():
        return digest(())
    return _digest_of_version(path, (stored_format(path), *file_version(file)))


@lru_cache(maxsize=8)
def _digest_of_version(path: Path, version: tuple[object, ...]) -> str:
    index = index_row_offsets_by_key(path)
    stored = read_stored_rows(path, [index[key] for key in sorted(index)], sorted(index))
    return hash_in_order(select_hashed_columns(path, stored))
