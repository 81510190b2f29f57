"""The adaptations to Windows that can be tested without Wine, or that Wine's tests cannot reach."""

import io
import sys
from types import SimpleNamespace

import pytest

from capray.commands.terminal.wrap_and_progress import show_progress_line, wrap_line
from capray.common import this_machine
from capray.errors import describe_error, invalid_value


@pytest.fixture
def windows(monkeypatch):
    monkeypatch.setattr(this_machine, "sys", SimpleNamespace(platform="win32"))


@pytest.fixture
def dumb_terminal(monkeypatch):
    monkeypatch.setenv("TERM", "dumb")


class Console(io.StringIO):
    def isatty(self):
        return True


@pytest.mark.parametrize("console", ["windows", "dumb_terminal"])
def test_the_progress_line_is_erased_without_escape_codes(console, request, monkeypatch):
    request.getfixturevalue(console)
    monkeypatch.setenv("COLUMNS", "11")
    monkeypatch.setattr(sys, "stderr", Console())
    show_progress_line("1/2 trials")
    show_progress_line("")
    assert sys.stderr.getvalue() == "\r          \r1/2 trials\r          \r"


def test_a_command_is_not_continued_with_a_backslash(windows):
    command = "capray run --policy redis --for 60s"
    assert wrap_line(command, 30) == [command]


@pytest.mark.parametrize("path", [r"C:\new\table.csv", r"\\server\share"])
def test_a_message_shows_a_path_as_it_was_typed(path):
    assert f"'{path}'" in str(invalid_value("out", path, "a directory"))
    assert f"'{path}'" in describe_error(FileNotFoundError(2, "No such file", path))
