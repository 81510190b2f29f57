"""The source of the user's own code: policies, faults, measures and studies that are not capray's.

Decides: which files and statements they are.
May not know: what they are for.

- Of a module: its file and what that imports beside it, from the folder on Python's path in which it
  was found, or from its own package where it is installed.
- Of a script or a notebook (`__main__`): the statements that define what was used, and what those
  name in turn, but nothing that it did beside, such as running the sweep.
  capray/replica/user_modules.py finds them again.
"""

from __future__ import annotations

import ast
import sys
import sysconfig
import tokenize
from collections.abc import Iterable, Iterator
from pathlib import Path
from symtable import symtable
from types import ModuleType
from typing import NamedTuple

from capray.engines.pickle_by_value import is_user_module
from capray.replica.user_modules import KEPT_MAIN, MAIN


def sources_from(module: ModuleType) -> dict[str, str]:
    """The text of a module's file, and of those that it imports beside it."""
    top = module.__name__.partition(".")[0]
    if top == "capray" or not (getattr(module, "__file__", None) or "").endswith(".py"):
        return {}
    depth = module.__name__.count(".") + (
        module.__spec__ is not None and hasattr(module, "__path__")
    )
    root = Path(str(module.__file__)).resolve().parents[depth]
    installed = {Path(sysconfig.get_path(name)).resolve() for name in ("purelib", "platlib")}
    found: dict[str, str] = {}
    waiting = [module.__name__]
    while waiting:
        name = waiting.pop()
        if root in installed and name.partition(".")[0] != top:
            continue
        path = _file_of(root, name)
        if path is not None and (key := path.relative_to(root).as_posix()) not in found:
            found[key] = _read(path)
            package = name if path.name == "__init__.py" else name.rpartition(".")[0]
            waiting += _imported(found[key], package)
    return dict(sorted(found.items()))


def _read(path: Path) -> str:
    """A source in the encoding that it says it has."""
    with tokenize.open(path) as file:
        return file.read()


def _file_of(root: Path, name: str) -> Path | None:
    """The file of a module below `root`; None where it is not there."""
    stem = root.joinpath(*name.split("."))
    return next(
        (path for path in (stem / "__init__.py", stem.with_suffix(".py")) if path.is_file()), None
    )


def _imported(text: str, package: str) -> Iterator[str]:
    """The modules that a file's import statements may mean, their packages too."""
    for node in ast.walk(ast.parse(text)):
        names: list[str] = []
        if isinstance(node, ast.Import):
            names = [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            parts = package.split(".")
            above = parts[: len(parts) - node.level + 1] if node.level else []
            base = ".".join([*above, *([node.module] if node.module else [])])
            names = [f"{base}.{alias.name}" for alias in node.names if alias.name != "*"] + [base]
        for name in filter(None, names):
            parts = name.split(".")
            yield from (".".join(parts[: i + 1]) for i in range(len(parts)))


# ---- what a script or a notebook defined ---------------------------------------------------------
MAIN_FILE = f"{KEPT_MAIN}.py"


class Statement(NamedTuple):
    """One at the top of a script: its text, the names that it binds, those that it reads at once,
    and those that its functions read when they are called."""

    text: str
    binds: frozenset[str]
    reads: frozenset[str]
    reads_later: frozenset[str]


def sources_of_main(names: Iterable[str]) -> dict[str, str]:
    """The file that defines these names of a script or a notebook, and the modules of the user's own
    that it imports."""
    waiting = {name.partition(".")[0] for name in names}
    statements = _statements_of_main() if waiting else []
    chosen, met = {i for i, one in enumerate(statements) if "*" in one.binds}, set[str]()
    while waiting:
        met.add(name := waiting.pop())
        for i in reversed(range(len(statements))):
            one = statements[i]
            if name in one.binds:
                chosen.add(i)
                waiting |= (one.reads | one.reads_later) - met
                if name not in one.reads:  # else it goes on from what the name stood for before
                    break
    first = sorted(chosen, key=lambda i: ("from __future__" not in statements[i].text, i))
    text = "\n\n".join(statements[i].text for i in first)
    found = {MAIN_FILE: text + "\n"} if text else {}
    for name in set(_imported(text, "")) & sys.modules.keys():
        if is_user_module(sys.modules[name]):
            found.update(sources_from(sys.modules[name]))
    return dict(sorted(found.items()))


def _statements_of_main() -> list[Statement]:
    """Those of a notebook's cells, or of the script."""
    main = sys.modules[MAIN]
    file = Path(getattr(main, "__file__", None) or ".")
    texts = [_read(file)] if file.suffix == ".py" and file.is_file() else []
    texts += map(str, getattr(main, "In", ()))  # as IPython keeps them
    found = []
    for text in texts:
        try:
            found += [_statement(text.split("\n"), node) for node in ast.parse(text).body]
        except SyntaxError:  # a cell that never ran
            continue
    return found


def _statement(lines: list[str], node: ast.stmt) -> Statement:
    first = min([node.lineno, *(one.lineno for one in getattr(node, "decorator_list", ()))])
    text = "\n".join(lines[first - 1 : node.end_lineno])
    if isinstance(node, ast.ImportFrom) and (
        node.module == "__future__" or node.names[0].name == "*"
    ):
        return Statement(text, frozenset("*"), frozenset(), frozenset())
    table = symtable(text, MAIN, "exec")
    inner, waiting = set[str](), list(table.get_children())
    while waiting:
        scope = waiting.pop()
        inner |= {one.get_name() for one in scope.get_symbols() if one.is_global()}
        waiting += scope.get_children()
    names = table.get_symbols()
    binds = frozenset(one.get_name() for one in names if one.is_assigned() or one.is_imported())
    reads = frozenset(one.get_name() for one in names if one.is_referenced())
    more = binds if isinstance(node, ast.AugAssign) else frozenset[str]()
    return Statement(text, binds, reads | more, frozenset(inner))
