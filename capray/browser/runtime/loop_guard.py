"""Stop a user's code that never ends, and name its line, in a browser that has no threads.

`instrument_module` makes the code call `LoopGuard.at` before each statement. A browser has only a
wall clock, and a long time on that clock may only mean that the device is slow. The guard therefore
blames the code only if the code has also run far more statements than a working policy needs.
"""

from __future__ import annotations

import ast
import time
from collections.abc import Callable

AT = "__at__"  # what such code calls; within a class a name with two ends like these stays as it is
STILL_S = 4.0  # of the wall's clock, in which no virtual time passed: a browser tells no other
WHOLE_S = 20.0  # of one trial
STILL_STATEMENTS = 20_000  # without virtual time passing; a handler runs some dozens
WHOLE_STATEMENTS = 300_000  # in one trial
SLOW_DEVICE_S = 60.0  # after which a trial is stopped although no loop was seen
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
        self.still_statements = self.whole_statements = 0
        self.last = time.perf_counter()
        self.leave_line()

    def leave_line(self) -> None:
        """Report that the line that was last reported to `alive` has finished."""
        if self.is_in_new_line:
            self.is_in_new_line = False
            self.alive(0)

    def at(self, line: int) -> bool:
        """The code is at this line. Raises EndlessLoop."""
        now, seen = time.perf_counter(), self.progress()
        passed_s, self.last = min(now - self.last, LONGEST_STEP_S), now
        self.still_s = self.still_s + passed_s if seen == self.seen else 0.0
        self.still_statements = self.still_statements + 1 if seen == self.seen else 0
        self.seen = seen
        self.whole_s += passed_s
        self.whole_statements += 1
        if self.still_s > STILL_S and self.still_statements > STILL_STATEMENTS:
            raise EndlessLoop(
                f"This never ends: in {STILL_S:g} s no time passed in the cluster", line
            )
        if self.whole_s > WHOLE_S and self.whole_statements > WHOLE_STATEMENTS:
            raise EndlessLoop(f"This comes too often: one run took more than {WHOLE_S:g} s", line)
        if self.whole_s > SLOW_DEVICE_S:
            raise EndlessLoop(
                f"This device is slow, or the code waits for something: one run took more than "
                f"{SLOW_DEVICE_S:g} s, but no endless loop was seen",
                0,
            )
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
