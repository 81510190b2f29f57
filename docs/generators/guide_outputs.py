"""Run the code blocks of a guide in the reader's order, and keep the outputs that the guide shows.

A mark such as `<!-- output: first sweep -->` stands for the output of the block before it.
"""

import os
import re
import subprocess
import sys
from contextlib import chdir, redirect_stdout
from functools import cache
from io import StringIO
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import patch

from generators.doc_pages import ROOT, Block, parse_code_blocks, unload_page_modules

OUTPUT = "output: "
_MARK = re.compile(f"<!-- ({OUTPUT}.+?) -->")


@cache
def guide_outputs(page: Path) -> dict[str, str]:
    """Follow a guide in a temporary directory, and return the text for each of its marks."""
    with TemporaryDirectory() as folder:
        return follow_guide(page, Path(folder), {})


def follow_guide(page: Path, folder: Path, variables: dict[str, Any]) -> dict[str, str]:
    """Run a page's blocks in `folder` up to its last mark, and return the text for each mark.

    The Python blocks share `variables`, as the cells of a notebook do.
    """
    (folder / "experiments").symlink_to(ROOT / "experiments")
    parts = _MARK.split(page.read_text())
    outputs = {}
    own_imports = patch.object(sys, "path", [str(folder), *sys.path])
    with chdir(folder), own_imports, unload_page_modules(page):
        for text, mark in zip(parts[::2], parts[1::2]):
            printed = [_run_block(block, variables) for block in parse_code_blocks(text)]
            assert printed[-1], f"the block before {mark!r} has printed nothing"
            outputs[mark] = f"```text\n{printed[-1].rstrip()}\n```\n"
    return outputs


def _run_block(block: Block, variables: dict[str, Any]) -> str:
    """Save or run one code block, and return its standard output."""
    if block.file:
        Path(block.file).write_text(block.text)
    elif block.language == "sh":
        return run_shell(block.text)
    elif block.language == "python":
        with redirect_stdout(StringIO()) as printed:
            exec(block.text, variables)  # noqa: S102 (a reader runs it too)
        return printed.getvalue()
    return ""


def run_shell(text: str) -> str:
    """Run `text` in bash with this environment's commands, and return its standard output."""
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    done = subprocess.run(
        ["bash", "-e", "-c", text],
        check=False,
        env={**os.environ, "PATH": path, "PYTHONPATH": str(ROOT), "COLUMNS": "80"},
        capture_output=True,
        text=True,
    )
    expected = 1 if text.startswith("capray compare") else 0  # The guides compare unequal results.
    assert done.returncode == expected, done.stderr
    return done.stdout
