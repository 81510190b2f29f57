"""Replace the results of a directory by those of a rerun, and keep the old ones in `earlier/`.

The caller must hold the directory's lock. A kill or a full disk at any step loses no row:

1. The rerun writes an ordinary results directory called `.rerun/`. Readers ignore it.
2. The old results are copied to `earlier/HASH/`, which appears whole or not at all.
3. `.rerun/` is renamed to `.replacement/`, from which readers now take the rows and the manifest.
4. The old files are deleted, and the new files are copied into their places. The next writer repeats
   this step if it was interrupted.
5. `.replacement/` is removed.
"""

import hashlib
import os
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

from capray.common.atomic_write import (
    find_link,
    make_generated_folder,
    replace_generated_file,
    temporary_folder,
)
from capray.common.import_guard import is_results_directory
from capray.common.written_files import (
    LEDGER,
    create_ledger,
    describe_files,
    is_written_by_capray,
)
from capray.record.stored_records import is_simulated
from capray.sweep.storage.manifest import read_manifest
from capray.sweep.storage.old_files import (
    GENERATED_FILES,
    MIXED_FILES,
    OBSERVATIONS,
    adopt_listed_copies,
    delete_old_files,
    find_files,
    forget_deleted_sources,
)
from capray.sweep.storage.trials_file import REPLACEMENT

RERUN = ".rerun"
EARLIER = "earlier"
# Readers need these files, so they are copied even if the ledger is lost.
ESSENTIAL_FILES = (
    "manifest.json",
    "script-answer.json",
    "plot.arguments.json",
    "figures/*.figure.json",
)


def keep_earlier_results(directory: Path) -> Path:
    """Copy the results of `directory` into its folder `earlier/`, and return the copy's path."""
    content = describe_files(directory, "manifest.json") + describe_files(
        directory, "trials.jsonl*"
    )
    name = hashlib.blake2b(content, digest_size=4).hexdigest()
    kept = make_generated_folder(directory, EARLIER) / name
    if not is_results_directory(kept):
        adopt_listed_copies(directory, read_manifest(directory))
        with temporary_folder(directory) as draft:
            _copy_results(directory, draft)
            # The user's own files may have outlasted an equal copy that `--fresh` has deleted.
            while os.path.lexists(kept):
                kept = kept.with_name(f"{kept.name}+")
            os.rename(draft, kept)
    return kept


def replace_by_rerun(directory: Path) -> None:
    """Make the results in `.rerun/` those of `directory`."""
    adopt_listed_copies(directory, read_manifest(directory))
    os.rename(directory / RERUN, directory / REPLACEMENT)
    finish_replacement(directory)


def finish_replacement(directory: Path) -> None:
    """Copy the results in `.replacement/` to their places, if `directory` has that folder."""
    if (directory / REPLACEMENT).is_dir():
        with delete_old_files(directory, spared=OBSERVATIONS):
            pass
        _copy_results(directory / REPLACEMENT, directory)
        forget_deleted_sources(directory)
        delete_folder(directory, REPLACEMENT)


def delete_folder(directory: Path, name: str) -> None:
    """Delete one of capray's hidden folders if it exists, in such a way that a kill leaves no part."""
    if os.path.lexists(directory / name):
        with temporary_folder(directory) as aside:
            os.rename(directory / name, aside / name)


def delete_earlier_results(directory: Path, spares_unrepeatable: bool) -> None:
    """Delete capray's files in `earlier/`, and the folders there that the user has no files in.

    If `spares_unrepeatable` is true, results with real or imported trials stay.
    """
    for manifest_path in find_files(directory, [f"{EARLIER}/*/manifest.json"]):
        kept = manifest_path.parent
        if find_link(directory, kept.relative_to(directory)) or not is_results_directory(kept):
            continue
        stored = read_manifest(kept)
        if spares_unrepeatable and not is_simulated(stored):
            continue
        adopt_listed_copies(kept, stored)
        with delete_old_files(kept):
            manifest_path.unlink()
        (kept / LEDGER).unlink(missing_ok=True)
        for folder, _, _ in kept.walk(top_down=False):
            with suppress(OSError):  # The folder has a file of the user's.
                folder.rmdir()
    with suppress(OSError):
        (directory / EARLIER).rmdir()


def _copy_results(source: Path, target: Path) -> None:
    """Copy the files that capray wrote from one results directory to another."""
    create_ledger(target)
    own = filter(is_written_by_capray, find_files(source, (*GENERATED_FILES, *MIXED_FILES)))
    for path in dict.fromkeys([*own, *find_files(source, ESSENTIAL_FILES)]):
        name = path.relative_to(source)
        # A link may have come with another person's results, and lead to a private file.
        if path.is_file() and not find_link(source, name):
            make_generated_folder(target, name.parent)
            replace_generated_file(target / name, _read_pieces(path))


def _read_pieces(path: Path) -> Iterator[bytes]:
    with path.open("rb") as file:
        yield from iter(partial(file.read, 1 << 20), b"")
