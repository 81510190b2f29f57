"""A module of the user's own, named on the command line or in a file."""

from __future__ import annotations

from importlib import import_module
from importlib.util import find_spec
from types import ModuleType

from capray.errors import InputError, describe_user_exception

MAIN = "__main__"  # what a script and a notebook call themselves
KEPT_MAIN = "capray_main"  # a colleague's `__main__`, as kept in the results' sources


def import_user_module(field: str, name: str, module: str) -> ModuleType:
    """The module that `name` of a `field` stands in. An error in the module's code is told in one
    line, with the place. Raises InputError."""
    try:
        found = import_module(module)
        attribute = name.partition(":")[2].partition(".")[0]
        if module == MAIN and not hasattr(found, attribute) and find_spec(KEPT_MAIN):
            return import_module(KEPT_MAIN)
        return found
    except ModuleNotFoundError as error:
        here = error.name == module.partition(".")[0]
        what = f"{error}; is its folder on PYTHONPATH?" if here else str(error)
    except Exception as error:  # noqa: BLE001  whatever a user's own module raises
        what = describe_user_exception(error)
    raise InputError(f"{field}: {name!r} is not accepted; its module cannot be imported ({what})")
