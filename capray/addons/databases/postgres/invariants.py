"""The invariants of PostgreSQL: manual 15, sections 26.3.5 (timelines), 27.2 and 30.3 (WAL)."""

from collections import defaultdict
from collections.abc import Iterable
from typing import Any

from capray.policies.common import storage_invariants as storage
from capray.policies.common.log_invariants import describe_write
from capray.policies.postgres.server import PRIMARY, Server
from capray.policies.postgres.wal import Entry, Wal
from capray.replica.invariant import Invariant


def records_in(record: Any) -> Iterable[Entry]:
    """Return the WAL records in a journal record."""
    what, _, body = record
    if what == "wal":
        return [body]
    return body[1] if what == "copy" else ()


def _describe(entry: Entry) -> str:
    return f"{describe_write(*entry[1:])} of timeline {entry[0]}"


class WalInvariant(Invariant):
    """The base class of invariants that watch a server's WAL."""

    @staticmethod
    def server_of(replica: Any) -> Server:
        server: Server = replica.server
        return server

    @classmethod
    def watch(cls, replica: Any) -> Any:
        server = cls.server_of(replica)
        entries = server.log.entries
        return len(entries), entries[-1:], server.flushed, server.replay.applied, server.state


class WalMatching(WalInvariant):
    """A write has the same predecessor in every WAL, as its back pointer (xl_prev) demands.

    A server that continued its own branch with another timeline's records would violate this.
    """

    name = "log-matching"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.previous: dict[tuple[int, Entry], tuple[int, Entry]] = {}  # by LSN and write

    def check_state(self, replica: Any, before: Any, now: Any) -> str:
        entries = self.server_of(replica).log.entries
        has_grown = before and entries[before[0] - 1 : before[0]] == before[1]
        for index in range(max(1, before[0] if has_grown else 0), len(entries)):
            entry, own = entries[index], entries[index - 1]
            # Other records, such as deletions and checkpoints, can be equal on two branches.
            if entry[1] and isinstance(entry[2], (int, str)):
                first, theirs = self.previous.setdefault((index, entry), (replica.node, own))
                if own != theirs:
                    return (
                        f"at LSN {index + 1}, {_describe(entry)} follows {_describe(theirs)} on "
                        f"node {first}, and {_describe(own)} on node {replica.node}"
                    )
        return ""


class ReplaysOnlyFlushed(WalInvariant):
    """A standby replays only the WAL that it has flushed, and flushes only the WAL that it has."""

    name = "replays-only-flushed"

    def check_state(self, replica: Any, before: Any, now: Any) -> str:
        lsn, _, flushed, applied, state = now
        if state and state != PRIMARY and not applied <= flushed <= lsn:
            return (
                f"node {replica.node} has replayed its WAL up to LSN {applied}, has flushed it up "
                f"to LSN {flushed}, and has received it up to LSN {lsn}"
            )
        return ""


class StreamsOnlyFlushed(Invariant):
    """A primary sends only flushed WAL, so that a crash never leaves it behind its standby."""

    name = "streams-only-flushed"
    messages = (Wal,)

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        # The records on each node's disk, by identity, because a transaction's record is no key.
        self.flushed: dict[int, dict[int, Entry]] = defaultdict(dict)

    def check_synced(self, node: int, record: Any) -> str:
        self.flushed[node].update((id(entry), entry) for entry in records_in(record))
        return ""

    def check_message(self, src: int, dst: int, message: Wal) -> str:
        flushed = self.flushed[src]
        for entry in message.records:
            if id(entry) not in flushed and entry not in flushed.values():
                return f"node {src} streams {_describe(entry)} to node {dst} before it is on disk"
        return ""


class DurableWhenAcknowledged(storage.DurableWhenAcknowledged):
    """A commit is on the primary's disk, and a synchronous commit also on a standby's (27.2.8)."""

    def applies(self) -> bool:
        return bool(self.settings.synchronous_commit != "off")

    def copies(self) -> int:
        settings = self.settings
        always_waits = settings.names is not None and settings.keeps_names
        return 2 if always_waits and settings.synchronous_commit in ("on", "remote_apply") else 1

    def writes_in(self, record: Any) -> Iterable[tuple[str, Any]]:
        return [(key, value) for _, key, value in records_in(record)]


class PriorityZeroNeverLeads(WalInvariant):
    """repmgr's election never promotes a node with priority 0 (settings.py)."""

    name = "priority-zero-never-leads"

    def applies(self) -> bool:
        settings = self.settings
        is_ordered = any(fault.kind == "promote" for fault in self.scenario.faults)
        is_elected = settings.promotion == "automatic" and not (
            settings.promote_at_us or is_ordered
        )
        return is_elected and 0 in settings.priorities

    def check_state(self, replica: Any, before: Any, now: Any) -> str:
        is_promoted = before and before[-1] != now[-1] == PRIMARY
        if is_promoted and not self.settings.priority(replica.node):
            return f"node {replica.node} has priority 0, but is promoted"
        return ""


INVARIANTS = (
    WalMatching,
    ReplaysOnlyFlushed,
    StreamsOnlyFlushed,
    DurableWhenAcknowledged,
    PriorityZeroNeverLeads,
    storage.QuerySentOnce,
)
