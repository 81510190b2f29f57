"""The command `capray experiment`, which runs a built-in study, a script or a user's own study.

A script runs as it does under `python`. A file that only defines `STUDY` is imported, and
`support/scripts/script_runner.py` then runs its study.
"""

import ast
import runpy
import sys
from collections.abc import Sequence
from pathlib import Path

from capray.commands.execute_sweep import execute_sweep
from capray.commands.support.scripts.script_parser import TYPED_COMMAND, script_name
from capray.commands.support.scripts.script_runner import build_study_request
from capray.commands.support.sweeps.sweep_request import SweepRequest
from capray.commands.terminal.exit_status import run_to_end
from capray.errors import invalid_value, unknown_name
from capray.sweep.grid import Sweep
from capray.sweep.specification.study_registry import import_study_module
from capray.sweep.study_framework.scripts import import_name_of_study, is_script, scripts
from capray.sweep.study_framework.study import Study, study_named

# The experiments that answer capray's basic questions. Lists of experiments begin with them.
MAIN = ("cap_tradeoff", "by_partition_duration", "by_cluster_size", "two_nodes", "cassandra_repair")


def questions() -> dict[str, str]:
    """Return the first paragraph of each experiment's docstring, by experiment name.

    The `MAIN` experiments come first, and the others follow in alphabetical order.
    """
    files = scripts()
    summaries = {}
    for name in dict.fromkeys([*filter(files.__contains__, MAIN), *sorted(files)]):
        try:
            text = ast.get_docstring(ast.parse(files[name].read_bytes())) or name
        except SyntaxError as error:  # An edited script must not hide the others.
            text = f"The script has a syntax error in line {error.lineno}."
        summaries[name] = " ".join(text.split("\n\n")[0].split())
    return summaries


def run_experiment(name: str, options: list[str]) -> None:
    """Run a built-in experiment, a script, or a study given as a file or as `module:STUDY`.

    The experiment may exit the process with its own exit code.
    """
    if Path(name).is_file():
        if is_script(Path(name)):
            _run_as_script(Path(name), name, options)
            return
        sys.argv = [f"capray experiment {name}", *options]
        start(import_name_of_study(Path(name)))
    if "/" in name:
        raise invalid_value("experiment", name, "an existing file")
    if ":" in name:
        sys.argv = [f"capray experiment {name}", *options]
        start(name)
    name = name.removesuffix(".py").replace("-", "_")
    path = scripts().get(name)
    if path is None:
        known = sorted(scripts())
        raise unknown_name(
            "experiment",
            name,
            known,
            "a name that `capray experiment` lists",
            also="a file of your own",
        )
    _run_as_script(path, name, options)


def _run_as_script(path: Path, name: str, options: list[str]) -> None:
    sys.argv = [str(path), *options]
    sys.path.insert(0, str(path.resolve().parent))  # Python does the same when it runs a script.
    before = TYPED_COMMAND.set(f"capray experiment {name}")  # `run_path` sets `sys.argv[0]`.
    try:
        runpy.run_path(str(path.absolute()), run_name="__main__")
    finally:
        TYPED_COMMAND.reset(before)


def start(name: str) -> None:
    """Run a study with the options in `sys.argv`, and exit the process."""
    run_to_end(script_name(), lambda: run_study(name))


def parse_request(
    name: str, words: Sequence[str] | None = None
) -> tuple[Study, Sweep, SweepRequest]:
    """Parse a study's command line, and return the study, its sweep and the request.

    `words` defaults to the process's arguments. Raises InputError for invalid input.
    """
    module = import_study_module(name)
    study: Study = study_named(name) if ":" in name else module.STUDY
    request = build_study_request(study, name, module.__doc__, words)
    return study, request.sweep, request


def run_study(name: str) -> None:
    """Run a study's sweep, write its report and its plot, and print its answer."""
    *_, request = parse_request(name)
    execute_sweep(request._replace(plots=True))
