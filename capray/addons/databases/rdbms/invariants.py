"""The invariants of a single server: the rules of its write-ahead log, as replica.py states them."""

from collections.abc import Iterable
from typing import Any

from capray.policies.common import storage_invariants as storage
from capray.policies.common.log_invariants import describe_write
from capray.policies.rdbms.replica import Rdbms
from capray.replica.invariant import Invariant


class DurableWhenAcknowledged(storage.DurableWhenAcknowledged):
    """A write's log record is synced before the write is acknowledged."""

    def copies(self) -> int:
        return 1

    def writes_in(self, record: Any) -> Iterable[tuple[str, Any]]:
        return [record[1:]]


class RowsFollowTheLog(Invariant):
    """A row shows only a synced write, and never goes back to an older one, even after a crash."""

    name = "rows-follow-the-log"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.synced_lsn = 0
        self.shown: dict[str, tuple[int, Any]] = {}  # key -> the LSN and value last seen

    @staticmethod
    def watch(replica: Rdbms) -> Any:
        return replica.rows.copy()

    def check_synced(self, node: int, record: Any) -> str:
        self.synced_lsn = record[0]
        return ""

    def check_state(self, replica: Rdbms, before: Any, now: Any) -> str:
        if not replica.serves:
            return ""
        for key, (lsn, value) in now.items():
            if lsn > self.synced_lsn:
                return (
                    f"node {replica.node} shows {describe_write(key, value)} before it is on disk"
                )
        for key, (lsn, value) in self.shown.items():
            if key not in now or now[key][0] < lsn:
                return f"node {replica.node} showed {describe_write(key, value)}, and undoes it"
        self.shown = now
        return ""


INVARIANTS = (DurableWhenAcknowledged, RowsFollowTheLog, storage.QuerySentOnce)
