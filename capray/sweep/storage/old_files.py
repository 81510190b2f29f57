"""Delete the files of earlier results for `--fresh`, either all of them or none.

Windows cannot delete or rename a file that another program has open, such as table.csv in a
spreadsheet. The files are therefore first moved into a temporary folder, from which they can return.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from capray.common.atomic_write import find_link, temporary_folder
from capray.sweep.storage.manifest import SOURCES, Manifest

SUPERSEDED_FILE = "superseded.jsonl"
STORED_FIGURE = ".figure.json"
# The files that `fresh` removes. Files that capray did not write are left alone.
GENERATED_FILES = (
    *("trials.jsonl", "failures.jsonl", "table.csv", "table.parquet", "report.html", "lesson.html"),
    *("ran_on.jsonl", "history.jsonl.gz", "why.json", "plot.arguments.json"),
    *(f"figures/*{STORED_FIGURE}", f"records/{'[0-9a-f]' * 32}.json.xz", "logs/node[0-9]*.log"),
    *("disturbed.jsonl", "trials.jsonl.gz", "script-answer.json", SUPERSEDED_FILE),
)
# The names under which capray exports to `figures/`, besides those of the stored figures.
FIGURE_NAMES = (
    *("headline", "headline-dark", "headline-narrow", "headline-narrow-dark"),
    *("curves", "curves-dark", "plot", "over-time", "over-time-dark", "answers"),
    *("availability-bound", "availability-by-duration", "availability-vs-staleness"),
    *("metrics-by-duration", "metrics-by-cluster-size"),
    *("allowed", "answered", "lengths", "signature", "sizes"),
)
PBS_FIGURE_NAMES = ("curves", "latencies", "versions")
FIGURE_FORMATS = ("svg", "pdf", "png", "csv")
# A script may also write these pages without capray. They then lack the ID of capray's embedded data.
PLOT_PAGES = ("plot.html", "over-time.html")
PAGE_MARK = b"packed-data"


@contextmanager
def delete_old_files(directory: Path, stored: Manifest) -> Iterator[None]:
    """Remove the files that capray wrote, and restore them if that or the `with` block fails."""
    old_files = _list_old_files(directory, stored)
    with temporary_folder(directory) as aside, ExitStack() as undo:
        for number, path in enumerate(old_files):
            os.rename(path, aside / str(number))
            undo.callback(os.replace, aside / str(number), path)
        yield
        undo.pop_all()


def _list_old_files(directory: Path, stored: Manifest) -> list[Path]:
    """List the files to delete. A link to a folder stands for all files that lie behind it."""
    folder = directory / SOURCES
    sources = stored.get(SOURCES, {})
    histories = {Path(run["history"]).name for run in stored["spec"].get("runs", ())}
    # The manifest's names are only compared, because one of them could lead out of the directory.
    paths = [path for path in folder.rglob("*") if path.relative_to(folder).as_posix() in sources]
    paths += [path for path in directory.glob("histories/*") if path.name in histories]
    paths += _list_figures(directory, stored)
    paths += [path for pattern in GENERATED_FILES for path in directory.glob(pattern)]
    found = {find_link(directory, path.relative_to(directory)) or path for path in paths}
    return sorted(path for path in found if path.is_symlink() or not path.is_dir())


def _list_figures(directory: Path, stored: Manifest) -> Iterator[Path]:
    """Yield capray's exported figures in every format, and its plot pages with their numbers."""
    files = list(directory.glob("figures/*"))
    names = {it.name.removesuffix(STORED_FIGURE) for it in files if it.name.endswith(STORED_FIGURE)}
    names.update(PBS_FIGURE_NAMES if stored["kind"] == "pbs" else FIGURE_NAMES)
    yield from (it for it in files if it.stem in names and it.suffix[1:] in FIGURE_FORMATS)
    for page in (directory / name for name in PLOT_PAGES):
        if page.is_file() and PAGE_MARK in page.read_bytes():
            yield from filter(Path.exists, (page, page.with_suffix(".csv")))
