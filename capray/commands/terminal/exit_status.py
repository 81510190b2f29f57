"""The end of a command: its exit status, its last line, and a reader who has gone.

Decides: 0 done; 1 the answer is "no"; 2 the request was wrong, in one line; 130 interrupted.
May not know: what commands do.
"""

from __future__ import annotations

import contextlib
import io
import os
import sys
from collections.abc import Callable
from typing import NoReturn

from capray.commands.terminal.stdout import MainThreadStdout
from capray.commands.terminal.wrap_and_progress import fit_output_to_terminal
from capray.errors import InputError, TrialsFailed, describe_write_error, install_warning_printer

INTERRUPTED = 130
EXTRAS = {"simpy": "bench", "kaleido": "png"}  # module -> the extra that installs it


def run_to_end(name: str, work: Callable[[], int | None]) -> NoReturn:
    """Do a command's work and leave with its status. What the user asked wrongly is one line."""
    install_warning_printer()
    if isinstance(sys.stdout, io.TextIOWrapper):  # what the terminal's locale lacks is spelt out
        sys.stdout.reconfigure(errors="backslashreplace")
    with fit_output_to_terminal(), contextlib.redirect_stdout(MainThreadStdout()):
        try:
            status = work() or 0
            said = "interrupted; what was finished is kept" if status == INTERRUPTED else ""
        except InputError as error:
            said, status = str(error), 2
        except TrialsFailed as error:
            said, status = str(error), 1
        except KeyboardInterrupt:
            said, status = "interrupted; what was finished is kept", INTERRUPTED
        except BrokenPipeError:  # on standard error
            os._exit(0)
        except ModuleNotFoundError as error:
            if (extra := EXTRAS.get(error.name or "")) is None:
                raise
            said = f"{error.name} is missing; it takes the extra `{extra}`: "
            said, status = said + f"pip install 'capray[{extra}]'", 2
        except OSError as error:
            if not describe_write_error(error):
                raise
            said, status = describe_write_error(error), 2
        if said:
            with contextlib.suppress(BrokenPipeError):
                print(f"{name}: {said}", file=sys.stderr, flush=True)
        sys.stdout.flush()
        sys.exit(status)
