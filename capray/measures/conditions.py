"""Find a result that contradicts the zero with which a condition or an expectation would pass.

A reading (see capray.measures.readings) is about one metric, but `stale_reads=0` must not hold if
another metric reports stale reads. `--require` and the expectations of stories share this rule.
"""

from __future__ import annotations

import re

from capray.common.vocabulary import metric_name
from capray.measures.readings import Doubt, Metrics, read

PROVABLY_STALE = re.compile(r"^(?:stale_reads|stale_share|staleness_max)(?!_ordered)")
_DISCARDED = ("discarded_writes", "never_visible_writes")  # Real trials have only the second.


def is_lower_bound(metrics: Metrics, column: str) -> bool:
    """Return whether `column` may miss some losses, so that it cannot confirm an upper limit."""
    return bool(
        read(metrics, column).doubts.keys() & {Doubt.UNAVAILABLE_WRITES, Doubt.UNCHECKED_WRITES}
    )


def contradicting_column(metrics: Metrics, column: str, is_story: bool = False) -> str:
    """Return a column that reports the anomalies of which `column` counts none, or "".

    The history alone proves only some of the stale reads that summaries report. A story also
    reports a write that last-write-wins discarded as lost. Under a random workload, such a database
    discards concurrent writes by design, so there only `discarded_writes` counts them.

    >>> contradicting_column({"stale_reads": 0, "stale_reads_ordered": 3}, "stale_reads")
    'stale_reads_ordered'
    """
    if read(metrics, column, needs_evidence=False).value != 0:
        return ""
    if is_story and column == "lost_writes":
        return next((it for it in _DISCARDED if metrics.get(it)), "")
    ordered = by_write_order(column)
    return ordered if metrics.get(ordered) else ""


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
