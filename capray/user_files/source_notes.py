"""Tell the user which data files a results directory holds, and which files it lacks."""

import os
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path

from capray.errors import print_note
from capray.user_files.module_files import list_file_names
from capray.user_files.user_sources import (
    MAIN_FILE,
    MOST_STORED_BYTES,
    Source,
    UncopiedFile,
)

_is_temporary = ContextVar("is_temporary", default=False)


@contextmanager
def temporary_results() -> Iterator[None]:
    """Mark the block's results as temporary, so that they get no notes and no cache entry."""
    token = _is_temporary.set(True)
    try:
        yield
    finally:
        _is_temporary.reset(token)


def are_results_temporary() -> bool:
    """Return whether the caller runs inside `temporary_results`."""
    return _is_temporary.get()


def print_source_notes(
    folder: Path,
    sources: Mapping[str, Source],
    earlier: Collection[str],
    *,
    is_sweep: bool,
    is_job: bool,
) -> None:
    """Print the notes for the `sources` of a new manifest, whose copies go to `folder`.

    `earlier` names the copies from earlier runs. A Ray job (`is_job`) gets no advice about git,
    because Ray does not upload the repository.
    """
    if are_results_temporary():
        return
    uncopied = {
        it.path.name if name == MAIN_FILE else name: it
        for name, it in sources.items()
        if isinstance(it, UncopiedFile) and name not in earlier
    }
    if data := [it for it in sources if isinstance(sources[it], bytes) and not it.endswith(".py")]:
        print_note(f"These data files are stored in {folder}: {list_file_names(data)}.")
    if large := [name for name, it in uncopied.items() if it.digest]:
        print_note(
            f"The results hold only a digest of {list_file_names(large)}. A file above "
            f"{MOST_STORED_BYTES / 1e6:g} MB is stored only if a sweep lists it in `files`."
        )
    if earlier:
        print_note(
            f"An earlier run stored {list_file_names(earlier)} in {folder}. Delete any copy there "
            "that you do not want to share."
        )
    missing: dict[bool, list[str]] = {}
    for name, file in uncopied.items():
        if not file.digest:
            missing.setdefault(not (is_job or file.is_withheld), []).append(name)
    for can_track, names in missing.items():
        print_note(_describe_missing_files(names, can_track, is_sweep))


def _describe_missing_files(names: list[str], can_track: bool, is_sweep: bool) -> str:
    """Name the unshared files, and the remedy. A file outside the project has a full path."""
    remedy = "list it in the field `files` of a sweep file or `Sweep`"
    if can_track:
        remedy = "track it with `git add`" + (f", or {remedy}" if is_sweep else "")
    if any(map(os.path.isabs, names)):
        remedy = f"keep it in your project's folder, outside any results, and {remedy}"
    return (
        f"Your code seems to need {list_file_names(names)}, which the results do not include. If "
        f"others may see such a file, {remedy}."
    )
