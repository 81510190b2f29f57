"""Write a user's project, and put it under git."""

import subprocess
from collections.abc import Mapping
from pathlib import Path


def write_files(folder: Path, files: Mapping[str, str]) -> None:
    """Write each text of `files` under its relative name."""
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(text.encode())


def track(folder: Path, *names: str) -> None:
    """Make `folder` a git repository if necessary, and add the files `names` to it."""
    for arguments in (["init"], ["add", "--", *names]):
        subprocess.run(["git", *arguments], cwd=folder, check=True, capture_output=True)


def list_files(folder: Path) -> set[str]:
    """Return the relative names of all files below `folder`, except Python's caches."""
    paths = (it for it in folder.rglob("*") if it.is_file() and it.suffix != ".pyc")
    return {path.relative_to(folder).as_posix() for path in paths}
