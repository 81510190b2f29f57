"""A policy that is given as text: its class, its claims, and the line of a mistake in it.

Decides: what such a text must hold, and how its mistakes are told.
May not know: pages, exercises.
"""

from __future__ import annotations

import ast
import re
import sys
import warnings
from collections.abc import Iterator
from contextlib import contextmanager
from types import ModuleType

from capray.browser.runtime.loop_guard import AT, EndlessLoop, LoopGuard, instrument_module
from capray.browser.runtime.machine_isolation import ModuleCopies, mark_classes
from capray.engines import watchdog
from capray.errors import InputError, TrialsFailed, error_text, summarize_traceback
from capray.policies import load
from capray.replica import Replica
from capray.searching.claims import claim_named

MODULE = "own_policy"  # as docs/own-policy.md names it: a story that is saved runs beside that file
FILE = f"{MODULE}.py"
LONGEST = 300  # characters of what a mistake says
LOOPS = LoopGuard()


class UserCodeError(Exception):
    """What is wrong with the code, and where: its line, from 1 on; 0: at no line."""

    def __init__(self, says: str, line: int = 0) -> None:
        super().__init__(says)
        self.line = line

    def with_line(self) -> str:
        return f"line {self.line}: {self}" if self.line else str(self)


@contextmanager
def guard_user_code() -> Iterator[None]:
    """Within it, whatever such code raises is a UserCodeError, and so is that it never ends."""
    before, watchdog.without_threads = watchdog.without_threads, LOOPS.begin
    LOOPS.begin(lambda: None)
    try:
        with warnings.catch_warnings(record=True):
            yield
    except (UserCodeError, InputError):
        raise
    except EndlessLoop as stopped:
        raise UserCodeError(str(stopped), stopped.line) from None
    except SyntaxError as error:
        raise UserCodeError(f"{type(error).__name__}: {error.msg}", error.lineno or 0) from None
    except TrialsFailed as error:
        raise parse_user_code_error(summarize_traceback(str(error))) from None
    except (Exception, SystemExit) as error:  # noqa: BLE001  whatever the code raises
        raise parse_user_code_error(summarize_traceback(error_text(error))) from None
    finally:
        watchdog.without_threads = before


def parse_user_code_error(reason: str) -> UserCodeError:
    """Of a complaint that ends with its place, as `summarize_traceback` gives it."""
    place = re.search(r", (\S+\.py):(\d+)$", reason)
    says = reason[: place.start()] if place else reason
    return UserCodeError(says[:LONGEST], int(place[2]) if place and place[1] == FILE else 0)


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
                return _accepted(policy, part.lineno)
    raise UserCodeError("There is no policy here: it begins with  class Mine(Replica):")


def _refuse_numpy(tree: ast.Module) -> None:
    """What a page has under that name is a small part of it."""
    for part in ast.walk(tree):
        if isinstance(part, (ast.Import, ast.ImportFrom)):
            names = [getattr(part, "module", None) or one.name for one in part.names]
            if any(name.partition(".")[0] == "numpy" for name in names):
                raise UserCodeError("ModuleNotFoundError: No module named 'numpy'", part.lineno)


def _accepted(policy: type[Replica], line: int) -> str:
    """The name by which a scenario has it."""
    missing = sorted(getattr(policy, "__abstractmethods__", ()))
    needed = ("on_request", "on_message") if policy.MESSAGES else ("on_request",)
    missing += [name for name in needed if getattr(policy, name) is getattr(Replica, name)]
    if missing:
        raise UserCodeError(f"{policy.__name__} has no {' and no '.join(missing)}", line)
    name = f"{MODULE}:{policy.__name__}"
    try:
        load(name)
    except InputError as error:
        raise UserCodeError(
            str(error).removeprefix(f"policy: {name!r} is not accepted; "), line
        ) from None
    return name


def claims_of(name: str) -> list[str]:
    """Those parts of a policy's `claims`, between commas, that a search knows."""
    known = []
    for part in re.split(r"[,;]", load(name).claims):
        try:
            claim_named(part.strip())
        except InputError:  # words for people
            continue
        known.append(part.strip())
    return known
