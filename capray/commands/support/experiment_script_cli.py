"""The command line that all scripts under experiments/ share.

`parser` offers most options of `capray sweep`, `run` runs a script's sweep with those options, and
`main` turns errors into exit codes. A script that is run with non-default experiment options writes
to a separate results directory, unless `--out` names the directory.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from contextvars import ContextVar
from inspect import signature
from pathlib import Path
from typing import Any, NoReturn, get_args, get_type_hints

import msgspec

from capray.commands.reproduce import check_stored_sweep
from capray.commands.support.options import ALL_HELP, command_line
from capray.commands.support.sweep_options import (
    engine_config_from_options,
    resolve_name_and_directory,
)
from capray.commands.sweep_command import CHECK_HELP
from capray.commands.sweep_command import sweep as sweep_command
from capray.commands.sweep_progress_and_report import run_sweep_with_progress, sweep_and_report
from capray.commands.terminal.exit_status import run_to_end
from capray.engines.engine import ENGINES, REAL, EngineConfig
from capray.errors import InputError, warn_input
from capray.studies.framework.study import Study
from capray.sweep.grid import Sweep, apply_seed_stopping_options
from capray.sweep.results import LazyRows, Results
from capray.sweep.study_registry import convert_study_errors_to_input_errors

USUAL_SEEDS = Sweep(name="", variants=(), grids=()).seeds
SCALES = ("ci", "default", "full")
CHOICES = {"engine": ENGINES, "scale": SCALES}
# These options of `capray sweep` are not offered by `parser`.
OF_A_FILE = (
    *("spec", "grid", "measure", "open_", "all_", "config", "database", "server_path"),
    *("policy", "durations", "nodes", "set_", "zones", "check", "total_rate", "keys"),
)
SCRIPT_HELP = {
    "scale": "The size of the experiment. The scale ci runs only a few trials.",
    "seeds": "The number of seeds for each grid point. The script sets the default.",
}
PLACE = EngineConfig.__struct_fields__
# These options control the engine, scale and output. Any other option changes the experiment.
MEANS = {*PLACE, "scale", "out", "fresh", "json", "check_stored", "all_details"}
# The command through which a built-in script runs, such as `capray experiment locks`, or "".
TYPED_COMMAND: ContextVar[str] = ContextVar("TYPED_COMMAND", default="")


class Parser(argparse.ArgumentParser):
    """An argument parser that raises a one-line InputError instead of printing the usage.

    It also sets `own_question`, which is true if all options that change the experiment have their
    default values.
    """

    # The options that have no effect on the script, each with the reason for its warning.
    ignored: Mapping[str, str] = {}

    def format_help(self) -> str:
        """Return the help, with the command that the user typed in place of the script's name."""
        if typed := TYPED_COMMAND.get():
            script = f"python experiments/{Path(sys.argv[0]).name}"
            self.prog, self.description = typed, (self.description or "").replace(script, typed)
        return super().format_help()

    def ignore(self, names: Iterable[str], reason: str) -> None:
        """Leave these options out of the help, and warn with `reason` if the user gives one."""
        self.ignored = {**self.ignored, **dict.fromkeys(names, reason)}
        for action in self._actions:
            if action.dest in self.ignored:
                action.help = argparse.SUPPRESS

    def error(self, message: str) -> NoReturn:
        raise InputError(message)

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        parsed, rest = super().parse_known_args(args, namespace)
        for action in (action for action in self._actions if action.dest in self.ignored):
            if getattr(parsed, action.dest) != action.default:
                reason = self.ignored[action.dest]
                warn_input(f"{action.option_strings[0]} has no effect, because {reason}")
                setattr(parsed, action.dest, action.default)
        parsed.own_question = all(
            getattr(parsed, action.dest, action.default) == action.default
            for action in self._actions
            if action.dest not in MEANS
        )
        return parsed, rest


class Help(argparse.ArgumentDefaultsHelpFormatter, argparse.RawDescriptionHelpFormatter):
    """A help formatter that keeps the layout of the script's docstring and omits empty defaults."""

    def _get_help_string(self, action: argparse.Action) -> str | None:
        return (
            super()._get_help_string(action)
            if action.default not in (None, False, [])
            else action.help
        )


def parser(
    text: str, engine: str = "mixed", offers_real: bool = False, scales: Iterable[str] = SCALES
) -> Parser:
    """Return an argument parser with the options of `capray sweep` that apply to scripts.

    `text` is the description, and `engine` the default engine. A script can add its own options.
    With `offers_real`, `--engine real` is accepted too. `scales` are the values of `--scale`.
    """
    choices = {**CHOICES, "scale": tuple(scales)}
    if offers_real:
        choices["engine"] = (*ENGINES, REAL)
    added = Parser(description=text, formatter_class=Help)
    declared = get_type_hints(sweep_command, include_extras=True)
    for name, parameter in signature(sweep_command).parameters.items():
        if name in OF_A_FILE:
            continue
        kind, option = get_args(declared[name])
        taken: dict[str, Any] = {"action": "store_true"}
        if kind is not bool:
            kinds = [member for member in get_args(kind) or (kind,) if member is not type(None)]
            default = engine if name == "engine" else parameter.default
            taken = {"type": kinds[0], "default": default, "metavar": option.metavar}
            taken["choices"] = choices.get(name)
        flag = str(option.default)  # Typer stores an Option's first argument in `default`
        typed = flag if flag.startswith("--") else f"--{name.replace('_', '-')}"
        help_text = SCRIPT_HELP.get(name, option.help)
        added.add_argument(typed, help=help_text.replace("%", "%%"), **taken)
    return added


def engine_config_from_args(given: argparse.Namespace) -> EngineConfig:
    """Build the engine configuration from a script's options. Raises InputError if they are
    invalid.
    """
    return engine_config_from_options(
        **{name: getattr(given, name) for name in PLACE if name in given}
    )


def apply_script_options(sweep: Sweep, given: argparse.Namespace) -> tuple[Sweep, Path]:
    """Apply a script's options to its sweep, and return the sweep and its results directory.

    Raises InputError if an option is invalid.
    """
    if given.scale == "full" and "full" not in sweep.name:
        sweep = msgspec.structs.replace(sweep, name=f"full-{sweep.name}")
    wanted = apply_seed_stopping_options(sweep, given.until_interval, given.max_seeds)
    return resolve_name_and_directory(wanted, given.own_question, given.out)


def parse_study_options(
    study: Study, name: str, description: str | None, words: Sequence[str] | None = None
) -> tuple[Sweep, argparse.Namespace]:
    """Parse the command line of the study `name`, and return its sweep and the parsed options.

    `words` defaults to the process's arguments. Raises InputError for invalid input.
    """
    options = parser(description or "", study.engine, study.is_any_sweep, study.seeds)
    study.options(options)
    add_result_options(options)
    if options.parse_args(words).engine == "mixed":
        options.set_defaults(on_actors=study.on_actors)
    if not study.is_any_sweep:
        options.ignore(["all_details"], "this study always prints all of its results")
    arguments = options.parse_args(words)
    requested_seeds = arguments.seeds
    arguments.seeds = study.seeds[arguments.scale] if requested_seeds is None else requested_seeds
    with convert_study_errors_to_input_errors(name):
        sweep = study.sweep(arguments)
    if requested_seeds is None and arguments.scale == "default" and sweep.seeds != USUAL_SEEDS:
        arguments.seeds = sweep.seeds  # The study's sweep sets its own number of seeds.
    scaled = arguments.scale not in ("default", *sweep.name.split("-"))
    sweep = msgspec.structs.replace(
        sweep,
        name=f"{arguments.scale}-{sweep.name}" if scaled else sweep.name,
        seeds=sweep.seeds if sweep.until else arguments.seeds,
        study="" if study.is_any_sweep else name,
    )
    sweep.validate()
    return sweep, arguments


def add_result_options(options: argparse.ArgumentParser) -> None:
    """Add `--check` and `--all`, unless the script has its own options with those names."""
    for flag, name, text in (
        ("--check", "check_stored", CHECK_HELP),
        ("--all", "all_details", ALL_HELP),
    ):
        with suppress(argparse.ArgumentError):
            options.add_argument(flag, dest=name, action="store_true", help=text)


def _check_and_exit_if_requested(
    sweep: Sweep, directory: Path, where: EngineConfig, given: argparse.Namespace
) -> None:
    """Handle `--check` and end the process, because the rest of a script would write its plots."""
    if getattr(given, "check_stored", False):
        as_json = getattr(given, "json", False)
        sys.exit(check_stored_sweep(sweep, directory, where, as_json, given.fresh))


def run_script(sweep: Sweep, given: argparse.Namespace) -> tuple[str, LazyRows, Path]:
    """Run a script's sweep with a progress display, and return its digest, rows and directory.

    Raises InputError if an option is invalid.
    """
    wanted, directory = apply_script_options(sweep, given)
    where = engine_config_from_args(given)
    _check_and_exit_if_requested(wanted, directory, where, given)
    digest, rows = run_sweep_with_progress(
        wanted, directory, where, command_line(), fresh=given.fresh
    )
    return digest, rows, directory


def run(sweep: Sweep, given: argparse.Namespace) -> Path:
    """Run a script's sweep, render the report, print the summary, and return the directory."""
    wanted, directory = apply_script_options(sweep, given)
    where = engine_config_from_args(given)
    _check_and_exit_if_requested(wanted, directory, where, given)
    in_detail = getattr(given, "all_details", False)
    sweep_and_report(
        wanted,
        directory,
        where,
        given.json,
        command_line(),
        fresh=given.fresh,
        every=True,
        in_detail=in_detail,
    )
    return directory


def main(script: Callable[[], int | None]) -> None:
    """Run an experiment script and exit. Invalid input prints one line and exits with code 2, and
    an interrupt keeps the finished trials.
    """
    run_to_end(TYPED_COMMAND.get() or Path(sys.argv[0]).name, script)


def run_sweep_script(
    build_sweep: Callable[[bool], Sweep] | Study, description: str | None
) -> Results:
    """Parse the command line of an experiment script, run its sweep, and return the results.

    Like `capray sweep`, the function prints a summary and writes report.html. The script gets that
    command's options for the engine, the seeds and the output. Invalid input, a failed trial, Ctrl-C
    and SIGTERM end the process with one line of text and the exit code of `capray sweep`. With
    `--check`, the function only checks the stored results, writes nothing, and then ends the process.

    Args:
        build_sweep: A function that returns the sweep. Its argument is true for `--scale ci`, which
            asks for a few short trials. By default, every trial then runs with one Ray actor for
            each node. A script passes a `Study` instead to define its own scales, options or
            default engine.
        description: The text that `--help` prints, usually the script's `__doc__`.

    Returns:
        The finished results, which are in results/NAME unless `--out` names another directory.

    Example:
        >>> results = run_sweep_script(build_sweep, __doc__)  # doctest: +SKIP
        >>> plot_curves(results.path, "curves.html")  # doctest: +SKIP
    """
    finished: list[Path] = []

    def script() -> None:
        if isinstance(build_sweep, Study):
            finished.append(_run_study_script(build_sweep, description))
        else:
            finished.append(_run_plain_script(build_sweep, description))

    try:
        main(script)
    except SystemExit:
        if not finished:
            raise
    return Results(finished[0])


def _run_study_script(study: Study, description: str | None) -> Path:
    if not study.is_any_sweep:
        raise InputError(
            "study: run_sweep_script takes a Study without `answers`, `page` and `row_of`; "
            "run this study with `capray experiment FILE`"
        )
    sweep, given = parse_study_options(study, "", description)
    if study.before is not None:
        study.before(given)
    return run(sweep, given)


def _run_plain_script(build_sweep: Callable[[bool], Sweep], description: str | None) -> Path:
    options = parser(description or "", "actors", scales=("ci", "default"))
    add_result_options(options)
    given = options.parse_args()
    sweep = build_sweep(given.scale == "ci")
    if given.seeds is not None:
        sweep = msgspec.structs.replace(sweep, seeds=given.seeds)
    sweep.validate()
    given.out = given.out or Path("results", sweep.name)  # Further seeds extend the same results.
    return run(sweep, given)
