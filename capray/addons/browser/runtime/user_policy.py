"""Load a policy from source code that a user typed, and report its errors with line numbers.

The code must define a subclass of `Replica`. It runs with a guard against endless loops
(`loop_guard.py`), and each replica gets its own copy of the module (`module_per_node.py`).
"""

import ast
import re
import sys
import warnings
from collections.abc import Iterator
from contextlib import contextmanager
from types import ModuleType

from capray.addons.browser.runtime.loop_guard import AT, EndlessLoop, LoopGuard, instrument_module
from capray.addons.browser.runtime.module_per_node import ModuleCopies, mark_classes
from capray.addons.searching.claims import claim_named
from capray.errors import InputError, TrialsFailed, error_text, summarize_traceback
from capray.policies import load
from capray.ray_actors.jobs import watchdog
from capray.replica import Replica
from capray.replica.validation import find_policy_problem

# docs/own-policy.md uses this name too, so a saved story runs beside a file of that name.
MODULE = "own_policy"
FILE = f"{MODULE}.py"
LONGEST = 300  # The maximum number of characters in an error message.
LOOPS = LoopGuard()


class UserCodeError(Exception):
    """An error in a user's code. `line` is the line number from 1, or 0 if the line is unknown."""

    def __init__(self, message: str, line: int = 0) -> None:
        super().__init__(message)
        self.line = line

    def with_line(self) -> str:
        return f"line {self.line}: {self}" if self.line else str(self)


@contextmanager
def guard_user_code() -> Iterator[None]:
    """Convert exceptions and endless loops in the block to UserCodeError, and suppress warnings. An
    InputError passes through unchanged.
    """
    before, watchdog.without_threads = watchdog.without_threads, LOOPS.begin
    LOOPS.begin(lambda: None)
    try:
        with warnings.catch_warnings(record=True):
            yield
    except UserCodeError, InputError:
        raise
    except EndlessLoop as stopped:
        raise UserCodeError(str(stopped), stopped.line) from None
    except SyntaxError as error:
        raise UserCodeError(f"{type(error).__name__}: {error.msg}", error.lineno or 0) from None
    except TrialsFailed as error:
        raise parse_user_code_error(summarize_traceback(str(error))) from None
    except (Exception, SystemExit) as error:  # noqa: BLE001  # User code may raise anything.
        raise parse_user_code_error(summarize_traceback(error_text(error))) from None
    finally:
        watchdog.without_threads = before


def parse_user_code_error(reason: str) -> UserCodeError:
    """Convert a message from `summarize_traceback`, which ends with a file and a line, to a
    UserCodeError. The line is kept only if it is in the user's code.
    """
    place = re.search(r", (\S+\.py):(\d+)$", reason)
    message = reason[: place.start()] if place else reason
    return UserCodeError(message[:LONGEST], int(place[2]) if place and place[1] == FILE else 0)


def load_policy_from_code(code: str) -> str:
    """Run `code` as a module, and return the name of its last policy. Raises UserCodeError.

    Each replica of that policy gets its own copy of the module's variables.
    """
    module = sys.modules[MODULE] = ModuleType(MODULE)
    load.cache_clear()
    LOOPS.reached.clear()
    with guard_user_code():
        tree = ast.parse(code, FILE)
        _refuse_numpy(tree)
        compiled = compile(instrument_module(mark_classes(tree)), FILE, "exec", dont_inherit=True)
        copies = ModuleCopies(compiled, {"__name__": MODULE, "__file__": FILE, AT: LOOPS.at})
        copies.run(vars(module))
        LOOPS.leave_line()
        for part in reversed(tree.body):
            if not isinstance(part, ast.ClassDef):
                continue
            policy = vars(module).get(part.name)
            if isinstance(policy, type) and issubclass(policy, Replica):
                copies.isolate(policy, part.name)
                return _validate_policy(policy, part.lineno)
    raise UserCodeError("There is no policy here: it begins with  class Mine(Replica):")


def _refuse_numpy(tree: ast.Module) -> None:
    """Raise UserCodeError if the code imports numpy, because the browser has only a small
    subset.
    """
    for part in ast.walk(tree):
        if isinstance(part, (ast.Import, ast.ImportFrom)):
            names = [getattr(part, "module", None) or alias.name for alias in part.names]
            if any(name.partition(".")[0] == "numpy" for name in names):
                raise UserCodeError("ModuleNotFoundError: No module named 'numpy'", part.lineno)


def _validate_policy(policy: type[Replica], line: int) -> str:
    """Validate a user's policy class, and return the name by which a scenario refers to it."""
    missing = sorted(getattr(policy, "__abstractmethods__", ()))
    needed = ("on_request", "on_message") if policy.MESSAGES else ("on_request",)
    missing += [name for name in needed if getattr(policy, name) is getattr(Replica, name)]
    if missing:
        raise UserCodeError(f"{policy.__name__} has no {' and no '.join(missing)}", line)
    name = f"{MODULE}:{policy.__name__}"
    try:
        load(name)
    except InputError as error:
        raise UserCodeError(find_policy_problem(policy) or str(error), line) from None
    return name


def claims_of(name: str) -> list[str]:
    """Return the entries of a policy's comma-separated `claims` that a search can check."""
    known = []
    for part in re.split(r"[,;]", load(name).claims):
        try:
            claim_named(part.strip())
        except InputError:  # This entry is free text and not a known property.
            continue
        known.append(part.strip())
    return known
