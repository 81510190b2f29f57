"""The pages' programs are typed as a careful reader's: `mypy --strict` takes them, with capray as it
is installed. A long check."""

import os
import shutil
import subprocess
import sys
import tomllib

import pytest
from generators.doc_pages import PAGES, ROOT, code_blocks

with (ROOT / "pyproject.toml").open("rb") as _settings:
    OVERRIDES = tomllib.load(_settings)["tool"]["mypy"]["overrides"]
UNTYPED = [module for override in OVERRIDES for module in override["module"]]
# The blocks of these pages are excerpts from capray's files and from the sample package.
PARTS = ("contributing.md", "adding-a-database.md")


@pytest.mark.skipif(not os.environ.get("CAPRAY_FULL"), reason="takes mypy a minute: CAPRAY_FULL=1")
def test_documented_python_examples_pass_mypy_strict(tmp_path):
    for page in PAGES:
        cells = []
        for block in () if page.name in PARTS else code_blocks(page):
            if block.language == "python" and block.file:
                folder = tmp_path / page.stem
                folder.mkdir(exist_ok=True)
                (folder / block.file).write_text(block.text)
            elif block.language == "python":
                cells.append(block.text)
        if cells:
            (tmp_path / page.stem).mkdir(exist_ok=True)
            (tmp_path / page.stem / "cells.py").write_text("\n".join(cells))
    (tmp_path / "mypy.ini").write_text(
        f"[mypy]\nstrict = true\n[mypy-{','.join(UNTYPED)}]\nignore_missing_imports = true\n"
        "follow_imports = skip\n"
    )
    folders = sorted(path for path in tmp_path.iterdir() if path.is_dir())
    for cache in ROOT.glob(".mypy_cache/3.*"):  # mypy then need not check capray itself again.
        shutil.copytree(cache, tmp_path / "cache" / cache.name)
    failed = []
    for folder in folders:
        done = subprocess.run(
            [sys.executable, "-m", "mypy", "--config-file", "../mypy.ini", "."],
            cwd=folder,
            env={**os.environ, "MYPYPATH": str(ROOT), "MYPY_CACHE_DIR": str(tmp_path / "cache")},
            check=False,
            capture_output=True,
            text=True,
        )
        if done.returncode:
            failed.append(f"{folder.name}:\n{done.stdout}{done.stderr}")
    assert not failed, "\n".join(failed)
