"""Functions of the command line that programs of earlier versions call."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from capray.commands.check import check
from capray.errors import InputError
from capray.play.animation import anomalies as judging
from capray.play.animation.remote_clients import without_lock_notifications
from capray.play.animation.verdict import verdict_of
from capray.record.record import Record
from capray.rendering.results_directory import save_figures
from capray.scenario.stories.story import Story
from capray.sweep.study_registry import STUDIES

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
