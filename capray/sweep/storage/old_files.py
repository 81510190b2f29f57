"""Delete the files of results that new ones replace, either all of them or none.

Windows cannot delete or rename a file that another program has open, such as table.csv in a
spreadsheet. The files are therefore first moved into a temporary folder, from which they can return.
"""

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from capray.common.atomic_write import find_link, replace_file, temporary_folder
from capray.common.import_guard import SOURCES
from capray.common.written_files import (
    DERIVED_FILES,
    LEDGER,
    LEDGER_LINE,
    PLOT_FILES,
    SCRIPT_FILES,
    TRIAL_FILES,
    adopt_files,
    is_written_by_capray,
    keep_users_file,
    read_ledger,
    rename_and_say,
)
from capray.sweep.storage.manifest import Manifest
from capray.user_files.changed_files import has_digest

# Readers take any file of such a name for a part of the results.
RESERVED_FILES = (*TRIAL_FILES, *DERIVED_FILES)
COPIES = f"{SOURCES}/**/*"
ALL_FILES = (*RESERVED_FILES, *PLOT_FILES, *SCRIPT_FILES, "figures/*", "histories/*", COPIES)


@contextmanager
def delete_old_files(directory: Path, patterns: Sequence[str] = ALL_FILES) -> Iterator[None]:
    """Delete the files that capray wrote to a results directory, as a context manager.

    `patterns` selects the files, and has glob patterns from `ALL_FILES`. A user's file that would pass
    for a part of the new results is renamed. All deleted files are restored if one of them cannot be
    removed, or if the `with` block raises an exception.
    """
    if (directory / "trials.jsonl").exists() and (directory / "trials.jsonl.gz").exists():
        rename_and_say(directory / "trials.jsonl.gz", "capray did not write this second copy")
    old_files = find_files(directory, [it for it in patterns if it in RESERVED_FILES])
    for path in old_files:
        if not find_link(directory, path.relative_to(directory)):
            keep_users_file(path)
    old_files += filter(is_written_by_capray, find_files(directory, patterns))
    # If a file lies behind a symbolic link to a folder, the link is deleted instead of the file.
    found = {find_link(directory, path.relative_to(directory)) or path for path in old_files}
    with temporary_folder(directory) as aside, ExitStack() as undo:
        for number, path in enumerate(sorted(found)):
            if path.is_symlink() or path.is_file():
                os.rename(path, aside / str(number))
                undo.callback(os.replace, aside / str(number), path)
        yield
        undo.pop_all()


def find_files(directory: Path, patterns: Sequence[str]) -> list[Path]:
    """Return the paths in `directory` that match the glob `patterns`, in the order of the patterns."""
    return list(dict.fromkeys(path for it in patterns for path in sorted(directory.glob(it))))


def forget_deleted_sources(directory: Path) -> None:
    """Remove the digests of deleted sources from the ledger, because a source may be a secret.

    The caller must hold a lock that keeps other writers out of the directory.
    """

    def keep_if_present(line: re.Match[bytes]) -> bytes:
        name = os.fsdecode(line[1])
        is_deleted = name.startswith(f"{SOURCES}/") and not os.path.lexists(directory / name)
        return b"" if is_deleted else line[0]

    lines = read_ledger(directory)
    if (kept := LEDGER_LINE.sub(keep_if_present, lines)) != lines:
        replace_file(directory / LEDGER, kept)


def adopt_listed_copies(directory: Path, stored: Manifest) -> None:
    """Count the unchanged sources and the histories that the manifest `stored` lists as capray's.

    `--fresh` must delete these copies even if the ledger is lost, because one may be a secret.
    """
    folder = directory / SOURCES
    digests = stored.get(SOURCES, {})
    histories = {Path(run["history"]).name for run in stored["spec"].get("runs", ())}
    # The manifest's names are only compared, because one of them could lead out of the directory.
    files = [path for path in directory.glob("histories/*") if path.name in histories]
    for path in filter(Path.is_file, folder.rglob("*")):
        digest = digests.get(path.relative_to(folder).as_posix())
        if digest and has_digest(path.read_bytes(), digest, is_code=path.suffix == ".py"):
            files.append(path)
    adopt_files(directory, filter(Path.is_file, files))
