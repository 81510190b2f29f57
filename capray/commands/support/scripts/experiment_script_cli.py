"""The command line that all scripts under experiments/ share.

`parser` offers most options of `capray sweep`, `prepare_run` applies them to a script's sweep, and
`main` turns errors into exit codes. `script_runner.py` combines these steps. A script that is run
with non-default experiment options writes to a separate results directory, unless `--out` names it.
"""

import argparse
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import cache, partial
from inspect import signature
from pathlib import Path
from types import MappingProxyType
from typing import Any, NamedTuple, NoReturn, get_args, get_origin, get_type_hints

import msgspec

from capray.commands.reproduce import check_stored_sweep
from capray.commands.support.options import ALL_HELP, group_sweep_options
from capray.commands.support.scripts.public_arguments import omit_own_values
from capray.commands.support.scripts.script_axes import (
    AXES,
    TRIAL_OPTIONS,
    AxisValues,
    changes_of,
    destination_of,
)
from capray.commands.support.sweeps.sweep_changes import flag_of
from capray.commands.support.sweeps.sweep_directory import SweepRequest, place_sweep
from capray.commands.support.sweeps.sweep_hints import suggest_sweep_option
from capray.commands.support.sweeps.sweep_options import engine_config_from_options
from capray.commands.sweep_command import CHECK_HELP
from capray.commands.sweep_command import sweep as sweep_command
from capray.commands.sweep_progress_and_report import (
    ExtraOutput,
    compute_script_answer,
)
from capray.commands.terminal.exit_status import run_to_end
from capray.errors import InputError, refused_because, refusing_options, unknown_name, warn_input
from capray.ray_actors.engines.engine import ENGINES, REAL, EngineConfig
from capray.sweep.grid import Sweep, apply_seed_stopping_options
from capray.user_files.private_inputs import script_options_as_inputs

SCALES = ("ci", "default", "full")
CHOICES = {"engine": ENGINES, "scale": SCALES}
# These options of `capray sweep` are not offered by `parser`. `add_axes` adds some of them.
OF_A_FILE = (
    *("spec", "grid", "measure", "open_", "all_", "config", "database", "server_path"),
    *("policy", "durations", "nodes", "set_", "zones", "check", "total_rate", "keys", "partition"),
)
SCRIPT_HELP = {
    "policy": "Run only these configurations, given by policy or by label.",
    "durations": "The durations of the fault, such as 5s,30s or the range 2s..120s:2s.",
    "scale": "The size of the experiment. The scale ci runs only a few trials.",
    "seeds": "The number of seeds for each grid point. The script sets the default.",
}
PLACE = EngineConfig.__struct_fields__
# These options control the engine, scale and output. Any other option changes the experiment.
MEANS = {*PLACE, "scale", "out", "fresh", "json", "check_stored", "all_details"}
SEED_OPTIONS = ("seeds", "until_interval", "max_seeds")
# An abbreviation of these options is probably a mistake, so a note says how it was read.
MISLEADING = {"--seeds": "--seed", "--nodes-per-actor": "--nodes"}
# The command through which a built-in script runs, such as `capray experiment locks`, or "".
TYPED_COMMAND: ContextVar[str] = ContextVar("TYPED_COMMAND", default="")


class ScriptRequest(NamedTuple):
    """A script's parsed command line.

    Attributes:
        options: The values of all options, which a study's functions receive. Its attribute
            `own_question` is true if the script's own options and the options for the seeds have
            their default values.
        accepted_options: The options of `Parser.add_axes` that the script does not refuse.
        own_options: The values of the script's own options, by flag.
        changed_own_options: The entries of `own_options` that differ from their defaults.
        public_words: The arguments without those values, for the command that the results store.
        axis_values: The parsed values of `--policy`, `--durations` and `--nodes`.
        build_stock: A function that returns the sweep as it is without options that choose trials.
        ignores_seeds: Whether `--seeds` keeps the directory of the stock sweep.
    """

    options: argparse.Namespace
    accepted_options: Sequence[str]
    own_options: Mapping[str, object]
    changed_own_options: Mapping[str, object]
    public_words: Sequence[str]
    axis_values: AxisValues = MappingProxyType({})
    build_stock: Callable[[], Sweep] | None = None
    ignores_seeds: bool = False


class Parser(argparse.ArgumentParser):
    """An argument parser that raises a one-line InputError instead of printing the usage."""

    # The options that have no effect on the script, each with the reason for its warning.
    ignored: Mapping[str, str] = {}
    # The options that `add_axes` added, each with the reason why the script refuses it, or "".
    axes: Mapping[str, str] = {}

    def format_help(self) -> str:
        """Return the help, with the command that the user typed in place of the script's name."""
        if typed := TYPED_COMMAND.get():
            script = f"python experiments/{Path(sys.argv[0]).name}"
            self.prog, self.description = typed, (self.description or "").replace(script, typed)
        formatter = self._get_formatter()
        arguments = [action for action in self._actions if not action.option_strings]
        formatter.add_usage(
            self.usage or (None if arguments else "%(prog)s [OPTIONS]"), self._actions, []
        )
        formatter.add_text(self.description)
        options = {
            next((flag for flag in action.option_strings if flag[:2] == "--"), action.dest): action
            for action in self._actions
        }
        for heading, actions in group_sweep_options(options).items():
            formatter.start_section(heading)
            formatter.add_arguments(actions)
            formatter.end_section()
        formatter.add_text(self.epilog)
        return formatter.format_help()

    def ignore(self, names: Iterable[str], reason: str) -> None:
        """Leave these options out of the help, and warn with `reason` if the user gives one."""
        self.ignored = {**self.ignored, **dict.fromkeys(names, reason)}
        for action in self._actions:
            if action.dest in self.ignored:
                action.help = argparse.SUPPRESS

    def add_axes(self, fixed: Mapping[str, str] = {}, spellings: Mapping[str, str] = {}) -> None:
        """Add the options that choose trials, unless they name the script's own options.

        `fixed` and `spellings` are as in `Study`.
        """
        for field, axes in (("fixed", fixed), ("spellings", spellings.values())):
            if unknown := [axis for axis in axes if axis not in TRIAL_OPTIONS]:
                raise unknown_name(field, unknown[0], TRIAL_OPTIONS)
        for axis in TRIAL_OPTIONS:
            flag = flag_of(axis)
            if self._expand(flag) in self._flags():
                continue
            self.axes = {**self.axes, axis: fixed.get(axis, "")}
            taken = _declare_like_sweep(axis)
            taken.update(dest=destination_of(axis), default=None)
            if axis in AXES:
                taken |= {"nargs": "+", "action": "extend"}
                taken["metavar"] = taken["metavar"].removesuffix(",...")
            if self.axes[axis]:
                taken["help"] = argparse.SUPPRESS
            self.add_argument(flag, *(it for it in spellings if spellings[it] == axis), **taken)

    def _flags(self) -> list[str]:
        return [flag for action in self._actions for flag in action.option_strings]

    def _expand(self, typed: str) -> str:
        """Return the option that `typed` abbreviates, or else `typed` itself.

        The options of `add_axes` do not compete, so that they make no abbreviation ambiguous.
        """
        flags = self._flags()
        if typed in (*flags, "--nodes") or not typed.startswith("--"):
            return typed
        added = set(map(flag_of, self.axes))
        matches = [it for it in flags if it.startswith(typed) and it not in added]
        return matches[0] if len(matches) == 1 else typed

    def _spell_out(self, word: str) -> str:
        """Expand an abbreviated option, with a note if the user may have meant another one."""
        typed, equals, value = word.partition("=")
        flag = self._expand(typed)
        if flag == "--nodes" and flag not in self._flags():
            self.error("this script has no option --nodes, so edit the sizes in its grid")
        if flag != typed and MISLEADING.get(flag, "").startswith(typed):
            warn_input(f"{typed} was read as {flag}")
        return flag + equals + value

    def _spell_out_all(self, typed: Sequence[str] | None) -> list[str]:
        words = list(sys.argv[1:] if typed is None else typed)
        end = words.index("--") if "--" in words else len(words)
        return [*map(self._spell_out, words[:end]), *words[end:]]

    def error(self, message: str) -> NoReturn:
        raise InputError(message)

    def parse_args(self, args: Any = None, namespace: Any = None) -> Any:
        parsed, unknown = self.parse_known_args(args, namespace)
        if unknown:
            is_option = unknown[0].startswith("--") and "grid" in self._accepted_axes()
            hint = suggest_sweep_option(unknown[0].partition("=")[0]) if is_option else ""
            self.error(f"unrecognized arguments: {' '.join(unknown)}{hint and '. '}{hint}")
        return parsed

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        parsed, rest = super().parse_known_args(self._spell_out_all(args), namespace)
        for axis, reason in self.axes.items():
            if reason and (value := getattr(parsed, destination_of(axis))) is not None:
                typed = " ".join(value) if isinstance(value, list) else value
                raise refused_because(axis.replace("_", "-"), typed, reason)
        for action in (action for action in self._actions if action.dest in self.ignored):
            if getattr(parsed, action.dest) != action.default:
                reason = self.ignored[action.dest]
                warn_input(f"{action.option_strings[0]} has no effect, because {reason}")
                setattr(parsed, action.dest, action.default)
        return parsed, rest

    def _accepted_axes(self) -> list[str]:
        return [axis for axis, reason in self.axes.items() if not reason]

    def parse_request(self, words: Sequence[str] | None = None) -> ScriptRequest:
        """Parse `words`, which default to the process's arguments, or raise InputError."""
        words = self._spell_out_all(words)
        given = self.parse_args(words)
        shared = (*MEANS, *map(destination_of, TRIAL_OPTIONS))
        given.own_question = True
        own: dict[str, object] = {}
        changed: dict[str, object] = {}
        for action in self._actions:
            if action.dest in shared or action.dest not in given:
                continue
            value = getattr(given, action.dest)
            is_default = value == action.default
            given.own_question = given.own_question and is_default
            if action.dest not in SEED_OPTIONS:
                flag = max(action.option_strings, key=len, default=action.dest)
                own[flag] = value
                changed |= {} if is_default else {flag: value}
        public_words = list(omit_own_values(words, self._actions, (*shared, *SEED_OPTIONS)))
        return ScriptRequest(given, self._accepted_axes(), own, changed, public_words)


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
    for name in signature(sweep_command).parameters:
        if name not in OF_A_FILE:
            taken = _declare_like_sweep(name.rstrip("_"))
            if name in choices:
                taken["choices"] = choices[name]
            added.add_argument(flag_of(name.rstrip("_")), **taken)
    added.set_defaults(engine=engine)
    return added


@cache
def _sweep_annotations() -> dict[str, Any]:
    return get_type_hints(sweep_command, include_extras=True)


def _declare_like_sweep(name: str) -> dict[str, Any]:
    """Translate an option of `capray sweep` into the arguments of `add_argument`."""
    parameters = signature(sweep_command).parameters
    parameter = parameters.get(name) or parameters[f"{name}_"]
    kind, option = get_args(_sweep_annotations()[parameter.name])
    text = SCRIPT_HELP.get(name, option.help).replace("%", "%%")
    if kind is bool:
        return {"action": "store_true", "help": text}
    return {
        "action": "append" if get_origin(kind) is list else "store",
        "type": next(iter(get_args(kind)), kind),
        "default": parameter.default,
        "metavar": option.metavar,
        "help": text,
    }


def engine_config_from_args(given: argparse.Namespace) -> EngineConfig:
    """Build the engine configuration from a script's options. Raises InputError if they are
    invalid.
    """
    return engine_config_from_options(
        **{name: getattr(given, name) for name in PLACE if name in given}
    )


@contextmanager
def declare_options(request: ScriptRequest) -> Iterator[None]:
    """Tell the lower layers a script's own options, and the options that no advice may name."""
    accepted = request.accepted_options
    with (
        script_options_as_inputs(request.own_options),
        refusing_options([flag_of(name) for name in TRIAL_OPTIONS if name not in accepted]),
    ):
        yield


def apply_script_options(sweep: Sweep, request: ScriptRequest) -> tuple[Sweep, Path]:
    """Apply a script's options to its sweep, and return the sweep and its results directory.

    Raises InputError if an option is invalid.
    """
    given = request.options
    build_stock = request.build_stock

    def name_scale(unnamed: Sweep) -> Sweep:
        if given.scale == "full" and "full" not in unnamed.name:
            return msgspec.structs.replace(unnamed, name=f"full-{unnamed.name}")
        return unnamed

    wanted = apply_seed_stopping_options(name_scale(sweep), given.until_interval, given.max_seeds)
    parsed = vars(given)  # A script with a parser of its own lacks some of the values.
    others = [it for it in TRIAL_OPTIONS if it != "partition"]  # `place_sweep` judges that one.
    has_trial_options = any(parsed.get(destination_of(it)) is not None for it in others)
    asked = SweepRequest(
        given.engine,
        given.out,
        given.fresh,
        is_stock=given.own_question and not has_trial_options,
        build_stock=(lambda: name_scale(build_stock())) if build_stock else None,
        own_options=request.changed_own_options if request.own_options else None,
        ignores_seeds=request.ignores_seeds,
        check=parsed.get("check_stored", False),
        partition=changes_of(given).partition,
    )
    with declare_options(request):
        return place_sweep(wanted, asked)


def add_result_options(options: argparse.ArgumentParser) -> None:
    """Add `--check` and `--all`, unless the script has its own options with those names."""
    for flag, name, text in (
        ("--check", "check_stored", CHECK_HELP),
        ("--all", "all_details", ALL_HELP),
    ):
        with suppress(argparse.ArgumentError):
            options.add_argument(flag, dest=name, action="store_true", help=text)


@contextmanager
def prepare_run(
    sweep: Sweep, request: ScriptRequest, extra: ExtraOutput | None = None
) -> Iterator[tuple[Sweep, Path, EngineConfig]]:
    """Yield the sweep to run, its directory and its engine.

    `--check` ends the process here, because the rest of a script would write its plots. With
    `extra`, it also checks the script's stored answer.
    """
    given = request.options
    wanted, directory = apply_script_options(sweep, request)
    where = engine_config_from_args(given)
    with declare_options(request):
        if getattr(given, "check_stored", False):
            as_json = getattr(given, "json", False)
            answer = partial(compute_script_answer, extra=extra) if extra else None
            sys.exit(check_stored_sweep(wanted, directory, where, as_json, given.fresh, answer))
        yield wanted, directory, where


def main(script: Callable[[], int | None]) -> None:
    """Run an experiment script and exit. Invalid input prints one line and exits with code 2, and
    an interrupt keeps the finished trials.
    """
    run_to_end(TYPED_COMMAND.get() or Path(sys.argv[0]).name, script)
