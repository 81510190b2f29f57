"""The commands of README and docs: a shell takes them as they stand, and capray what they ask.

First bash (and zsh, where it is) runs each page's commands with stand-ins for the programs, which
write down how they were called. Then capray itself reads those calls, up to where work would begin.
With CAPRAY_FULL=1, it also carries them out.
"""

import os
import re
import runpy
import shutil
import subprocess
import sys
import tomllib
from contextlib import redirect_stdout
from io import StringIO
from pathlib import Path

import pytest
from support.command_line import run_cli
from support.doc_pages import PAGES, ROOT, code_blocks, unload_page_modules

from capray.scenario.links import Link
from capray.scenario.scenario import Scenario, from_dict
from capray.scenario.workload import Workload
from capray.sweep.grid import Grid, Sweep, Variant, sweep_from_dict

STAND_IN = """#!/bin/sh
printf '%s\\0' "$PYTHONPATH" "${0##*/}" "$@" >> "$CALLS"
printf '\\036' >> "$CALLS"
"""
PROGRAMS = ("capray", "python", "python3", "pip", "ray")
WITH_COMMANDS = [page for page in PAGES if any(one.language == "sh" for one in code_blocks(page))]
SAMPLES = {
    block.file: block.text
    for page in ("scenarios.md", "researchers.md")
    for block in code_blocks(ROOT / "docs" / page)
    if block.file
}
SCENARIO_PAGES = ("getting-started.md", "scenarios.md", "researchers.md", "faults.md")
# Where each command's work begins.
WORK = (
    "run.run_one",
    "config_table.run_fault_table",
    "search.search_and_print",
    "why.explain",
    "sweep_progress_and_report.sweep_and_report",
    "check.check",
    "compare.compare_directories",
    "reproduce.reproduce_directory",
    "play._serve",
    "gallery.build",
    "gallery.write_interactive_pages",
    "course.run_course_command",
    "choose.run_and_print_choice",
)
# These pages have tests of their own, or their commands need servers, a cluster or a browser.
RUN_ELSEWHERE = (
    *("README.md", "adding-a-database.md", "contributing.md", "own-policy.md", "python.md"),
    *("ray-cluster.md", "real-servers.md", "speed.md", "teachers.md", "validation.md"),
)
# These commands run the main experiment, need earlier results or an extra, or do not end soon.
ONLY_PARSED = re.compile(
    r"^sweep($| --seeds| --until| mine)|^(play|compare|report|reproduce)|10min"
)

each_page = pytest.mark.parametrize("page", WITH_COMMANDS, ids=lambda page: page.name)


def calls(page: Path, folder: Path, shell_name: str) -> list[list[str]]:
    """How a page's commands call their programs: PYTHONPATH, the program, its arguments."""
    for name in PROGRAMS:
        for place in ("bin", ".venv/bin", ".venv-c/bin"):
            path = folder / place / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(STAND_IN)
            path.chmod(0o755)
    log = folder / f"calls.{shell_name}"
    text = "\n".join(one.text for one in code_blocks(page) if one.language == "sh")
    path = f"{folder / 'bin'}{os.pathsep}{os.environ['PATH']}"
    options = ["-f", "-e"] if shell_name == "zsh" else ["-e"]
    subprocess.run(
        [shell_name, *options, "-c", text],
        env={"PATH": path, "CALLS": str(log), "HOME": str(folder), "PYTHONPATH": ""},
        cwd=folder,
        check=True,
    )
    return [one.split("\0")[:-1] for one in log.read_text().split("\036")[:-1]]


@pytest.fixture
def folder(page, tmp_path, monkeypatch):
    """A place that looks like a clone."""
    (tmp_path / "tests").symlink_to(ROOT / "tests")
    (tmp_path / "docs").symlink_to(ROOT / "docs")
    (tmp_path / "experiments").mkdir()
    for sweep in (ROOT / "experiments").glob("*.toml"):
        shutil.copy(sweep, tmp_path / "experiments")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    with unload_page_modules(page):
        yield tmp_path


@each_page
def test_documented_commands_are_valid_in_bash_and_zsh(page, folder):
    found = calls(page, folder, "bash")
    assert found
    if shutil.which("zsh"):
        assert calls(page, folder, "zsh") == found
    for one in code_blocks(page):
        # a zsh at which one types knows no remarks
        assert one.language != "sh" or "#" not in one.text, one.text


@pytest.mark.slow
@each_page
def test_capray_accepts_the_arguments_of_every_documented_command(
    page, folder, monkeypatch, capsys
):
    if page.name == "adding-a-database.md":
        pytest.skip("needs the sample package, so test_sample_database.py runs these commands")
    for name, text in SAMPLES.items():
        Path(name).write_text(text)
    for one in code_blocks(page):
        if one.file:
            Path(one.file).write_text(one.text)
    for work in WORK:
        monkeypatch.setattr(f"capray.commands.{work}", lambda *_, **__: 0)
    monkeypatch.setattr("capray.rendering.results_directory.draw", lambda *_, **__: 0)
    monkeypatch.setattr("capray.rendering.results_directory.save_figures", lambda *_, **__: [])
    monkeypatch.setattr("capray.report.figures.files.has_kaleido", lambda: True)
    monkeypatch.setattr("capray.benchmarks.bench.run_bench", lambda *_: None)
    monkeypatch.setattr("capray.commands.experiment.run_experiment", takes_options)
    for path, program, *arguments in calls(page, folder, "bash"):
        if path:
            monkeypatch.syspath_prepend(str(folder / path))
        if program == "capray":
            if arguments[:2] == ["sweep", "mine.toml"]:
                Path("mine.toml").write_text(SAMPLES["sweep.toml"])
            status, _, err = run_cli(monkeypatch, capsys, *arguments)
            assert status == 0, (arguments, err)


@pytest.mark.skipif(not os.environ.get("CAPRAY_FULL"), reason="takes minutes: CAPRAY_FULL=1")
@pytest.mark.timeout(1800)  # The operators' guide has five comparisons of settings.
@pytest.mark.parametrize(
    "page", [page for page in WITH_COMMANDS if page.name not in RUN_ELSEWHERE], ids=lambda p: p.name
)
def test_documented_commands_run_to_completion(page, folder, monkeypatch, capsys):
    for block in code_blocks(page):
        if block.file:
            Path(block.file).write_text(block.text)
    for _, program, *arguments in calls(page, folder, "bash"):
        line = " ".join(arguments)
        if program == "capray" and not ONLY_PARSED.search(line):
            is_on_ray = arguments[0] in ("sweep", "choose") and "--engine" not in arguments
            engine = ("--engine", "local") if is_on_ray else ()
            status, out, err = run_cli(monkeypatch, capsys, *arguments, *engine)
            is_answered_no = status == 1 and (arguments[0] == "check" or "--require" in arguments)
            assert out.strip() and (status == 0 or is_answered_no), (line, err)


def takes_options(name: str, options: list[str]) -> None:
    """Whether an experiment has these options; one in a file of the reader's own is run by its own
    test."""
    if Path(name).is_file():
        return
    said = StringIO()
    with pytest.raises(SystemExit), pytest.MonkeyPatch.context() as patch, redirect_stdout(said):
        patch.setattr(sys, "argv", [name, "--help"])
        runpy.run_path(str(ROOT / "experiments" / f"{name}.py"), run_name="__main__")
    assert all(one in said.getvalue() for one in options if one.startswith("--"))


def test_documented_scenario_and_sweep_files_are_valid(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("rtt.txt").write_text("0.4\n")
    shown = [
        tomllib.loads(one.text)
        for page in SCENARIO_PAGES
        for one in code_blocks(ROOT / "docs" / page)
        if one.language == "toml"
    ]
    assert len(shown) >= 9
    for raw in shown:
        sweep_from_dict(raw, "shown") if "variants" in raw else from_dict(raw)


def test_the_scenarios_page_has_every_field():
    text = (ROOT / "docs" / "scenarios.md").read_text()
    for struct in (Scenario, Workload, Link, Sweep, Grid, Variant):
        for field in struct.__struct_fields__:
            name = field.removesuffix("_us")
            shown = rf"`{name}\b|^{name} =|\[{name}\]|\.{name}\]"
            assert re.search(shown, text, re.MULTILINE), f"{struct.__name__}.{name}"


def test_the_manual_shows_every_command():
    text = "".join(page.read_text() for page in PAGES)
    from capray.commands.cli import app

    names = [one.name or one.callback.__name__ for one in app.registered_commands]
    assert len(names) > 10
    assert not [name for name in names if f"capray {name}" not in text]
