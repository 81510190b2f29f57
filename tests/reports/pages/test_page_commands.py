"""Every command on a page runs as it is copied, and gives the digest that stands beside it."""

import html
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest
from support.command_line import run_cli
from support.embedded_data import extract_embedded_data

import capray
from capray.record.stored_records import load_record
from capray.reports.pages.page_commands import SIMULATES_OUTDATED, SIMULATES_REAL
from capray.reports.pages.report_sections.trial_table import trials_table
from capray.reports.pages.run_page import write_run
from capray.sweep.notes.anomalous_trials import Replay
from capray.sweep.notes.notebook_notes import render_replays

pytestmark = pytest.mark.extended

RESULTS = Path(__file__).parents[3] / "results"
DIGEST = re.compile(r"\b[0-9a-f]{32}\b")
CUSTOM_POLICY = """
from capray.policies.abd.replica import Abd


class Mine(Abd):
    pass
"""
RUN = ("run", "--policy=redis", "--nodes=3", "--partition=majority", "--for=1s", "--after=2s")


@pytest.fixture
def cli(monkeypatch, capsys, tmp_path):
    monkeypatch.chdir(tmp_path)
    return partial(run_cli, monkeypatch, capsys)


def sweep_into(directory, rate):
    sweep = capray.Sweep(
        name="small",
        variants=[capray.Variant(label=policy, policy=policy) for policy in ("abd", "crdt")],
        grids=[capray.Grid(nodes=[3], durations=["1s", "2s"])],
        seeds=2,
        at="1s",
        after="2s",
        base={"workload": {"total_rate": rate, "keys": 2}},
    )
    return capray.run_sweep(sweep, directory, "local", command="mine.py --fresh --token TOKEN")


def table_commands(page):
    """Return the introduction and the command of each row, as the page's script builds them."""
    table = extract_embedded_data(page).get("rows", {"count": 0})

    def at(name, index):
        column = table["columns"][name]
        if "same" in column:
            return at(column["same"], index)
        return column["words"][column["at"][index]] if "at" in column else column["values"][index]

    return [
        (
            at("replay_note", index).format(digest=at("record", index)),
            at("replay", index).replace("{seed}", str(at("seed", index))),
        )
        for index in range(table["count"])
    ]


def text_commands(page):
    """Return each command in a page's text, with the paragraph or the summary before it."""
    body = page.partition("<main>")[2].partition("</main>")[0]
    assert not re.findall(r">(?:capray (?:run|sweep)|\w+\.py) [^<]*</(?!pre)", body)
    blocks = re.findall(r"([^<>]*)(?:</?\w+[^>]*>\s*){1,2}<pre>([^<]*)</pre>", body)
    return [(said, html.unescape(it)) for said, it in blocks if it[:1] != "{" and "|" not in it]


def check(cli, commands):
    """Run the commands, and return how many gave a digest that their introduction promised."""
    promised = 0
    for introduction, command in commands:
        program, *words = shlex.split(command)
        assert program == "capray"
        status, output, error = cli(*words, "--engine=local")
        assert status == 0, error
        for digest in DIGEST.findall(introduction):
            assert digest in output, command
            promised += 1
    return promised


def test_the_commands_of_a_report_give_their_digests(cli, tmp_path, monkeypatch):
    sweep_into(tmp_path / "a", 20)
    assert cli("report", "a")[0] == 0
    page = (tmp_path / "a/report.html").read_text(encoding="utf-8")
    assert check(cli, table_commands(page)) == 8
    monkeypatch.chdir("a")
    assert check(cli, text_commands(page)) == 1


def test_the_commands_of_a_comparison_replay_the_trials_of_both_results(cli, tmp_path):
    sweep_into(tmp_path / "a", 20)
    sweep_into(tmp_path / "b", 30)
    cli("compare", "a", "b", "--out", "compared.html")
    page = (tmp_path / "compared.html").read_text(encoding="utf-8")
    commands = table_commands(page)
    assert len(set(commands)) == 16
    assert check(cli, commands[::3]) == 6
    assert text_commands(page) == []
    assert "Changes from a (total_rate=20" in page
    values = re.findall(r"<td class=n>([^<]*)", page.partition("id=differences")[2])
    assert any(value.endswith(" pp") for value in values)
    assert not [value for value in values if re.search(r"\de[+-]\d|null", value)]


def test_the_commands_of_single_trials_and_of_their_comparison(cli, tmp_path, monkeypatch):
    for name, seed in (("a", 1), ("b", 2)):
        assert cli(*RUN, "--engine=local", "--seed", seed, "--out", name)[0] == 0
    cli("compare", "a", "b", "--out", "compared.html")
    assert check(cli, table_commands(Path("compared.html").read_text(encoding="utf-8"))) == 2
    monkeypatch.chdir("a")
    assert check(cli, text_commands(Path("report.html").read_text(encoding="utf-8"))) == 1


def test_the_pages_of_real_trials_promise_no_digest(cli, tmp_path):
    real = capray.Results(shutil.copytree(RESULTS / "real/quick-start-3", tmp_path / "real"))
    assert cli("report", "real")[0] == 0
    page = (real.path / "report.html").read_text(encoding="utf-8")
    commands = table_commands(page)
    assert {introduction for introduction, _ in commands} == {SIMULATES_REAL}
    assert check(cli, commands[:1]) == 0
    assert text_commands(page) == []
    row = real.rows()[0]
    trial = "real", load_record(real.path, row["record"])
    write_run(row, real.manifest(), trial, tmp_path / "trial.html")
    assert text_commands((tmp_path / "trial.html").read_text(encoding="utf-8")) == []


def test_the_command_of_results_with_custom_code_runs_in_a_shell(tmp_path):
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    shell = partial(subprocess.run, shell=True, check=True, env=os.environ | {"PATH": path})
    (tmp_path / "mine.py").write_text(CUSTOM_POLICY)
    shell(
        "capray sweep --policy mine.py --nodes 3 --durations 1s --seeds 1 --engine local --out r",
        cwd=tmp_path,
    )
    [(_, command)] = text_commands((tmp_path / "r/report.html").read_text(encoding="utf-8"))
    shell(f"{command} --engine local", cwd=tmp_path / "r")


def test_a_command_that_needs_a_private_path_is_not_shown(tmp_path):
    row = {"label": "mine", "seed": 0, "replay": f"PYTHONPATH={tmp_path}/sources capray run"}
    assert embedded(trials_table([row], {}, 1))["replay"]["words"] == [""]
    assert render_replays([Replay("To replay it, run:", row["replay"])]) == ""


def embedded(section):
    return json.loads(section.data["rows"])["columns"]


def test_a_trial_that_cannot_be_rebuilt_has_no_command():
    row = {"label": "mine", "policy": "abd", "nodes": 3, "seed": 0}
    manifest = {"kind": "recorded", "command": "capray import runs", "spec": {"runs": []}}
    assert embedded(trials_table([row], manifest, 1))["replay"]["words"] == [""]


def test_an_outdated_trial_is_not_promised_its_digest(monkeypatch):
    pending = "capray.reports.pages.page_commands.describe_other_origin"
    monkeypatch.setattr(pending, lambda _: "Values may be outdated.")
    section = trials_table([{"label": "mine", "seed": 0, "replay": "capray run"}], {}, 1)
    assert embedded(section)["replay_note"]["words"] == [SIMULATES_OUTDATED]
