"""Let the command line name a policy by its Python file, as in `--policy chain.py`.

Scenarios, stored results and Ray's workers identify a policy as `module:Class`. This module makes
the file importable and returns that name, so a trial has the same digest under both spellings.
"""

import os
import sys
from importlib.util import find_spec
from inspect import isabstract
from pathlib import Path

from capray.errors import invalid_value, warn_input


def is_policy_file(name: str) -> bool:
    """Return whether `name` has the form `FILE.py` or `FILE.py:Class`."""
    place, colon, _ = name.rpartition(":")
    # `package.py:Class` can also name a module called `py`.
    return name.endswith(".py") or bool(colon and place.endswith(".py") and Path(place).exists())


def resolve_policy_file(name: str) -> str:
    """Import a policy's file and return the name `module:Class`. Other names are unchanged.

    Raises InputError if the file cannot be imported, or if it does not define exactly one policy
    and `name` does not select a class.
    """
    if not is_policy_file(name):
        return name
    from capray.replica import Replica
    from capray.replica.user_modules import import_user_module

    file, _, chosen = (name, "", "") if name.endswith(".py") else name.rpartition(":")
    module = import_user_module("policy", name, _make_importable(Path(file), name))
    policies = {
        value: attribute
        for attribute, value in vars(module).items()
        if isinstance(value, type) and issubclass(value, Replica) and not isabstract(value)
        if value.__module__ == module.__name__
    }
    if not (chosen or policies):
        accepts = "a file with a subclass of capray.replica.Replica that has all abstract methods"
        advice = f"Use `capray experiment {file}` if the file is an experiment's script"
        raise invalid_value("policy", name, f"{accepts}. {advice}")
    if not chosen and len(policies) > 1:
        spelled = ", ".join(f"{file}:{attribute}" for attribute in policies.values())
        raise invalid_value("policy", name, f"one of the file's policies: {spelled}")
    return f"{module.__name__}:{chosen or next(iter(policies.values()))}"


def _make_importable(file: Path, name: str) -> str:
    """Put a file's folder on the import path of this process and its children, and return the name
    of the file's module.
    """
    if not file.is_file():
        raise invalid_value("policy", name, "a Python file that exists")
    if "." in file.stem:
        raise invalid_value("policy", name, "a file whose name has no other dot than that of .py")
    folder = str(file.parent.resolve())
    is_new = folder not in sys.path
    if is_new:
        sys.path.append(folder)
    spec = None if file.stem == "__main__" else find_spec(file.stem)
    if spec is None or spec.origin is None or Path(spec.origin).resolve() != file.resolve():
        accepts = f"a file with another name, because {file.stem} already names another module"
        raise invalid_value("policy", name, accepts)
    if is_new:
        paths = (os.environ.get("PYTHONPATH"), folder)
        os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, paths))
        warn_input(
            f"results name this policy by its module, {file.stem}. To replay them, add "
            f"{file.parent} to PYTHONPATH"
        )
    return file.stem
