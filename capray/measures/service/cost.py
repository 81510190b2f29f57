"""Metrics of network cost, and a check that every fault affected the trial.

The message and byte counts come from the counters of a simulated trial, so they are null for real
databases. The check of the faults also applies to a trial of `--engine real`, but it is null for an
imported history.

messages: The number of messages that nodes sent to each other. `messages_per_op` divides this
    number by the successful requests, and `messages_cut` counts the messages that were dropped
    or delayed by a partition, or because their host had crashed. They are null for real databases.
bytes_per_op: The number of bytes that nodes sent to each other per successful request. It is null
    if no request succeeded, and for real databases.
fault_touched_nothing: True if some fault affected no message, timer or stored record, which means
    that the fault tested nothing. It is null if there are no faults.
"""

from capray.common.plain_data import Row
from capray.measures.definition import Definition, definitions_from_docstring
from capray.measures.inputs.trial_data import TrialData
from capray.measures.service.availability import share
from capray.record.record import Record

DEFINITIONS = definitions_from_docstring(
    __doc__,
    Definition(
        "messages",
        "C",
        worse="higher",
        how="count",
        lines={
            "messages": "messages",
            "messages per operation": "messages_per_op",
        },
        columns=("messages", "messages_per_op", "messages_cut"),
        varies_with_length=True,
    ),
    Definition(
        "bytes_per_op",
        "C",
        worse="higher",
        how="count",
        line="bytes per operation",
        varies_with_length=True,
    ),
    Definition("fault_touched_nothing", "C", worse="higher"),
)


def measure(seen: TrialData) -> Row:
    """Return the network cost columns of a trial."""
    return cost_columns(seen.record)


def cost_columns(record: Record) -> Row:
    """Return the message and byte counts of a trial, and whether some fault had no effect.

    The per-operation values include successful final reads, because their messages are counted too.
    All values are None if the record has no counters.
    """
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
