"""Find the user's files that have changed since results were stored.

A file with another digest still counts as unchanged if it differs only in its line endings, or as
Python code in its formatting and docstrings. The code is compared with its copy in `sources/`,
because a digest of the syntax tree would depend on the version of Python.
"""

import ast
from collections.abc import Mapping
from contextlib import suppress
from importlib.util import decode_source
from pathlib import Path

from capray.common.import_guard import SOURCES
from capray.user_files.module_files import is_readable_file
from capray.user_files.project_paths import ProjectPaths, is_inside_project
from capray.user_files.user_sources import (
    Source,
    UncopiedFile,
    code_digest,
    digest_sources,
)


def find_changed_files(
    directory: Path, digests: Mapping[str, str], current: Mapping[str, Source]
) -> list[str]:
    """Return the names of the files that the results in `directory` record, and that differ now.

    `digests` holds the `sources` of the stored manifest, and `current` those of a new manifest.
    """

    def has_changed(name: str) -> bool:
        content = (
            _read_current_content(name, current.get(name)) if is_inside_project(name) else None
        )
        return content is None or not _is_equivalent(
            content, digests[name], directory / SOURCES / name
        )

    now = digest_sources(current)
    return [
        name for name in sorted(digests) if digests[name] != now.get(name) and has_changed(name)
    ]


def _read_current_content(name: str, source: Source | None) -> str | bytes | None:
    if isinstance(source, UncopiedFile):
        return source.path.read_bytes() if source.code is None else source.code
    if source is None and (path := ProjectPaths().locate(name)):
        return path.read_bytes()  # No string matches this file, but a stored trial has read it.
    return source


def _is_equivalent(content: str | bytes, digest: str, copy: Path) -> bool:
    """Return whether `content` means the same as the stored file with `digest` and `copy`."""
    is_code = copy.suffix == ".py"
    if not is_readable_file(copy) or not has_digest(stored := copy.read_bytes(), digest, is_code):
        return has_digest(content, digest, is_code)
    if not is_code:
        return _with_unix_newlines(stored) == _with_unix_newlines(content)
    return is_same_code(stored, content)


def is_same_code(one: str | bytes, other: str | bytes) -> bool:
    """Return whether two Python sources differ at most in comments, formatting and docstrings."""
    try:
        return one == other or _dump_syntax(one) == _dump_syntax(other)
    except SyntaxError, ValueError, RecursionError:
        return False


def has_digest(content: str | bytes, digest: str, is_code: bool) -> bool:
    """Return whether `content` has `digest`, with its own line endings or with converted ones."""
    unix = _with_unix_newlines(content)
    digests = {code_digest(content)}
    if b"\0" not in unix:
        digests |= {code_digest(unix), code_digest(unix.replace(b"\n", b"\r\n"))}
    if is_code:
        with suppress(SyntaxError, ValueError):
            code = decode_source(unix)
            digests |= {code_digest(code), code_digest(code, splits_fstrings=True)}
    return digest in digests


def _with_unix_newlines(content: str | bytes) -> bytes:
    """Convert the line endings of a text. As in git, content with a null byte is not a text."""
    data = content.encode() if isinstance(content, str) else content
    return data if b"\0" in data else data.replace(b"\r\n", b"\n")


def _dump_syntax(code: str | bytes) -> str:
    return ast.dump(_WithoutDocstrings().visit(ast.parse(code)))


class _WithoutDocstrings(ast.NodeTransformer):
    """Removes docstrings, the `pass` that a docstring can replace, and the string prefix `u`."""

    def visit_Expr(self, node: ast.Expr) -> ast.AST | None:
        return None if isinstance(node.value, ast.Constant) else self.generic_visit(node)

    def visit_Pass(self, node: ast.Pass) -> None:
        return None

    def visit_Constant(self, node: ast.Constant) -> ast.Constant:
        return ast.Constant(node.value)
