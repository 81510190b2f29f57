"""Move outdated result rows from trials.jsonl to superseded.jsonl, and tell the user.

A row is outdated (superseded) if a bug fix in capray or a new custom metric has changed its values.
"""

import json
import shlex
from collections.abc import Mapping, Sequence

from capray.common.atomic_write import clear_links, replace_generated_file
from capray.common.plain_data import Row
from capray.common.theme import format_count
from capray.errors import print_note
from capray.sweep.comparison.code_differences import join_first_names
from capray.sweep.results_writer import ResultsWriter
from capray.sweep.storage.manifest import Manifest, mark_unfinished
from capray.sweep.storage.old_files import SUPERSEDED_FILE
from capray.sweep.storage.rows import LazyRows
from capray.sweep.storage.trial_lines import encode_row, read_rows_at_offsets
from capray.sweep.storage.trials_file import decompress_for_writing
from capray.sweep.user_measures import CUSTOM_COLUMNS

EXPORTED = (".pdf", ".svg", ".png", ".csv")


def supersede_rows(
    results: ResultsWriter, index: dict[str, int], keys: Sequence[str], manifest: Manifest
) -> None:
    """Move the rows `keys` from trials.jsonl to superseded.jsonl, and then write `manifest`.

    `index` maps each stored trial's key to the byte offset of its row, and is updated in place. The
    new manifest must be correct for all remaining rows.

    An interruption is safe at any step. No row is lost, partial results never look complete, and
    the new manifest never describes an outdated row.
    """
    _archive_rows(results, index, keys)
    results.remove_rows(index, list(keys))
    results.write_manifest(manifest)


def replace_rows(
    results: ResultsWriter, index: dict[str, int], rows: Mapping[str, Row], manifest: Manifest
) -> None:
    """Do what `supersede_rows` does, but put the new `rows` in the place of those with their keys.

    All rows are replaced in one step, so a kill leaves no trial without a row. A sweep would run
    such a trial again, which on real servers gives another trial.
    """
    _archive_rows(results, index, list(rows))
    decompress_for_writing(results.trials_path)

    def encode(stored: Row) -> bytes:
        row = dict(rows.get(stored["key"], stored))
        row.pop(CUSTOM_COLUMNS, None)  # The manifest lists these.
        return encode_row(row) + b"\n"

    replace_generated_file(results.trials_path, map(encode, LazyRows(results.trials_path, index)))
    index.update(results.index())
    results.write_manifest(manifest)


def _archive_rows(results: ResultsWriter, index: dict[str, int], keys: Sequence[str]) -> None:
    """Copy the rows `keys` to superseded.jsonl, and mark the results as unfinished."""
    results.convert()
    path = clear_links(results.path, SUPERSEDED_FILE)
    lines = path.read_bytes().splitlines() if path.exists() else []
    rows = read_rows_at_offsets(results.trials_path, [index[key] for key in sorted(keys)])
    lines += [json.dumps(row, sort_keys=True).encode() for row in rows]
    if lines:  # An interrupted attempt may have stored the same rows.
        replace_generated_file(path, (line + b"\n" for line in dict.fromkeys(lines)))
    mark_unfinished(results.path)


def note_superseded_rows(
    results: ResultsWriter, count: int, total: int, rules: Sequence[str]
) -> None:
    """Tell the user why `count` of the `total` stored trials get new rows.

    `rules` describes the corrections that have changed them. Without any, the cause is a further or
    an edited custom metric. The note has the old digest, which an interrupted sweep could not print
    later.
    """
    stored = results.manifest()
    digest = f" The digest so far was {stored['digest']}." if stored.get("digest") else ""
    cause = "Only their custom metrics differ."
    if rules:
        cause = (
            f"The trials differ because of these corrections since version {stored.get('version')}:"
        )
    opening = (
        f"Replacing {count:,} of {format_count(total, 'stored trial')}, whose earlier rows are kept in "
        f"{results.path / SUPERSEDED_FILE}.{digest} {cause}"
    )
    print_note("\n- ".join([opening, *rules]))
    note_outdated_figures(results)


def note_outdated_figures(results: ResultsWriter) -> None:
    """Name the exported figures, which still show the trials that are about to be replaced."""
    folder = results.path / "figures"
    if names := sorted(path.name for path in folder.glob("*") if path.suffix in EXPORTED):
        command = shlex.join(["capray", "report", str(results.path), "--figures", "pdf"])
        print_note(
            f"The exported figures in {folder} ({join_first_names(names)}) show the replaced trials, "
            f"and are outdated until you export them again, for example with `{command}`."
        )


def note_digests(old: str, new: str) -> None:
    """Tell the user the digest of the results before and after their correction."""
    print_note(f"The digest of the results was {old}, and is now {new}.")
