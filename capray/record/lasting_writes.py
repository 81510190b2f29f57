"""Turn each write whose TTL outlasts a history into a plain write, which every check understands."""

from collections.abc import Sequence

from msgspec.structs import replace

from capray.record.operation_kinds import EXPIRING
from capray.record.record import Operation, Record

# A database that counts in seconds may round down both a TTL and the time of its write.
ROUNDING_US = 2_000_000


def without_lasting_ttls(
    history: Sequence[Operation], record: Record | None = None
) -> Sequence[Operation]:
    """Return the history with a plain write for each write that cannot expire before its end.

    A write that failed has nothing to expire. All operations keep their positions. An expiry after
    the last operation matters only if the trial's `record` has a purge, which can uncover an old
    value. The TTL must then outlast the record.
    """
    if not any(op.f in EXPIRING for op in history):
        return history
    end_us = max(op.complete or op.invoke for op in history)
    if record is not None and any(version.kind == "purge" for version in record.versions or ()):
        end_us = record.end
    return [
        replace(op, f="write", value=op.kind.value_in(op.value)) if _lasts(op, end_us) else op
        for op in history
    ]


def record_without_lasting_ttls(record: Record) -> Record:
    """Return the record with a plain write for each write whose TTL outlasts the trial."""
    history = without_lasting_ttls(record.history, record)
    return record if history is record.history else replace(record, history=list(history))


def _lasts(op: Operation, end_us: int) -> bool:
    if op.f not in EXPIRING:
        return False
    try:
        ttl_us = op.kind.ttl_us_in(op.value)
    except TypeError, ValueError, LookupError:  # An imported history can have any argument.
        return False
    return op.type == "fail" or op.invoke + ttl_us > end_us + ROUNDING_US
