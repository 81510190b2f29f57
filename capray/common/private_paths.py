"""Remove the paths of the user's machine from text that is stored with results.

An absolute path usually contains the user's name, and results are committed and passed on.
"""

import os
import re
from pathlib import Path

ROOT = r"(?:[A-Za-z]:)?[/\\]"
ABSOLUTE_PATH = re.compile(
    rf"""(?<="){ROOT}[^"\n]*
      | (?<='){ROOT}(?:'"'"'|[^'\n])*    # A shell's quotes may contain an escaped apostrophe.
      | (?<=^PYTHONPATH=){ROOT}\S*       # the start of a replay command
      | (?:^|(?<=[=,])){ROOT}[^,\n]*     # an argument, a value after `=` or an item of a list
      | (?<=,[ ]){ROOT}\w[^,\n]*         # the place of an error in the user's code
    """,
    re.VERBOSE,
)
OMITTED_FOLDERS = "..."


def shorten_paths(text: str) -> str:
    """Make each absolute path in `text` relative, or else omit its folders, as in `.../a.toml`.

    A path becomes relative if it lies in the working directory, unless the result would still
    spell out the user's home folder.
    """
    return ABSOLUTE_PATH.sub(lambda found: _shorten(found[0]), text)


def publishable_command(command: str) -> str:
    """Return a shell command without absolute paths, or "" if it would no longer run without them."""
    short = shorten_paths(command)
    return short if short.count(OMITTED_FOLDERS) == command.count(OMITTED_FOLDERS) else ""


def _shorten(text: str) -> str:
    path = Path(text)
    top = Path(*path.parts[:2])
    if top == Path("/dev") or not os.path.isdir(top):  # This is a device, or a key such as `/lock`.
        return text
    here = Path.cwd()
    home = Path(os.path.expanduser("~"))
    for spelling in (path, Path(os.path.realpath(path))):
        names_home = here in home.parents and spelling.is_relative_to(home)
        if spelling.is_relative_to(here) and not names_home:
            return spelling.relative_to(here).as_posix()
    return f"{OMITTED_FOLDERS}/{path.name}"
