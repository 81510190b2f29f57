"""The invariants of Patroni: those of its PostgreSQL servers, and those of synchronous.py.

The etcd members run the code of the policy `etcd`, whose searches check Raft's invariants.
"""

from collections import defaultdict
from typing import Any

from capray.addons.databases.postgres import invariants as postgres
from capray.policies.common.storage_invariants import QuerySentOnce
from capray.policies.patroni.replica import Patroni
from capray.policies.patroni.synchronous import SYNC
from capray.policies.postgres.server import Server
from capray.replica.invariant import Invariant


class ManagedWal(postgres.WalInvariant):
    """The WAL of the server that Patroni manages."""

    @staticmethod
    def server_of(replica: Patroni) -> Server:
        return replica.instance


class WalMatching(ManagedWal, postgres.WalMatching):
    """A server follows a primary only after pg_rewind has removed its own branch."""


class SyncKeyInvariant(Invariant):
    """The base class of invariants about the etcd key `sync`, which names a primary and a standby."""

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.revision = 0
        self.pair: list[int] = []  # The newest value of the key that any member has applied.

    def applies(self) -> bool:
        return bool(self.settings.synchronous_mode)

    @staticmethod
    def watch(replica: Patroni) -> Any:
        return replica.store and replica.store.keys.cells.get(SYNC)

    def check_state(self, replica: Patroni, before: Any, now: Any) -> str:
        if now is None or now.revision <= self.revision:
            return ""
        old, self.pair, self.revision = self.pair, now.value, now.revision
        return self.check_change(old)

    def check_change(self, old: list[int]) -> str:
        """Check the key's new value, which has replaced `old`."""
        raise NotImplementedError


class PromotesOnlySynchronous(SyncKeyInvariant):
    """Only the last primary and its synchronous standby may become the next primary."""

    name = "promotes-only-synchronous"

    def check_change(self, old: list[int]) -> str:
        if old and self.pair[0] not in old:
            standby = f"node {old[1]} was" if old[1] >= 0 else "no node was"
            return (
                f"node {self.pair[0]} takes over from node {old[0]}, although {standby} the "
                "synchronous standby"
            )
        return ""


class SynchronousStandbyHasCommits(SyncKeyInvariant):
    """The key never names a standby that may lack a commit that the primary has acknowledged."""

    name = "synchronous-standby-has-commits"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.flushed: dict[int, set[tuple[str, Any]]] = defaultdict(set)  # The writes on each disk.
        self.acknowledged: list[tuple[str, Any]] = []

    def applies(self) -> bool:
        return super().applies() and self.settings.synchronous_commit in ("on", "remote_apply")

    def check_synced(self, node: int, record: Any) -> str:
        for _, key, value in postgres.records_in(record):
            if isinstance(value, (int, str)):
                self.flushed[node].add((key, value))
        return ""

    def check_response(self, node: int, operation: Any) -> str:
        if operation.f != "write" or not isinstance(operation.value, (int, str)):
            return ""
        self.acknowledged.append((operation.key, operation.value))
        return self._find_missing(self.acknowledged[-1:])

    def check_change(self, old: list[int]) -> str:
        return self._find_missing(self.acknowledged)

    def _find_missing(self, writes: list[tuple[str, Any]]) -> str:
        primary, standby = self.pair or (-1, -1)
        replica = self.replicas[primary] if standby >= 0 else None
        if replica is None:
            return ""
        for write in writes:
            # A write that the primary's WAL lacks was lost earlier, or belongs to another primary.
            if write not in self.flushed[standby] and any(
                entry[1:] == write for entry in replica.instance.log.entries
            ):
                return (
                    f"etcd names node {standby} as the synchronous standby of node {primary}, but "
                    f"its disk lacks the acknowledged write {write[0]} = {write[1]}"
                )
        return ""


INVARIANTS = (
    WalMatching,
    postgres.StreamsOnlyFlushed,
    postgres.DurableWhenAcknowledged,
    PromotesOnlySynchronous,
    SynchronousStandbyHasCommits,
    QuerySentOnce,
)
