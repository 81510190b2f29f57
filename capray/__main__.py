"""Run the command line as `python -m capray`."""

from __future__ import annotations

from capray.commands.cli import run_as_program

run_as_program()
