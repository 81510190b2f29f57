"""Compute the rows of a results directory again, without touching the stored rows meanwhile.

`validity/reuse.py` decides when that is necessary, and `storage/replacement.py` moves the files.
Stored rows are never revised. They either stay as they are, or are kept whole in `earlier/`.
"""

import shlex
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from capray.common.atomic_write import make_generated_folder
from capray.common.import_guard import SOURCES
from capray.common.plain_data import Row
from capray.errors import can_recommend, print_note, respell
from capray.record.stored_records import is_simulated
from capray.sweep.results_writer import ResultsWriter
from capray.sweep.storage.digest_check import describe_digest_mismatch
from capray.sweep.storage.manifest import has_current_format
from capray.sweep.storage.replacement import (
    RERUN,
    delete_folder,
    keep_earlier_results,
    replace_by_rerun,
)
from capray.sweep.validity.matching import describe_spec_change
from capray.sweep.validity.reuse import explain_edited_code, explain_outdated_rows, stamp_rows
from capray.sweep.validity.row_comparison import compare_with_rerun
from capray.user_files.module_files import list_file_names


@contextmanager
def rerunning(
    results: ResultsWriter, reason: str, explain: Callable[[ResultsWriter], str] | None = None
) -> Iterator[ResultsWriter]:
    """Yield an open directory for new rows, and then let those rows replace the open `results`.

    If the block raises an exception, the stored results stay as they are, and a later rerun resumes.

    Args:
        results: The directory whose rows cannot be reused.
        reason: A clause that says why, for the user.
        explain: A function that says why the rows of an interrupted rerun cannot be reused either,
            or returns "". Without this function, an interrupted rerun starts again.
    """
    manifest = results.wanted
    verb = "Running" if is_simulated(manifest) else "Measuring"
    note = f"{verb} the trials in {results.path} again, because {reason}."
    if manifest["kind"] == "sweep" and can_recommend("--no-run") and results.has_valid_digest():
        note += respell(" To use the stored results as they are, use --no-run instead.")
    print_note(note)
    rerun = ResultsWriter(make_generated_folder(results.path, RERUN), results.path)
    if not (explain and rerun.manifest_path.exists() and rerun.index()) or explain(rerun):
        delete_folder(results.path, RERUN)
    with rerun.open_for_writing(manifest):
        yield rerun
    _adopt(results, rerun)


def _adopt(results: ResultsWriter, rerun: ResultsWriter) -> None:
    """Confirm the stored results, or replace them if the rerun has other rows, trials or code."""
    directory, stored, wanted = results.path, results.manifest(), results.wanted
    is_equal = _has_stored_rows(rerun, results)
    is_confirmed = (
        is_equal
        and len(rerun.offsets) == len(results.offsets)
        and not describe_spec_change(stored, wanted, may_grow=True)
        and not explain_edited_code(directory, stored, wanted)
    )
    stamp_rows(directory, wanted, (results if is_confirmed else rerun).manifest_path.read_bytes())
    if is_equal:
        print_note("The new run has confirmed the stored rows.")
    else:
        _keep_and_say(results)
    if is_confirmed:
        delete_folder(directory, RERUN)
    else:
        replace_by_rerun(directory)
        results.reload()


def _has_stored_rows(rerun: ResultsWriter, results: ResultsWriter) -> bool:
    """Return whether `results` are undamaged, and `rerun` has each of their rows unchanged."""
    if not has_current_format(results.manifest()):
        return False
    if describe_digest_mismatch(results.path) or results.offsets.keys() - rerun.offsets.keys():
        return False
    repeated = (row for row in rerun.ordered() if row["key"] in results.offsets)
    return all(
        old.keys() == new.keys() and not compare_with_rerun(old, new)
        for old, new in zip(results.ordered(), repeated, strict=True)
    )


def _keep_and_say(results: ResultsWriter) -> None:
    """Copy the stored results to `earlier/`, and tell the user how to compare them with the new ones."""
    kept = keep_earlier_results(results.path)
    command = shlex.join(["capray", "compare", str(kept), str(results.path)])
    note = (
        f"The new results differ, so the earlier ones are kept. To compare them, run `{command}`."
    )
    folder = kept / SOURCES
    if copies := [it.relative_to(folder).as_posix() for it in folder.rglob("*") if it.is_file()]:
        note += f" {folder} has copies of {list_file_names(copies)}."
    print_note(note)


def store_computed_rows(
    results: ResultsWriter, rows: Sequence[Row], store_inputs: Callable[[], None] = lambda: None
) -> str:
    """Store the rows of a single trial or an import in the open `results`, and return their digest.

    `store_inputs` writes the records or histories from which the rows were measured. Raises
    InputError if a row would replace that of another real or imported trial.
    """
    manifest = results.wanted
    computed = {row["key"]: row for row in rows}
    stored = list(results.ordered())
    if not is_simulated(manifest):
        for row in stored:
            if row.get("record") != computed.get(row["key"], {}).get("record"):
                raise results.other_results_error(
                    f"the stored trial {row['key']} has another history"
                )
    store_inputs()

    def complete(target: ResultsWriter) -> None:
        for row in rows:
            if row["key"] not in target.offsets:
                target.append(row)
        if not target.digest_if_complete(manifest, len(rows)):
            target.finish(manifest)

    reason = explain_outdated_rows(results.path, manifest) if stored else ""
    if not reason and any(compare_with_rerun(it, computed.get(it["key"], {})) for it in stored):
        reason = "they give other values now"
    if reason:
        with rerunning(results, reason) as rerun:
            complete(rerun)
    complete(results)
    return results.digest()
