"""What a terminal shows: lines broken at words, and no progress beside an answer."""

import json
import os
import pty
import shlex
import termios
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from capray.commands.terminal.exit_status import run_to_end
from capray.commands.terminal.wrap_and_progress import show_progress_line, wrap_line
from capray.common.this_machine import WIPE
from capray.errors import InputError


@pytest.mark.parametrize(
    ("line", "lines"),
    [
        ("ann asks Paris,Rome", ["ann asks Paris,Rome"]),
        ("the machines were cut off for 20 s", ["the machines were cut off for", "20 s"]),
        ("it answered everybody, but 103 writes", ["it answered everybody, but", "103 writes"]),
        ("  it is said of zookeeper and of etcd", ["  it is said of zookeeper and of", "  etcd"]),
        ("5s  ann writes at London and at Rome", ["5s  ann writes at London and at", "    Rome"]),
        ("Now your own: capray play redis-x", ["Now your own:", "capray play redis-x"]),
        ("it is run by `python -m pytest -q`.", ["it is run by", "`python -m pytest -q`."]),
        ("For a page of it all add --out DIR", ["For a page of it all add", "--out DIR"]),
        (f"Open it: {'x' * 40}", ["Open it:", "x" * 40]),
        (f"\033[1m{'ab ' * 10}cd\033[0m", [f"\033[1m{'ab ' * 10}cd\033[0m"]),
        ("東京 " * 7, [("東京 " * 6).strip(), "東京"]),
    ],
)
def test_long_lines_wrap_at_the_expected_positions(line: str, lines: list[str]) -> None:
    assert wrap_line(line, 32) == lines


@settings(max_examples=60, derandomize=True, deadline=None)
@given(st.lists(st.sampled_from(["a", "20", "s", "--for", "`x", "y`", "zookeeper", " ", "capray"])))
def test_every_word_stays_whole_and_every_line_fits(words: list[str]) -> None:
    line = " ".join(["So", *words])
    lines = wrap_line(line, 30)
    assert " ".join(lines).split() == line.split() and max(map(len, lines)) <= 30


def test_a_long_command_can_be_pasted_into_a_shell() -> None:
    command = "  capray run --policy postgres --set 'names=ANY 1 (a, b, c)' --for 60s --all"
    lines = wrap_line(command, 40)
    assert len(lines) == 3 and max(map(len, lines)) <= 40
    assert shlex.split("\n".join(lines).replace("\\\n", "")) == shlex.split(command)


def screen(monkeypatch: pytest.MonkeyPatch, width: int, work: Callable[[], None]) -> list[str]:
    """The lines that a terminal of that width shows after a command."""
    master, slave = pty.openpty()
    termios.tcsetwinsize(slave, (24, width))

    def read_until_prompt() -> str:
        shown = b""
        while not shown.endswith(b"$"):
            shown += os.read(master, 100_000)
        return shown.decode()

    # A terminal of macOS buffers only 1 kB, and loses that when it closes, so a thread reads along.
    with open(slave, "w", encoding="utf-8") as terminal, ThreadPoolExecutor() as pool:
        reading = pool.submit(read_until_prompt)
        try:
            with monkeypatch.context() as patch, pytest.raises(SystemExit):
                patch.setattr("sys.stdout", terminal)
                patch.setattr("sys.stderr", terminal)
                run_to_end("capray", work)
        finally:
            print("$", end="", file=terminal, flush=True)
        shown = reading.result()
    os.close(master)
    lines = [line.split(WIPE) for line in shown.split("\r\n")]
    assert all(len(part) <= width or part[0] == "{" for parts in lines for part in parts)
    return [parts[-1] for parts in lines]


@pytest.mark.parametrize("width", [60, 80])
def test_progress_line_is_erased_and_output_wraps_at_word_boundaries(
    monkeypatch: pytest.MonkeyPatch, width: int
) -> None:
    answer, complaint = "everybody got an answer " * 5, "it takes one of " + "zookeeper, " * 9

    def work() -> None:
        show_progress_line("55 of 56 s simulated, " * 9)
        print(answer)
        show_progress_line("and on")
        raise InputError(complaint)

    lines = screen(monkeypatch, width, work)
    assert " ".join(lines).split() == f"{answer} capray: {complaint} $".split()


def test_json_output_is_not_wrapped_and_the_last_progress_line_is_erased(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    said = json.dumps({"said": "everybody got an answer " * 5})

    def work() -> None:
        print(said)
        show_progress_line("49 of 49 incidents")

    assert screen(monkeypatch, 60, work) == [said, "$"]
