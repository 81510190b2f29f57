"""Compare the answer that a script gives now with the answer that is stored with its results."""

from itertools import zip_longest
from typing import NamedTuple

from capray.reports.pages.stored_answer import SCRIPT_ANSWER, ScriptAnswer
from capray.version import VERSION


class AnswerChange(NamedTuple):
    """How a script's answer differs from the stored one, and whether that fails `--check`."""

    text: str
    fails: bool


def find_answer_change(stored: ScriptAnswer, now: ScriptAnswer) -> AnswerChange | None:
    """Return the difference between two answers for the same trials, or None if they are equal.

    The difference is marked as failing the check only if this version of capray stored the answer.
    An answer uses capray's functions to format its numbers, so another version may word it otherwise.
    """
    pairs = zip_longest(_split_into_lines(stored), _split_into_lines(now), fillvalue="")
    old, new = next((pair for pair in pairs if pair[0] != pair[1]), ("", ""))
    if old == new:
        return None
    if not stored.digest:
        text = f"The script's answer was not checked, because these trials have no {SCRIPT_ANSWER}."
        return AnswerChange(text, False)
    fails = stored.version == VERSION
    lines = [
        f"The script's answer differs from {SCRIPT_ANSWER}, first in this line:",
        f"  stored: {old}",
        f"  now:    {new}",
    ]
    if not fails:
        lines.append("That does not fail the check, because another version of capray stored it.")
    lines.append("To store the new answer, run the script again without --check.")
    return AnswerChange("\n".join(lines), fails)


def _split_into_lines(answer: ScriptAnswer) -> list[str]:
    """Return the lines of an answer's text that are not empty, and then the rows of its table."""
    return list(filter(None, [*answer.text.splitlines(), *map(" | ".join, answer.table)]))
