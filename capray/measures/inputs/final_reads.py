"""Mark the final reads of a story. In other trials, the workload marks them itself."""

from msgspec.structs import replace

from capray.measures.inputs.phases import kind_of
from capray.record.record import Record

SETTLED_US = 30_000_000  # After this quiet period, eventual properties are expected to hold.


def mark_final_reads(record: Record) -> Record:
    """Return a record in which the reads after a long quiet period are marked as final reads.

    A read is final if it starts at least `SETTLED_US` after the last change. A change is the start
    of any request other than a read, or the end of a fault. For a fault that never ends, its start
    counts. A poll of a log is final only if it starts at offset 0. A record that already has final
    reads is returned unchanged.
    """
    history = record.history
    if any(op.final for op in history):
        return record
    changes = [op.invoke for op in history if kind_of(op) != "read"]
    since = SETTLED_US + max([*changes, *(it.until or it.at for it in record.faults)], default=0)
    marked = [
        replace(op, final=True) if op.invoke >= since and (op.f != "poll" or op.value == 0) else op
        for op in history
    ]
    return replace(record, history=marked)
