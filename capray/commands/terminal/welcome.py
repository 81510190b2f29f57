"""The text that `capray` prints without arguments, and its error for an unknown command."""

from collections.abc import Sequence

from capray.common.vocabulary import nearest_names
from capray.errors import InputError, ask_if_meant

WAYS_IN = """\
capray simulates the replication protocols of real databases under network
partitions, and measures their availability and consistency.

Take an interactive lesson    capray play
Replay a real outage          capray run redis-short-outage
Simulate your own partition   capray run --policy etcd --partition halves"""
FOR = {  # The commands for each purpose.
    "Learn": "play gallery course",
    "Measure": "run sweep experiment servers",
    "Investigate": "why search choose policies",
    "Check real histories": "check import",
    "Use results": "report compare reproduce export",
}


def welcome(commands: Sequence[str]) -> str:
    """Return an introduction with three example commands, and all commands grouped by purpose."""
    groups = {heading: names.split() for heading, names in FOR.items()}
    groups["Other"] = [
        command
        for command in commands
        if not any(command in members for members in groups.values())
    ]
    lines = [f"{heading:30}{', '.join(members)}" for heading, members in groups.items() if members]
    return "\n".join([WAYS_IN, "", *lines, "", "`capray --help` describes every command."])


def no_such_command(typed: str, commands: Sequence[str]) -> InputError:
    """Build the error for an unknown command, and suggest a similar command if there is one."""
    prefixed = [command for command in commands if typed and command.startswith(typed.lower())]
    suggestions = prefixed or nearest_names(typed, commands, 1)
    if suggestions:
        return InputError(f"No such command {typed!r}{ask_if_meant(suggestions)}")
    return InputError(f"No such command {typed!r}; it takes one of {', '.join(commands)}")
