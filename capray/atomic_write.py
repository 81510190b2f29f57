"""Write files atomically, so that a file is either replaced completely or left unchanged.

capray writes whole files through this module. The text first goes into a temporary file in the
same folder, which is then renamed. A full disk, a killed process or a power cut therefore leaves
the old file, and a reader never sees a partly written file. Each writer has a temporary file of
its own, so several processes can replace the same file at once.
"""

from __future__ import annotations

import errno
import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from capray.errors import InputError, invalid_value

DISK_FAILED = {errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO}  # The path is not the cause.
TEMPORARY = ".capray-*.part"  # the glob pattern of temporary files and folders


def replace_file(path: str | Path, text: str | bytes) -> None:
    """Replace a file atomically with text (as UTF-8) or bytes.

    A pipe, a device or an open descriptor is appended to instead. If writing fails, the OSError
    names `path`.
    """
    data = text.encode() if isinstance(text, str) else text
    try:
        if _is_a_stream(Path(path)):
            # Truncating would empty the file that the shell opened with `>> log`.
            with open(path, "ab") as stream:
                stream.write(data)
        else:
            _replace(Path(os.path.realpath(path)), data)  # a symbolic link stays a link
    except OSError as error:
        raise OSError(error.errno, error.strerror, str(path)) from None


def write_file(field: str, path: str | Path, text: str | bytes) -> None:
    """Write the file that the user named in the option `field`. Raise InputError if that fails."""
    try:
        replace_file(path, text)
    except OSError as error:
        raise make_write_error(field, error) from None


def make_write_error(field: str, error: OSError) -> InputError:
    """Turn an error of `replace_file` into the message for the user."""
    name, why = str(error.filename), error.strerror
    if error.errno in DISK_FAILED:
        return InputError(
            f"{field}: {name!r} cannot be written ({why}); any existing file is unchanged"
        )
    return invalid_value(field, name, f"a file that can be written ({why})")


@contextmanager
def temporary_folder(parent: Path) -> Iterator[Path]:
    """Create a folder with a unique name in `parent`, and remove the folder afterwards.

    Unlike `tempfile`, this function uses the usual permissions, because the caller may rename the
    folder to keep it.
    """
    folder = _temporary_path(parent)
    folder.mkdir()
    try:
        yield folder
    finally:
        shutil.rmtree(folder, ignore_errors=True)


def remove_temporary_files(folder: Path) -> None:
    """Delete the temporary files that killed writers left in `folder`.

    The caller must hold a lock that keeps other writers out of the folder.
    """
    for path in folder.glob(TEMPORARY):
        if path.is_dir():
            shutil.rmtree(path, ignore_errors=True)
        else:
            path.unlink(missing_ok=True)


def _temporary_path(parent: Path) -> Path:
    return parent / TEMPORARY.replace("*", os.urandom(8).hex())


def _is_a_stream(path: Path) -> bool:
    """Return whether `path` is a pipe, a device or an open descriptor, which cannot be replaced."""
    is_descriptor = os.path.abspath(path).startswith(("/dev/std", "/dev/fd/", "/proc/"))
    return is_descriptor or (path.exists() and not path.is_file())


def _replace(path: Path, data: bytes) -> None:
    is_there = path.exists()
    if is_there:
        os.close(os.open(path, os.O_WRONLY))  # a file that may not be written is not replaced
    temporary = _temporary_path(path.parent)
    try:
        with temporary.open("xb") as file:
            if is_there:
                with suppress(OSError):  # not every file system has modes
                    shutil.copymode(path, temporary)
            file.write(data)
            file.flush()
            os.fsync(file.fileno())
        os.replace(temporary, path)
    finally:
        with suppress(OSError):
            temporary.unlink()
