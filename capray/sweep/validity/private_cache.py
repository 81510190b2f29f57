"""Cache which rows of a results directory are known to be valid, so that they need no rerun.

A row is valid for one version of capray and one state of the user's files. The cache is private to
the user, and lies outside the results directory.

The cache has one such file for each results directory. The first line is an `Origin`, which identifies
capray's version and the user's inputs. Each further line is a hash of that origin and one valid
row, so a damaged line cannot make a row look valid. A second file has the digest by which
`reports/drawn_pages.py` recognizes pages that need not be rendered again. A third exists
only while a sweep replays its trials for a changed metric, and has the new rows.

The origin has the digests of private files, so only the owner may read the cache. Errors are
ignored, because a sweep without the cache only has to verify more trials.
"""

import hashlib
import json
import os
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

FOLDER_VARIABLE = "CAPRAY_TRIAL_CACHE"
PAGES_SUFFIX = ".pages"
RERUNS_SUFFIX = ".reruns"
UNUSABLE = (OSError, RuntimeError, ValueError, msgspec.DecodeError)  # A user may even lack a home.


class Origin(msgspec.Struct, frozen=True, omit_defaults=True):
    """The code and inputs that gave some rows.

    Attributes:
        capray: The version and digest of capray's own code.
        inputs: The digests of the user's files by name, or None if they are not all known.
        spec: The fields of the specification that decide a row, but do not show in it.
        version: The version of capray alone, or "" if an earlier release wrote the cache.
        revisions: The revisions of the models and the metrics, or () in such a cache.
    """

    capray: str
    inputs: dict[str, str] | None
    spec: str
    version: str = ""
    revisions: tuple[int, ...] = ()

    def hash_row(self, row: Mapping[str, Any]) -> bytes:
        """Return the hash of this origin and `row`, with which the cache marks the row as valid."""
        content = msgspec.json.encode(self) + json.dumps(dict(row), sort_keys=True).encode()
        return hashlib.blake2b(content, digest_size=16).hexdigest().encode()


def read_valid_rows(directory: Path) -> tuple[Origin | None, set[bytes]]:
    """Read the cache of a results directory, and return its `Origin` and the hashes of valid rows.

    The result is `(None, set())` if the cache is missing or unreadable.
    """
    try:
        first, *hashes = _find_file(directory).read_bytes().splitlines()
        return msgspec.json.decode(first, type=Origin), set(hashes)
    except UNUSABLE:
        return None, set()


def write_valid_rows(directory: Path, origin: Origin, hashes: Iterable[bytes]) -> None:
    """Overwrite the cache of a results directory with `origin` and the `hashes` of its valid rows.

    The caller must hold the directory's lock.
    """
    _write_lines(directory, "wb", [msgspec.json.encode(origin), *hashes])


def add_valid_row(directory: Path, row_hash: bytes) -> None:
    """Append a valid row's hash to the cache at once, so that it survives a killed sweep."""
    _write_lines(directory, "ab", [row_hash])


def read_pages_digest(directory: Path) -> bytes:
    """Return the digest that `write_pages_digest` cached last, which is empty if there is none."""
    try:
        return _find_file(directory).with_suffix(PAGES_SUFFIX).read_bytes().strip()
    except UNUSABLE:
        return b""


def write_pages_digest(directory: Path, digest: bytes) -> None:
    """Cache the digest of a results directory's pages and of everything that they depend on."""
    _write_lines(directory, "wb", [digest], PAGES_SUFFIX)


def read_rerun_rows(directory: Path) -> Iterator[tuple[bytes, dict[str, Any]]]:
    """Yield each pair that `add_rerun_row` has cached, and skip a line that a kill has cut off."""
    with suppress(*UNUSABLE), _find_file(directory).with_suffix(RERUNS_SUFFIX).open("rb") as file:
        for line in file:
            stored_hash, _, row = line.partition(b" ")
            with suppress(ValueError):
                yield stored_hash, json.loads(row)


def add_rerun_row(directory: Path, stored_hash: bytes, row: Mapping[str, Any]) -> None:
    """Cache the new `row` of a trial at once, with the hash of the stored row that it will replace."""
    _write_lines(directory, "ab", [stored_hash + b" " + json.dumps(row).encode()], RERUNS_SUFFIX)


def delete_rerun_rows(directory: Path) -> None:
    """Delete the rows that `add_rerun_row` has cached."""
    with suppress(*UNUSABLE):
        _find_file(directory).with_suffix(RERUNS_SUFFIX).unlink()


def _write_lines(directory: Path, mode: str, lines: list[bytes], suffix: str = "") -> None:
    with suppress(*UNUSABLE):
        path = _find_file(directory).with_suffix(suffix)
        path.parent.mkdir(0o700, parents=True, exist_ok=True)
        if mode == "wb":
            path.unlink(missing_ok=True)  # The old file may have wider permissions.
        with open(path, mode, opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
            file.writelines(line + b"\n" for line in lines)


def _find_file(directory: Path) -> Path:
    name = hashlib.blake2b(os.fsencode(directory.resolve()), digest_size=16).hexdigest()
    if folder := os.environ.get(FOLDER_VARIABLE):
        return Path(folder, name)
    # Windows ignores the modes of files, but keeps LOCALAPPDATA private.
    caches = Path(
        os.environ.get("LOCALAPPDATA" if sys.platform == "win32" else "XDG_CACHE_HOME", "")
    )
    return (caches if caches.is_absolute() else Path.home() / ".cache") / "capray" / "trials" / name
