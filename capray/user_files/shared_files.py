"""Decide which of the user's files a results directory stores, and which a Ray cluster gets.

Results are committed and passed on, so they hold only what the user has already chosen to share:
the modules that git does not ignore, the data files that git tracks, and the files that the sweep
lists. Any other file does not even get a digest, from which a short secret could be recovered.
Workers get more, because a trial fails without its files. docs/sweep-reference.md has the table.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from capray.user_files import sent_files
from capray.user_files.code_strings import find_names_of_dynamic_imports, parse_statements
from capray.user_files.data_files import DataFiles, find_data_files
from capray.user_files.git_status import select_ignored, select_tracked
from capray.user_files.module_files import find_modules_on_import_path, iter_imported_module_names
from capray.user_files.project_paths import ProjectPaths
from capray.user_files.user_sources import MOST_STORED_BYTES, Source, UncopiedFile, digest_data_file


def choose_shared_files(
    code: Mapping[str, str], entry_names: set[str], spec: Mapping[str, Any]
) -> tuple[dict[str, Source], bool]:
    """Choose the files to store with the results of `spec`, and offer its files to a Ray cluster.

    `code` has the text of the user's modules by file name, and `entry_names` names the classes and
    functions in them that capray calls.

    Returns the `sources` of a new manifest, and whether the trials may depend on a file that gets
    no digest. Raises InputError if the field `files` is invalid.
    """
    project = ProjectPaths()
    further = _find_further_modules(code)
    texts: dict[str, str | bytes] = {name: path.read_bytes() for name, path in further.items()}
    texts.update(code)
    modules = further | {name: path for name in code if (path := project.locate_code(name))}
    found = find_data_files(
        parse_statements(texts.values()), entry_names, spec, list(modules.values()), project.roots
    )
    own_modules = (path for name, path in modules.items() if name in code)
    listed = project.find_listed_files(spec.get("files", ()), own_modules)
    # The code may know a listed file under another name than the sweep does.
    listed = project.name_files(listed.values(), code) | listed
    unlisted = found.read.difference(listed.values())
    data = project.name_files(unlisted, code)
    tracked = select_tracked(data.values())
    ignored = select_ignored(modules.values()).difference(listed.values())

    sources: dict[str, Source] = {name: _read_data(it, it in tracked) for name, it in data.items()}
    sources |= {str(path): UncopiedFile(path) for path in unlisted.difference(data.values())}
    sources |= {name: path.read_bytes() for name, path in listed.items()}
    sources |= texts
    sources |= {
        name: UncopiedFile(it, code=code.get(name)) for name, it in modules.items() if it in ignored
    }

    shared_data = {name: path for name, path in data.items() if path in tracked}
    _offer_to_cluster(found, further | listed, shared_data, project, code)
    inputs = found.read | found.written | found.named | found.guessed
    without_digest = inputs.difference(tracked, listed.values(), modules.values()) | ignored
    return dict(sorted(sources.items())), bool(without_digest) or found.has_unknown_files


def _find_further_modules(code: Mapping[str, str]) -> dict[str, Path]:
    """Return the modules that `code` imports but lacks, for example because they load late."""
    names = find_names_of_dynamic_imports(parse_statements(code.values()))
    for name, text in code.items():
        package = ".".join(name.split("/")[:-1])
        names.add(package)
        with suppress(SyntaxError, ValueError):
            names.update(iter_imported_module_names(text, package))
    return {name: it for name, it in find_modules_on_import_path(names).items() if name not in code}


def _read_data(path: Path, is_tracked: bool) -> Source:
    if not is_tracked:
        return UncopiedFile(path)
    if path.stat().st_size > MOST_STORED_BYTES:
        return UncopiedFile(path, digest_data_file(path))
    return path.read_bytes()


def _offer_to_cluster(
    found: DataFiles,
    required: Mapping[str, Path],
    tracked: Mapping[str, Path],
    project: ProjectPaths,
    code: Mapping[str, str],
) -> None:
    """Register the files that the next connection to a Ray cluster sends."""
    guessed = found.guessed - select_ignored(found.guessed)
    matched = project.name_files(found.read | found.written | found.named | guessed, code)
    visible = {name: path for name, path in matched.items() if "/." not in f"/{name}"}
    sent_files.FILES_READ_BY_TRIALS.update(required)
    sent_files.FILES_MATCHED_BY_STRINGS.update({**visible, **tracked})
    sent_files.FILES_WRITTEN_BY_TRIALS.update(
        found.written.difference(found.read, required.values())
    )
