"""Run capray's command line inside the test's own process."""

import sys

import pytest

from capray.commands import cli
from capray.commands.check import (
    CheckOptions,
    check_loaded_history,
    read_file,
    translate_level_name,
)


def run_cli(monkeypatch, capsys, *arguments):
    """Run `capray` with `arguments`, and return its exit code, stdout and stderr."""
    monkeypatch.setattr(sys, "argv", ["capray", *map(str, arguments)])
    with pytest.raises(SystemExit) as stop:
        cli.main()
    out, err = capsys.readouterr()
    return stop.value.code or 0, out, err


def check_file(file, model=None, consistency="linearizable", **options):
    """Check a file as `capray check` does, and return the report and the checked operations."""
    request = CheckOptions(model=model, consistency=translate_level_name(consistency), **options)
    return check_loaded_history(str(file), read_file(file), request)
