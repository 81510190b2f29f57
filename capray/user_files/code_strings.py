"""Collect the strings in the user's code that may name files, without running that code.

`data_files.py` matches the strings against the files on disk.
"""

import ast
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress

IMPORTING_FUNCTIONS = {"import_module", "__import__"}
LISTING_FUNCTIONS = {"iterdir", "listdir", "scandir", "walk", "glob", "rglob"}
FILE_NAME = re.compile(r"[^\0\n]{0,200}\.[A-Za-z]\w*")
WRITE_MODE = re.compile(r"[wax][bt+]*")
# These functions of pandas, Polars, NumPy, Matplotlib and `logging` take the name of their output.
WRITING_FUNCTION = re.compile(
    r"(to|write)_(csv|json|parquet|html)|save(fig|txt|z)?|\w*FileHandler|basicConfig"
)


def parse_statements(texts: Iterable[str | bytes]) -> list[ast.stmt]:
    """Return the top-level statements of the modules with the source code `texts`."""
    statements = []
    for text in texts:
        with suppress(SyntaxError, ValueError):  # No successful trial can import such a module.
            statements += ast.parse(text).body
    return statements


def select_statements_of_trials(names: set[str], statements: list[ast.stmt]) -> list[ast.stmt]:
    """Return the statements that may run in a trial or during the import of its modules.

    `names` has the functions that capray calls. The remaining statements, such as a function
    `main`, may run the sweep and name its output.
    """
    statements = [it for it in statements if not _is_main_guard(it)]
    definitions: dict[str, list[ast.stmt]] = {}
    for statement in statements:
        for name in _names_defined_by(statement):
            definitions.setdefault(name, []).append(statement)
    pending = [it for it in statements if _runs_code_on_import(it)]
    pending += [it for name in names for it in definitions.pop(name, ())]
    # A metric may be defined inside another function.
    functions = (it for it in walk(statements) if isinstance(it, ast.FunctionDef))
    pending += [it for it in functions if it.name in names]
    used = []
    while pending:
        used.append(pending.pop())
        for name in find_identifiers(used[-1:]):
            pending += definitions.pop(name, ())
    return list(dict.fromkeys(used))


def _is_main_guard(statement: ast.stmt) -> bool:
    return isinstance(statement, ast.If) and "__name__" in ast.unparse(statement.test)


def _runs_code_on_import(statement: ast.stmt) -> bool:
    has_call = any(isinstance(node, ast.Call) for node in ast.walk(statement))
    return has_call and not isinstance(statement, ast.FunctionDef)


def _names_defined_by(statement: ast.stmt) -> set[str]:
    if isinstance(statement, (ast.FunctionDef, ast.ClassDef)):
        return {statement.name}
    if isinstance(statement, ast.ImportFrom):
        return {alias.asname for alias in statement.names if alias.asname}
    names = (node for node in ast.walk(statement) if isinstance(node, ast.Name))
    return {name.id for name in names if isinstance(name.ctx, ast.Store)}


def walk(code: Iterable[ast.AST]) -> Iterator[ast.AST]:
    """Yield every node of the syntax trees `code`."""
    return (node for tree in code for node in ast.walk(tree))


def find_identifiers(code: Iterable[ast.AST]) -> set[str]:
    """Return the names of the variables, attributes and imports in `code`."""
    names = set()
    for node in walk(code):
        match node:
            case ast.Name(id=name) | ast.Attribute(attr=name) | ast.alias(name=name):
                names.add(name)
    return names


def find_strings(code: Iterable[ast.AST]) -> set[str]:
    """Return the string literals in `code`, with `*` for each field of an f-string."""
    strings = set()
    fragments = set[ast.AST]()
    for node in walk(code):
        if isinstance(node, ast.JoinedStr):
            fragments.update(node.values)
            parts = (part.value if isinstance(part, ast.Constant) else "*" for part in node.values)
            strings.add("".join(map(str, parts)))
        elif (
            isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in fragments
        ):
            strings.add(node.value)
    return strings


def find_names_of_dynamic_imports(statements: list[ast.stmt]) -> set[str]:
    """Return the module names that `statements` pass as literals to `import_module`."""
    calls = (node for node in walk(statements) if isinstance(node, ast.Call))
    strings = find_strings(it for it in calls if name_of_function(it) in IMPORTING_FUNCTIONS)
    return {text for text in strings if all(map(str.isidentifier, text.split(".")))}


def name_of_function(call: ast.Call) -> str:
    """Return the name of the called function or method, or "" if it has none."""
    return str(getattr(call.func, "attr", getattr(call.func, "id", "")))


def find_strings_of_outputs(statements: list[ast.stmt]) -> set[str]:
    """Return the strings in the paths to which `statements` visibly write, such as a log's name."""
    paths: list[ast.AST] = []
    values: dict[str, list[ast.expr]] = {}
    for node in walk(statements):
        match node:
            case ast.Call():
                paths += find_written_paths(node)
            case ast.Assign([ast.Name(name)], value) | ast.AnnAssign(
                ast.Name(name), _, ast.expr() as value
            ):
                values.setdefault(name, []).append(value)
    # A variable with several values may stand for an input elsewhere.
    paths += [values[name][0] for name in find_identifiers(paths) if len(values.get(name, ())) == 1]
    return find_strings(paths)


def find_written_paths(call: ast.Call) -> list[ast.expr]:
    """Return the expressions in `call` that may hold the path of a file that the call writes."""
    name = name_of_function(call)
    arguments = [*call.args, *(keyword.value for keyword in call.keywords)]
    constants = (str(it.value) for it in arguments if isinstance(it, ast.Constant))
    if name == "open" and any(map(WRITE_MODE.fullmatch, constants)):
        return [call]
    if name in ("write_text", "write_bytes", "touch"):
        return [call.func]
    return (call.args[:1] or arguments) if WRITING_FUNCTION.fullmatch(name) else []
