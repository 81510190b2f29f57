"""Keep a figure and its numbers from replacing a file that capray stores with results."""

from __future__ import annotations

import os
from pathlib import Path

from capray.errors import invalid_value
from capray.sweep.storage.old_files import GENERATED_FILES


def refuse_file_of_results(field: str, path: Path, written: Path) -> None:
    """Raise InputError if `written`, which is the figure `path` or its numbers, belongs to results.

    The case of a name is ignored, as it is by the usual file systems of Windows and macOS.
    """
    for file in (written, Path(os.path.realpath(written))):
        if file.name.lower() in GENERATED_FILES and (file.parent / "manifest.json").exists():
            accepts = f"another name, because this one would replace {file.name} of the results"
            raise invalid_value(field, str(path), accepts)
