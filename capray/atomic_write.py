"""The one way to write a file: whole, or not at all.

The text goes into a file beside it, which then takes its name. So a full disk, a kill or a
power cut leaves what was there, and a reader never sees a part.
"""

from __future__ import annotations

import errno
import os
import shutil
from contextlib import suppress
from pathlib import Path

from capray.errors import InputError, invalid_value

DISK_FAILED = {errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO}  # no fault of the file's name


def replace_file(path: str | Path, text: str | bytes) -> None:
    """Write text (as UTF-8) or bytes. Raises an OSError that names `path`."""
    data = text.encode() if isinstance(text, str) else text
    try:
        if _is_a_stream(Path(path)):
            Path(path).write_bytes(data)
        else:
            _replace(Path(os.path.realpath(path)), data)  # a link stays one
    except OSError as error:
        raise OSError(error.errno, error.strerror, str(path)) from None


def write_file(field: str, path: str | Path, text: str | bytes) -> None:
    """Write a file that a user named by `field`. Raises InputError."""
    try:
        replace_file(path, text)
    except OSError as error:
        raise make_write_error(field, error) from None


def make_write_error(field: str, error: OSError) -> InputError:
    """The complaint for what `replace_file` raised."""
    name, why = str(error.filename), error.strerror
    if error.errno in DISK_FAILED:
        return InputError(f"{field}: {name!r} cannot be written ({why}); what was there is kept")
    return invalid_value(field, name, f"a file that can be written ({why})")


def _is_a_stream(path: Path) -> bool:
    """A pipe, a device or an open descriptor: nothing can take its place."""
    is_descriptor = os.path.abspath(path).startswith(("/dev/std", "/dev/fd/", "/proc/"))
    return is_descriptor or (path.exists() and not path.is_file())


def _replace(path: Path, data: bytes) -> None:
    is_there = path.exists()
    if is_there:
        os.close(os.open(path, os.O_WRONLY))  # a file that may not be written is not replaced
    beside = path.with_name(f"{path.name[-60:]}.part")  # a name has 255 bytes at most
    try:
        with beside.open("wb") as file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())
        if is_there:
            with suppress(OSError):  # not every file system has modes
                shutil.copymode(path, beside)
        os.replace(beside, path)
    finally:
        with suppress(OSError):
            beside.unlink()
