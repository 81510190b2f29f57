"""A study: a question, the sweep that asks it, and what the trials answer.

Decides: what a study is.
May not know: any single study, how a command is typed.

A new study is one file with a value `STUDY`, and one line in `STUDIES`
(capray/sweep/study_registry.py). A user's own needs no line:
`capray experiment ./mine.py` runs it.
"""

from __future__ import annotations

import html
from argparse import ArgumentParser, Namespace
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from capray._compat.variant_labels import with_coordinates
from capray.errors import InputError, invalid_value
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.studies.framework.measured_vs_published import (
    Answer,
    answers_table,
    describe_agreement,
    format_answer_value,
    render_html_table,
)
from capray.studies.framework.page import Page, Part, write_study
from capray.sweep.grid import Sweep, sweep_of
from capray.sweep.replay_command import replay, scenario_of_row
from capray.sweep.results import Results, Row
from capray.sweep.run import build_default_row
from capray.sweep.study_registry import load_study, report_user_errors


def page_of_answers(sweep: Sweep, rows: Sequence[Row], answers: Sequence[Answer]) -> Page:
    """The page of a study that draws nothing: its answers as a table."""
    if not answers:
        return Page(answer="")
    said = html.escape(describe_agreement(answer.within for answer in answers))
    return Page(answer=said, parts=[all_answers_section(answers)])


def all_answers_section(answers: Sequence[Answer]) -> Part:
    """All answers as a section of the page."""
    return Part("All results", answers_table(answers))


def no_options(parser: ArgumentParser) -> None:
    """A study that asks one thing only."""


class Study(NamedTuple):
    """One study.

    `options` adds its own to the parser of the command line; `before` does something first; `sweep`
    makes a sweep of what was asked. `row_of` measures a trial.
    `answers` and `page` read the rows of all trials. Without these three a study is measured and
    drawn as any sweep.
    `beside`: the columns that `row_of` adds to capray's own; results of an earlier version lack them.
    `columns`: what `--json` prints of an answer, where that is not everything in its own order.

    >>> study = Study(question="Who answers?", sweep=lambda asked: Sweep(name="mine"))
    >>> study.seeds["ci"]
    2
    """

    question: str
    sweep: Callable[[Namespace], Sweep]
    answers: Callable[[Sweep, Sequence[Row]], list[Answer]] | None = None
    page: Callable[[Sweep, Sequence[Row], list[Answer]], Page] = page_of_answers
    options: Callable[[ArgumentParser], None] = no_options
    before: Callable[[Namespace], None] | None = None
    row_of: Callable[[Scenario, Record], Row] = build_default_row
    seeds: Mapping[str, int] = {"ci": 2, "default": 8, "full": 40}  # for each point, by the scale
    beside: tuple[str, ...] = ()
    columns: tuple[str, ...] = ()
    engine: str = "mixed"  # unless another one is asked for
    # The trials that the engine `mixed` runs on node actors by default. A study with very many or
    # very large points sets "sample", because a trial takes about four times as long on actors.
    on_actors: str = "first-seed"

    @property
    def is_any_sweep(self) -> bool:
        """Whether it has nothing of its own but the sweep: then it is measured and drawn as any is."""
        return (
            self.answers is None
            and self.row_of is build_default_row
            and self.page is page_of_answers
        )

    @property
    def has_usual_rows(self) -> bool:
        """Whether its rows have all of capray's measures, so that any sweep's page can show them."""
        return self.row_of is build_default_row or bool(self.beside)


def study_named(name: str) -> Study:
    """A study by its name, or one of the user's own as `module:STUDY`. Raises InputError where there
    is none."""
    study = load_study(name)
    if not isinstance(study, Study):
        raise invalid_value("study", name, "a module with a value STUDY, which is a Study")
    return study


def backfill_study_columns(study: Study, manifest: dict[str, Any], row: Row) -> Row:
    """A row with its missing columns, from its trial run again; null where that trial has
    changed."""
    try:
        return {**study.row_of(scenario_of_row(manifest, row), replay(manifest, row)), **row}
    except InputError:
        return {**dict.fromkeys(study.beside), **row}


class StudyResults(NamedTuple):
    """What a study's directory says."""

    study: Study
    manifest: dict[str, Any]
    rows: Sequence[Row]
    answers: list[Answer]
    page: Page


def read_study_results(directory: str | Path) -> StudyResults:
    """Read a study's directory. Raises InputError where it holds no finished trial."""
    results = Results(directory)
    manifest, rows = results.manifest(), list(results.ordered())
    if not rows:
        raise invalid_value(
            "directory", str(directory), "a results directory with at least one finished trial"
        )
    study, sweep = study_named(manifest["spec"]["study"]), with_coordinates(sweep_of(manifest))
    rows = [
        row if row.keys() >= set(study.beside) else backfill_study_columns(study, manifest, row)
        for row in rows
    ]
    with report_user_errors(manifest["spec"]["study"]):
        answers = study.answers(sweep, rows) if study.answers else []
        if not (isinstance(answers, list) and all(isinstance(one, Answer) for one in answers)):
            raise InputError(
                f"study: `answers` returned {answers!r:.80}, but it must return a list of Answer"
            )
        page = study.page(sweep, rows, answers)
        if not isinstance(page, Page):
            raise InputError(f"study: `page` returned {page!r:.80}, but it must return a Page")
        return StudyResults(study, manifest, rows, answers, page)


def draw(directory: str | Path) -> Path:
    """Write report.html of a study's directory. Returns its path. Raises InputError."""
    return write_study_report(read_study_results(directory), Path(directory))


def write_study_report(studied: StudyResults, directory: Path, single: str = "") -> Path:
    """Write the page of what was read; `single`: its section with single trials."""
    path, question = directory / "report.html", studied.study.question
    write_study(path, studied.manifest, studied.rows, question, studied.page, single)
    return path


def figures(results: Results) -> dict[str, Any]:
    """The figures of a study's page by name, for files."""
    return dict(read_study_results(results.path).page.figures)


def select_names(field: str, asked: Sequence[str] | None, known: Sequence[str]) -> list[str]:
    """The names that were asked for, else all known ones. Raises InputError for an unknown one."""
    for name in asked or ():
        if name not in known:
            raise invalid_value(field, name, "one of " + "; ".join(known))
    return list(dict.fromkeys(asked or known))


def build_mismatch_section(
    real: str,
    found: Sequence[Answer],
    measures: Mapping[str, str],
    place: Callable[[Answer], str],
    decimals: int = 1,
) -> Part:
    """The answers whose `real` value lies outside of the simulated trials, and why."""
    rows = []
    for one in (one for one in found if not one.within):
        both = one["least"], one["most"]
        ends = (round(x, decimals) if isinstance(x, float) else x for x in both)
        values = (
            format_answer_value(one.published),
            " to ".join(dict.fromkeys(map(format_answer_value, ends))),
        )
        rows.append((place(one), measures[one.measure], *values, one["why"] or ""))
    heads = ("configuration", "metric", real, "simulated range", "explanation")
    return Part(f"Differences from {real}", render_html_table(heads, rows))
