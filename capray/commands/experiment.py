"""The command `capray experiment`, which runs a built-in study, a script or a user's own study.

A study defines a sweep and derives answers from its results. This module parses the study's
options, runs the sweep, renders the HTML report and prints the answers.
"""

from __future__ import annotations

import ast
import runpy
import sys
from argparse import Namespace
from collections.abc import Sequence
from importlib.util import find_spec
from pathlib import Path

from capray.commands.support.experiment_script_cli import (
    TYPED_COMMAND,
    main,
    parse_study_options,
    run,
    run_script,
)
from capray.errors import invalid_value, unknown_name
from capray.rendering.results_directory import draw_study, store_custom_figures
from capray.studies.framework.measured_vs_published import print_answers
from capray.studies.framework.scripts import PACKAGE, scripts
from capray.studies.framework.study import Study, read_study_results, study_named
from capray.sweep.grid import Sweep
from capray.sweep.ran_on import summarize_where_trials_ran
from capray.sweep.study_registry import (
    STUDIES,
    import_study_module,
)

# The experiments that answer capray's basic questions. Lists of experiments begin with them.
MAIN = ("cap_tradeoff", "by_partition_duration", "by_cluster_size", "two_nodes", "cassandra_repair")


def questions() -> dict[str, str]:
    """Return the first paragraph of each experiment's docstring, by experiment name.

    The `MAIN` experiments come first, and the others follow in alphabetical order.
    """
    files = scripts()
    for name, place in STUDIES.items():
        files[name] = PACKAGE.joinpath(*place.split(".")[1:]).with_suffix(".py")
    summaries = {}
    for name in dict.fromkeys([*filter(files.__contains__, MAIN), *sorted(files)]):
        text = ast.get_docstring(ast.parse(files[name].read_text(encoding="utf-8"))) or name
        summaries[name] = " ".join(text.split("\n\n")[0].split())
    return summaries


def run_experiment(name: str, options: list[str]) -> None:
    """Run a built-in experiment, or a study given as a file or `module:NAME`, with these options.

    The experiment may exit the process with its own exit code.
    """
    if Path(name).is_file():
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
    sys.argv = [str(path), *options]
    sys.path.insert(0, str(path.parent))  # Python does the same when it runs a script.
    before = TYPED_COMMAND.set(f"capray experiment {name}")  # `run_path` sets `sys.argv[0]`.
    try:
        runpy.run_path(str(path), run_name="__main__")
    finally:
        TYPED_COMMAND.reset(before)


def import_name_of_study(path: Path) -> str:
    """Add a study file's directory to `sys.path`, and return the name `module:STUDY`.

    Raises InputError if importing that name would not load this file.
    """
    sys.path.insert(0, str(path.resolve().parent))
    spec = find_spec(path.stem) if path.suffix == ".py" and "." not in path.stem else None
    if spec is None or spec.origin is None or not path.samefile(spec.origin):
        raise invalid_value(
            "experiment", str(path), "a .py file with a name that no other module has"
        )
    return f"{path.stem}:STUDY"


def start(name: str) -> None:
    """Run a study with the options in `sys.argv`, and exit the process."""
    main(lambda: run_study(name))


def parse_request(name: str, words: Sequence[str] | None = None) -> tuple[Study, Sweep, Namespace]:
    """Parse a study's command line, and return the study, its sweep and the parsed options.

    `words` defaults to the process's arguments. Raises InputError for invalid input.
    """
    study = study_named(name)
    sweep, arguments = parse_study_options(study, name, import_study_module(name).__doc__, words)
    return study, sweep, arguments


def run_study(name: str) -> None:
    """Run a study's sweep, render its HTML report, and print its answers.

    A study with `is_any_sweep` prints the usual summary of a sweep instead of answers.
    """
    study, sweep, arguments = parse_request(name)
    if study.before is not None:
        study.before(arguments)
    if study.is_any_sweep:
        run(sweep, arguments)
        return
    digest, rows, directory = run_script(sweep, arguments)
    results = read_study_results(directory)
    store_custom_figures(directory, **results.page.figures)
    page = draw_study(results, directory)
    print_answers(results.answers, study.columns, arguments.json)
    lines = [summarize_where_trials_ran(results.manifest), f"{len(rows)} trials, digest {digest}"]
    footer = "\n".join([*filter(None, lines), f"Report: {page}"])
    print(footer, file=sys.stderr if arguments.json else sys.stdout)
