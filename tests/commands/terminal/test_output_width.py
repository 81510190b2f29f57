"""Lists and prose fit the terminal, and the help of `capray run` begins with what users need."""

import sys

import pytest
from support.command_line import run_cli

from capray.commands.policies import policy_source_note, summarize_policy
from capray.policies import POLICIES, load


@pytest.mark.repeats
@pytest.mark.parametrize(
    "line",
    ["policies", "policies redis", "experiment", "run redis-short-outage", "run --help"],
)
def test_output_wraps_at_the_width_of_the_terminal(monkeypatch, capsys, line):
    monkeypatch.setenv("COLUMNS", "78")
    monkeypatch.setenv("TERM", "dumb")  # This leaves out the colours.
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    status, out, _ = run_cli(monkeypatch, capsys, *line.split())
    assert status == 0 and 60 < max(map(len, out.splitlines())) <= 78


@pytest.mark.parametrize("name", POLICIES)
def test_every_policy_has_a_short_description_even_if_it_is_compiled(monkeypatch, name):
    policy = load(name)
    source = policy_source_note(policy)
    monkeypatch.setattr(sys.modules[policy.__module__], "__doc__", None)  # mypyc drops it.
    assert source and policy_source_note(policy) == source
    assert 20 < len(summarize_policy(policy)) <= 80 - len("cassandra  ")


def test_the_help_of_run_begins_with_examples_and_everyday_options(monkeypatch, capsys):
    _, out, _ = run_cli(monkeypatch, capsys, "run", "--help")
    order = ["Examples:", "  --fault NAME", "  --seeds N", "Faults for", "  --shiviz FILE"]
    assert sorted(order, key=out.index) == order
