"""A search prints a note for a setting only if none of its schedules uses the setting."""

import pytest
from support.command_line import run_cli

import capray
from capray.errors import InputWarning


def test_an_unused_setting_is_warned_about_once_in_the_python_api():
    settings = {"hinted_handoff": False, "max_hint_window": "7s"}
    with pytest.warns(InputWarning) as notes:
        capray.search("cassandra", schedules=1, settings=settings)
    assert [str(note.message).split()[0] for note in notes] == ["max_hint_window"]


def test_a_setting_that_generated_transactions_use_gets_no_note(monkeypatch, capsys, tmp_path):
    settings = ("--set", "isolation=repeatable-read", "--set", "hot_standby_feedback=true")
    options = ("--policy", "postgres", "--schedules", "1", "--out", tmp_path)
    _, _, err = run_cli(monkeypatch, capsys, "search", *options, *settings)
    assert err.count("hot_standby_feedback has no effect") == 1 and "isolation" not in err
