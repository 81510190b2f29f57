"""Every help screen has the same layout, lists each option, and shows no type of Python."""

import re
import sys

import pytest
import typer
from support.command_line import run_cli

from capray.commands.cli import app

COMMANDS = typer.main.get_group(app).commands
# One script of each kind: with the standard report, with its own options, and with its own parser.
SCRIPTS = ("cap_tradeoff", "raft_elections", "pbs_staleness", "differential")


@pytest.fixture
def read_help(monkeypatch, capsys):
    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.setattr("sys.path", list(sys.path))

    def read(words):
        status, out, _ = run_cli(monkeypatch, capsys, *words.split(), "--help")
        assert status == 0
        return out

    return read


@pytest.mark.parametrize("words", ["", *COMMANDS, *(f"experiment {it}" for it in SCRIPTS)])
def test_a_screen_has_the_common_layout_and_no_type(read_help, words):
    text = read_help(words)
    assert re.match(rf"Usage: capray {words}.*\[OPTIONS\].*\n\n\w", text)
    assert not re.search(r"<(bool|int|float|str|path|list)|None\b|True\b|[│╭]", text)


@pytest.mark.parametrize("name", sorted(COMMANDS.keys() - {"experiment"}))
def test_a_screen_has_a_row_for_each_option_and_only_a_flag_has_no_value(read_help, name):
    text = read_help(name)
    assert max(map(len, text.splitlines())) <= 80
    for option in (it for it in COMMANDS[name].params if it.param_type_name == "option"):
        assert option.help
        row = re.search(rf"(?m)^  {option.opts[0]}( [A-Z]\S*)?(,|  |$)", text)
        assert bool(row[1]) != option.is_flag, option.opts


def test_the_list_of_commands_has_one_line_for_each_and_begins_with_the_main_ones(read_help):
    lines = read_help("").partition("Commands:\n")[2].partition("\n\n")[0].splitlines()
    names = [line.split()[0] for line in lines]
    assert names[:4] == ["run", "sweep", "compare", "reproduce"]
    assert sorted(names) == sorted(COMMANDS)
