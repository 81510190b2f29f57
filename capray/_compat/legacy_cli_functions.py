"""Functions of the command line that programs of earlier versions call."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from capray.commands.check import check
from capray.errors import InputError
from capray.play.films import anomalies as judging
from capray.play.films.remote_clients import without_lock_notifications
from capray.play.films.verdict import verdict_of
from capray.record.record import Record
from capray.rendering.results_directory import save_figures
from capray.scenario.stories.story import Story
from capray.sweep.study_registry import STUDIES

__all__ = ["STUDIES"]
CHECK_OPTIONS = (
    *("model", "initial", "consistency", "budget", "json", "witness", "figure", "nil_unknown"),
)


def main(files: list[str], *given: Any, **named: Any) -> None:
    """`capray check`, which ends the program with its exit status."""
    named.update(zip(CHECK_OPTIONS, given))
    raise SystemExit(check(files, **named))


def draw_pngs(directory: Path) -> tuple[list[Path], str]:
    """The figures of a results directory as PNG files in figures/; (the files, why there are
    none)."""
    try:
        files = save_figures(directory, "png")
    except InputError as error:
        return [], str(error)
    return [file for file in files if file.suffix == ".png"], ""


def format_story_verdict(record: Record, measurement: Mapping[str, Any]) -> str:
    """The last line of a story whose nodes have no names of their own."""
    names = Story(setup={"nodes": record.nodes}).node_names()
    return verdict_of(
        record, judging.find_trial_anomalies(without_lock_notifications(record)), names
    ).line
