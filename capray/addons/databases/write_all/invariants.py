"""The invariants of two-phase commit, as replica.py describes it, checked on the nodes' logs."""

from collections import defaultdict
from collections.abc import Iterable
from typing import Any

from capray.policies.common import storage_invariants as storage
from capray.policies.write_all.two_phase_messages import (
    Abort,
    Commit,
    Decision,
    Prepare,
    Refusal,
    Tid,
)
from capray.replica.invariant import Invariant


class TransactionInvariant(Invariant):
    """The base class of invariants about the log records of each transaction."""

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.logged: dict[tuple[Tid, type], set[int]] = defaultdict(set)  # The nodes with a record.
        self.writes: dict[Tid, str] = {}

    def check_synced(self, node: int, record: Any) -> str:
        self.logged[record.tid, type(record)].add(node)
        if isinstance(record, (Prepare, Decision)):
            self.writes[record.tid] = f"{record.key} = {record.value}"
        return self.check_record(node, record)

    def check_record(self, node: int, record: Any) -> str:
        """Check a record that has just been synced."""
        raise NotImplementedError


class SameDecision(TransactionInvariant):
    """No node aborts a write that another node commits, and a version belongs to one write."""

    name = "same-decision"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.versions: dict[tuple[str, int], Tid] = {}

    def check_record(self, node: int, record: Any) -> str:
        tid = record.tid
        if isinstance(record, Decision):
            first = self.versions.setdefault((record.key, record.version), tid)
            if first != tid:
                return (
                    f"node {first[0]} commits {self.writes[first]} and node {node} commits "
                    f"{self.writes[tid]}, both as version {record.version}"
                )
        aborted = self.logged[tid, Abort]
        if aborted and (committed := self.logged[tid, Decision] | self.logged[tid, Commit]):
            return f"node {min(committed)} commits {self.writes[tid]}, and node {min(aborted)} aborts it"
        return ""


class CommitNeedsAllVotes(TransactionInvariant):
    """A coordinator commits only after every other node has synced its yes vote."""

    name = "commit-needs-all-votes"

    def check_record(self, node: int, record: Any) -> str:
        if isinstance(record, Decision):
            for other in range(self.scenario.nodes):
                if other != node and other not in self.logged[record.tid, Prepare]:
                    write = self.writes[record.tid]
                    return (
                        f"node {node} commits {write}, but node {other} has not logged a yes vote"
                    )
        return ""


class RefusalIsFinal(TransactionInvariant):
    """A node that has logged a refusal never votes yes on that write."""

    name = "refusal-is-final"

    def check_record(self, node: int, record: Any) -> str:
        if isinstance(record, Prepare) and node in self.logged[record.tid, Refusal]:
            return f"node {node} has refused {self.writes[record.tid]}, and then votes yes on it"
        return ""


class DurableWhenAcknowledged(storage.DurableWhenAcknowledged):
    """A write is acknowledged only after every node has logged its commit."""

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.values: dict[Tid, Any] = {}

    def copies(self) -> int:
        return int(self.scenario.nodes)

    def writes_in(self, record: Any) -> Iterable[tuple[str, Any]]:
        if isinstance(record, (Prepare, Decision)):
            self.values[record.tid] = record.value
        is_commit = isinstance(record, (Commit, Decision))
        return [(record.key, self.values.get(record.tid))] if is_commit else ()


INVARIANTS = (SameDecision, CommitNeedsAllVotes, RefusalIsFinal, DurableWhenAcknowledged)
