"""The rules that `--require` and the expectations of stories share, beyond a metric's reading.

A reading (see capray.measures.readings) is about one metric, but `stale_reads=0` must not hold if
another metric reports stale reads. A reading also knows no limit, on which advice can depend.
"""

from __future__ import annotations

import math
import re

from capray.common.vocabulary import metric_name
from capray.measures.readings import Doubt, Metrics, read

PROVABLY_STALE = re.compile(r"^(?:stale_reads|stale_share|staleness_max)(?!_ordered)")
LEAST_MARGIN_US = 500_000
_DISCARDED = ("discarded_writes", "never_visible_writes")  # Real trials have only the second.


def contradicting_column(metrics: Metrics, column: str, is_story: bool = False) -> str:
    """Return a column that reports the anomalies of which `column` counts none, or "".

    The history alone proves only some of the stale reads that summaries report. A story also
    reports a write that last-write-wins discarded as lost. Under a random workload, such a database
    discards concurrent writes by design, so there only `discarded_writes` counts them.

    >>> contradicting_column({"stale_reads": 0, "stale_reads_ordered": 3}, "stale_reads")
    'stale_reads_ordered'
    """
    if read(metrics, column, needs_evidence=False).position != 0:
        return ""
    if is_story and column == "lost_writes":
        return next((it for it in _DISCARDED if metrics.get(it)), "")
    ordered = by_write_order(column)
    return ordered if ordered != column and metrics.get(ordered) else ""


def by_write_order(column: str) -> str:
    """Return the column that also uses the database's write order, if `column` counts stale reads."""
    return PROVABLY_STALE.sub(r"\g<0>_ordered", column)


def describe_contradiction(metrics: Metrics, column: str) -> str:
    """Say what a result of `contradicting_column` reports."""
    count = metrics[column]
    if column not in _DISCARDED:
        return f"the database's write order shows stale reads ({metric_name(column)})"
    noun = "write" if count == 1 else "writes"
    return f"last-write-wins discarded {count:,} acknowledged {noun} ({column})"


def explain_open_limit(row: Metrics, column: str, limit: float) -> str:
    """Return why a trial neither meets nor violates an upper limit, or "" if it gives no reason."""
    doubts = dict(read(row, column).doubts)
    if len(doubts) > 1 and limit >= (row.get(column) or 0):
        doubts.pop(Doubt.SPARSE_REQUESTS, None)  # Even the whole gap between successes is shorter.
    reason = next(iter(doubts.values()), "")
    advice = suggest_rate(row, column, limit) if list(doubts) == [Doubt.SPARSE_REQUESTS] else ""
    return f"{reason} ({advice})" if advice else reason


def suggest_rate(row: Metrics, column: str, limit_us: float) -> str:
    """Return a clause on the rate that should settle a limit between an outage's bounds, or "".

    At that rate, the bounds differ by half the distance from the present lower bound to the limit.

    >>> row = {"gap_write_us": 40_000_000, "outage_lower_bound_write_us": 10_000_000}
    >>> row["requests_to_resolve_write"] = 62
    >>> suggest_rate(row, "gap_write_us", 30_000_000)
    'a rate of about 7 requests/s for each client should settle it'
    """
    kind = column.removeprefix("gap_").removesuffix("_us")
    if not (requests := row.get(f"requests_to_resolve_{kind}")):
        return ""
    margin_us = max((limit_us - read(row, column).low) / 2, LEAST_MARGIN_US)
    rate = math.ceil(requests * 1_000_000 / margin_us)
    step = 10 ** (len(str(rate)) - 1)
    rate = -(-rate // step) * step
    unit = "request/s" if rate == 1 else "requests/s"
    return f"a rate of about {rate} {unit} for each client should settle it"
