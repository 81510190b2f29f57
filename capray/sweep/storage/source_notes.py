"""Tell the user which data files a results directory holds, and which files it lacks."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path

from capray.engines.ray_job import is_ray_job
from capray.errors import print_note
from capray.sweep.storage.manifest import SOURCES, Manifest
from capray.user_files.module_files import list_file_names
from capray.user_files.user_sources import MAIN_FILE, MOST_STORED_BYTES, UncopiedFile

_is_silent = ContextVar("is_silent", default=False)


@contextmanager
def without_source_notes() -> Iterator[None]:
    """Print no such notes in the block, which writes only temporary results."""
    token = _is_silent.set(True)
    try:
        yield
    finally:
        _is_silent.reset(token)


def print_source_notes(directory: Path, manifest: Manifest, earlier: Collection[str]) -> None:
    """Print the notes for a new `manifest`. `earlier` names the copies from earlier runs."""
    if _is_silent.get():
        return
    sources = manifest.get(SOURCES, {})
    folder = directory / SOURCES
    uncopied = {
        it.path.name if name == MAIN_FILE else name: it.digest
        for name, it in sources.items()
        if isinstance(it, UncopiedFile) and name not in earlier
    }
    if data := [it for it in sources if isinstance(sources[it], bytes) and not it.endswith(".py")]:
        print_note(f"These data files are stored in {folder}: {list_file_names(data)}.")
    if large := [name for name, digest in uncopied.items() if digest]:
        print_note(
            f"The results hold only a digest of {list_file_names(large)}. A file above "
            f"{MOST_STORED_BYTES / 1e6:g} MB is stored only if a sweep lists it in `files`."
        )
    if earlier:
        print_note(
            f"An earlier run stored {list_file_names(earlier)} in {folder}. Delete any copy there "
            "that you do not want to share."
        )
    if missing := [name for name, digest in uncopied.items() if not digest]:
        print_note(_describe_missing_files(missing, manifest["kind"] == "sweep"))


def _describe_missing_files(names: list[str], is_sweep: bool) -> str:
    """Name the files without a digest, and the remedy. A file outside the project has a full path."""
    remedy = "track it with `git add`"
    if is_ray_job():
        remedy = "list it in the field `files` of a sweep file or `Sweep`"
    elif is_sweep:
        remedy += ", or list it in the field `files` of a sweep file or `Sweep`"
    if any(map(os.path.isabs, names)):
        remedy = f"keep it in your project's folder, outside any results, and {remedy}"
    return (
        f"Your code seems to need {list_file_names(names)}, which the results do not include. If "
        f"others may see such a file, {remedy}."
    )
