"""Run capray's command line inside the test's own process."""

import sys

import pytest

from capray.commands import cli


def run_cli(monkeypatch, capsys, *arguments):
    """Run `capray` with `arguments`, and return its exit code, stdout and stderr."""
    monkeypatch.setattr(sys, "argv", ["capray", *map(str, arguments)])
    with pytest.raises(SystemExit) as stop:
        cli.main()
    out, err = capsys.readouterr()
    return stop.value.code or 0, out, err
