"""The translation of a command's result or exception into an exit code and an error line.

The exit code is 0 for success, 1 if a check or trial failed, 2 for invalid input and 130 after
Ctrl-C or SIGTERM.
"""

import contextlib
import gc
import io
import sys
from collections.abc import Callable, Iterator
from typing import NoReturn

from capray.commands.terminal.interrupts import INTERRUPTED, describe_interrupt, exit_on_interrupt
from capray.commands.terminal.stdout import MainThreadStdout, flush_stdout, outlive_closed_streams
from capray.commands.terminal.wrap_and_progress import fit_output_to_terminal
from capray.common.install_advice import command_to_install_extra
from capray.errors import (
    NOTED,
    InputError,
    TrialsFailed,
    describe_write_error,
    install_warning_printer,
    spell_options_as,
)

EXTRAS = {"simpy": "bench", "kaleido": "png"}  # The extra that installs each optional module.


def run_to_end(name: str, work: Callable[[], int | None]) -> NoReturn:
    """Call `work`, and exit with the code that it returns or as `exit_on_error` says."""
    with exit_on_error(name):
        status = work() or 0
        if status == INTERRUPTED:  # Typer turns a KeyboardInterrupt into this status.
            raise KeyboardInterrupt
    sys.exit(status)


@contextlib.contextmanager
def exit_on_error(name: str) -> Iterator[None]:
    """Print any expected error of the block as one line that starts with `name`, and exit."""
    outlive_closed_streams()
    install_warning_printer()
    if isinstance(sys.stdout, io.TextIOWrapper):  # Escape characters that the locale cannot encode.
        sys.stdout.reconfigure(errors="backslashreplace")
    with (
        spell_options_as({}),
        fit_output_to_terminal(),
        contextlib.redirect_stdout(MainThreadStdout()),
        contextlib.ExitStack() as at_exit,
    ):
        # Imports, metrics and reports create millions of objects, but few reference cycles.
        at_exit.callback(gc.set_threshold, *gc.get_threshold())
        gc.set_threshold(200_000, 20, 20)
        # Otherwise this command's notes would be stored with later results of the same process.
        at_exit.callback(NOTED.clear)
        try:
            try:
                with exit_on_interrupt(name):
                    yield
            finally:
                flush_stdout()
            return
        except InputError as error:
            message, status = str(error), 2
        except TrialsFailed as error:
            message, status = str(error), 1
        except KeyboardInterrupt:
            message, status = describe_interrupt(name), INTERRUPTED
        except ModuleNotFoundError as error:
            if (extra := EXTRAS.get(error.name or "")) is None:
                raise
            message = f"{error.name} is missing. Install the extra `{extra}` with: "
            message, status = message + command_to_install_extra(extra), 2
        except OSError as error:
            if not describe_write_error(error):
                raise
            message, status = describe_write_error(error), 2
        print(f"{name}: {message}", file=sys.stderr, flush=True)
        sys.exit(status)
