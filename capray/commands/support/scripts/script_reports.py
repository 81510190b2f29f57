"""The two ways to report on a script's sweep: the standard report, or a study's own report.

`report_of` chooses one for a `Study`. Both kinds say which options they cannot honour, and have a
method `run`, which runs the trials, writes the pages and prints the answer.
"""

import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from capray.commands.support.options import command_line
from capray.commands.support.scripts.experiment_script_cli import ScriptRequest, prepare_run
from capray.commands.support.scripts.script_axes import FIXED_BY_ANSWER, FIXED_BY_REPORT, changes_of
from capray.commands.sweep_progress_and_report import (
    ExtraOutput,
    format_digest_line,
    print_plot_path,
    run_sweep_with_progress,
    sweep_and_report,
)
from capray.commands.terminal.script_answer import print_study_answer
from capray.common.theme import join_names
from capray.errors import InputError, warn_input
from capray.reports.pages.custom_figures import store_custom_figures
from capray.reports.results_directory import draw_study
from capray.reports.study_page import write_main_figure
from capray.sweep.grid import Sweep
from capray.sweep.running.trial_locations import summarize_where_trials_ran
from capray.sweep.study_framework.study import Study, read_study_results


class StandardReport(NamedTuple):
    """The summary and the report of `capray sweep`, with what a script adds to them."""

    extra: ExtraOutput

    @property
    def refused_options(self) -> Sequence[str]:
        """The options that would change what the script's answer assumes."""
        return FIXED_BY_ANSWER if self.extra.answer or self.extra.table else ()

    def run(self, sweep: Sweep, request: ScriptRequest, after: Callable[[], None]) -> Path:
        """Run the sweep, call `after` below its answer, and return the results directory."""
        given = request.options
        extra = self.extra._replace(after=after)
        # A setting that the script chooses itself was refused, so its answer holds after `--set`.
        if (extra.answer or extra.table) and (flags := changes_of(given)._replace(set=()).flags):
            warn_input(
                f"{join_names(flags)} changed the trials that the script's own answer assumes, so "
                "the general summary replaces that answer"
            )
            extra = extra._replace(answer=None, table=None)
        with prepare_run(sweep, request, extra) as (wanted, directory, where):
            sweep_and_report(
                wanted,
                directory,
                where,
                given.json,
                command_line(request.public_words),
                fresh=given.fresh,
                every=True,
                in_detail=getattr(given, "all_details", False),
                extra=extra,
            )
        return directory


class OwnReport(NamedTuple):
    """The answers and the page that a study computes itself."""

    question: str
    refused_options: Sequence[str] = FIXED_BY_REPORT

    def run(self, sweep: Sweep, request: ScriptRequest, after: Callable[[], None]) -> Path:
        """Run the sweep, call `after` below its answer, and return the results directory."""
        given = request.options
        with prepare_run(sweep, request) as (wanted, directory, where):
            command = command_line(request.public_words)
            digest, rows = run_sweep_with_progress(
                wanted, directory, where, command, fresh=given.fresh
            )
        results = read_study_results(directory)
        store_custom_figures(directory, **results.page.figures)
        report = draw_study(results, directory)
        plot = write_main_figure(directory, self.question, results.page)
        print_study_answer(results, given.json, getattr(given, "all_details", False))
        after()
        lines = [
            summarize_where_trials_ran(results.manifest),
            format_digest_line(len(rows), digest),
        ]
        footer = "\n".join([*filter(None, lines), f"Report: {report}"])
        print(footer, file=sys.stderr if given.json else sys.stdout)
        print_plot_path(plot)
        return directory


def report_of(study: Study, plots: bool = False) -> StandardReport | OwnReport:
    """Return a study's kind of report, or raise InputError if its fields mix both kinds.

    With `plots`, the standard report includes the standard curves as plot.html.
    """
    if study.is_any_sweep:
        return StandardReport(ExtraOutput(study.answer, study.table, plots=plots))
    if study.answer or study.table:
        raise InputError(
            "study: `answer` and `table` belong to the standard report. A study with `answers`, "
            "`page` or `row_of` sets those fields of its Page instead"
        )
    return OwnReport(study.question)
