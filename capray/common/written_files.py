"""Keep capray from destroying a user's file in a results directory.

Before capray replaces or deletes a file there, it renames the file unless capray wrote exactly that
content. `atomic_write.py` applies this rule to every file whose name capray chose. The trials
themselves and their manifest are exempt, because a sweep has to change them.

The *ledger* of a directory has one line with the digest and the name of each file that capray wrote.
A line is appended before its file appears, so that the ledger stays right if the process is killed,
or if the live report's process writes at the same time. A directory from an earlier release has no
ledger, and its usual files count as capray's.
"""

import hashlib
import json
import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from fnmatch import fnmatch
from itertools import count
from pathlib import Path

from capray.common.import_guard import is_results_directory
from capray.errors import print_note, quote

LEDGER = ".written-files"
LEDGER_LINE = re.compile(rb"[0-9a-f]{16} (.+)\n")
EARLIER_LEDGER = ".exported-figures.json"  # Until 0.14.0, this had the digests of `figures/`.

TRIAL_LOGS = ("failures.jsonl", "ran_on.jsonl", "superseded.jsonl", "disturbed.jsonl")
TRIAL_FILES = ("trials.jsonl", "trials.jsonl.gz", f"records/{'[0-9a-f]' * 32}.json.xz", *TRIAL_LOGS)
# Readers take these files as part of the results, so none of them may outlast its trials.
DERIVED_FILES = (
    *("table.csv", "table.parquet", "report.html", "lesson.html", "history.jsonl.gz", "why.json"),
    *("plot.arguments.json", "script-answer.json", "figures/*.figure.json", "logs/node[0-9]*.log"),
    EARLIER_LEDGER,
)
PLOT_PAGES = ("plot.html", "over-time.html")
PLOT_FILES = (*PLOT_PAGES, "plot.csv", "over-time.csv")
# Only some of the built-in scripts write these files.
SCRIPT_FILES = ("plot.svg", "partition.svg", "answer.txt", "verdicts.jsonl", "disagreements/*.toml")
# A script may write a plot page without capray. That page lacks the ID of capray's embedded data.
PAGE_MARK = b"packed-data"


def has_reserved_name(path: Path) -> bool:
    """Return whether `path` lies in a results directory, under a name that capray uses there."""
    names = (*DERIVED_FILES, *PLOT_FILES, *SCRIPT_FILES)
    found = _locate(path) if any(map(path.match, names)) else None
    return found is not None and _matches(found[1], names)


def make_room(path: Path, draft: Path) -> None:
    """Prepare for the file `draft` to replace `path`, if `path` lies in a results directory.

    A different file of the user's at `path` is renamed, and the ledger gets the draft's digest.
    """
    found = _locate(path)
    if found is None or _matches(found[1], ("manifest.json", *TRIAL_FILES)):
        return
    directory, name = found
    line = _ledger_line(name, draft)
    if _is_regular(path) and _ledger_line(name, path) != line:
        keep_users_file(path)
    _append(directory, [line])


def keep_users_file(path: Path) -> None:
    """Rename a file of a results directory, unless capray wrote its present content."""
    if _is_regular(path) and not is_written_by_capray(path):
        rename_and_say(path, "capray did not write it, or it has changed since")


def rename_and_say(path: Path, reason: str) -> None:
    """Give a file an unused name such as `plot.kept-1.html`, and print a note with the `reason`."""
    names = (path.with_name(f"{path.stem}.kept-{number}{path.suffix}") for number in count(1))
    kept = next(name for name in names if not os.path.lexists(name))
    os.rename(path, kept)
    print_note(f"{quote(str(path))} was renamed to {kept.name}, because {reason}.")


def is_written_by_capray(path: Path) -> bool:
    """Return whether capray wrote the present content of a file in a results directory."""
    found = _locate(path)
    if found is None or not path.is_file():
        return False
    directory, name = found
    if name in TRIAL_LOGS:  # A log grows by appending, so the ledger cannot have its digest.
        return _has_only_trials(path)
    return _matches(name, TRIAL_FILES) or _ledger_line(name, path) in _read_ledger(directory)


def adopt_files(directory: Path, files: Iterable[Path]) -> None:
    """Add those `files` to the ledger whose names it lacks, and create the ledger if necessary."""
    known = set(LEDGER_LINE.findall(_read_ledger(directory)))
    named = {file.relative_to(directory).as_posix(): file for file in files}
    new = [name for name in named if os.fsencode(name) not in known]
    _append(directory, [_ledger_line(name, named[name]) for name in new])


def add_entry(directory: Path, name: str, digest: str) -> None:
    """Add a line to the ledger for a `name` that stands for something other than one file."""
    _append(directory, [f"{digest} {name}\n".encode()])


def has_entry(directory: Path, name: str, digest: str) -> bool:
    """Return whether `add_entry` has added this name and digest to the ledger."""
    return f"{digest} {name}\n".encode() in _read_ledger(directory)


def describe_files(directory: Path, pattern: str) -> bytes:
    """Return the digests and the names of the regular files that match a glob pattern."""
    files = filter(_is_regular, sorted(directory.glob(pattern)))
    return b"".join(_ledger_line(file.relative_to(directory).as_posix(), file) for file in files)


def _locate(path: Path) -> tuple[Path, str] | None:
    """Return the nearest results directory above `path`, and the path's name in that directory."""
    path = Path(os.path.abspath(path))
    for folder in path.parents:
        if os.path.isfile(folder / LEDGER) or is_results_directory(folder):
            return folder, path.relative_to(folder).as_posix()
    return None


def _matches(name: str, patterns: Iterable[str]) -> bool:
    return any(fnmatch(name, pattern) for pattern in patterns)


def _is_regular(path: Path) -> bool:
    return path.is_file() and not path.is_symlink()


def _has_only_trials(log: Path) -> bool:
    """Return whether each complete line of a JSON Lines file has the key of a trial."""
    with suppress(ValueError, TypeError, KeyError), log.open("rb") as lines:
        # A killed process can leave a part of a line, which begins like the others.
        return all(
            line[:1] == b"{" and (b"}" not in line[-3:] or json.loads(line)["key"])
            for line in lines
        )
    return False


def _ledger_line(name: str, file: Path) -> bytes:
    with file.open("rb") as content:
        digest = hashlib.file_digest(content, lambda: hashlib.blake2b(digest_size=8))
    return os.fsencode(f"{digest.hexdigest()} {name}\n")


def _read_ledger(directory: Path) -> bytes:
    """Return the ledger of a results directory, or the ledger that an earlier release would have."""
    if _is_regular(directory / LEDGER):
        return (directory / LEDGER).read_bytes()
    return b"".join(_reconstruct_ledger(directory))


def _reconstruct_ledger(directory: Path) -> Iterator[bytes]:
    files = [file for name in (*DERIVED_FILES, *SCRIPT_FILES) for file in directory.glob(name)]
    for page in (directory / name for name in PLOT_PAGES):
        if page.is_file() and PAGE_MARK in page.read_bytes():
            files += [page, page.with_suffix(".csv")]
    for file in filter(_is_regular, files):
        yield _ledger_line(file.relative_to(directory).as_posix(), file)
    with suppress(OSError, ValueError, TypeError):
        for name, digest in dict(json.loads((directory / EARLIER_LEDGER).read_bytes())).items():
            yield os.fsencode(f"{digest} figures/{name}\n")


def _append(directory: Path, lines: list[bytes]) -> None:
    ledger = directory / LEDGER
    known = _read_ledger(directory)
    new = b"".join(line for line in lines if line not in known)
    if not _is_regular(ledger):
        new = known + new
    elif not new:
        return
    if ledger.is_symlink():  # The link may have come with another person's results.
        ledger.unlink()
    with ledger.open("ab") as file:
        file.write(new)
