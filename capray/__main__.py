"""Run the command line as `python -m capray`."""

import sys
from pathlib import Path

from capray.common.import_guard import find_untrusted_results

# Python has put the working directory first on the path, where it could replace any module.
if sys.path[0] == str(Path.cwd()) and find_untrusted_results(Path.cwd()):
    del sys.path[0]

from capray.commands.cli import run_as_program

run_as_program()
