"""The invariants of a MongoDB replica set.

Its protocol derives from Raft (Zhou and Mu, NSDI 2021), so figure 3 of the Raft paper applies to the
oplog, with the majority commit point as the commit index.
"""

from bisect import bisect_right
from collections.abc import Iterable, Mapping
from typing import Any

from capray.policies.common import log_invariants as log
from capray.policies.common import storage_invariants as storage
from capray.policies.mongodb.messages import FIRST, PRIMARY
from capray.policies.mongodb.oplog import AT
from capray.policies.mongodb.replica import MongoDB
from capray.replica.invariant import Invariant


class Oplog(log.LogInvariant):
    """A member's oplog."""

    @staticmethod
    def watch(replica: MongoDB) -> Any:
        entries, point = replica.oplog.entries, replica.committed
        length, leads = len(entries), replica.state == PRIMARY
        committed = length if point >= replica.oplog.last else bisect_right(entries, point, key=AT)
        return {"the oplog": (entries, length, entries[-1:], committed, replica.term, leads)}


class CommittedOplog(Oplog):
    """An oplog whose commit point survives the scenario's faults."""

    def applies(self) -> bool:
        has_power_loss = any(fault.what.loses_unsynced_writes for fault in self.scenario.faults)
        return self.settings.write_concern_majority_journal_default or not has_power_loss


class ElectionSafety(Oplog, log.ElectionSafety):
    """Only one primary writes in each term (oplog.py)."""


class LogMatching(Oplog, log.LogMatching):
    """A member copies entries only from a sync source that has the member's last entry."""

    def term_of(self, entry: Any) -> Any:
        return entry.at[0]


class LeaderCompleteness(CommittedOplog, log.LeaderCompleteness):
    """A new primary has every entry up to the commit point."""


class StateMachineSafety(CommittedOplog, log.StateMachineSafety):
    """An entry up to the commit point is never rolled back (replica.py)."""


class ClusterTimeIncreases(Oplog):
    """An entry's cluster time is always higher than that of the previous entry (`MongoDB.log`)."""

    name = "cluster-time-increases"

    def check_log(self, node: int, name: str, old: log.LogState | None, now: log.LogState) -> str:
        for index in self.track(node, name, old, now)[0]:
            if index > 1 and (time := now.at(index).at[1]) <= (last := now.at(index - 1).at[1]):
                entry = self.describe(now.at(index))
                return f"node {node} logs {entry} with the cluster time {time}, after {last}"
        return ""


class Votes(storage.VoteInvariant):
    """The last term in which a member voted. The model does not store for whom it voted."""

    @staticmethod
    def watch(replica: MongoDB) -> Any:
        led = replica.term if replica.state == PRIMARY else None
        return replica.election.voted_in, storage.NO_VOTE, led

    def vote_in(self, record: Any) -> tuple[Any, int] | None:
        return (record[1], storage.NO_VOTE) if record[0] == "vote" else None


class KeepsPromises(Votes, storage.KeepsPromises):
    """A member remembers its last vote after a restart, so that it votes once in a term."""


class ElectedByMajority(Votes, storage.ElectedByMajority):
    """A member becomes the primary only after a majority of the voters has stored a vote."""

    first_term = FIRST[0]

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.voters = self.settings.voters(scenario.nodes)


class PriorityZeroNeverLeads(Invariant):
    """A member with priority 0 never becomes the primary (settings.py)."""

    name = "priority-zero-never-leads"
    watch = staticmethod(Votes.watch)

    def applies(self) -> bool:
        nodes = self.scenario.nodes
        return not all(self.settings.priority(node, nodes) for node in range(nodes))

    def check_state(self, replica: MongoDB, before: Any, now: Any) -> str:
        if replica.state == PRIMARY and not self.settings.priority(replica.node, replica.nodes):
            return f"node {replica.node} has priority 0, but is the primary of term {replica.term}"
        return ""


class DurableWhenAcknowledged(storage.DurableWhenAcknowledged):
    """With `w: majority`, a write is in the journals of a majority before it is acknowledged."""

    def applies(self) -> bool:
        settings = self.settings
        is_majority = settings.default_w(self.scenario.nodes) == "majority"
        by_journal = settings.write_concern_majority_journal_default
        return is_majority and by_journal and not storage.uses_request_levels(self.scenario)

    def copies(self) -> int:
        return int(self.settings.write_majority(self.scenario.nodes))

    def writes_in(self, record: Any) -> Iterable[tuple[str, Any]]:
        return [(entry.key, entry.value) for entry in record[1]] if record[0] == "write" else ()


class SameState(storage.SameState):
    """Members with the same applied position have the same documents, also after a rollback."""

    @staticmethod
    def watch(replica: MongoDB) -> Any:
        return replica.oplog.applied

    def values(self, replica: MongoDB) -> Mapping[str, Any]:
        return {key: each[-1].value for key, each in replica.oplog.versions.items() if each}

    def describe_position(self, position: Any) -> str:
        return f"cluster time {position[1]} of term {position[0]}"


INVARIANTS = (
    ElectionSafety,
    LogMatching,
    LeaderCompleteness,
    StateMachineSafety,
    ClusterTimeIncreases,
    KeepsPromises,
    ElectedByMajority,
    PriorityZeroNeverLeads,
    DurableWhenAcknowledged,
    SameState,
)
