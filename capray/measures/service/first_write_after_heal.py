"""The time until a database accepts writes again after its faults have ended.

first_write: The time from the end of the last fault until a write sent after that moment is
    acknowledged by any node, in microseconds. If that write succeeded without waiting, the idle
    time before the client sent it is subtracted. It is null if a fault never ends or no such write
    succeeds.
"""

import numpy as np

from capray.common.plain_data import Row
from capray.measures.checkers.verdict import NEVER_US
from capray.measures.definition import Definition, definitions_from_docstring
from capray.measures.inputs.request_waits import prompt_latency_us, time_to_first_success_us
from capray.measures.inputs.trial_data import TrialData

DEFINITIONS = definitions_from_docstring(
    __doc__,
    Definition(
        "first_write",
        "H",
        worse="higher",
        how="us",
        line="first write after healing",
        never="never accepted a write again",
        starts_at_heal=True,
        grows_while=("writes_stall",),
    ),
)


def measure(seen: TrialData) -> Row:
    """Return the time to the first successful write after the faults ended, as `first_write_us`.

    `first_write_censored` is true if all writes sent after the faults failed. Both columns are None
    if there was no fault, a fault never ended or no write was sent afterwards.
    """
    ops, heal = seen.history, seen.calendar.heals
    is_write_after_heal = ops.of["write"] & (ops.invoke >= (NEVER_US if heal is None else heal))
    if heal is None or not is_write_after_heal.any():
        return {"first_write_us": None, "first_write_censored": None}
    prompt_us = prompt_latency_us(ops, "write")
    time_us = time_to_first_success_us(ops, np.flatnonzero(is_write_after_heal), heal, prompt_us)
    return {"first_write_us": time_us, "first_write_censored": time_us is None}
