"""Collect the source code of custom policies, faults, metrics and studies.

The sources are stored in the results directory, so that the results can be reproduced and later
changes to the code are detected.

- For a module, the sources are its file and the files that it imports from the same entry of
  Python's import path. For an installed package, only that package's files are followed.
- For a script or notebook (`__main__`), they are the statements that define the objects used, and
  the statements that those depend on. Other statements, such as the call that runs the sweep, are
  omitted. capray/replica/user_modules.py loads the stored statements again.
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
from capray.policies.profiles import profile_of
from capray.replica import Replica
from capray.replica.user_modules import KEPT_MAIN, MAIN


def read_module_and_local_import_sources(module: ModuleType) -> dict[str, str]:
    """Return the text of a user module and of the local modules that it imports, by relative
    path.
    """
    top = module.__name__.partition(".")[0]
    if top == "capray" or not (getattr(module, "__file__", None) or "").endswith(".py"):
        return {}
    depth = module.__name__.count(".")
    if module.__spec__ is not None and hasattr(module, "__path__"):
        depth += 1  # The file of a package is inside the folder that has its name.
    root = Path(str(module.__file__)).resolve().parents[depth]
    installed = {Path(sysconfig.get_path(name)).resolve() for name in ("purelib", "platlib")}
    sources: dict[str, str] = {}
    pending = [module.__name__]
    while pending:
        name = pending.pop()
        if root in installed and name.partition(".")[0] != top:
            continue
        path = _find_module_file(root, name)
        if path is not None and (key := path.relative_to(root).as_posix()) not in sources:
            sources[key] = _read_source_file(path)
            package = name if path.name == "__init__.py" else name.rpartition(".")[0]
            pending += _iter_imported_module_names(sources[key], package)
    return dict(sorted(sources.items()))


def read_profile_and_client_sources(policy: type[Replica]) -> dict[str, str]:
    """Return the source code of a custom policy's `DatabaseProfile` and client library, by path.

    These files affect a trial's results. The policy refers to its profile by a string, so following
    the policy's imports does not find them.
    """
    profile = profile_of(policy)
    modules = (sys.modules[type(profile).__module__], profile.part("client"))
    return {
        path: text
        for module in modules
        if module
        for path, text in read_module_and_local_import_sources(module).items()
    }


def _read_source_file(path: Path) -> str:
    """Read a Python source file in the encoding that the file declares."""
    with tokenize.open(path) as file:
        return file.read()


def _find_module_file(root: Path, name: str) -> Path | None:
    """Return the file of the module `name` under `root`, or None if there is no such file."""
    stem = root.joinpath(*name.split("."))
    return next(
        (path for path in (stem / "__init__.py", stem.with_suffix(".py")) if path.is_file()), None
    )


def _iter_imported_module_names(text: str, package: str) -> Iterator[str]:
    """Yield every module name that the imports in `text` may refer to, including parent
    packages.
    """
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


# ---- code defined in a script or notebook --------------------------------------------------------
MAIN_FILE = f"{KEPT_MAIN}.py"


class Statement(NamedTuple):
    """A top-level statement of a script.

    `binds` holds the names that the statement defines, `reads` the names that it uses when it runs,
    and `reads_later` the global names that its functions and classes use.
    """

    text: str
    binds: frozenset[str]
    reads: frozenset[str]
    reads_later: frozenset[str]


def extract_definitions_from_main_script(names: Iterable[str]) -> dict[str, str]:
    """Extract the statements of a script or notebook that define `names` into one source file.

    Returns that file and the user modules that it imports, by file name.
    """
    pending = {name.partition(".")[0] for name in names}
    statements = _top_level_statements_of_main_script() if pending else []
    chosen = {i for i, statement in enumerate(statements) if "*" in statement.binds}
    resolved = set[str]()
    while pending:
        name = pending.pop()
        resolved.add(name)
        for i in reversed(range(len(statements))):
            statement = statements[i]
            if name in statement.binds:
                chosen.add(i)
                pending |= (statement.reads | statement.reads_later) - resolved
                if name not in statement.reads:  # otherwise the previous definition is needed too
                    break
    order = sorted(chosen, key=lambda i: ("from __future__" not in statements[i].text, i))
    text = "\n\n".join(statements[i].text for i in order)
    sources = {MAIN_FILE: text + "\n"} if text else {}
    for name in set(_iter_imported_module_names(text, "")) & sys.modules.keys():
        if is_user_module(sys.modules[name]):
            sources.update(read_module_and_local_import_sources(sys.modules[name]))
    return dict(sorted(sources.items()))


def _top_level_statements_of_main_script() -> list[Statement]:
    """Return the top-level statements of the running script or of the notebook's cells."""
    main = sys.modules[MAIN]
    file = Path(getattr(main, "__file__", None) or ".")
    texts = [_read_source_file(file)] if file.suffix == ".py" and file.is_file() else []
    texts += map(str, getattr(main, "In", ()))  # IPython's history of input cells
    statements = []
    for text in texts:
        try:
            statements += [
                _build_statement_from_ast_node(text.split("\n"), node)
                for node in ast.parse(text).body
            ]
        except SyntaxError:  # a cell that never ran
            continue
    return statements


def _build_statement_from_ast_node(lines: list[str], node: ast.stmt) -> Statement:
    """Return the text of a top-level statement, with the global names that it defines and uses."""
    first = min([node.lineno, *(item.lineno for item in getattr(node, "decorator_list", ()))])
    text = "\n".join(lines[first - 1 : node.end_lineno])
    if isinstance(node, ast.ImportFrom) and (
        node.module == "__future__" or node.names[0].name == "*"
    ):
        return Statement(text, frozenset("*"), frozenset(), frozenset())
    table = symtable(text, MAIN, "exec")
    inner = set[str]()
    pending = list(table.get_children())
    while pending:
        scope = pending.pop()
        inner |= {item.get_name() for item in scope.get_symbols() if item.is_global()}
        pending += scope.get_children()
    names = table.get_symbols()
    binds = frozenset(item.get_name() for item in names if item.is_assigned() or item.is_imported())
    reads = frozenset(item.get_name() for item in names if item.is_referenced())
    updated = binds if isinstance(node, ast.AugAssign) else frozenset[str]()
    return Statement(text, binds, reads | updated, frozenset(inner))
