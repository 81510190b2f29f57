"""`capray export`: write one trial's history as JSON Lines or EDN, or its messages as a ShiViz log.

A sweep stores metrics but no histories, so a simulated trial is replayed and its digest is checked
against the stored row. The file formats are implemented in capray.record.history_files and
capray.record.shiviz.
"""

from collections.abc import Sequence
from pathlib import Path

from capray.common import atomic_write
from capray.common.plain_data import Row
from capray.errors import InputError, duration_us, invalid_value
from capray.record.history_files import write_history
from capray.record.record import Record
from capray.record.shiviz import format_shiviz_log
from capray.record.stored_records import is_real, load_record
from capray.scenario.scenario import Scenario
from capray.scenario.validation import MAX_US
from capray.sweep.results import Results
from capray.sweep.running.trial_replay import replay, scenario_of_row
from capray.sweep.storage.import_runs import FOLDER, read_record_of_run, runs_listed_in_manifest

MOST_KEYS = 5


def trace_window(text: str | None, scenario: Scenario) -> tuple[int, int]:
    """Parse a time window such as `9.9s,11s` into microseconds. Raises InputError if it is invalid.

    If `text` is None, the result is the scenario's own trace window or else the whole trial.
    """
    if text is None:
        latest_end_us = MAX_US if scenario.runs_until_settled else scenario.end_us
        start, end = scenario.trace_us or (0, latest_end_us + 1)
        return start, end
    parts = text.split(",")
    if len(parts) != 2:
        raise invalid_value("trace", text, "FROM,TO such as 9.9s,11s")
    start, end = (duration_us(part.strip(), "trace") for part in parts)
    if start >= end:
        raise invalid_value("trace", text, "a time window whose start is before its end")
    return start, end


def write_file(path: Path, text: str) -> None:
    """Write a text file atomically. Raises InputError if that fails."""
    atomic_write.write_file("file", path, text)


def save_history(path: Path, record: Record) -> None:
    """Write a record's history in the format that the file's extension selects. Raises InputError
    if that fails.
    """
    try:
        write_history(path, record.history)
    except OSError as error:
        raise atomic_write.make_write_error("history", error) from None


def export_trial(
    directory: Path, key: str | None, history: Path | None, log: Path | None, window: str | None
) -> str:
    """Export the history or the ShiViz log of one stored trial, and return the trial's key.

    Raises InputError if the trial does not exist or cannot be exported.
    """
    if history is None and log is None:
        accepts = "--history FILE.jsonl or FILE.edn (.gz), --shiviz FILE, or both"
        raise InputError(f"export: no output file was given; pass {accepts}")
    results = Results(directory)
    manifest, row = results.manifest(), _row(results.ordered(), key)
    if manifest["kind"] == "recorded":
        if log is not None:
            raise invalid_value(
                "shiviz", str(log), "a simulated trial, because an imported history has no messages"
            )
        place = {name: row[name] for name in ("label", "nodes", "duration", "seed")}
        runs = runs_listed_in_manifest(manifest)
        run = next(
            candidate
            for candidate in runs
            if all(getattr(candidate, at) == place[at] for at in place)
        )
        record = read_record_of_run(run, directory / FOLDER / run.history)
    elif is_real(manifest):
        if log is not None:
            accepts = "a simulated trial, because capray does not decode real servers' messages"
            raise invalid_value("shiviz", str(log), accepts)
        record = load_record(directory, row["record"])
    else:
        traced = None if log is None else trace_window(window, scenario_of_row(manifest, row))
        record = replay(manifest, row, traced)
        if log is not None:
            write_file(log, format_shiviz_log(record))
    if history is not None:
        save_history(history, record)
    return str(row["key"])


def _row(rows: Sequence[Row], key: str | None) -> Row:
    if len(rows) == 1 and key is None:
        return rows[0]
    match = next((row for row in rows if row["key"] == key), None)
    if match is None:
        some = ", ".join(repr(str(row["key"])) for row in rows[:MOST_KEYS])
        if len(rows) > MOST_KEYS:
            some += ", ..."
        raise invalid_value("trial", key or "", f"the key of one of the {len(rows)} trials: {some}")
    return match
