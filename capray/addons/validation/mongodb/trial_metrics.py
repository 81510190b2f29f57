"""Compute the row of a trial of experiments/validation/real_mongodb.py."""

from itertools import pairwise

from capray.addons.validation.measured_outages import read_losses, read_outage, unended_column
from capray.addons.validation.mongodb.real_data import AT_S
from capray.common.plain_data import Row
from capray.measures.consistency.list_anomalous_operations import wrong_answers
from capray.measures.reading_types import Reading
from capray.record.record import Record
from capray.replica import SECOND
from capray.scenario.scenario import Scenario
from capray.sweep.study_framework.trial_readings import as_reading


def read_metric(row: Row, metric: str) -> Reading:
    """Return what the row of a repeated real run shows about one of the metrics in `MEASURES`."""
    if metric == "longest":
        return read_outage(row, metric)
    return read_losses(row) if metric == "lost" else as_reading(row[metric])


def row_of(scenario: Scenario, record: Record) -> Row:
    """Compute a trial's metrics. Times are in seconds, and None means that an event never happened."""
    began = AT_S * SECOND
    ended = max((fault.until or 0 for fault in record.faults), default=began)

    def first(role: str, old: bool, since: int = began) -> float | None:
        roles = record.roles or []
        times = [
            at
            for at, node, new_role in roles
            if (new_role, node == 0) == (role, old) and at >= since
        ]
        return (times[0] - since) / SECOND if times else None

    writes = [op for op in record.history if op.f == "write"]
    # A failed write may have no completion time in the history, but the client's next write begins
    # when it ends.
    ends = [op.complete or after.invoke for op, after in pairwise(writes)]
    return {
        "record": record.digest(),
        "messages": record.counters["messages"],
        "elected": first("elected", old=False),
        "writable": first("leader", old=False),
        "steps_down": first("follower", old=True),
        "leads_again": first("leader", old=True, since=ended),
        "election": int(first("elected", old=False) is not None),
        "longest": max(end - op.invoke for op, end in zip(writes, ends)) / SECOND,
        # The latency of a last write without a response is not known.
        **unended_column({"longest": writes[-1].complete is None}),
        "lost": sum(record.history[at].f == "write" for at in wrong_answers(record)),
    }
