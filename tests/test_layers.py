"""The folders stand in the order of the data's way, and each imports only from those that its line
names; Ray is imported where trials are spread."""

import ast
from functools import cache
from pathlib import Path

from support.layers import FILES, MAY_IMPORT, PACKAGE

# They offer what the folders hold, whichever it is.
FACES = {"__init__", "__main__", "_compat"}
USE_RAY = ("engines/", "benchmarks/baselines.py", "studies/pbs/study.py")


def folder(path: Path) -> str:
    """`capray/policies/common/ring.py` -> `policies`, `capray/errors.py` -> `errors`."""
    return path.relative_to(PACKAGE).parts[0].removesuffix(".py")


@cache
def statements(path: Path) -> list[ast.AST]:
    """Every statement of a file, wherever in it it stands. No expression has one within it."""
    found: list[ast.AST] = [ast.parse(path.read_text())]
    for one in found:  # grows meanwhile
        for part in ("body", "orelse", "handlers", "finalbody", "cases"):
            found += getattr(one, part, ())
    return found


@cache
def imports(path: Path) -> list[str]:
    """The module of every import of a file, wherever in it the import stands."""
    found = []
    for node in statements(path):
        if isinstance(node, ast.Import):
            found += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom) and node.module:
            found += (
                [f"capray.{alias.name}" for alias in node.names]
                if node.module == "capray"
                else [node.module]
            )
    return found


def test_every_folder_has_its_line():
    assert {folder(path) for path in FILES} == MAY_IMPORT.keys() | FACES


def test_a_file_imports_only_what_its_folder_may():
    wrong = []
    for path in FILES:
        mine = folder(path)
        may = {"_compat", mine, *MAY_IMPORT.get(mine, "").split()}
        for module in imports(path) if mine not in FACES else ():
            parts = module.split(".")
            if parts[0] == "capray" and parts[1] not in may:
                wrong.append(f"{path.relative_to(PACKAGE)} imports {module}; it may {sorted(may)}")
    assert not wrong, "\n".join(wrong)


def test_ray_is_imported_only_where_trials_are_spread():
    users = {
        str(path.relative_to(PACKAGE))
        for path in FILES
        if any(module.split(".")[0] == "ray" for module in imports(path))
    }
    assert users and all(user.startswith(USE_RAY) for user in users)


def test_replicas_see_no_clock_no_randomness_and_no_network():
    forbidden = {
        "ray",
        "time",
        "random",
        "datetime",
        "secrets",
        "os",
        "socket",
        "threading",
        "asyncio",
    }
    for path in FILES:
        if folder(path) == "policies" and path != PACKAGE / "policies/__init__.py":
            assert not forbidden & {module.split(".")[0] for module in imports(path)}, path.name


def test_files_and_functions_keep_their_size():
    for path in FILES:
        text = path.read_text()
        assert text.count("\n") <= 600, f"{path.name} has {text.count(chr(10))} lines"
        for node in statements(path):
            if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
                assert node.end_lineno - node.lineno + 1 <= 60, (
                    f"{path.name}: {node.name} is too long"
                )
