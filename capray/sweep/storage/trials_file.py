"""Open trials.jsonl, or trials.jsonl.gz if somebody has compressed the file with gzip.

Every function takes the path of the plain file, which is the one that counts if both exist. Byte
offsets refer to the plain text, so they stay valid when a resumed sweep decompresses the file.

No file system replaces the trials and their manifest in one step. New results therefore take over
from old ones when their folder is renamed to `.replacement/`, and readers use that folder for as long
as it exists. The writer removes it once it has copied all files to their usual places.
"""

import gzip
import os
import zlib
from contextlib import suppress
from functools import lru_cache
from io import BytesIO
from pathlib import Path
from typing import BinaryIO

from capray.common.atomic_write import (
    replace_generated_file,
)
from capray.errors import describe_error, invalid_value

BUFFER_BYTES = 32_768  # A usual line fits, so that reading it takes one system call.
# Readers jump between rows, which gzip cannot do, so the decompressed text stays in memory.
MOST_DECOMPRESSED_MB = 500
REPLACEMENT = ".replacement"


def current_file(path: Path) -> Path:
    """Return `path`, or the same file of the new results while those are replacing the old ones."""
    folder = path.with_name(REPLACEMENT)
    return folder / path.name if os.path.isdir(folder) else path


def stored_file(path: Path) -> Path:
    """Return the file that holds the trials: `path`, or `path` plus ".gz" if only that exists."""
    path = current_file(path)
    compressed = path.with_name(f"{path.name}.gz")
    return compressed if not path.exists() and compressed.exists() else path


def open_trials(path: Path) -> BinaryIO:
    """Open the trials as plain text. Raises InputError if a compressed file is damaged or too large."""
    stored = stored_file(path)
    if stored.name == path.name:
        return stored.open("rb", BUFFER_BYTES)
    return BytesIO(_decompress(stored, file_version(stored)))


def file_version(path: Path) -> tuple[int, ...]:
    """Return numbers that change whenever the file is written or replaced."""
    status = path.stat()
    return status.st_ino, status.st_ctime_ns, status.st_size


def decompress_for_writing(path: Path) -> None:
    """Replace a compressed file by a plain one, to which a sweep can append."""
    if (stored := stored_file(path)) != path:
        replace_generated_file(path, open_trials(path).read())
        stored.unlink()


@lru_cache(maxsize=2)  # A comparison reads two results.
def _decompress(path: Path, version: tuple[int, ...]) -> bytes:
    """Return the decompressed content of a gzip file, and cache the result.

    A truncated file gives the text up to the cut, like a truncated plain file. `Results` then says
    how many trials are missing, and a resumed sweep restores them.

    `version` is any value that changes when the file does. Its only purpose is to invalidate the
    cache.
    """
    text = BytesIO()
    try:
        with gzip.open(path) as file, suppress(EOFError):
            while text.write(file.read1(1_000_000)):  # `read` would drop the piece before the cut.
                if text.tell() > MOST_DECOMPRESSED_MB * 1_000_000:
                    accepts = (
                        f"at most {MOST_DECOMPRESSED_MB} MB of text, so run gunzip on this file"
                    )
                    raise invalid_value("file", str(path), accepts)
    except (OSError, zlib.error) as error:
        raise invalid_value(
            "file", str(path), f"an undamaged gzip file ({describe_error(error)}), so copy it again"
        ) from None
    return text.getvalue()
