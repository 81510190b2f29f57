"""Reword a checker's evidence as complete sentences for `capray check --proof`.

The checkers' own descriptions are terse. They appear in JSON output and in result tables, so they
cannot change. The functions here reword a description for display only, by pairing each
of the checkers' templates with a sentence that has the same fields. A description that comes from
no template keeps its words and is punctuated as a sentence.
"""

from capray.measures.checkers import problem_templates as templates
from capray.measures.checkers.verdict import WITNESS_NOTE

# The name of each bad pattern in Bouajjani et al., "On Verifying Causal Consistency", 2017.
_BAD_PATTERN_NAMES = {
    templates.THIN_AIR_READ: "ThinAirRead",
    templates.CYCLIC_CO: "CyclicCO",
    templates.WRITE_CO_INIT_READ: "WriteCOInitRead",
    templates.WRITE_CO_READ: "WriteCORead",
    templates.WRITE_HB_INIT_READ: "WriteHBInitRead",
    templates.CYCLIC_HB: "CyclicHB",
    templates.CYCLIC_CF: "CyclicCF",
}
_INITIAL_ORDER = templates.INITIAL_VALUE_BEFORE.format(later="{read}")
_OTHER_ORDER = templates.COMPLETED_BEFORE.format(earlier="{other_earlier}", later="{other_later}")
_INITIAL_VALUE_OVERWRITTEN = (
    "The {earlier} completed before the {later} began, so the initial value was already "
    "overwritten."
)

# The sentence that replaces each template. The first template that matches is used.
_PROBLEM_SENTENCES = {
    # linearizability of registers
    templates.WRITTEN_TO_OTHER_KEY: (
        "The {read} returned a value that was written only to another key, {key}."
    ),
    templates.NEVER_WRITTEN: "The {read} returned a value that was never written.",
    templates.WRITTEN_LATER: (
        "The {read} returned a value that process {process} did not begin to write until time "
        "{time}."
    ),
    templates.CONTRADICTION.format(first=_INITIAL_ORDER, second=templates.COMPLETED_BEFORE): (
        _INITIAL_VALUE_OVERWRITTEN
    ),
    templates.CONTRADICTION.format(first=templates.COMPLETED_BEFORE, second=_INITIAL_ORDER): (
        _INITIAL_VALUE_OVERWRITTEN
    ),
    templates.CONTRADICTION.format(first=templates.COMPLETED_BEFORE, second=_OTHER_ORDER): (
        "The {earlier} completed before the {later} began, and the {other_earlier} completed "
        "before the {other_later} began. Each of the two values would therefore have to be written "
        "before the other."
    ),
    templates.COMPLETED_BEFORE: "The {earlier} completed before the {later} began.",
    # linearizability by search
    templates.NO_LEGAL_ORDER: (
        "The operations between time {start} and time {end} ({count} in all) have no valid "
        "order{any_state}. The history becomes invalid with this result: {last}."
    ),
    # queues and unique IDs
    templates.NEVER_ENQUEUED: "{dequeue}, but that value had not been enqueued.",
    templates.DEQUEUED_TWICE: "{dequeue}, and process {process} dequeued the same value.",
    templates.QUEUE_NOT_EMPTY: (
        "{dequeue}, but the queue always held at least one of these values: {values}."
    ),
    templates.DEQUEUED_OUT_OF_ORDER: "{dequeue} ahead of {value}, which was enqueued earlier.",
    templates.NEVER_DEQUEUED: "{dequeue}, but {value} was enqueued earlier and was never dequeued.",
    templates.ID_ISSUED_TWICE: (
        "The ID {id} was issued to process {former} and to process {process}."
    ),
    templates.ID_ALREADY_IN_USE: (
        "The ID {id} was issued to process {process}, although it was already in use before the "
        "history began."
    ),
    # levels below linearizability
    templates.DEPENDENCY_CYCLE: (
        "Each of these operations must precede the next, and the last must precede the first: "
        "{steps}."
    ),
    templates.NO_SEQUENTIAL_ORDER: (
        "The search tried every order that preserves the order of each process, and none is valid."
    ),
    **{
        templates.BAD_PATTERN.format(pattern=pattern, steps="{steps}"): (
            f"These operations form the bad pattern {name} of Bouajjani et al. (2017): {{steps}}."
        )
        for pattern, name in _BAD_PATTERN_NAMES.items()
    },
    templates.SESSION_VIOLATION.replace("{count}", "1"): (
        "One operation violates the {guarantee} guarantee: {operation} at time {time}."
    ),
    templates.SESSION_VIOLATION: (
        "{count} operations violate the {guarantee} guarantee. The first is: {operation} at time "
        "{time}."
    ),
}

# The wording of each field whose value is itself a phrase of the checkers.
_FIELD_WORDING = {
    templates.INITIAL_QUEUE_VALUE: "a value of the initial queue",
    templates.FROM_ANY_STATE: ", whatever the state was at the start",
}

# Reasons why the version order of `--witness` fails, which a checker appends to `WITNESS_NOTE`.
_WITNESS_SENTENCES = {
    templates.NO_VERSION: "The {operation} has no ts.",
    templates.SAME_VERSION: "Two updates have the same ts.",
    templates.ILLEGAL_AT_VERSION: "The {operation} cannot return its result at that position.",
    templates.BEFORE_OWN_PAST: (
        "The {operation} is ordered before an update that its process had already made or observed."
    ),
    templates.NO_MATCHING_STATE: (
        "The {operation} matches no state that follows the earlier operations of its process."
    ),
}


def describe_evidence(problem: str) -> str:
    """Return the description in a checker's evidence as one or more complete sentences."""
    return _reword(problem, _PROBLEM_SENTENCES)


def describe_note(note: str) -> str:
    """Return one line of a verdict's note, reworded if it reports a failure of `--witness`."""
    if not note.startswith(WITNESS_NOTE):
        return note
    reason = _reword(note.removeprefix(WITNESS_NOTE), _WITNESS_SENTENCES)
    return f"The order in the field ts does not explain the results, so it was ignored. {reason}"


def _reword(text: str, sentences: dict[str, str]) -> str:
    """Return `text` as the sentence of the first template that matches, or else only punctuated."""
    for template, sentence in sentences.items():
        fields = templates.parse_problem(template, text)
        if fields is not None:
            worded = {name: _FIELD_WORDING.get(value, value) for name, value in fields.items()}
            text = sentence.format_map(worded)
            break
    return f"{text[:1].upper()}{text[1:].removesuffix('.')}."
