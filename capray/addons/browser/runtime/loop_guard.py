"""Stop a user's code that never ends, and name its line, in a browser that has no threads.

`instrument_module` makes the code call `LoopGuard.at` before almost every statement. A browser has
only a wall clock, and a long time on that clock may only mean that the device is slow. The guard
therefore blames the code only if the code has also run far more statements than a working policy
needs.
"""

import ast
import time
from collections.abc import Callable

# The name that instrumented code calls. Python does not mangle a dunder name inside a class.
AT = "__at__"
STILL_S = 4.0  # The limit on wall-clock time during which no virtual time passes.
WHOLE_S = 20.0  # The limit on the wall-clock time of one trial.
STILL_STATEMENTS = 20_000  # without virtual time passing; a handler runs some dozens
WHOLE_STATEMENTS = 300_000  # in one trial
SLOW_DEVICE_S = 60.0  # after which a trial is stopped although no loop was seen
# A longer gap between statements is capped, because a checker ran or the device slept.
LONGEST_STEP_S = 0.5
ALIVE_EVERY_S = 1.0


class EndlessLoop(BaseException):
    """The user's code does not terminate. This is not an `Exception`, so that neither the user's
    code nor a search catches it and continues.
    """

    def __init__(self, message: str, line: int) -> None:
        super().__init__(message)
        self.line = line


class LoopGuard:
    """Detects endless loops in code that `instrument_module` has prepared.

    A loop inside C code reports nothing, so only the page can stop it by terminating the worker.
    For that purpose, the guard calls `alive` with the number of each line that starts for the first
    time, and with 0 when that line has finished and as a regular heartbeat.
    """

    def __init__(self) -> None:
        self.alive: Callable[[int], object] = lambda line: None
        self.reached: set[int] = set()
        self.is_in_new_line = False
        self.last_report_s = 0.0
        self.begin(lambda: None)

    def begin(self, progress: Callable[[], object]) -> None:
        """Reset the guard for a new trial. `progress` returns a value that changes whenever virtual
        time advances.
        """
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
        """Record that the user's code has reached `line`. Raise EndlessLoop if a limit is
        exceeded.
        """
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
        if is_new or self.is_in_new_line or now - self.last_report_s > ALIVE_EVERY_S:
            self.reached.add(line)
            self.is_in_new_line, self.last_report_s = is_new, now
            self.alive(line if is_new else 0)
        return True


def instrument_module(module: ast.Module) -> ast.Module:
    """Insert calls of the endless-loop guard into the syntax tree `module`, and return the tree.

    A call goes into each comprehension, and before each statement except string literals and `from`
    imports.
    """
    for part in list(ast.walk(module)):
        if isinstance(part, ast.comprehension):
            part.ifs.insert(0, _guard_call(part.iter.lineno))
        elif isinstance(part, (ast.While, ast.For)):  # The body may be only a string literal.
            part.body += (
                []
                if _may_follow_guard_call(part.body[0])
                else [ast.copy_location(ast.Pass(), part)]
            )
        for name in ("body", "orelse", "finalbody"):
            if isinstance(block := getattr(part, name, None), list):
                setattr(
                    part,
                    name,
                    [statement for original in block for statement in _with_guard_call(original)],
                )
    return ast.fix_missing_locations(module)


def _with_guard_call(statement: ast.stmt) -> list[ast.stmt]:
    report = ast.copy_location(ast.Expr(_guard_call(statement.lineno)), statement)
    return [report, statement] if _may_follow_guard_call(statement) else [statement]


def _may_follow_guard_call(statement: ast.stmt) -> bool:
    """Return whether a call of the endless-loop detector may be inserted before `statement`.

    Nothing is inserted before a string literal or a `from` import, because a docstring and
    `from __future__` must be the first statements of their block.
    """
    value = statement.value if isinstance(statement, ast.Expr) else None
    is_text = isinstance(value, ast.Constant) and isinstance(value.value, str)
    return not is_text and not isinstance(statement, ast.ImportFrom)


def _guard_call(line: int) -> ast.Call:
    return ast.Call(ast.Name(AT, ast.Load()), [ast.Constant(line)], [])
