"""Find the calls with which the user's code reads files, and trace their paths back to strings.

A path is followed through assignments, loops, arguments and return values. Scopes are ignored, so a
name counts as a known file only if every value that the code gives to that name is one.
"""

import ast
import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from capray.user_files.code_strings import (
    FILE_NAME,
    IMPORTING_FUNCTIONS,
    LISTING_FUNCTIONS,
    find_identifiers,
    find_strings,
    find_written_paths,
    name_of_function,
    walk,
)

READING_FUNCTION = re.compile(
    r"open|(read|scan)_(text|bytes|csv|json|parquet)|loadtxt|genfromtxt|fromfile|run_path"
)
# These functions count only if they get a path, because a policy also reads, loads and connects.
POSSIBLE_READER = re.compile(
    r"(?i).*(read|load|parse|connect|open|exists|file|get_data).*|" + "|".join(LISTING_FUNCTIONS)
)
PATH_IDENTIFIERS = {"Path", "__file__", "__path__", "resources", "pkgutil"}
OUTSIDE_IDENTIFIERS = {"environ", "getenv", "argv", "parse_args"}


class _Expression(NamedTuple):
    strings: set[str]
    names: set[str]


def _summarize(*nodes: ast.AST) -> _Expression:
    return _Expression(find_strings(nodes), find_identifiers(nodes))


class FileReads:
    """The calls of some code that read files. `strings` has all strings that their paths may use."""

    def __init__(self, statements: list[ast.stmt], settings: Iterable[tuple[str, str]]) -> None:
        """`settings` has the name and value of each string in the sweep's specification."""
        calls = [node for node in walk(statements) if isinstance(node, ast.Call)]
        self.values: dict[str, list[_Expression]] = {}
        for names, value in _find_bindings(statements, calls):
            for name in names:
                self.values.setdefault(name, []).append(value)
        for name, text in settings:
            self.values.setdefault(name, []).append(_Expression({text}, set()))
        own = {it.name for it in walk(statements) if isinstance(it, ast.FunctionDef)}
        self.paths = {call: path for call in calls if (path := self._find_read_path(call, own))}
        self.strings = {text for it in self.paths.values() for text in self._trace(it).strings}

    def _find_read_path(self, call: ast.Call, own_functions: set[str]) -> _Expression | None:
        """Return what may hold the path of the file that `call` reads, or None if it reads none."""
        name = name_of_function(call)
        if find_written_paths(call) and not find_strings([call]) & {"a+", "ab+", "a+b"}:
            return None
        if name in IMPORTING_FUNCTIONS:  # Python finds a module whose full name is written out.
            first = call.args[0] if call.args else None
            is_named = isinstance(first, ast.Constant) and not str(first.value).startswith(".")
            return None if is_named else _Expression(set(), set())
        owner = call.func.value if isinstance(call.func, ast.Attribute) else None
        is_own_call = owner is None or ast.unparse(owner) == "self"
        if name in own_functions and is_own_call:
            return None  # The calls inside that function count instead.
        if READING_FUNCTION.fullmatch(name):
            return _summarize(call)
        if not POSSIBLE_READER.fullmatch(name):
            return None
        path = _summarize(*call.args, *call.keywords, *([] if call.args else [call.func]))
        origin = self._trace(path)
        has_path = origin.names & PATH_IDENTIFIERS or any(map(FILE_NAME.fullmatch, origin.strings))
        return path if has_path or name in ("listdir", "scandir") else None

    def _trace(self, expression: _Expression) -> _Expression:
        """Return all strings and names from which the value of `expression` may be computed."""
        origin = _Expression(set(), set())
        pending = [expression]
        while pending:
            strings, names = pending.pop()
            pending += [it for name in names - origin.names for it in self.values.get(name, ())]
            origin.strings.update(strings)
            origin.names.update(names)
        return origin

    def find_call_with_unknown_file(self, found: set[str]) -> str:
        """Return the code of a call that reads a file which no string of `found` names, or ""."""
        known = set[str]()

        def is_known(value: _Expression) -> bool:
            return bool(value.strings & found or value.names & known)

        while further := {
            it for it in self.values.keys() - known if all(map(is_known, self.values[it]))
        }:
            known |= further
        for call, path in self.paths.items():
            origin = self._trace(path)
            has_missing_file = any(map(FILE_NAME.fullmatch, origin.strings - found))
            if has_missing_file or origin.names & OUTSIDE_IDENTIFIERS or not is_known(path):
                return ast.unparse(call)
        return ""


def _find_bindings(
    statements: list[ast.stmt], calls: list[ast.Call]
) -> Iterator[tuple[set[str], _Expression]]:
    """Yield each value that the code gives to variables, attributes, parameters or functions."""
    for node in walk(statements):
        match node:
            case ast.Assign(targets, value):
                yield _names_of_targets(targets), _summarize(value)
            case (
                ast.AnnAssign(target=ast.expr() as name, value=ast.expr() as value)
                | ast.NamedExpr(name, value)
                | ast.For(name, value)
                | ast.comprehension(name, value)
                | ast.withitem(value, ast.expr() as name)
            ):
                yield _names_of_targets([name]), _summarize(value)
            case ast.FunctionDef():
                parameters = {it.arg for it in ast.walk(node.args) if isinstance(it, ast.arg)}
                for call in calls:
                    if name_of_function(call) == node.name:
                        given = [*call.args, *call.keywords] or [node.args]
                        yield parameters - {"self", "cls"}, _summarize(*given)
                for result in ast.walk(node):
                    if isinstance(result, ast.Return):
                        yield {node.name}, _summarize(result)


def _names_of_targets(targets: Iterable[ast.expr]) -> set[str]:
    return {
        node.id if isinstance(node, ast.Name) else node.attr
        for node in walk(targets)
        if isinstance(node, (ast.Name, ast.Attribute)) and isinstance(node.ctx, ast.Store)
    }
