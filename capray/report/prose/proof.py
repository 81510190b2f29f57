"""Reword a checker's evidence as complete sentences for `capray check --proof`.

The checkers' own descriptions are terse. They appear in JSON output and in result tables, so they
cannot change. The functions here reword a description for display only. A description that matches
no rule keeps its words and is punctuated as a sentence.
"""

from __future__ import annotations

import re

from capray.checkers.verdict import WITNESS_NOTE

_BAD_PATTERNS = "ThinAirRead|CyclicCO|WriteCOInitRead|WriteCORead|WriteHBInitRead|CyclicHB|CyclicCF"

# Each rule is a pattern for a whole description and the text that replaces it. The first rule that
# matches is used.
_PROBLEM_RULES = (
    # linearizability of registers
    (
        r"(.*): nothing wrote that value; key (.*) was given it",
        r"The \1 returned a value that was written only to another key, \2.",
    ),
    (r"(.*): nothing wrote that value", r"The \1 returned a value that was never written."),
    (
        r"(.*): (process \d+) wrote it later, from (-?\d+) on",
        r"The \1 returned a value that \2 did not begin to write until time \3.",
    ),
    (
        r"the initial value was there before (.*), yet (.*) was completed before (.*) began",
        r"The \2 completed before the \3 began, so the initial value was already overwritten.",
    ),
    (
        r"(.*) was completed before (.*) began, yet the initial value was there before (.*)",
        r"The \1 completed before the \2 began, so the initial value was already overwritten.",
    ),
    (
        r"(.*) was completed before (.*) began, yet (.*) was completed before (.*) began",
        (
            r"The \1 completed before the \2 began, and the \3 completed before the \4 began. Each "
            "of the two values would therefore have to be written before the other."
        ),
    ),
    (r"(.*) was completed before (.*) began", r"The \1 completed before the \2 began."),
    # linearizability by search
    (
        (
            r"(.*): from (\S+) to (\S+) no order of the (\d+) operations there is legal"
            r"( whatever the state was at its start)?; without it there is one"
        ),
        (
            r"The operations between time \2 and time \3 (\4 in all) have no valid order\5. The "
            r"history becomes invalid with this result: \1."
        ),
    ),
    # queues and unique IDs
    (r"(.*), which nobody had enqueued", r"\1, but that value had not been enqueued."),
    (r"(.*), and so did (process \d+)", r"\1, and \2 dequeued the same value."),
    (
        r"(.*), and all the time something was in the queue: (.*)",
        r"\1, but the queue always held at least one of these values: \2.",
    ),
    (
        r"(.*); (.*), enqueued before that was, came out after it",
        r"\1 ahead of \2, which was enqueued earlier.",
    ),
    (
        r"(.*); (.*), enqueued before that was, never came out",
        r"\1, but \2 was enqueued earlier and was never dequeued.",
    ),
    (r"(.*) was given to (process \d+), and to (.*)", r"The ID \1 was issued to \3 and to \2."),
    (
        r"(.*) was given to (process \d+), and before the history began",
        r"The ID \1 was issued to \2, although it was already in use before the history began.",
    ),
    # levels below linearizability
    (
        r"each must come before the next, and the last before the first: (.*)",
        r"Each of these operations must precede the next, and the last must precede the first: \1.",
    ),
    (
        r"no order of all operations keeps .*",
        "The search tried every order that preserves the order of each process, and none is valid.",
    ),
    (
        rf"({_BAD_PATTERNS}) \(.*?\): (.*)",
        r"These operations form the bad pattern \1 of Bouajjani et al. (2017): \2.",
    ),
    (
        r"1 operations break (.*?), the first: (.*) at (-?\d+)",
        r"One operation violates the \1 guarantee: \2 at time \3.",
    ),
    (
        r"(\d+) operations break (.*?), the first: (.*) at (-?\d+)",
        r"\1 operations violate the \2 guarantee. The first is: \3 at time \4.",
    ),
)

# Phrases that can occur within several descriptions.
_PHRASES = {
    "what was there at first": "a value of the initial queue",
    " whatever the state was at its start": ", whatever the state was at the start",
}

# Reasons why the version order of `--witness` fails, which a checker appends to `WITNESS_NOTE`.
_WITNESS_RULES = (
    (r"(.*) has no place in it", r"The \1 has no ts."),
    (r"two operations have the same place in it", "Two updates have the same ts."),
    (r"(.*) is not legal where it stands", r"The \1 cannot return its result at that position."),
    (
        r"(.*) stands before what its process had done or seen",
        r"The \1 is ordered before an update that its process had already made or observed.",
    ),
    (
        r"(.*) is legal nowhere after what its process had done or seen",
        r"The \1 matches no state that follows the earlier operations of its process.",
    ),
)


def describe_evidence(problem: str) -> str:
    """Return the description in a checker's evidence as one or more complete sentences."""
    return _reword(problem, _PROBLEM_RULES)


def describe_note(note: str) -> str:
    """Return one line of a verdict's note, reworded if it reports a failure of `--witness`."""
    if not note.startswith(WITNESS_NOTE):
        return note
    reason = _reword(note.removeprefix(WITNESS_NOTE), _WITNESS_RULES)
    return f"The order in the field ts does not explain the results, so it was ignored. {reason}"


def _reword(text: str, rules: tuple[tuple[str, str], ...]) -> str:
    """Apply the first rule that matches `text`, and return the result as a sentence."""
    for pattern, replacement in rules:
        if match := re.fullmatch(pattern, text, re.DOTALL):
            text = match.expand(replacement)
            break
    for phrase, wording in _PHRASES.items():
        text = text.replace(phrase, wording)
    return f"{text[:1].upper()}{text[1:].removesuffix('.')}."
