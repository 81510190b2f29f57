"""The invariants of etcd: figures 2 and 3 of the Raft paper (Ongaro and Ousterhout, ATC 2014)."""

from collections.abc import Iterable, Mapping
from typing import Any

from capray.policies.common import log_invariants as log
from capray.policies.common import storage_invariants as storage
from capray.policies.etcd.raft_election import LEADER
from capray.policies.etcd.raft_messages import Append, HardState
from capray.policies.etcd.replica import Etcd
from capray.replica.invariant import Invariant


class RaftLog(log.LogInvariant):
    """A member's Raft log.

    An entry counts as committed once it is applied. Before etcd 3.6, the commit index can include
    entries that only the leader's memory holds, but such an index has no effect yet (raft.py).
    """

    void_after = ("replace", "wipe", "force-new-cluster")  # Raft itself adds and removes members.

    @staticmethod
    def watch(replica: Etcd) -> Any:
        raft = replica.raft
        entries, leads = raft.log.entries, raft.state == LEADER
        state = entries, len(entries), entries[-1:], raft.applied_to, raft.term, leads
        return {"the Raft log": (*state, raft.log.offset)}


class ElectionSafety(RaftLog, log.ElectionSafety):
    """Figure 3, Election Safety."""


class LeaderAppendOnly(RaftLog, log.LeaderAppendOnly):
    """Figure 3, Leader Append-Only."""


class LogMatching(RaftLog, log.LogMatching):
    """Figure 3, Log Matching."""

    def applies(self) -> bool:
        # A single voter leads before its term is on disk, so it may use the term again after a crash.
        return len(self.scenario.first_members) > 1


class LeaderCompleteness(RaftLog, log.LeaderCompleteness):
    """Figure 3, Leader Completeness."""


class StateMachineSafety(RaftLog, log.StateMachineSafety):
    """Figure 3, State Machine Safety."""


class RaftVotes(storage.VoteInvariant):
    """A member's term and vote."""

    @staticmethod
    def watch(replica: Etcd) -> Any:
        raft = replica.raft
        return raft.term, raft.vote, raft.term if raft.state == LEADER else None

    def vote_in(self, record: Any) -> tuple[Any, int] | None:
        return (record.term, record.vote) if isinstance(record, HardState) else None


class KeepsPromises(RaftVotes, storage.KeepsPromises):
    """Figure 2: `currentTerm` and `votedFor` are persistent, and the term only increases."""


class ElectedByMajority(RaftVotes, storage.ElectedByNamedVotes):
    """Section 5.2 and figure 2: a majority votes, and each vote is stored before it is sent."""


class DurableWhenAcknowledged(storage.DurableWhenAcknowledged):
    """Section 5.3 and figure 2: a majority stores an entry before the client gets its result."""

    def writes_in(self, record: Any) -> Iterable[tuple[str, Any]]:
        entries = record.entries if isinstance(record, Append) else ()
        return [(entry.key, entry.value) for entry in entries]


class SameState(storage.SameState):
    """Sections 2 and 7: the store is the result of the applied entries, also after a snapshot."""

    void_after = RaftLog.void_after

    @staticmethod
    def watch(replica: Etcd) -> Any:
        return replica.raft.applied_to

    def values(self, replica: Etcd) -> Mapping[str, Any]:
        return {key: row[0] for key, row in replica.store.items()}


class ServesNoOlderStore(Invariant):
    """A restarted member never serves a store that is older than before the restart (replica.py)."""

    name = "serves-no-older-store"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.served = [0] * scenario.nodes  # The highest applied index that each member has served.

    @staticmethod
    def watch(replica: Etcd) -> Any:
        return replica.raft.applied_to if replica.published < 0 else None

    def check_state(self, replica: Etcd, before: Any, now: Any) -> str:
        node = replica.node
        if now is None:
            return ""
        if now < self.served[node]:
            return f"node {node} serves its store at index {now}, after index {self.served[node]}"
        self.served[node] = now
        return ""


INVARIANTS = (
    ElectionSafety,
    LeaderAppendOnly,
    LogMatching,
    LeaderCompleteness,
    StateMachineSafety,
    KeepsPromises,
    ElectedByMajority,
    DurableWhenAcknowledged,
    SameState,
    ServesNoOlderStore,
)
