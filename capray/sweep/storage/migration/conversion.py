"""Convert a results directory from format 1 to today's format, before a sweep changes its trials.

No file system replaces two files at once, so the conversion has three steps, each of which replaces
files atomically. The directory has the same rows after every step, and a killed sweep resumes:

1. The manifest loses its digest, as in any sweep that has not finished.
2. The rows are rewritten. The reader of format 1 leaves such rows as they are.
3. The manifest gets the new format.
"""

from collections.abc import Iterator
from pathlib import Path

from capray.common.atomic_write import replace_generated_file
from capray.errors import print_note
from capray.record.stored_records import DISTURBED
from capray.sweep.storage.manifest import FORMAT, encode_manifest, mark_unfinished, read_manifest
from capray.sweep.storage.migration.rows import stored_format, upgrade_row
from capray.sweep.storage.old_files import SUPERSEDED_FILE
from capray.sweep.storage.trial_lines import (
    encode_row,
    index_row_offsets_by_key,
    is_complete_row,
    parse_json_line,
)
from capray.sweep.storage.trials_file import decompress_for_writing, stored_file


def convert_directory(directory: Path, index: dict[str, int]) -> None:
    """Convert the trials of a locked directory if they have format 1, and tell the user.

    `index` maps each trial's key to the byte offset of its row, and is updated in place.
    """
    trials_path, manifest_path = directory / "trials.jsonl", directory / "manifest.json"
    if not stored_file(trials_path).exists() or stored_format(trials_path) != 1:
        return
    stored = read_manifest(directory)
    digest = f" Its digest so far was {stored['digest']}." if stored.get("digest") else ""
    print_note(
        f"Converting {directory} to format {FORMAT}, which versions up to 0.15.0 cannot read. The "
        f"new digest covers all columns.{digest}"
    )
    mark_unfinished(directory)
    decompress_for_writing(trials_path)
    for path in (directory / SUPERSEDED_FILE, directory / DISTURBED, trials_path):
        if path.exists():
            replace_generated_file(path, _upgrade_lines(path))
    converted = {**stored, "format": FORMAT, "digest": "", "trials": 0}
    replace_generated_file(manifest_path, encode_manifest(converted))
    index.update(index_row_offsets_by_key(trials_path))


def _upgrade_lines(path: Path) -> Iterator[bytes]:
    """Yield the lines of a file of rows in today's format. A damaged line is kept as it is."""
    with path.open("rb") as file:
        for line in file:
            is_row = is_complete_row(line)
            yield encode_row(upgrade_row(parse_json_line(line))) + b"\n" if is_row else line
