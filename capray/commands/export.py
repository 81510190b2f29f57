"""`capray export`: write one trial's history as JSON Lines or EDN, or its messages as a ShiViz log.

`capray.sweep.trial_records` finds the trial's record. The file formats are implemented in
capray.record.history_files and capray.record.shiviz.
"""

from pathlib import Path

from capray.common import atomic_write
from capray.errors import InputError, duration_us, invalid_value
from capray.record.history_files import write_history
from capray.record.record import Record
from capray.record.shiviz import format_shiviz_log
from capray.record.stored_records import is_simulated
from capray.scenario.scenario import Scenario
from capray.scenario.validation import MAX_US
from capray.sweep.results import Results
from capray.sweep.running.trial_replay import replay, scenario_of_row
from capray.sweep.trial_records import read_record, select_trial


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
    manifest = results.manifest()
    row = select_trial(results.ordered(), key)
    if log is None:
        record = read_record(directory, manifest, row)
    elif is_simulated(manifest):
        record = replay(manifest, row, trace_window(window, scenario_of_row(manifest, row)))
        write_file(log, format_shiviz_log(record))
    else:
        accepts = "a simulated trial, because real and imported trials do not record their messages"
        raise invalid_value("shiviz", str(log), accepts)
    if history is not None:
        save_history(history, record)
    return str(row["key"])
