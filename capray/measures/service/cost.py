"""The cost of a trial in messages and bytes, and whether its faults met anything.

Decides: these measures, from the counters of a record.
May not know: what a message holds.

messages: how many nodes sent one another; messages_per_op: for each completed request;
    messages_cut: stopped or held up by a cut
bytes_per_op: bytes of those messages for each completed request
fault_touched_nothing: whether some fault met no message, timer or record: it tested nothing
"""

from __future__ import annotations

from capray.measures.definition import Definition, definitions_from_docstring
from capray.measures.inputs.trial_data import TrialData
from capray.measures.service.availability import Row, share
from capray.record.record import Record

DEFINITIONS = definitions_from_docstring(
    __doc__,
    Definition(
        "messages",
        "C",
        how="count",
        lines={
            "messages": "messages",
            "messages per operation": "messages_per_op",
        },
    ),
    Definition("bytes_per_op", "C", how="count", line="bytes per operation"),
    Definition("fault_touched_nothing", "C"),
)


def measure(seen: TrialData) -> Row:
    """`cost_columns`, of a trial."""
    return cost_columns(seen.record)


def cost_columns(record: Record) -> Row:
    """Messages and bytes a completed operation (an `ok`; final reads too, since their messages are
    counted), messages stopped or delayed by a cut, and whether some fault of the trial touched
    nothing. Null where the record has no counters (a real store's)."""
    counted = record.counters
    completed = sum(op.type == "ok" for op in record.history)
    return {
        "messages": counted.get("messages"),
        "messages_per_op": share(counted["messages"], completed) if "messages" in counted else None,
        "bytes_per_op": share(counted["bytes"], completed) if "bytes" in counted else None,
        "messages_cut": counted.get("messages_cut"),
        "fault_touched_nothing": any(fault.touched_nothing for fault in record.faults)
        if record.faults and counted
        else None,
    }
