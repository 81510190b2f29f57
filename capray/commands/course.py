"""`capray course`: exercises as a page, and their grades in a terminal.

Decides: its options, which files it writes, and how grades are printed.
May not know: how checks are made, what stands on the page.
"""

from __future__ import annotations

import re
import shlex
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from capray.commands.terminal.wrap_and_progress import show_progress_line
from capray.errors import InputError, TrialsFailed, invalid_value

if TYPE_CHECKING:
    from capray.browser.course.exercise import Exercise


def course(
    folder: Annotated[Path, typer.Argument(help="An exercise, or a folder of them.")],
    handed_in: Annotated[
        list[str] | None,
        typer.Argument(help="With --grade: links, files that hold one, or files of code."),
    ] = None,
    out: Annotated[Path | None, typer.Option(help="The folder to write the page into.")] = None,
    new: Annotated[
        bool, typer.Option("--new", help="Begin the folder with capray's own three exercises.")
    ] = False,
    grade: Annotated[
        bool,
        typer.Option("--grade", help="Grade what was handed in. That runs its code, as you."),
    ] = False,
    seed: Annotated[
        int | None, typer.Option(min=0, help="Of the grades; default: one that nobody knows.")
    ] = None,
    schedules: Annotated[
        int, typer.Option(min=0, help="How many are drawn against each answer, beside the checks.")
    ] = 100,
) -> None:
    """Make a page of exercises that students solve in their browsers, or grade their answers."""
    if grade != bool(handed_in):
        raise InputError(
            "grade: --grade and what was handed in go together: --grade ann.py bob.txt"
        )
    if out is not None and out.exists() and not out.is_dir():
        raise invalid_value("out", str(out), "a folder")
    run_course_command(folder, new, out, handed_in or (), seed, schedules)


def run_course_command(
    folder: Path,
    new: bool,
    out: Path | None,
    given: Sequence[str],
    seed: int | None,
    schedules: int,
) -> None:
    """What the command does, once its options go together."""
    if new:
        _begin(folder)
    exercises = _read(folder)
    if out is not None:
        print(_write_page(exercises, out))
    if given:
        _grade(exercises, given, seed, schedules)
    elif out is None:
        for one in exercises:
            checks = f"{len(one.checks)} check{'s' * (len(one.checks) != 1)}"
            print(f"{one.name}: {checks}, passed by the right answer and by no wrong one")
        print(f"Their page:\n  capray course {shlex.quote(str(folder))} --out site")


def _begin(folder: Path) -> None:
    from shutil import copytree, ignore_patterns

    from capray.browser.course.exercise import OURS

    try:
        copytree(OURS, folder, ignore=ignore_patterns("__pycache__", "sample.py", "ruff.toml"))
    except OSError as error:
        raise invalid_value(
            "folder", str(folder), f"a new folder, for --new ({error.strerror})"
        ) from None
    print(f"{folder} is new: it has capray's own exercises, to change or to copy", file=sys.stderr)


def _read(folder: Path) -> list[Exercise]:
    from capray.browser.course.exercise import folders_in, name_of, read_exercise

    def made(file: Path) -> None:
        print(f"{file} is new: a search has found it against a wrong answer", file=sys.stderr)

    folders = folders_in(folder)
    if len({*map(name_of, folders)}) < len(folders):
        raise invalid_value(
            "folder", str(folder), "exercises whose names differ by more than a number"
        )
    exercises = []
    for one in folders:
        show_progress_line(f"{one}: its answers are tried")
        exercises.append(read_exercise(one, made))
    return exercises


def _write_page(exercises: Sequence[Exercise], out: Path) -> Path:
    from capray.browser.packaging.engine_bundle import engine_files
    from capray.browser.packaging.pinned_packages import EngineBuildError
    from capray.browser.pages import render_editor_page

    try:
        engine = engine_files(show_progress_line)
    except EngineBuildError as why:
        raise TrialsFailed(f"the page needs capray's engine for browsers: {why}") from None
    _write(out, {**engine, "index.html": render_editor_page(exercises)})
    return out / "index.html"


def write_interactive_pages(out: Path) -> bool:
    """Write the pages of a gallery that run in their reader's browser. Returns whether it could;
    where not, it says why."""
    from capray.browser.packaging.engine_bundle import engine_files
    from capray.browser.packaging.pinned_packages import EngineBuildError
    from capray.browser.pages import gallery_pages

    try:
        engine = engine_files(show_progress_line)
    except EngineBuildError as why:
        print(f"Films alone, without the engine to touch them: {why}", file=sys.stderr)
        return False
    _write(out, {**engine, **gallery_pages()})
    return True


def _write(out: Path, files: Mapping[str, str | bytes]) -> None:
    from capray.atomic_write import make_write_error, replace_file

    try:
        out.mkdir(parents=True, exist_ok=True)
        for name, content in files.items():
            replace_file(out / name, content)
    except OSError as error:
        raise make_write_error("out", error) from None


def _grade(
    exercises: Sequence[Exercise], given: Sequence[str], seed: int | None, schedules: int
) -> None:
    """Print a line for each answer. Raises TrialsFailed where any has not passed."""
    from secrets import randbelow

    from capray.browser.course.grading import grade

    answers = [_answer(exercises, one) for one in given]  # a slip is told before any code runs
    seed = randbelow(10**9) if seed is None else seed
    print(f"The checks, and {schedules} schedules of --seed {seed}:")
    names = [f"link {at}" if "://" in one else one for at, one in enumerate(given, 1)]
    failed = 0
    for name, (exercise, code) in zip(names, answers):
        show_progress_line(f"{name} is graded")
        found = grade(exercise, code, seed, schedules)
        failed += bool(found.says)
        cells = [name.ljust(max(map(len, names))), "failed" if found.says else "passed"]
        cells += [exercise.name, f"{found.survived} of {len(exercise.checks)} checks", found.says]
        line = "  ".join(cells).rstrip()
        print("".join(one if one.isprintable() else " " for one in line), flush=True)
    if failed:
        raise TrialsFailed(f"{failed} of {len(given)} did not pass")


def _answer(exercises: Sequence[Exercise], given: str) -> tuple[Exercise, str]:
    """What was handed in, and for which exercise: the one that its link names, or whose class it
    has."""
    from capray.browser.course.grading import read_submission

    code, name = read_submission(given)
    fitting = [one for one in exercises if one.name == name] if name else list(exercises)
    if len(fitting) > 1:
        fitting = [one for one in fitting if _last_class(one.code) == _last_class(code)]
    if len(fitting) != 1:
        names = ", ".join(one.name for one in exercises)
        raise invalid_value(
            "grade", given[:60], f"an answer to {names}; name the folder of its exercise"
        )
    return fitting[0], code


def _last_class(code: str) -> list[str]:
    return re.findall(r"^class (\w+)", code, re.MULTILINE)[-1:]
