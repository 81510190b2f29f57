"""Tell the time in which clients waited for the database from the time in which they were idle.

Outages and recovery times use this distinction, because a period without requests is no evidence
that the database was unavailable.
"""

import numpy as np

from capray.measures.checkers.verdict import NEVER_US
from capray.measures.inputs.history_columns import HistoryColumns, Times

JITTER_US = 200_000  # This is TCP's minimum retransmission timeout.
LONGEST_PROMPT_US = 1_000_000  # A slower request has waited, even if all the others were as slow.
_ALL = slice(None)


def prompt_latency_us(ops: HistoryColumns, kind: str, jitter_us: int = JITTER_US) -> int:
    """Return the latency above which a request of this `kind` counts as having been kept waiting.

    The limit is twice the median latency plus `jitter_us`, and at most `LONGEST_PROMPT_US`.
    """
    latencies = np.sort((ops.complete - ops.due)[ops.ok & ops.of[kind]])
    median_us = int(latencies[(len(latencies) - 1) // 2]) if len(latencies) else 0
    return min(2 * median_us + jitter_us, LONGEST_PROMPT_US)


def request_ends(ops: HistoryColumns, positions: Times | slice = _ALL) -> Times:
    """Return the time at which each request got its response or timed out.

    A request with neither a response nor a deadline gets its scheduled start.
    """
    over_us = np.minimum(ops.complete[positions], ops.deadline[positions])
    ends: Times = np.where(over_us < NEVER_US, over_us, ops.due[positions])
    return ends


def time_to_first_success_us(
    ops: HistoryColumns, selected: Times, since_us: int, prompt_us: int
) -> int | None:
    """Return the time from `since_us` until the first of the `selected` requests succeeded.

    The result is None if none succeeded. If the first success took at most `prompt_us`, the
    database may have been ready long before. The idle time between the end of the earlier requests
    and the start of that request is then subtracted.
    """
    successes = selected[ops.ok[selected]]
    if not len(successes):
        return None
    first = successes[(-ops.complete[successes]).argmax()]
    sent_us, done_us = int(ops.invoke[first]), int(ops.complete[first])
    if done_us - int(ops.due[first]) > prompt_us:
        return done_us - since_us
    earlier = selected[ops.invoke[selected] < sent_us]
    busy_until_us = int(request_ends(ops, earlier).max(initial=since_us))
    return done_us - since_us - max(0, sent_us - busy_until_us)
