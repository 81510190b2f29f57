"""End a script with one line if it meets a full disk or invalid input after its sweep has run.

A script saves its plots in plain statements after `run_sweep_script` has returned, where no handler
of capray surrounds them. The script can still catch these errors itself.
"""

import sys
from types import TracebackType

from capray.errors import InputError, describe_write_error


def shorten_uncaught_errors(name: str) -> None:
    """Replace the traceback of an uncaught InputError or write error with one line and exit code 2.

    The line begins with `name`, which is the name of the script.
    """
    previous = sys.excepthook

    def report(
        kind: type[BaseException], error: BaseException, trace: TracebackType | None
    ) -> None:
        message = str(error) if isinstance(error, InputError) else ""
        if isinstance(error, OSError):
            message = describe_write_error(error)
        is_interactive = sys.flags.inspect or hasattr(sys, "ps1")
        if not message or is_interactive:
            previous(kind, error, trace)
            return
        print(f"{name}: {message}", file=sys.stderr)
        sys.exit(2)

    sys.excepthook = report
