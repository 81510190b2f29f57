"""What `capray` says by itself, and to a command that there is not.

Decides: the three ways in, and which command was meant.
May not know: what commands do.
"""

from __future__ import annotations

from collections.abc import Sequence
from difflib import get_close_matches

from capray.errors import InputError

WAYS_IN = """\
New here?          capray play
Your Redis broke?  capray play redis-short-outage
Your own cut?      capray run --help"""
FOR = {  # what one is after -> its commands
    "see": "play gallery course",
    "measure": "run sweep experiment",
    "understand": "why search choose policies",
    "judge a log": "check import",
    "use results": "report compare reproduce export",
}


def welcome(commands: Sequence[str]) -> str:
    """Three lines for who is new, then all commands by what they are for."""
    groups = {f"to {what}": names.split() for what, names in FOR.items()}
    groups["and"] = [one for one in commands if not any(one in own for own in groups.values())]
    lines = [f"{what:19}{', '.join(own)}" for what, own in groups.items() if own]
    return "\n".join([WAYS_IN, "", *lines, "", "What each does: capray --help"])


def no_such_command(typed: str, commands: Sequence[str]) -> InputError:
    """The complaint, with the command that was meant where one is near."""
    begun = [one for one in commands if typed and one.startswith(typed.lower())]
    near = begun or get_close_matches(typed.lower(), commands, 1)
    if near:
        return InputError(f"No such command {typed!r}. Did you mean {' or '.join(near)}?")
    return InputError(f"No such command {typed!r}; it takes one of {', '.join(commands)}")
