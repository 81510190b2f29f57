"""`capray experiment NAME ...`: a study runs, answers, and draws its page.

Decides: what a study prints, and what its sweep is called.
May not know: what a study asks, which options it takes.
"""

from __future__ import annotations

import ast
import runpy
import sys
from argparse import Namespace
from collections.abc import Sequence
from importlib.util import find_spec
from pathlib import Path

import msgspec

from capray.commands.support.experiment_script_cli import main, parser, run, run_script
from capray.errors import invalid_value
from capray.rendering.results_directory import draw_study, store_custom_figures
from capray.studies.framework.measured_vs_published import print_answers
from capray.studies.framework.study import Study, read_study_results, study_named
from capray.sweep.grid import Sweep
from capray.sweep.ran_on import describe_where_trials_ran
from capray.sweep.study_registry import STUDIES, module_of, report_user_errors

PACKAGE = Path(__file__).parents[1]
USUAL_SEEDS = Sweep(name="", variants=(), grids=()).seeds
# An installed package has them within it (setup.py); in a checkout they stand beside it.
PLACES = (PACKAGE / "experiments", PACKAGE.parent / "experiments")


def scripts() -> dict[str, Path]:
    """The scripts by their names: those of studies, and what has a runner of its own."""
    folder = next((place for place in PLACES if place.is_dir()), PLACES[0])
    return {path.stem: path for path in folder.glob("*.py") if path.stem != "__init__"}


def questions() -> dict[str, str]:
    """What each experiment asks, in alphabetical order: the first paragraph of its file."""
    files = scripts()
    for name, place in STUDIES.items():
        files[name] = PACKAGE.joinpath(*place.split(".")[1:]).with_suffix(".py")
    first = {}
    for name, path in sorted(files.items()):
        text = ast.get_docstring(ast.parse(path.read_text(encoding="utf-8"))) or name
        first[name] = " ".join(text.split("\n\n")[0].split())
    return first


def run_experiment(name: str, options: list[str]) -> None:
    """Run a script, or a study in a file of the user's own, with these options. It ends the process
    with its own exit status."""
    if Path(name).is_file():
        sys.argv = [f"capray experiment {name}", *options]
        start(import_name_of_study(Path(name)))
    if "/" in name:
        raise invalid_value("experiment", name, "a file that is there")
    if ":" in name:
        sys.argv = [f"capray experiment {name}", *options]
        start(name)
    name = name.removesuffix(".py").replace("-", "_")
    if name in STUDIES:
        sys.argv = [f"{name}.py", *options]
        start(name)
    path = scripts().get(name)
    if path is None:
        known = sorted({*STUDIES, *scripts()})
        raise invalid_value(
            "experiment", name, "one of " + ", ".join(known) + ", or a file of your own"
        )
    sys.argv = [str(path), *options]
    sys.path.insert(0, str(path.parent))  # as Python does for a script that is named on its line
    runpy.run_path(str(path), run_name="__main__")


def import_name_of_study(path: Path) -> str:
    """What a study in a file is called: its module, found from now on. Raises InputError where that
    is another one's name."""
    sys.path.insert(0, str(path.resolve().parent))
    spec = find_spec(path.stem) if path.suffix == ".py" and "." not in path.stem else None
    if spec is None or spec.origin is None or not path.samefile(spec.origin):
        raise invalid_value(
            "experiment", str(path), "a file mine.py with a name that no other module has"
        )
    return f"{path.stem}:STUDY"


def start(name: str) -> None:
    """Run a study as the command line asks it to, and end the process."""
    main(lambda: run_study(name))


def parse_request(name: str, words: Sequence[str] | None = None) -> tuple[Study, Sweep, Namespace]:
    """A study, its sweep as these words of a command line ask for it, and those words read.
    Raises InputError."""
    study = study_named(name)
    options = parser(module_of(name).__doc__ or "", study.engine)
    study.options(options)
    if options.parse_args(words).engine == "mixed":
        options.set_defaults(on_actors=study.on_actors)
    given = options.parse_args(words)
    asked = given.seeds
    given.seeds = study.seeds[given.scale] if asked is None else asked
    with report_user_errors(name):
        sweep = study.sweep(given)
    if asked is None and given.scale == "default" and sweep.seeds != USUAL_SEEDS:
        given.seeds = sweep.seeds  # the study's own sweep says so
    scaled = given.scale not in ("default", *sweep.name.split("-"))
    sweep = msgspec.structs.replace(
        sweep,
        name=f"{given.scale}-{sweep.name}" if scaled else sweep.name,
        seeds=sweep.seeds if sweep.until else given.seeds,
        study="" if study.is_any_sweep else name,
    )
    sweep.validate()
    return study, sweep, given


def run_study(name: str) -> None:
    """Run a study's sweep, draw its page, and print its answers."""
    study, sweep, given = parse_request(name)
    if study.before is not None:
        study.before(given)
    if study.is_any_sweep:
        run(sweep, given)
        return
    digest, rows, directory = run_script(sweep, given)
    found = read_study_results(directory)
    store_custom_figures(directory, **found.page.figures)
    page = draw_study(found, directory)
    print_answers(found.answers, study.columns, given.json)
    lines = [describe_where_trials_ran(found.manifest), f"{len(rows)} trials, digest {digest}"]
    last = "\n".join([*filter(None, lines), f"Open it: {page}"])
    print(last, file=sys.stderr if given.json else sys.stdout)
