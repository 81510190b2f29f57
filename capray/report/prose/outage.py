"""Describe the longest outage of a trial: its length, its side, and whether a failover ended it.

The length is the metric `gap`, which looks only at the largest side. The outage is attributed to
the whole cluster only if no other node served such a request in the meantime.
"""

from __future__ import annotations

import numpy as np

from capray.measures.inputs.history_columns import with_columns
from capray.measures.inputs.leadership_spans import leadership_spans
from capray.measures.inputs.phases import FaultTimeline
from capray.record.record import Record
from capray.theme import format_duration


def describe_outage(record: Record, kind: str, gap_us: int) -> str:
    """Return a phrase such as `32 s on the majority side, ended by a failover`. `gap_us` is the
    trial's `gap` for this kind of request."""
    calendar, ops = FaultTimeline(record.faults, record.nodes), with_columns(record.history)
    side, begins = calendar.serving_side(), calendar.begins or 0
    there, answered = np.isin(ops.node, list(side)), ops.of[kind] & ops.ok
    ends = np.sort(ops.complete[answered & there & (ops.complete >= begins)])
    times = np.concatenate(([begins], ends, [ops.due[ops.of[kind] & there].max()]))
    since = int(times[np.diff(times).argmax()])
    until = since + gap_us
    meanwhile = answered & ~there & (ops.invoke >= since) & (ops.complete < until)
    where = _named(record, side) if meanwhile.any() else "every node"
    failover = until in ends and _led_anew(record, (since + until) // 2, until)
    return f"{format_duration(gap_us)} on {where}" + (", ended by a failover" if failover else "")


def _named(record: Record, side: frozenset[int]) -> str:
    """Describe the nodes on which an outage is measured, for example as `the majority side`."""
    sizes = [len(group) for group in min(record.faults, key=lambda fault: fault.at).groups]
    if sizes.count(len(side)) == 1:
        return "the majority side" if 2 * len(side) > record.nodes else "the largest side"
    if sizes:
        return f"{'nodes' if len(side) > 1 else 'node'} {','.join(map(str, sorted(side)))}"
    return "the unaffected nodes" if len(side) > 1 else "the unaffected node"


def _led_anew(record: Record, since: int, until: int) -> bool:
    """Return whether a node other than the first leader became leader between `since` and
    `until`.
    """
    first, *others = sorted(leadership_spans(record)) or [(0, 0, 0)]
    return any(node != first[2] and since <= begins <= until for begins, _, node in others)
