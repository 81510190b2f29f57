"""Templates for the texts with which checkers describe a violation (`Evidence.problem`).

Such a text is stored in result tables and printed by `--json`, so it must be a plain string. To
reword it for display, `capray.explaining` recovers its fields with `parse_problem`. The checkers
and that parser use the same templates, so they cannot drift apart.
"""

import re
from string import Formatter

# ---- linearizability of registers ----------------------------------------------------------------
NOTHING_WROTE = "nothing wrote that value"
NEVER_WRITTEN = "{read}: " + NOTHING_WROTE
WRITTEN_TO_OTHER_KEY = NEVER_WRITTEN + "; key {key} was given it"
WRITTEN_LATER = "{read}: process {process} wrote it later, from {time} on"
INITIAL_VALUE_BEFORE = "the initial value was there before {later}"
COMPLETED_BEFORE = "{earlier} was completed before {later} began"
CONTRADICTION = "{first}, yet {second}"  # Each field is one of the two templates above.

# ---- linearizability by search -------------------------------------------------------------------
NO_LEGAL_ORDER = (
    "{last}: from {start} to {end} no order of the {count} operations there is legal{any_state}; "
    "without it there is one"
)
FROM_ANY_STATE = " whatever the state was at its start"  # The optional field `any_state`.

# ---- queues and unique IDs -----------------------------------------------------------------------
NEVER_ENQUEUED = "{dequeue}, which nobody had enqueued"
DEQUEUED_TWICE = "{dequeue}, and so did process {process}"
QUEUE_NOT_EMPTY = "{dequeue}, and all the time something was in the queue: {values}"
DEQUEUED_OUT_OF_ORDER = "{dequeue}; {value}, enqueued before that was, came out after it"
NEVER_DEQUEUED = "{dequeue}; {value}, enqueued before that was, never came out"
INITIAL_QUEUE_VALUE = "what was there at first"  # This text can take the place of a value.
ID_ISSUED_TWICE = "{id} was given to process {process}, and to process {former}"
ID_ALREADY_IN_USE = "{id} was given to process {process}, and before the history began"

# ---- levels below linearizability ----------------------------------------------------------------
DEPENDENCY_CYCLE = "each must come before the next, and the last before the first: {steps}"
NO_SEQUENTIAL_ORDER = (
    "no order of all operations keeps every process's own order and explains every answer"
)
SESSION_VIOLATION = "{count} operations break {guarantee}, the first: {operation} at {time}"
BAD_PATTERN = "{pattern}: {steps}"
# The bad patterns of Bouajjani et al., "On Verifying Causal Consistency", 2017.
THIN_AIR_READ = f"ThinAirRead ({NOTHING_WROTE})"
CYCLIC_CO = "CyclicCO (each came before the next in causal order)"
WRITE_CO_INIT_READ = "WriteCOInitRead (the initial value read after a write in causal order)"
WRITE_CO_READ = "WriteCORead (an overwritten value read, in causal order)"
WRITE_HB_INIT_READ = "WriteHBInitRead (the initial value read after a write)"
CYCLIC_HB = "CyclicHB (what one process read cannot be put in one order)"
CYCLIC_CF = "CyclicCF (no one order of the writes explains every read)"

# ---- reasons why the version order of `--witness` fails ------------------------------------------
NO_VERSION = "{operation} has no place in it"
SAME_VERSION = "two operations have the same place in it"
ILLEGAL_AT_VERSION = "{operation} is not legal where it stands"
BEFORE_OWN_PAST = "{operation} stands before what its process had done or seen"
NO_MATCHING_STATE = "{operation} is legal nowhere after what its process had done or seen"

# The regular expressions of the fields that cannot hold arbitrary text.
_FIELD_PATTERNS = {
    "process": r"\d+",
    "count": r"\d+",
    "time": r"-?\d+",
    "start": r"\S+",
    "end": r"\S+",
    "guarantee": ".*?",
    "any_state": f"(?:{re.escape(FROM_ANY_STATE)})?",
}


def parse_problem(template: str, problem: str) -> dict[str, str] | None:
    """Extract the values of the placeholders in `template` from the message `problem`.

    Return None if the message does not match the template.

    >>> parse_problem(DEQUEUED_TWICE, "process 1 dequeued 7, and so did process 2")
    {'dequeue': 'process 1 dequeued 7', 'process': '2'}
    """
    pattern = ""
    for literal, field, _, _ in Formatter().parse(template):
        pattern += re.escape(literal)
        if field:
            pattern += f"(?P<{field}>{_FIELD_PATTERNS.get(field, '.*')})"
    match = re.fullmatch(pattern, problem, re.DOTALL)
    return None if match is None else match.groupdict()
