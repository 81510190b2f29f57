"""Stops code of one's own that never ends, at its line, where no thread can.

Decides: when such code is going nowhere. Before each of its statements it reports its line.
May not know: policies, browsers.
"""

from __future__ import annotations

import ast
import time
from collections.abc import Callable

AT = "__at__"  # what such code calls; within a class a name with two ends like these stays as it is
STILL_S = 4.0  # of the wall's clock, in which no virtual time passed: a browser tells no other
WHOLE_S = 20.0  # of one trial
LONGEST_STEP_S = 0.5  # more between two statements was a checker's, or the machine slept
ALIVE_EVERY_S = 1.0


class EndlessLoop(BaseException):
    """It does not end. No Exception: neither the code nor a search is to go on after it."""

    def __init__(self, says: str, line: int) -> None:
        super().__init__(says)
        self.line = line


class LoopGuard:
    """Watches code that `instrument_module` has prepared.

    A loop within C reports nothing, and can only be ended from outside. For that `alive` is called
    now and then: with a line that is begun for the first time, and with 0 once that is over."""

    def __init__(self) -> None:
        self.alive: Callable[[int], object] = lambda line: None
        self.reached: set[int] = set()
        self.is_in_new_line = False
        self.said = 0.0
        self.begin(lambda: None)

    def begin(self, progress: Callable[[], object]) -> None:
        """A trial begins. `progress`: what changes as virtual time passes."""
        self.progress, self.seen = progress, progress()
        self.still_s = self.whole_s = 0.0
        self.last = time.perf_counter()

    def at(self, line: int) -> bool:
        """The code is at this line. Raises EndlessLoop."""
        now, seen = time.perf_counter(), self.progress()
        passed_s, self.last = min(now - self.last, LONGEST_STEP_S), now
        self.still_s = self.still_s + passed_s if seen == self.seen else 0.0
        self.seen = seen
        self.whole_s += passed_s
        if self.still_s > STILL_S:
            raise EndlessLoop(
                f"This never ends: in {STILL_S:g} s no time passed in the cluster", line
            )
        if self.whole_s > WHOLE_S:
            raise EndlessLoop(f"This comes too often: one run took more than {WHOLE_S:g} s", line)
        is_new = line not in self.reached
        if is_new or self.is_in_new_line or now - self.said > ALIVE_EVERY_S:
            self.reached.add(line)
            self.is_in_new_line, self.said = is_new, now
            self.alive(line if is_new else 0)
        return True


def instrument_module(module: ast.Module) -> ast.Module:
    """The same code, which calls AT before each statement and in each round of a comprehension."""
    for part in list(ast.walk(module)):
        if isinstance(part, ast.comprehension):
            part.ifs.insert(0, _report(part.iter.lineno))
        elif isinstance(part, (ast.While, ast.For)):  # whose body may be a text alone
            part.body += [] if _is_reported(part.body[0]) else [ast.copy_location(ast.Pass(), part)]
        for name in ("body", "orelse", "finalbody"):
            if isinstance(block := getattr(part, name, None), list):
                setattr(part, name, [one for each in block for one in _reported(each)])
    return ast.fix_missing_locations(module)


def _reported(statement: ast.stmt) -> list[ast.stmt]:
    report = ast.copy_location(ast.Expr(_report(statement.lineno)), statement)
    return [report, statement] if _is_reported(statement) else [statement]


def _is_reported(statement: ast.stmt) -> bool:
    """A docstring and `from __future__` must stay the first."""
    value = statement.value if isinstance(statement, ast.Expr) else None
    is_text = isinstance(value, ast.Constant) and isinstance(value.value, str)
    return not is_text and not isinstance(statement, ast.ImportFrom)


def _report(line: int) -> ast.Call:
    return ast.Call(ast.Name(AT, ast.Load()), [ast.Constant(line)], [])
