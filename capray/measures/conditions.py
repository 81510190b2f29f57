"""Rules for testing conditions on metrics, which `--require` and the expectations of stories share.

The reading of one metric (see capray.measures.readings) is not always enough. For example,
`stale_reads=0` must not hold if another metric reports stale reads. This module also explains why a
condition is unconfirmed, which can depend on the condition's limit.
"""

import math

from capray.measures.measure import definition_of
from capray.measures.promises import PROMISING_SETTINGS, Promise, lacks_promise
from capray.measures.reading_types import Doubt
from capray.measures.readings import Metrics, by_write_order, read

LEAST_MARGIN_US = 500_000
_DISCARDED = ("discarded_writes", "never_visible_writes")  # Real trials have only the second.
# The promise that covers a clean value of each metric, and its name in a sentence.
_PROMISE_OF = {
    "linearizable": (Promise.LINEARIZABILITY, "linearizability"),
    "stale_reads": (Promise.FRESH_READS, "the absence of stale reads"),
    "stale_reads_ordered": (Promise.FRESH_READS, "the absence of stale reads"),
}


def contradicting_column(metrics: Metrics, column: str, is_story: bool = False) -> str:
    """Return another column that reports anomalies although `column` is 0, or "" if none does.

    For example, `stale_reads` counts only what the history proves, and the database's write order
    may reveal more. In a story, writes that last-write-wins discarded also contradict
    `lost_writes = 0`. They do not under a random workload, because such a database discards
    concurrent writes by design.

    >>> contradicting_column({"stale_reads": 0, "stale_reads_ordered": 3}, "stale_reads")
    'stale_reads_ordered'
    """
    if asks_for_lower_bound(column) or read(metrics, column, needs_evidence=False).position != 0:
        return ""
    if is_story and column == "lost_writes":
        return next((it for it in _DISCARDED if metrics.get(it)), "")
    ordered = by_write_order(column)
    return ordered if ordered != column and metrics.get(ordered) else ""


def asks_for_lower_bound(column: str) -> bool:
    """Return whether the name of `column` tells the user that it covers only provable stale reads."""
    metric = definition_of(column)
    return metric is not None and metric.measure == "provably_stale_read_fraction"


def describe_contradiction(metrics: Metrics, column: str) -> str:
    """Return a clause that tells the user about the discarded writes or stale reads in `column`.

    The clause explains why a condition such as `lost_writes = 0` fails although its own metric is
    0. An example is "last-write-wins discarded 3 acknowledged writes (discarded_writes)".

    `column` must be a result of `contradicting_column`.
    """
    count = metrics[column]
    if column not in _DISCARDED:
        return f"the database's write order shows stale reads ({column})"
    noun = "write" if count == 1 else "writes"
    return f"last-write-wins discarded {count:,} acknowledged {noun} ({column})"


def explain_missing_promise(row: Metrics, column: str) -> str:
    """Return why a trial without anomalies does not confirm that `column` has none, or else "".

    That concerns linearizability and the counts of stale reads. A fraction states only what a trial
    has shown.
    """
    metric = definition_of(column)
    promise, claim = _PROMISE_OF.get(metric.measure if metric else "", (None, ""))
    if promise is None or not lacks_promise(row, promise):
        return ""
    changes = " ".join(f"--set {it}" for it in (row.get(PROMISING_SETTINGS) or "").split())
    return (
        f"this configuration does not promise {claim} under the trial's faults and clocks, although "
        f"no violation was seen. {changes and f'It does with {changes}. '}To check only what was "
        "seen, require 'stale_read_fraction<=0'"
    )


def explain_open_limit(row: Metrics, column: str, limit: float) -> str:
    """Return why a trial cannot show whether `column` stays within `limit`, or else "".

    If sparse requests are the only cause, the text also suggests a higher request rate.
    """
    doubts = dict(read(row, column).doubts)
    if len(doubts) > 1 and limit >= (row.get(column) or 0):
        doubts.pop(Doubt.SPARSE_REQUESTS, None)  # Even the whole gap between successes is shorter.
    reason = next(iter(doubts.values()), "")
    advice = suggest_rate(row, column, limit) if list(doubts) == [Doubt.SPARSE_REQUESTS] else ""
    return f"{reason} ({advice})" if advice else reason


def suggest_rate(row: Metrics, column: str, limit_us: float) -> str:
    """Return advice on the request rate that would show whether an outage is within `limit_us`.

    At that rate, the outage's bounds should differ by half the distance from its present lower
    bound to the limit. The result is "" if the row has no estimate of the requests needed.

    >>> row = {"write_outage_us": 40_000_000, "outage_lower_bound_write_us": 10_000_000}
    >>> row["requests_to_resolve_write"] = 62
    >>> suggest_rate(row, "write_outage_us", 30_000_000)
    'a rate of about 7 requests/s for each client should settle it'
    """
    metric = definition_of(column)
    if not (requests := metric and row.get(f"requests_to_resolve_{metric.outage_of}")):
        return ""
    margin_us = max((limit_us - read(row, column).low) / 2, LEAST_MARGIN_US)
    rate = math.ceil(requests * 1_000_000 / margin_us)
    step = 10 ** (len(str(rate)) - 1)
    rate = -(-rate // step) * step
    unit = "request/s" if rate == 1 else "requests/s"
    return f"a rate of about {rate} {unit} for each client should settle it"
