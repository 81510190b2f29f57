"""Write files atomically, so that a file is either replaced completely or left unchanged.

capray writes whole files through this module. The text first goes into a temporary file in the
same folder, which is then renamed. A full disk, a killed process or a power cut therefore leaves
the old file, and a reader never sees a partly written file. Each writer has a temporary file of
its own, so several processes can replace the same file at once.

A path that the user typed may be a symbolic link, and `replace_file` writes to the link's target.
A name that capray chose, such as report.html, may be a link that came with another person's
results. `replace_generated_file` and `clear_links` therefore act on the link itself.

In a results directory, a file with such a name may be the user's, which `written_files.py` keeps.
"""

import errno
import os
import shutil
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from capray.common.import_guard import SOURCES
from capray.common.written_files import has_reserved_name, install_draft, keep_users_file
from capray.errors import InputError, invalid_value, quote, warn_input

DISK_FAILED = {errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO}  # The path is not the cause.
TEMPORARY = ".capray-*.part"  # the glob pattern of temporary files and folders


def replace_file(path: str | Path, text: str | bytes) -> None:
    """Replace a file atomically with text (as UTF-8) or bytes.

    A pipe, a device or an open descriptor is appended to instead. If writing fails, the OSError
    names `path`.
    """
    data = text.encode() if isinstance(text, str) else text
    with _name_in_errors(path):
        if _is_a_stream(Path(path)):
            # Truncating would empty the file that the shell opened with `>> log`.
            try:
                with open(path, "ab") as stream:
                    stream.write(data)
            except OSError as error:
                if not is_closed_pipe(error):
                    raise
        else:
            target = Path(os.path.realpath(path))  # a symbolic link stays a link
            _replace(target, [data], is_generated=has_reserved_name(target))


def is_closed_pipe(error: OSError) -> bool:
    """Return whether a write failed because the reader is gone, which Windows reports as EINVAL."""
    is_windows_form = sys.platform == "win32" and error.errno == errno.EINVAL
    return is_windows_form or isinstance(error, BrokenPipeError)


def replace_generated_file(path: Path, content: str | bytes | Iterable[bytes]) -> None:
    """Replace a file whose name capray chose, atomically. A link's target is left unchanged.

    Large content can come in pieces. If writing fails, the OSError names `path`.
    """
    data = content.encode() if isinstance(content, str) else content
    with _name_in_errors(path):
        _replace(path, [data] if isinstance(data, bytes) else data, is_generated=True)


def delete_generated_file(path: Path) -> None:
    """Delete a file that capray wrote into a results directory. A user's file is renamed instead."""
    keep_users_file(path)
    path.unlink(missing_ok=True)


def find_link(directory: Path, name: str | Path) -> Path | None:
    """Return the first symbolic link on the way from `directory` to the relative path `name`."""
    path = directory
    for part in Path(name).parts:
        path /= part
        if path.is_symlink():
            return path
    return None


def clear_links(directory: Path, name: str | Path) -> Path:
    """Return `directory / name`, after deleting a link that would lead a writer elsewhere."""
    if link := find_link(directory, name):
        if link.is_dir():
            warn_input(f"capray replaces the link {link}, and leaves {link.resolve()} unchanged")
        link.unlink(missing_ok=True)
    return directory / name


def make_generated_folder(directory: Path, name: str | Path) -> Path:
    """Create the folder `name` in `directory`, in place of any link, and return its path."""
    folder = clear_links(directory, name)
    folder.mkdir(parents=True, exist_ok=True)
    return folder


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
            f"{field}: {quote(name)} cannot be written ({why}); any existing file is unchanged"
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
    """Delete the temporary files that killed writers left in `folder` and in its `sources/`.

    The caller must hold a lock that keeps other writers out of the folder.
    """
    for path in [*folder.glob(TEMPORARY), *folder.glob(f"{SOURCES}/**/{TEMPORARY}")]:
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path, ignore_errors=True)
        else:
            path.unlink(missing_ok=True)


def _temporary_path(parent: Path) -> Path:
    return parent / TEMPORARY.replace("*", os.urandom(8).hex())


def _is_a_stream(path: Path) -> bool:
    """Return whether `path` is a pipe, a device or an open descriptor, which cannot be replaced."""
    is_descriptor = os.path.abspath(path).startswith(("/dev/std", "/dev/fd/", "/proc/"))
    return is_descriptor or (path.exists() and not path.is_file())


@contextmanager
def _name_in_errors(path: str | Path) -> Iterator[None]:
    """Make an OSError name `path`, and not a temporary file."""
    try:
        yield
    except OSError as error:
        raise OSError(error.errno, error.strerror, str(path)) from None


def _replace(path: Path, pieces: Iterable[bytes], is_generated: bool) -> None:
    is_there = not path.is_symlink() and path.is_file()
    if is_there:
        os.close(os.open(path, os.O_WRONLY))  # a file that may not be written is not replaced
    temporary = _temporary_path(path.parent)
    try:
        with temporary.open("xb") as file:
            if is_there:
                with suppress(OSError):  # not every file system has modes
                    shutil.copymode(path, temporary)
            file.writelines(pieces)
            file.flush()
            os.fsync(file.fileno())
        if is_generated:
            install_draft(temporary, path)
        else:
            os.replace(temporary, path)
    finally:
        with suppress(OSError):
            temporary.unlink()
