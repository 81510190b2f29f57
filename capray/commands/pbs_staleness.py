"""The command line of experiments/validation/pbs_staleness.py, which runs batches instead of a sweep."""

import sys
from pathlib import Path

import msgspec

from capray.addons.validation.pbs.page import QUESTION, build_page, draw
from capray.addons.validation.pbs.study import (
    BatchPlan,
    all_answers,
    engine_for_batches,
    options,
    published_values,
    run_study,
    study_of,
)
from capray.commands.reproduce import check_stored_batches
from capray.commands.support.scripts.script_axes import refuse_changes
from capray.commands.support.scripts.script_parser import ScriptParser, script_name
from capray.commands.support.sweeps.sweep_directory import choose_directory
from capray.commands.support.sweeps.sweep_options import CHANGES, SweepOptions
from capray.commands.sweep_progress_and_report import TerminalProgress, print_plot_path
from capray.commands.terminal.exit_status import run_to_end
from capray.commands.terminal.wrap_and_progress import print_wrapped
from capray.reports.study_page import as_plain_text, write_main_figure
from capray.sweep.results import Results
from capray.sweep.study_framework.measured_vs_published import print_answers

FIXED = {
    "policy": "the paper's model is one of partial quorums, which --r and --w select",
    "durations": "there is no partition, and --t sets the time between a write and its read",
}
IGNORED = {
    **dict.fromkeys(("until_interval", "max_seeds"), "--samples sets the precision of this study"),
    "dashboard": "this study starts no actors",
}


def place_study(study: BatchPlan, given: SweepOptions, is_stock: bool) -> tuple[BatchPlan, Path]:
    """Return the study, under its stored name if it has run before, and its directory."""
    spec: dict[str, object] = msgspec.json.decode(msgspec.json.encode(study))

    def holds_study(path: Path) -> bool:
        return {**Results(path).manifest()["spec"], "name": study.name} == spec

    directory = choose_directory(study.name, given, is_stock, holds_study, lambda: spec)
    if (directory / "manifest.json").exists() and holds_study(directory):
        study = msgspec.structs.replace(study, name=Results(directory).manifest()["name"])
    return study, directory


def _run_batches(description: str) -> None:
    parser = ScriptParser(description, fixed=refuse_changes(CHANGES) | FIXED, ignored=IGNORED)
    parser.set_defaults(engine="tasks")
    options(parser)
    given, script, command = parser.parse_command_line()
    given = given._replace(engine=engine_for_batches(given.engine))
    config = given.engine_config()
    config.validate()
    anchors = published_values()
    study, plain = study_of(script.namespace(given), anchors)
    study, directory = place_study(study, given, plain)
    if given.check:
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
            command,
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
    print_answers(all_answers(study, rows, anchors), (), given.json, given.all, page.table)
    last = f"{len(rows)} batches, digest {digest}\nReport: {report}"
    print(last, file=sys.stderr if given.json else sys.stdout)
    print_plot_path(plot)


def run_script(description: str) -> None:
    """Run the batches that the command line asks for, print the answer, and exit the process."""
    run_to_end(script_name(), lambda: _run_batches(description))
