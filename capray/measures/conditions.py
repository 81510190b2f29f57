"""The value with which a metric enters a condition, such as `--require 'write_outage<=30s'`.

A result row cannot be compared with a limit as it is, because null has three meanings:

- The trial ended before the event that a duration waits for. The duration is then longer than any
  limit.
- A maximum was taken over no anomalies, as with the age of stale reads if no read was stale. The
  maximum is then 0.
- The metric could not be measured. No condition on it can be confirmed.

A number can also be only a bound. It is a lower bound if the trial ended too soon
(`why_unsettled`), and an upper bound if requests are too sparse to time an outage (`why_unresolved`).

`capray run --require`, `capray choose --require` and the expectations of stories share these rules.
"""

from __future__ import annotations

import math
import re
from collections.abc import Mapping
from typing import Any

from capray.common.vocabulary import metric_name

Metrics = Mapping[str, Any]
NEVER = math.inf
# The reason why the metrics that need the replicas' versions can be null.
NO_VERSIONS = "the trial does not record which writes the replicas hold"
# A real trial has this column if it may have lost more writes than it counts.
LOWER_BOUND = "lost_writes_is_lower_bound"
HIDDEN_LOSSES = "on these servers, a lost write goes unnoticed if its key is written again"
UNAVAILABLE = "unavailable_writes"  # These writes may be lost too.
UNCHECKED = "unchecked_writes"  # This text says why the loss of some writes cannot be decided.
_COUNTS_LOSSES = re.compile(r"lost_write(?!s_provable|s_is_lower)|never_visible")
# The columns that can still grow after a trial that ends with one of these flags.
_CAN_GROW = {
    "unsettled_loss": re.compile(r"lost_write|never_visible|transfers_lost"),
    "unsettled_outage": re.compile(r"(lasting_|client_)?gap|failed_requests"),
}
# The counts that rise when replicas without a leader reconcile their different values. With a
# leader, the values that it does not have count as lost already.
_RAISED_BY_CONVERGENCE = re.compile(r"discarded_writes|conflicts")
_OUTAGE = re.compile(r"gap_(read|write)_us")
# An outage that lasts until the trial ends is recorded with its length so far. These flags show
# that it did not end, if the row has no flag for the column itself, as in older results.
_UNFINISHED = {
    "gap_read_us": ("failover_read_censored",),
    "gap_write_us": ("failover_write_censored",),
    "recovery_last_us": ("recovery_first_read_censored", "recovery_first_write_censored"),
}
_OF_STALE_READS = re.compile(r"(?:staleness|versions_behind)_max(\w*?)(?:_us)?")
PROVABLY_STALE = re.compile(r"^(?:stale_reads|stale_share|staleness_max)(?!_ordered)")
_DISCARDED = ("discarded_writes", "never_visible_writes")  # Real trials have only the second.
_BOOT = re.compile(r"boot_(read|write)_us")  # These are absent if the first request succeeded.
# A trial has these columns only if it could measure them, so null always means 0.
_NULL_IS_ZERO = ("gone_early_us", "there_late_us")
# The metrics that count anomalies, by the kind of request that must succeed before one can occur.
_NEEDS_SUCCESS = {
    "write": re.compile(r"lost_write|never_visible|discarded_writes|conflicts|written_twice"),
    "read": re.compile(r"(?!\w*_final)(stale|versions_behind|read_your_writes|monotonic|writes_f)"),
    "request": re.compile(
        r"linearizable|gamma|lost_updates|money_|transfers_lost|overdrawn|paid_twice|anomalies"
        r"|harmful|nobody_on_call"
    ),
}


def never_ended(metrics: Metrics, column: str) -> bool:
    """Return whether the trial ended before the event that a duration waits for."""
    own = column.removesuffix("_us") + "_censored"
    if own in metrics or column not in _UNFINISHED:
        return bool(metrics.get(own))
    return any(metrics.get(flag) for flag in _UNFINISHED[column])


def value_in_condition(metrics: Metrics, column: str) -> Any:
    """Return the value that a condition on `column` compares, or None if the value is unknown.

    >>> value_in_condition({"convergence_us": None, "convergence_censored": True}, "convergence_us")
    inf
    >>> value_in_condition({"staleness_max_us": None, "stale_share": 0.0}, "staleness_max_us")
    0
    """
    if never_ended(metrics, column):
        return NEVER
    value = metrics.get(column)
    if value is not None:
        return value
    if stale := _OF_STALE_READS.fullmatch(column):
        return 0 if metrics.get(f"stale_share{stale[1]}") == 0 else None
    if boot := _BOOT.fullmatch(column):
        return 0 if metrics.get(f"availability_{boot[1]}") else None
    return 0 if column in _NULL_IS_ZERO and column in metrics else None


def is_lower_bound(metrics: Metrics, column: str) -> bool:
    """Return whether `column` may miss some losses, so that it cannot confirm an upper limit."""
    may_miss_losses = metrics.get(LOWER_BOUND) or metrics.get(UNAVAILABLE) or metrics.get(UNCHECKED)
    return bool(may_miss_losses and _COUNTS_LOSSES.match(column))


def why_unsettled(metrics: Metrics, column: str) -> str:
    """Return why `column` may have grown if the trial had run longer, or "" if it is final.

    >>> why_unsettled({"unsettled": "node 0 was starting", "unsettled_loss": True}, "lost_writes")
    'the cluster had not settled when the trial ended (node 0 was starting)'
    """
    if any(metrics.get(flag) and columns.match(column) for flag, columns in _CAN_GROW.items()):
        return f"the cluster had not settled when the trial ended ({metrics['unsettled']})"
    if _RAISED_BY_CONVERGENCE.match(column) and metrics.get("leader_changes") is None:
        if metrics.get("divergence_final"):
            return "the replicas still differed when the trial ended"
        if metrics.get(UNAVAILABLE):
            return why_loss_is_unknown(metrics)
    return ""


def proven_outage_us(metrics: Metrics, column: str) -> int | None:
    """Return the lower bound of the outage in `column`, or None if the value needs no such bound.

    An upper limit from this bound up to `value_in_condition` is neither met nor violated.
    """
    outage = _OUTAGE.fullmatch(column)
    if not outage:
        return None
    is_unresolved = metrics.get(f"outage_unresolved_{outage[1]}")
    proven_us: int | None = metrics.get(f"outage_lower_bound_{outage[1]}_us")
    if never_ended(metrics, column):
        return proven_us if is_unresolved else None
    return 0 if proven_us is None and is_unresolved else proven_us


def why_unresolved(metrics: Metrics, column: str) -> str:
    """Return why the outage in `column` may be as short as `proven_outage_us`, or "" if it is exact.

    >>> why_unresolved({"gap_write_us": 28_000_000, "outage_unresolved_write": True}, "gap_write_us")
    'no write failed or waited in the longest gap, so the request rate is too low to resolve it'
    """
    outage = _OUTAGE.fullmatch(column)
    if not outage or proven_outage_us(metrics, column) is None:
        return ""
    proven_us = metrics.get(f"outage_lower_bound_{outage[1]}_us")
    if proven_us is None:
        return describe_idle_gap(outage[1])
    return describe_sparse_requests(outage[1], proven_us, not never_ended(metrics, column))


def describe_sparse_requests(kind: str, proven_us: int, has_ended: bool) -> str:
    """Return a clause on an outage of named clients, of which only `proven_us` is certain."""
    proof = f"the {kind}s prove an outage of only {proven_us // 100_000 / 10:g} s"
    if proven_us < 100_000:
        proof = f"the {kind}s prove no lasting outage"
    if has_ended:
        return f"{proof}, and too few have a known outcome to resolve the rest of the gap"
    return f"{proof}, and no later {kind} of the same clients and shard shows whether it ended"


def describe_idle_gap(kind: str) -> str:
    """Return a clause on an outage of reads or writes that is only a gap between requests."""
    return f"no {kind} failed or waited in the longest gap, so the request rate is too low to resolve it"


def why_loss_is_unknown(metrics: Metrics) -> str:
    """Return the reason why `lost_writes` is null or only a lower bound."""
    if count := metrics.get(UNAVAILABLE):
        writes = "write was" if count == 1 else "writes were"
        return f"{count:,} acknowledged {writes} only on servers that were down at the end"
    if reason := metrics.get(UNCHECKED):
        return str(reason)
    return HIDDEN_LOSSES if metrics.get(LOWER_BOUND) else NO_VERSIONS


def contradicting_column(metrics: Metrics, column: str, is_story: bool = False) -> str:
    """Return a column that reports the anomalies of which `column` counts none, or "".

    The history alone proves only some of the stale reads that summaries report. A story also
    reports a write that last-write-wins discarded as lost. Under a random workload, such a database
    discards concurrent writes by design, so there only `discarded_writes` counts them.

    >>> contradicting_column({"stale_reads": 0, "stale_reads_ordered": 3}, "stale_reads")
    'stale_reads_ordered'
    """
    if value_in_condition(metrics, column) != 0:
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


def missing_success(metrics: Metrics, column: str) -> str:
    """Return `write`, `read` or `request` if `column` counts anomalies of such operations and none
    of them succeeded in the whole trial. Otherwise return "".

    For example, a cluster that acknowledges no write loses none, but that shows nothing.
    """
    for kind, pattern in _NEEDS_SUCCESS.items():
        availability = "availability" if kind == "request" else f"availability_{kind}"
        if pattern.match(column) and not metrics.get(availability, 1):
            return kind
    return ""
