"""Install the package in tests/sample_database, and run capray's commands with it."""

import json
import os
import shutil
import subprocess
import sys
import tomllib
import zipfile
from pathlib import Path

SAMPLE = Path(__file__).parents[1] / "sample_database"
# One new process runs all commands, because capray looks for installed packages only once.
RUN_COMMANDS = """
import contextlib, io, json, sys
from capray.commands import cli
results = {}
for name, command in json.loads(sys.argv[1]).items():
    sys.argv, code = ["capray", *command.split()], 0
    with contextlib.redirect_stdout(io.StringIO()) as out, contextlib.redirect_stderr(out):
        try:
            cli.main()
        except SystemExit as stop:
            code = stop.code or 0
    results[name] = code, " ".join(out.getvalue().split())
print(json.dumps(results))
"""


def install_sample(directory):
    """Install the package with pip into `directory/site`.

    setuptools needs a package index and several seconds to build the wheel, so only the long form
    of the tests uses it.
    """
    if os.environ.get("CAPRAY_FULL") or os.environ.get("CAPRAY_REAL"):
        package = shutil.copytree(SAMPLE, directory / "source")
    else:
        package = _build_wheel(directory)
    options = ["--quiet", "--no-deps", "--no-compile", "--disable-pip-version-check"]
    pip = [sys.executable, "-m", "pip", "install", *options, "--target", directory / "site"]
    subprocess.run([*pip, package], check=True)


def _build_wheel(directory):
    project = tomllib.loads((SAMPLE / "pyproject.toml").read_text())["project"]
    stem = f"{project['name'].replace('-', '_')}-{project['version']}"
    metadata = {
        "METADATA": f"Metadata-Version: 2.1\nName: {project['name']}\nVersion: {project['version']}",
        "WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any",
        "RECORD": "",
        "entry_points.txt": "\n".join(
            f"[{group}]\n{name} = {place}"
            for group, points in project["entry-points"].items()
            for name, place in points.items()
        ),
    }
    with zipfile.ZipFile(directory / f"{stem}-py3-none-any.whl", "w") as wheel:
        for file in SAMPLE.rglob("*.py"):
            wheel.write(file, file.relative_to(SAMPLE))
        for name, text in metadata.items():
            wheel.writestr(f"{stem}.dist-info/{name}", text)
    return wheel.filename


def run_commands(directory, commands):
    """Run the named commands in `directory`, and return each one's exit code and output."""
    paths = (str(directory / "site"), os.environ.get("PYTHONPATH"))
    done = subprocess.run(
        [sys.executable, "-c", RUN_COMMANDS, json.dumps(commands)],
        cwd=directory,
        env={**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, paths))},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout.splitlines()[-1])
