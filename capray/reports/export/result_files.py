"""Write the CSV file beside a figure, without overwriting a file that the user did not name.

A user names only the figure, such as `plot.svg`, and the CSV file's name (`plot.csv`) follows from
that. A file with this name may already exist. It could hold the user's own data, or the numbers of
one of a sweep's HTML pages.
"""

import os
from pathlib import Path

from capray.common.atomic_write import make_write_error, replace_generated_file
from capray.common.import_guard import is_results_directory
from capray.common.written_files import PLOT_PAGES
from capray.errors import invalid_value, quote, warn_input
from capray.sweep.storage.old_files import RESERVED_FILES

# A release may append columns to a table, but these first columns identify the kind of figure.
IDENTIFYING_COLUMNS = 6


def write_numbers_beside(figure: Path, text: str) -> None:
    """Write the CSV `text` to a file that has the name of `figure` and the extension `.csv`.

    Outside a results directory, a link or a file with a different header is left in place. Inside,
    a user's file is renamed, and the CSV file of a sweep's HTML page, such as plot.csv, is replaced
    only if `figure` is that page.
    """
    if not figure.is_file() or os.path.abspath(figure).startswith("/dev/"):
        return  # The figure went to a pipe or a device.
    table = figure.with_name(f"{figure.stem}.csv")
    page = figure.with_name(f"{figure.stem.lower()}.html")
    is_in_results = _is_in_results(figure)
    has_page = is_in_results and page.name in PLOT_PAGES and page.exists()
    try:
        if has_page and table.is_file() and not page.samefile(figure):
            if table.read_bytes() != text.encode():
                _note_kept_file(table, f"it has the numbers of {page.name}")
        elif not is_in_results and table.is_symlink():
            _note_kept_file(table, "it is a link")
        elif not is_in_results and table.exists() and not _has_same_header(table, text):
            _note_kept_file(table, "it has other columns than this figure")
        else:
            replace_generated_file(table, text)
    except OSError as error:
        raise make_write_error("path", error) from None


def _has_same_header(table: Path, text: str) -> bool:
    """Return whether the CSV file `table` has the columns of `text`, or only its first ones."""
    if not table.is_file():
        return False
    header = text.partition("\n")[0].encode().split(b",")
    with table.open("rb") as file:
        stored = file.readline(1000).rstrip().split(b",")
    return stored == header[: max(len(stored), IDENTIFYING_COLUMNS)]


def _note_kept_file(table: Path, reason: str) -> None:
    warn_input(
        f"the figure's numbers were not saved, and {quote(str(table))} is unchanged, because {reason}"
    )


def _is_in_results(file: Path) -> bool:
    return is_results_directory(file.parent)


def refuse_file_of_results(field: str, path: Path, written: Path) -> None:
    """Raise InputError if writing the file `written` would replace a file of stored results.

    `written` is either the figure or its CSV file. `path` is the figure's path, which the error
    names. File names are compared without case, as the usual file systems of Windows and macOS do.
    """
    for file in (written, Path(os.path.realpath(written))):
        if file.name.lower() in RESERVED_FILES and _is_in_results(file):
            accepts = f"another name, because this one would replace {file.name} of the results"
            raise invalid_value(field, str(path), accepts)
