"""Who could not write, or read, and for how long: a trial's longest outage in a sentence.

Decides: whether that is said of everybody, or of some machines; whether a new leader ended it.
May not know: where the sentence stands.

The time is the measure `gap`, which looks at the largest side alone. So it is said of everybody
only where no other machine answered such a request meanwhile.
"""

from __future__ import annotations

import numpy as np

from capray.measures.inputs.history_columns import with_columns
from capray.measures.inputs.leadership_spans import leadership_spans
from capray.measures.inputs.phases import FaultTimeline
from capray.record.record import Record
from capray.theme import format_duration


def describe_outage(record: Record, kind: str, gap_us: int) -> str:
    """`For 32 s the side with 3 machines could not write, until another machine led.` `gap_us`: the
    trial's `gap` of that kind of request."""
    calendar, ops = FaultTimeline(record.faults, record.nodes), with_columns(record.history)
    side, begins = calendar.serving_side(), calendar.begins or 0
    there, answered = np.isin(ops.node, list(side)), ops.of[kind] & ops.ok
    ends = np.sort(ops.complete[answered & there & (ops.complete >= begins)])
    times = np.concatenate(([begins], ends, [ops.due[ops.of[kind] & there].max()]))
    since = int(times[np.diff(times).argmax()])
    until = since + gap_us
    meanwhile = answered & ~there & (ops.invoke >= since) & (ops.complete < until)
    who = f"{_named(record, side)} could not" if meanwhile.any() else "nobody could"
    ended = until in ends and _led_anew(record, (since + until) // 2, until)
    return f"For {format_duration(gap_us)} {who} {kind}{', until another machine led' * ended}."


def _named(record: Record, side: frozenset[int]) -> str:
    """The machines that `gap` looks at."""
    sizes = [len(group) for group in min(record.faults, key=lambda fault: fault.at).groups]
    many = "s" * (len(side) > 1)
    if sizes.count(len(side)) == 1:
        return f"the side with {len(side)} machine{many}"
    if sizes:
        return f"machine{many} {', '.join(map(str, sorted(side)))}"
    return f"the {len(side)} others" if many else "the other machine"


def _led_anew(record: Record, since: int, until: int) -> bool:
    """Whether somebody else than at first began to lead in that time."""
    first, *others = sorted(leadership_spans(record)) or [(0, 0, 0)]
    return any(node != first[2] and since <= begins <= until for begins, _, node in others)
