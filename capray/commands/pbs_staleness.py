"""The command line of experiments/pbs_staleness.py, which runs batches instead of a sweep."""

import sys
from pathlib import Path

import msgspec

from capray.addons.builtin_studies.pbs.page import QUESTION, build_page, draw
from capray.addons.builtin_studies.pbs.study import (
    BatchPlan,
    all_answers,
    engine_for_batches,
    options,
    published_values,
    run_study,
    study_of,
)
from capray.commands.reproduce import check_stored_batches
from capray.commands.support.options import command_line
from capray.commands.support.scripts.experiment_script_cli import (
    add_result_options,
    engine_config_from_args,
    main,
    parser,
)
from capray.commands.support.scripts.script_axes import FIXED_BY_REPORT, refuse_changes
from capray.commands.support.sweeps.sweep_directory import SweepRequest, choose_directory
from capray.commands.sweep_progress_and_report import TerminalProgress, print_plot_path
from capray.commands.terminal.wrap_and_progress import print_wrapped
from capray.reports.study_page import as_plain_text, write_main_figure
from capray.sweep.results import Results
from capray.sweep.study_framework.measured_vs_published import print_answers

FIXED = {
    "policy": "the paper's model is one of partial quorums, which --r and --w select",
    "durations": "there is no partition, and --t sets the time between a write and its read",
}


def place_study(study: BatchPlan, request: SweepRequest) -> tuple[BatchPlan, Path]:
    """Return the study, under its stored name if it has run before, and its directory."""
    spec: dict[str, object] = msgspec.json.decode(msgspec.json.encode(study))

    def holds_study(path: Path) -> bool:
        return {**Results(path).manifest()["spec"], "name": study.name} == spec

    directory = choose_directory(study.name, request, holds_study, lambda: spec)
    if (directory / "manifest.json").exists() and holds_study(directory):
        study = msgspec.structs.replace(study, name=Results(directory).manifest()["name"])
    return study, directory


def _run_batches(description: str) -> None:
    asked = parser(description, engine="tasks")
    options(asked)
    add_result_options(asked)
    asked.ignore(("until_interval", "max_seeds"), "--samples sets the precision of this study")
    asked.ignore(["dashboard"], "this study starts no actors")
    asked.add_axes(refuse_changes(FIXED_BY_REPORT) | FIXED)
    request = asked.parse_request()
    given = request.options
    given.engine = engine_for_batches(given.engine)
    config = engine_config_from_args(given)
    config.validate()
    anchors = published_values()
    study, plain = study_of(given, anchors)
    study, directory = place_study(study, SweepRequest(given.engine, given.out, is_stock=plain))
    if given.check_stored:
        sys.exit(check_stored_batches(study, directory, config, given.json, given.fresh))
    progress = TerminalProgress()
    where = (given.engine, given.address)
    try:
        digest, rows = run_study(
            study,
            anchors,
            directory,
            *where,
            progress,
            command_line(request.public_words),
            given.fresh,
        )
    finally:
        progress.close()
    page = build_page(Results(directory))
    report = draw(directory, page)
    plot = write_main_figure(directory, QUESTION, page)
    if not given.json:
        print_wrapped(as_plain_text(page.answer))
        print()
    print_answers(all_answers(study, rows, anchors), (), given.json, given.all_details, page.table)
    last = f"{len(rows)} batches, digest {digest}\nReport: {report}"
    print(last, file=sys.stderr if given.json else sys.stdout)
    print_plot_path(plot)


def run_script(description: str) -> None:
    """Run the batches that the command line asks for, print the answer, and exit the process."""
    main(lambda: _run_batches(description))
