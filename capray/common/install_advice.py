"""Build the command that installs an optional package into the environment that runs capray.

Error messages quote these commands, which must work from any folder and however capray was
installed. They therefore name the interpreter by its path, and list an extra's packages. The usual
form, `pip install 'capray[png]'`, would look for capray in the package index if it ran with another
interpreter, and capray is not published there.
"""

import re
import shlex
import sys
from importlib.util import find_spec
from pathlib import Path

from capray.common.this_machine import has_posix_shell


def command_to_install(*requirements: str) -> str:
    """Return the shell command that installs `requirements`, such as `pandas`, beside capray."""
    if find_spec("pip") is None:  # The environments that uv creates have no pip.
        return shlex.join(["uv", "pip", "install", "--python", sys.executable, *requirements])
    command = shlex.join([sys.executable, "-m", "pip", "install", *requirements])
    return command if has_posix_shell() else f"& {command}"  # PowerShell needs & before a quote.


def command_to_install_extra(extra: str) -> str:
    """Return the shell command that installs the packages of one of capray's extras."""
    if packages := _list_packages_of(extra):
        return command_to_install(*packages)
    # Without metadata, capray runs from a clone that was never installed.
    return command_to_install("-e", f"{Path(__file__).parents[2]}[{extra}]")


def _list_packages_of(extra: str) -> list[str]:
    from importlib import metadata  # The import is slow, and only error messages need it.

    try:
        requirements = metadata.requires("capray") or []
    except metadata.PackageNotFoundError:
        return []
    pattern = re.compile(rf"(.+?)\s*; extra == ['\"]{re.escape(extra)}['\"]")
    return [match[1] for line in requirements if (match := pattern.fullmatch(line))]
