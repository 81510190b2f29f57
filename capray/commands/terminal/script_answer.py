"""Print an experiment's own answer, the anomalies that it must not hide, and its table."""

from collections.abc import Sequence

from capray.commands.terminal.wrap_and_progress import print_wrapped
from capray.common.plain_data import Row
from capray.reports.study_page import as_plain_text
from capray.summaries.captions.answer_caveats import describe_answer_caveats
from capray.summaries.captions.conditions import describe_conditions
from capray.sweep.storage.manifest import Manifest
from capray.sweep.study_framework.measured_vs_published import describe_agreement, print_answers
from capray.sweep.study_framework.study import StudyResults, page_of_answers


def print_own_answer(text: str, rows: Sequence[Row], manifest: Manifest) -> None:
    """Print an answer and then the anomalies of its trials, each as a paragraph."""
    for paragraph in filter(None, (text, describe_answer_caveats(rows, manifest))):
        print_wrapped(paragraph)
        print()


def print_conditions_of_answer(rows: Sequence[Row], manifest: Manifest) -> None:
    """Print what a script's answer must not hide about convergence and its policies' conditions."""
    from capray.reports.pages.sweep_page import prepare_summary_rows  # It is slow to import.

    conditions = describe_conditions(prepare_summary_rows(rows, manifest))
    if text := " ".join(filter(None, (conditions.convergence, *conditions.notes))):
        print_wrapped(text)
        print()


def print_own_table(table: Sequence[Sequence[str]]) -> None:
    """Print all rows of a script's table, so that no requested point is missing."""
    if table:
        print_answers([], (), False, show_all=True, table=table)


def print_study_answer(results: StudyResults, as_json: bool, show_all: bool) -> None:
    """Print a study's finding and its table, or with `as_json` only its answers."""
    study, manifest, rows, answers, page = results
    if as_json:
        print_answers(answers, study.columns, True)
    elif study.page is page_of_answers:  # Without a finding, the list is the study's answer.
        print_answers(answers, study.columns, False, show_all=True)
        print_own_answer("", rows, manifest)
    else:
        text = as_plain_text(page.answer)
        agreement = describe_agreement(answers)
        if any(answer.within is False for answer in answers) and agreement not in text:
            text += f"\n{agreement}"
        print_own_answer(text, rows, manifest)
        print_answers(answers, study.columns, False, show_all, page.table)
