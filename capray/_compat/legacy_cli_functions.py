"""Functions of the command line that programs of earlier versions call."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from capray.addons.play.animation import anomalies as judging
from capray.addons.play.animation.remote_clients import without_lock_notifications
from capray.addons.play.animation.verdict import verdict_of
from capray.commands.check import CheckOptions, CheckReport, check, check_loaded_history
from capray.errors import InputError
from capray.measures.checkers.linearizability.check import DEFAULT_BUDGET
from capray.measures.checkers.transactions.level_names import translate_level_name
from capray.plotting.results_directory import save_figures
from capray.record.history_files import read_file
from capray.record.record import Operation, Record
from capray.scenario.stories.story import Story
from capray.sweep.specification.study_registry import STUDIES

__all__ = ["STUDIES"]
CHECK_OPTIONS = (
    *("model", "initial", "consistency", "budget", "json", "witness", "figure", "nil_unknown"),
)


def main(files: list[str], *args: Any, **named: Any) -> None:
    """Run `capray check` on `files`, and end the program with that command's exit code."""
    named.update(zip(CHECK_OPTIONS, args))
    raise SystemExit(check(files, **named))


def draw_pngs(directory: Path) -> tuple[list[Path], str]:
    """Save the figures of a results directory as PNG files in its folder `figures`.

    Returns the files and "", or no files and the reason why they could not be saved.
    """
    try:
        files = save_figures(directory, "png")
    except InputError as error:
        return [], str(error)
    return [file for file in files if file.suffix == ".png"], ""


def format_story_verdict(record: Record, measurement: Mapping[str, Any]) -> str:
    """Return the verdict line that ends a story's output, with the default node names."""
    names = Story(setup={"nodes": record.nodes}).node_names()
    return verdict_of(
        record, judging.find_trial_anomalies(without_lock_notifications(record)), names
    ).line


def check_file(
    file: str | Path,
    model: str | None = None,
    initial: str | None = None,
    consistency: str = "linearizable",
    budget: int = DEFAULT_BUDGET,
    witness: bool = False,
    nil_unknown: bool = False,
) -> tuple[CheckReport, list[Operation]]:
    """Check one history file, and return the report and the operations that were checked.

    Raises InputError if the file or an option is invalid.
    """
    request = CheckOptions(
        model=model,
        initial=initial,
        consistency=translate_level_name(consistency),
        budget=budget,
        witness=witness,
        nil_unknown=nil_unknown,
    )
    return check_loaded_history(str(file), read_file(file), request)
