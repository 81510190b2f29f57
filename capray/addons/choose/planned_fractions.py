"""Measure the fractions of an extended trial over its planned length, for `--require`.

A trial runs longer than planned if its cluster is slow to settle. The further requests mostly
succeed, so the trial's availability rises and its fraction of stale reads falls. A slow recovery
could thus meet a limit that a fast one violates. No results directory stores these values.
"""

from msgspec.structs import replace

from capray.common.plain_data import Row
from capray.measures.inputs.phases import intended_start_us, kind_of
from capray.measures.measure import measure
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.sweep.comparison.trial_lengths import is_request_fraction

PLANNED_FRACTIONS = "planned_fractions"


def measure_planned_fractions(scenario: Scenario, record: Record) -> Row:
    """Return the column `PLANNED_FRACTIONS` of an extended trial, and no column for any other.

    Its value maps each fraction of requests to its value without the requests of the extension.
    """
    if not record.extension_us:
        return {}
    history = []
    for op in record.history:
        if op.final or intended_start_us(op) < scenario.load_us:
            history.append(op)
        elif kind_of(op) == "write" and op.f != "txn":
            # An earlier read that was still waiting may return this write, so the write stays in
            # the history. It is marked as final, because no fraction counts final requests.
            history.append(replace(op, final=True))
    row = measure(replace(record, history=history))
    return {PLANNED_FRACTIONS: {name: row[name] for name in filter(is_request_fraction, row)}}
