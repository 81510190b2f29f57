"""Move outdated result rows from trials.jsonl to superseded.jsonl, and tell the user.

A row is outdated (superseded) if a bug fix in capray has changed the values of its trial.
"""

import json
import shlex
from collections.abc import Sequence

from capray.common.atomic_write import clear_links, replace_generated_file
from capray.common.theme import format_count
from capray.errors import print_note
from capray.sweep.comparison.code_differences import join_first_names
from capray.sweep.results import ResultsWriter
from capray.sweep.storage.manifest import Manifest, mark_unfinished
from capray.sweep.storage.old_files import SUPERSEDED_FILE
from capray.sweep.storage.trial_lines import read_rows_at_offsets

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
    results.convert()
    path = clear_links(results.path, SUPERSEDED_FILE)
    lines = path.read_bytes().splitlines() if path.exists() else []
    rows = read_rows_at_offsets(results.trials_path, [index[key] for key in sorted(keys)])
    lines += [json.dumps(row, sort_keys=True).encode() for row in rows]
    # An interrupted attempt may have stored the same rows.
    replace_generated_file(path, (line + b"\n" for line in dict.fromkeys(lines)))
    mark_unfinished(results.path)
    results.remove_rows(index, list(keys))
    results.write_manifest(manifest)


def note_superseded_rows(
    results: ResultsWriter, count: int, total: int, rules: Sequence[str]
) -> None:
    """Tell the user which corrections have changed `count` of the `total` stored trials.

    The note has the old digest, which an interrupted sweep could not print later.
    """
    stored = results.manifest()
    digest = f" The digest so far was {stored['digest']}." if stored.get("digest") else ""
    opening = (
        f"Replacing {count:,} of {format_count(total, 'stored trial')}, whose earlier rows are kept in "
        f"{results.path / SUPERSEDED_FILE}.{digest} The trials differ because of these corrections "
        f"since version {stored.get('version')}:"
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
