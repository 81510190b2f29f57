"""`capray course`: check programming exercises, write their web page, and grade answers.

This module reads the options and prints the results. `capray.addons.browser.course` generates the checks
and computes the grades.
"""

from __future__ import annotations

import json
import shlex
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, NamedTuple

import typer

from capray.commands.support import options
from capray.commands.terminal.wrap_and_progress import columns, show_progress_line, wrap_line
from capray.common.atomic_write import make_write_error, replace_generated_file
from capray.common.display_table import DisplayTable
from capray.errors import InputError, TrialsFailed, invalid_value, warn_input

if TYPE_CHECKING:
    from capray.addons.browser.course.exercise import Exercise
    from capray.addons.browser.course.submissions import StudentAnswer

SCHEDULES = 100


class GradeRow(NamedTuple):
    """One answer in the grade book. The fields are those of `--json` and the columns of `--csv`."""

    submission: str
    student: str
    exercise: str
    passed: bool
    checks_passed: int
    checks: int
    reason: str
    seed: int
    schedules: int


def course(
    folder: Annotated[Path, typer.Argument(help="An exercise, or a folder of exercises.")],
    handed_in: Annotated[
        list[str] | None,
        typer.Argument(
            help="The answers for --grade: links, files with links or code, or folders of files."
        ),
    ] = None,
    out: Annotated[Path | None, typer.Option(help="Write the web page into this folder.")] = None,
    new: Annotated[
        bool, typer.Option("--new", help="Create the folder with three example exercises.")
    ] = False,
    grade: Annotated[
        bool, typer.Option("--grade", help="Grade the answers, whose code runs in a sandbox.")
    ] = False,
    no_sandbox: Annotated[
        bool,
        typer.Option(
            "--no-sandbox",
            help="Grade without bubblewrap. The students' code can then use your files and network.",
        ),
    ] = False,
    seed: Annotated[
        int | None,
        typer.Option(help="The seed of the hidden schedules. By default it is random."),
    ] = None,
    schedules: Annotated[
        int, typer.Option(help="The number of hidden schedules that each answer must pass.")
    ] = SCHEDULES,
    json_: options.Json = False,
    csv: Annotated[
        Path | None, typer.Option(help="Also write the grades to this CSV file.")
    ] = None,
) -> None:
    """Write a page of exercises that students solve in their browsers, or grade their answers."""
    if grade != bool(handed_in):
        raise InputError(
            "grade: give --grade and the answers together, for example: --grade ann.py answers/"
        )
    for name, number in (("seed", seed or 0), ("schedules", schedules)):
        if number < 0:
            raise invalid_value(name, number, "a whole number from 0")
    if out is not None and out.exists() and not out.is_dir():
        raise invalid_value("out", str(out), "a folder")
    if csv is not None and not grade:
        raise InputError("csv: --csv writes grades, so it needs --grade and the answers")
    if csv is not None and (csv.is_dir() or not csv.parent.is_dir()):
        raise invalid_value("csv", str(csv), "a file in a folder that exists")
    if not grade and (seed is not None or schedules != SCHEDULES or no_sandbox):
        warn_input("--seed, --schedules and --no-sandbox have no effect without --grade.")
    run_course_command(
        folder, new, out, handed_in or (), seed, schedules, json_, csv, not no_sandbox
    )


def run_course_command(
    folder: Path,
    new: bool,
    out: Path | None,
    given: Sequence[str],
    seed: int | None,
    schedules: int,
    as_json: bool = False,
    csv: Path | None = None,
    is_sandboxed: bool = True,
) -> None:
    """Run `capray course` with options that have been validated. `given` are the answers."""
    if new:
        _begin(folder)
    exercises = _read(folder)
    if out is not None:
        page = _write_page(exercises, out)
        print(json.dumps({"page": str(page)}) if as_json else page)
    if given:
        _grade(exercises, given, seed, schedules, as_json, csv, is_sandboxed)
    elif out is None and as_json:
        for exercise in exercises:
            print(json.dumps({"exercise": exercise.name, "checks": len(exercise.checks)}))
    elif out is None:
        print("The course is valid: its sample solutions pass all checks, and each of its")
        print("deliberately wrong answers fails at least one check.")
        for exercise in exercises:
            print(f"  {exercise.name}: {_count(len(exercise.checks), 'check')}")
        print(f"To write the web page, run:\n  capray course {shlex.quote(str(folder))} --out site")


def _count(number: int, noun: str) -> str:
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"


def _begin(folder: Path) -> None:
    from shutil import copytree, ignore_patterns

    from capray.addons.browser.course.exercise import OURS

    try:
        copytree(OURS, folder, ignore=ignore_patterns("__pycache__", "sample.py", "ruff.toml"))
    except OSError as error:
        raise invalid_value(
            "folder", str(folder), f"a new folder, for --new ({error.strerror})"
        ) from None
    print(f"Created {folder} with three example exercises.", file=sys.stderr)


def _read(folder: Path) -> list[Exercise]:
    from capray.addons.browser.course.exercise import folders_in, name_of, read_exercise

    def made(file: Path) -> None:
        print(f"Wrote the check {file}, because a wrong answer passed the others.", file=sys.stderr)

    folders = folders_in(folder)
    if len({*map(name_of, folders)}) < len(folders):
        raise invalid_value(
            "folder", str(folder), "exercises whose names differ by more than a number"
        )
    exercises = []
    for exercise_folder in folders:
        show_progress_line(f"Checking the answers of {exercise_folder}")
        exercises.append(read_exercise(exercise_folder, made))
    return exercises


def _write_page(exercises: Sequence[Exercise], out: Path) -> Path:
    from capray.addons.browser.packaging.engine_bundle import engine_files
    from capray.addons.browser.packaging.pinned_packages import EngineBuildError
    from capray.addons.browser.pages import render_editor_page

    try:
        engine = engine_files(show_progress_line)
    except EngineBuildError as why:
        raise TrialsFailed(f"The page needs the browser engine, but {why}") from None
    _write(out, {**engine, "index.html": render_editor_page(exercises)})
    return out / "index.html"


def write_interactive_pages(out: Path) -> bool:
    """Write the gallery's pages that run capray in the browser, and return whether that worked.

    If the browser engine cannot be built, the reason is printed to standard error.
    """
    from capray.addons.browser.packaging.engine_bundle import engine_files
    from capray.addons.browser.packaging.pinned_packages import EngineBuildError
    from capray.addons.browser.pages import gallery_pages

    try:
        engine = engine_files(show_progress_line)
    except EngineBuildError as why:
        print(f"The gallery has no interactive pages, because {why}", file=sys.stderr)
        return False
    _write(out, {**engine, **gallery_pages()})
    return True


def _write(out: Path, files: Mapping[str, str | bytes], option: str = "out") -> None:
    try:
        out.mkdir(parents=True, exist_ok=True)
        for name, content in files.items():
            replace_generated_file(out / name, content)
    except OSError as error:
        raise make_write_error(option, error) from None


def _grade(
    exercises: Sequence[Exercise],
    sources: Sequence[str],
    seed: int | None,
    schedules: int,
    as_json: bool,
    csv: Path | None,
    is_sandboxed: bool,
) -> None:
    """Grade the answers and print a row for each. Raises TrialsFailed if any answer failed."""
    from secrets import randbelow

    from capray.addons.browser.course.grading import require_sandbox
    from capray.addons.browser.course.submissions import collect_answers
    from capray.common.text_files import format_csv

    answers = collect_answers(exercises, sources, skip=csv)
    if is_sandboxed and any(answer.exercise for answer in answers):
        require_sandbox()
    seed = randbelow(10**9) if seed is None else seed
    if not as_json:
        hidden = _count(schedules, "hidden schedule")
        print(f"Grading {_count(len(answers), 'answer')} with {hidden} (--seed {seed}).")
    width = max(len(_label(answer.source, answer.student)) for answer in answers)
    rows = []
    for answer in answers:
        show_progress_line(f"Grading {_printable(answer.source)}")
        row = _grade_answer(answer, seed, schedules, is_sandboxed)
        print(json.dumps(row._asdict()) if as_json else _format_row(row, width), flush=True)
        rows.append(row)
    if csv is not None:
        _write(csv.parent, {csv.name: format_csv([GradeRow._fields, *rows])}, "csv")
    if failed := sum(not row.passed for row in rows):
        raise TrialsFailed(f"{failed} of {_count(len(rows), 'answer')} did not pass.")


def _grade_answer(answer: StudentAnswer, seed: int, schedules: int, is_sandboxed: bool) -> GradeRow:
    from capray.addons.browser.course.grading import Grade, grade

    exercise = answer.exercise
    result = (
        grade(exercise, answer.code, seed, schedules, is_sandboxed)
        if exercise
        else Grade(says=answer.problem)
    )
    return GradeRow(
        # A file name need not be valid UTF-8, but the CSV file must be.
        submission=answer.source.encode(errors="replace").decode(),
        student=answer.student,
        exercise=exercise.name if exercise else "",
        passed=not result.says,
        checks_passed=result.survived,
        checks=len(exercise.checks) if exercise else 0,
        reason=f"{result.says.removesuffix('.')}." if result.says else "",
        seed=seed,
        schedules=schedules,
    )


def _format_row(row: GradeRow, width: int) -> str:
    """Format a grade for the terminal, with the reason for a failure on the following lines."""
    cells = [_label(row.submission, row.student), "passed" if row.passed else "failed"]
    if row.exercise:
        cells += [row.exercise, f"{row.checks_passed} of {_count(row.checks, 'check')}"]
    reason = wrap_line(f"  {_printable(row.reason)}", columns()) if row.reason else []
    return "\n".join([*DisplayTable([cells], min_widths=(width,)).text_lines(), *reason])


def _label(source: str, student: str) -> str:
    return _printable(f"{source} ({student[:40]})" if student else source)


def _printable(text: str) -> str:
    """Replace control characters, so that a student's text cannot rewrite the terminal."""
    return "".join(letter if letter.isprintable() else " " for letter in text)
