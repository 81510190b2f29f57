"""Run an experiment script or a study from its command line.

`run_sweep_script` is the public entry, and `capray experiment` uses the same steps. They parse the
options, build the sweep, and let one of the reports in `script_reports.py` run it. A function that
builds a sweep becomes a `Study` first, so every script takes the same path.
"""

import sys
from argparse import Namespace
from collections.abc import Callable, Sequence
from functools import cache, partial, wraps
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from capray.commands.support.scripts.experiment_script_cli import (
    SEED_OPTIONS,
    ScriptRequest,
    add_result_options,
    declare_options,
    main,
    parser,
)
from capray.commands.support.scripts.script_axes import (
    TRIAL_OPTIONS,
    AxisValues,
    build_with_axes,
    changes_of,
    destination_of,
    parse_axis_values,
    received_by,
    refuse_changes,
)
from capray.commands.support.scripts.script_reports import OwnReport, StandardReport, report_of
from capray.commands.terminal.uncaught_errors import shorten_uncaught_errors
from capray.errors import InputError
from capray.sweep.grid import Omitted, Sweep
from capray.sweep.results import Results
from capray.sweep.specification.plain_script import builder_of
from capray.sweep.specification.study_registry import (
    IS_IMPORTING_STUDY,
    convert_study_errors_to_input_errors,
    import_study_module,
)
from capray.sweep.study_framework.scripts import name_of_study
from capray.sweep.study_framework.study import Study


def run_sweep_script(
    build_sweep: Callable[[bool], Sweep] | Sweep | Study,
    description: str | None = None,
    *,
    answer: Callable[[Results], str] | None = None,
    table: Callable[[Results], Sequence[Sequence[str]]] | None = None,
) -> Results:
    """Parse the command line of an experiment script, run its sweep, and return the results.

    Like `capray sweep`, the function prints a summary and writes report.html. The script gets that
    command's options for the engine, the seeds and the output. Invalid input, a failed trial, Ctrl-C
    and SIGTERM end the process with one line of text and the exit code of `capray sweep`. With
    `--check`, the function only checks the stored results, writes nothing, and then ends the process.
    If the script later fails to write a file or lets an `InputError` escape, it also ends with one line.

    The script also gets `--policy`, `--durations` and `--nodes`. If the function that builds the
    sweep has a keyword-only parameter of the same name, it receives the user's values as a tuple.
    Otherwise `--policy` selects among the configurations, and the other two options replace the
    values of the sweep's only grid.

    `--set`, `--grid`, `--partition`, `--total-rate`, `--keys` and `--zones` then change the sweep as
    in `capray sweep`. A script with `answer` or `table` refuses `--grid`, `--partition` and a new
    value for a setting that it chooses itself. It keeps its answer after any other `--set`. After
    `--total-rate`, `--keys` or `--zones`, it prints the general summary instead. A study with a
    report of its own refuses all six options.

    Args:
        build_sweep: The sweep, of which `--scale ci` runs one seed at the first size and duration.
            It may also be a function that returns the sweep, and whose argument is true for
            `--scale ci`. By default, every trial runs with one Ray actor for each node. A script
            passes a `Study` instead to define its own scales, options, default engine or report.
        description: The text that `--help` prints, usually the script's `__doc__`.
        answer: A function that answers the script's question from the results, in plain text. The
            answer opens the output and the report, and capray adds the trials' anomalies. The
            general summary is then printed only with `--all`, or if the answer is empty.
        table: A function that returns a table to show below the answer, as rows of text. The first
            row holds the headings. By default, the table of all points follows the answer.

    Returns:
        The finished results, which are in results/NAME unless `--out` names another directory. If
        options ask for other trials, a hash is appended to that name.

    Example:
        >>> results = run_sweep_script(build_sweep, __doc__)  # doctest: +SKIP
        >>> plot_curves(results.path, "curves.html")  # doctest: +SKIP
    """
    if IS_IMPORTING_STUDY.get():
        raise InputError(
            "study: importing its file would run the sweep. Call run_sweep_script under "
            '`if __name__ == "__main__":`'
        )
    if isinstance(build_sweep, Sweep):
        build_sweep = builder_of(build_sweep)
    finished: list[Path] = []

    def script() -> None:
        study = build_sweep if isinstance(build_sweep, Study) else _study_of(build_sweep)
        name = name_of_study(study) if isinstance(report_of(study), OwnReport) else ""
        study = study._replace(answer=answer or study.answer, table=table or study.table)
        finished.append(run_parsed_study(study, *parse_study_options(study, name, description)))

    try:
        main(script)
    except SystemExit:
        if not finished:
            raise
    shorten_uncaught_errors(Path(sys.argv[0]).name)
    return Results(finished[0])


class _FunctionStudy(Study):
    """A study that stands for a script's function, whose sweep has its own name and seeds.

    Programs read its results in results/NAME, so `--seeds` adds the trials there. It does not offer
    `--engine real`.
    """


def _study_of(build_sweep: Callable[..., Sweep]) -> Study:
    """Convert a function that builds a sweep into a study."""

    @wraps(build_sweep)  # The study receives the same keyword-only parameters.
    def sweep(options: Namespace, **axes: Any) -> Sweep:
        return build_sweep(options.scale == "ci", **axes)

    scales = {scale: Study._field_defaults["seeds"][scale] for scale in ("ci", "default")}
    return _FunctionStudy("", sweep, seeds=scales, engine="actors")


def parse_study_options(
    study: Study, name: str, description: str | None, words: Sequence[str] | None = None
) -> tuple[Sweep, ScriptRequest]:
    """Parse the command line of the study `name`, and return its sweep and the request.

    `words` defaults to the process's arguments. Raises InputError for invalid input.
    """
    report = report_of(study)
    is_standard = isinstance(report, StandardReport)
    is_function = isinstance(study, _FunctionStudy)
    options = parser(description or "", study.engine, is_standard and not is_function, study.seeds)
    study.options(options)
    add_result_options(options)
    refused = refuse_changes(report.refused_options, _source_of(name))
    options.add_axes({**refused, **study.fixed}, study.spellings)
    if options.parse_args(words).engine == "mixed":
        options.set_defaults(on_actors=study.on_actors)
    request = options.parse_request(words)
    given = request.options
    if is_function:
        given.own_question = given.until_interval is None
        request = request._replace(ignores_seeds=True)
    unset = dict.fromkeys([*SEED_OPTIONS, *map(destination_of, TRIAL_OPTIONS)])
    stock = request._replace(options=Namespace(**vars(given) | unset | {"own_question": True}))

    def build(asked: ScriptRequest) -> tuple[Sweep, AxisValues]:
        built, values = _build_study_sweep(study, name, asked)
        sweep = built if is_function else replace(built, study="" if is_standard else name)
        sweep.validate()
        return sweep, values

    sweep, values = build(request)
    return sweep, request._replace(axis_values=values, build_stock=cache(lambda: build(stock)[0]))


def _source_of(name: str) -> str | None:
    """Return the file that defines the study `name`, or None for the running script's own sweep."""
    return getattr(import_study_module(name), "__file__", None) if name else None


def _build_study_sweep(study: Study, name: str, request: ScriptRequest) -> tuple[Sweep, AxisValues]:
    """Return a study's sweep and the values of its axes, and give the options their seeds."""
    given = request.options
    requested_seeds = given.seeds
    given.seeds = study.seeds[given.scale] if requested_seeds is None else requested_seeds
    build = partial(study.sweep, given)
    build_stock = cache(build)
    with convert_study_errors_to_input_errors(name), declare_options(request):
        values = parse_axis_values(given, request.accepted_options, build_stock)
        built = build_with_axes(
            build,
            build_stock,
            values,
            changes_of(given),
            bool(study.answer or study.table),
            requested_seeds,
            study.on_request,
            _source_of(name),
        )
    if isinstance(study, _FunctionStudy):
        return built if requested_seeds is None else replace(built, seeds=requested_seeds), values
    if requested_seeds is None and given.scale == "default" and built.seeds is not Omitted.SEEDS:
        given.seeds = built.seeds  # The study's sweep sets its own number of seeds.
    if given.scale not in ("default", *built.name.split("-")):
        built = replace(built, name=f"{given.scale}-{built.name}")
    return built if built.until else replace(built, seeds=given.seeds), values


def run_parsed_study(
    study: Study, sweep: Sweep, request: ScriptRequest, plots: bool = False
) -> Path:
    """Run a study's sweep, write its pages, print its answer, and return the results directory.

    With `plots`, a study without a report of its own gets the standard curves as plot.html.
    """

    def call(hook: Callable[[Namespace], None] | None) -> None:
        if hook is not None:
            hook(request.options, **received_by(hook, request.axis_values))

    call(study.before)
    return report_of(study, plots).run(sweep, request, partial(call, study.after))
