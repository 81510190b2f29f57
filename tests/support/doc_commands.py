"""Find out which programs the shell blocks of a page call, and with which arguments."""

import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import NamedTuple

from generators.doc_pages import PAGES, ROOT, code_blocks

PAGES_WITH_COMMANDS = [
    page for page in PAGES if any(block.language == "sh" for block in code_blocks(page))
]
# Several pages use the files that these pages show.
SHARED_FILES = {
    block.file: block.text
    for page in ("scenarios.md", "researchers.md", "own-policy.md")
    for block in code_blocks(ROOT / "docs" / page)
    if block.file
}
_PROGRAMS = ("capray", "python", "python3", "python3.14", "pip", "ray", "uv")
_STAND_IN = """#!/bin/sh
printf '%s\\0' "$PYTHONPATH" "${0##*/}" "$@" >> "$CALLS"
printf '\\036' >> "$CALLS"
"""
# The commands that exit with code 1, and the result that each one's page describes. An exception in
# a policy has the same exit code.
ANSWERS_NO = {
    r"compare results/a results/b ": "The specifications differ in tick_time",
    r"capray check history\.edn": r"invalid \(not linearizable\)\. A read returned 2",
    r"capray check doctors\.jsonl": r"write skew.*G2-item|G2-item.*write skew",
    r"(?s)capray run --config .*--require": r"lost_writes=0 is violated when the primary is isolated",
    r"--claim linearizable": r"PrimaryCopy: not linearizable",
    r"--claim no-lost-writes": r"stores:AP: a write that was acknowledged or read is lost",
    r"compare \S+ results/fast": r"MySQL semisync with failover: lost writes rose from 0",
    r"compare \S+ results/eager": r"Lost writes 8 s 0 \d+ worse, new",
}


def assert_documented_result(command: str, status: int, output: str) -> None:
    """Assert that a command of the manual succeeded, or failed for the reason that its page gives."""
    results = [result for pattern, result in ANSWERS_NO.items() if re.search(pattern, command)]
    assert status == bool(results), (command, output)
    for result in results:
        assert re.search(result, " ".join(output.split())), (command, output)


class Call(NamedTuple):
    """One call of a program, with the value that the command gives to `PYTHONPATH`."""

    python_path: str
    program: str
    arguments: list[str]


def record_calls(page: Path, folder: Path, shell: str = "bash") -> list[Call]:
    """Run the page's shell blocks in `folder` with stand-ins for the programs, and list the calls."""
    places = ("bin", ".venv/bin", ".venv-c/bin")
    programs = [folder / place / name for place in places for name in _PROGRAMS]
    for program in (*programs, folder / ".ci/run"):
        program.parent.mkdir(parents=True, exist_ok=True)
        program.write_text(_STAND_IN)
        program.chmod(0o755)
    log = folder / f"calls.{shell}"
    log.unlink(missing_ok=True)
    text = "\n".join(block.text for block in code_blocks(page) if block.language == "sh")
    path = f"{folder / 'bin'}{os.pathsep}{os.environ['PATH']}"
    options = ["-f", "-e"] if shell == "zsh" else ["-e"]
    subprocess.run(
        [shell, *options, "-c", text],
        env={"PATH": path, "CALLS": str(log), "HOME": str(folder), "PYTHONPATH": ""},
        cwd=folder,
        check=True,
    )
    lines = (line.split("\0")[:-1] for line in log.read_text().split("\036")[:-1])
    return [Call(python_path, program, rest) for python_path, program, *rest in lines]


def prepare_folder_like_a_clone(page: Path, folder: Path) -> None:
    """Give `folder` the parts of a clone that commands name, and the files that the page shows."""
    (folder / "tests").symlink_to(ROOT / "tests")
    (folder / "docs").symlink_to(ROOT / "docs")
    skipped = shutil.ignore_patterns("__pycache__", "incidents", "README.md")
    shutil.copytree(ROOT / "experiments", folder / "experiments", ignore=skipped)
    if page == PAGES[0]:  # The README checks these stored results.
        shutil.copytree(ROOT / "results/ci-cap-tradeoff", folder / "results/ci-cap-tradeoff")
    files = SHARED_FILES | {block.file: block.text for block in code_blocks(page) if block.file}
    for name, text in files.items():
        if "/" not in name:  # The others are excerpts from tests/sample_database.
            (folder / name).write_text(text)
