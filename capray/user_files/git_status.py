"""Ask git which of the user's files it would share.

Each file is looked up in the nearest repository above it. Outside a repository, a file is neither
tracked nor ignored. If git cannot answer for a repository, all files there count as ignored
and as withheld.
"""

import os
import subprocess
from collections.abc import Iterable
from functools import cache
from pathlib import Path

from capray.errors import print_note

# In a git hook, these variables would make git answer for the hook's repository.
REPOSITORY_VARIABLES = ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE")


def select_tracked(paths: Iterable[Path]) -> set[Path]:
    """Return those `paths` whose content git tracks. For a link, its target decides."""
    targets = {path: path.resolve() for path in paths}
    tracked = set[Path]()
    for repository, names in _group_by_repository(targets.values()).items():
        listed = _run_git(repository, ["ls-files"]) or ()
        tracked.update(repository / name for name in names.intersection(listed))
    return {path for path, target in targets.items() if target in tracked}


def select_ignored(paths: Iterable[Path]) -> set[Path]:
    """Return those `paths` that git ignores, or that are links to a file that git ignores."""
    places = {path: {path.parent.resolve() / path.name, path.resolve()} for path in paths}
    ignored = set[Path]()
    for repository, names in _group_by_repository(set[Path]().union(*places.values())).items():
        listed = _run_git(repository, ["check-ignore", "--stdin"], names)
        ignored.update(repository / name for name in (names if listed is None else listed))
    return {path for path in places if places[path] & ignored}


def select_withheld(paths: Iterable[Path], project_folders: Iterable[Path]) -> set[Path]:
    """Return those `paths` whose bytes `git add` in `project_folders` would not share.

    Git may track such a file, but pass it through a filter such as git-crypt, or overlook its local
    edits (`skip-worktree` and `assume-unchanged`). A submodule may have other readers than the
    repository around it. For a link, its target decides.
    """
    targets = {path: path.resolve() for path in paths}
    outer = _group_by_repository(folder / "any" for folder in project_folders).keys()
    withheld = set[Path]()
    for repository, names in _group_by_repository(targets.values()).items():
        is_submodule = not outer.isdisjoint(repository.parents)
        private = names if is_submodule else _select_altered(repository, names)
        withheld.update(repository / name for name in private)
    return {path for path, target in targets.items() if target in withheld}


def _select_altered(repository: Path, names: set[str]) -> set[str]:
    """Return the files for which git may commit other bytes than the working tree has."""
    entries = _run_git(repository, ["ls-files", "-v"])
    attributes = _run_git(repository, ["check-attr", "--stdin", "filter"], names)
    if entries is None or attributes is None:
        return names
    # The tag S means skip-worktree, and a tag in lower case means assume-unchanged.
    overlooked = {entry[2:] for entry in entries if entry[0] == "S" or entry[0].islower()}
    filters = zip(attributes[::3], attributes[2::3])
    filtered = {name for name, value in filters if value not in ("unspecified", "unset")}
    return names & (overlooked | filtered)


def _group_by_repository(paths: Iterable[Path]) -> dict[Path, set[str]]:
    """Map the top folder of each repository to the relative names of its files among `paths`."""
    groups: dict[Path, set[str]] = {}
    for path in paths:
        if top := next(filter(_is_repository, path.parents), None):
            groups.setdefault(top, set()).add(path.relative_to(top).as_posix())
    return groups


def _is_repository(folder: Path) -> bool:
    # In a submodule or a linked worktree, `.git` is a file.
    return os.path.isfile(folder / ".git") or os.path.lexists(folder / ".git/HEAD")


def _run_git(repository: Path, arguments: list[str], names: Iterable[str] = ()) -> list[str] | None:
    """Return the fields that git prints when it reads `names`, or None if git fails."""
    try:
        done = subprocess.run(
            # A repository's configuration can name any program as its file monitor.
            ["git", "-c", "core.fsmonitor=", *arguments, "-z"],
            cwd=repository,
            env={name: it for name, it in os.environ.items() if name not in REPOSITORY_VARIABLES},
            # Without the prefix, git would interpret a colon at the start of a name.
            input=b"".join(os.fsencode(f"./{name}\0") for name in names),
            capture_output=True,
            check=False,
        )
    except OSError as error:
        problem = str(error)
    else:
        if done.returncode == 0 or (done.returncode == 1 and not done.stderr):  # 1 means no match.
            return [os.fsdecode(it).removeprefix("./") for it in done.stdout.split(b"\0")[:-1]]
        problem = done.stderr.decode(errors="replace").partition("\n")[0]
        if b"safe.directory" in done.stderr:
            problem += "; if you trust its owner, add the folder to git's setting safe.directory"
    _note_failure_once(repository, problem)
    return None


@cache
def _note_failure_once(repository: Path, problem: str) -> None:
    print_note(f"All files in {repository} count as git-ignored, because git failed ({problem}).")
