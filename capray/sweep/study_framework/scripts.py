"""Find and load experiment scripts: those that are installed with capray, and a user's own."""

import ast
import sys
from importlib.util import find_spec, module_from_spec, spec_from_file_location
from pathlib import Path
from types import ModuleType

from capray.errors import InputError, invalid_value, warn_input
from capray.experiments import public_scripts, validation_scripts
from capray.replica.user_modules import MAIN
from capray.sweep.specification.study_registry import VALIDATIONS, SweepStudy


def scripts() -> dict[str, Path]:
    """Return the paths of all built-in scripts, including the validations, by name."""
    return public_scripts() | validation_scripts()


def load_script(name: str) -> ModuleType:
    """Import the script `name` as a module, which does not run its experiment."""
    if name not in scripts():
        raise ModuleNotFoundError(f"This copy of capray has no script experiments/{name}.py")
    spec = spec_from_file_location(f"_capray_script_{name}", scripts()[name])
    assert spec is not None and spec.loader is not None
    module = module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def is_script(path: Path) -> bool:
    """Return whether a file runs its experiment itself, instead of only defining `STUDY`."""
    try:
        nodes = list(ast.walk(ast.parse(path.read_bytes())))
    except SyntaxError, ValueError, OSError:  # Importing the file reports the error.
        return False
    imports = {it.asname or it.name: it.name for it in nodes if isinstance(it, ast.alias)}
    used = {imports.get(it.id, it.id) for it in nodes if isinstance(it, ast.Name)}
    attributes = {it.attr for it in nodes if isinstance(it, ast.Attribute)}
    if "run_sweep_script" in used | attributes:
        return True
    has_main_block = any(isinstance(it, ast.Constant) and it.value == MAIN for it in nodes)
    return has_main_block and {"STUDY", "*"}.isdisjoint({*used, *imports})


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


def _is_built_in(study: SweepStudy, path: Path) -> bool:
    """Return whether the running script `path` is the script of a built-in study, unchanged.

    Contents are compared instead of paths, because the script of a checkout may run with an
    installed capray. A script that defines its own function for result rows never counts as built
    in, because the workers and the results need a copy of that code.
    """
    original = validation_scripts().get(path.stem)
    if original is None or getattr(study.row_of, "__module__", MAIN) == MAIN:
        return False
    return original.read_bytes().splitlines() == path.read_bytes().splitlines()


def name_of_study(study: SweepStudy) -> str:
    """Return the name by which a sweep finds `study`, or raise InputError if it can have none.

    A study of the running script is named after the script's file, so that `capray report` and
    `capray reproduce` can import it later. The script of a built-in study has that study's name.
    """
    script = sys.modules[MAIN]
    owners = [
        name
        for name, module in list(sys.modules.items())
        if module is not script and getattr(module, "__dict__", {}).get("STUDY") is study
    ]
    if owners:
        built_in = (it for it in validation_scripts() if f"{VALIDATIONS}.{it}" in owners)
        return next(built_in, f"{owners[0]}:STUDY")
    is_named = getattr(script, "STUDY", None) is study
    path = Path(getattr(script, "__file__", None) or ".")
    if not path.is_file():
        if not is_named:
            raise InputError("study: without a script file, assign the study to the name STUDY")
        return f"{MAIN}:STUDY"
    if _is_built_in(study, path):
        return path.stem
    name = import_name_of_study(path)
    if not is_named:
        warn_input(f"other commands find this study only if {path.name} assigns it to STUDY")
    # Importing the file would run its code a second time, so the module gets the script's values.
    spec = find_spec(path.stem)
    assert spec is not None
    module = module_from_spec(spec)
    vars(module).update(vars(script) | vars(module), STUDY=study)
    sys.modules[path.stem] = module
    return name
