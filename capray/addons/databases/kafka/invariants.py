"""The invariants of Kafka, for the KRaft metadata log and for the log of each topic partition.

KRaft is a variant of Raft, so figure 3 of the Raft paper applies to the metadata log. The rules for
topic partitions are those of partition.py and elections.py. An index counts record batches.
"""

from bisect import bisect_right
from operator import attrgetter
from typing import Any

from capray.policies.common import log_invariants as log
from capray.policies.common import storage_invariants as storage
from capray.policies.kafka.kraft.metadata import NOBODY, Partition
from capray.policies.kafka.kraft.quorum import LEADER
from capray.policies.kafka.log import Batch
from capray.policies.kafka.replica import Kafka

METADATA = "the metadata log"
FIRST_EPOCH = 1  # The quorum epoch in which a trial begins (`Quorum.begin`).
END = attrgetter("end")


class KafkaLogs(log.LogInvariant):
    """A node's metadata log and its replicas of topic partitions."""

    term_word = "epoch"

    @staticmethod
    def watch(replica: Kafka) -> Any:
        quorum, node = replica.quorum, replica.node
        entries, commit, leads = quorum.log.entries, quorum.log.commit, quorum.state == LEADER
        logs: dict[str, tuple[Any, ...]] = {
            METADATA: (entries, len(entries), entries[-1:], commit, quorum.epoch, leads)
        }
        for name, partition in replica.broker.partitions.items() if replica.broker else ():
            batches, seen, mark = partition.log.batches, partition.seen, partition.high_watermark
            length = len(batches)
            commit = length if mark >= partition.log.end else bisect_right(batches, mark, key=END)
            logs[name] = (
                batches,
                length,
                batches[-1:],
                commit,
                seen.leader_epoch,
                seen.leader == node,
            )
        return logs

    def describe(self, entry: Any) -> str:
        if isinstance(entry, Batch):
            return f"the batch of {', '.join(map(str, entry.values))}"
        if isinstance(entry.record, Partition):
            return f"version {entry.record.epoch} of the topic partition {entry.record.name}"
        return f"a change of the broker on node {entry.record.node}" if entry.record else "a no-op"


def keeps_committed_records(scenario: Any) -> bool:
    """Return whether a topic partition keeps its committed records in a scenario.

    Kafka does not sync records, so a power loss can lose them, and so can an unclean election.
    """
    has_power_loss = any(fault.what.loses_unsynced_writes for fault in scenario.faults)
    return not (has_power_loss or scenario.policy_settings.unclean_leader_election_enable)


class CommittedLogs(KafkaLogs):
    """The logs whose committed entries must survive the scenario."""

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.keeps_records = keeps_committed_records(scenario)

    def covers(self, name: str) -> bool:
        return name == METADATA or self.keeps_records


class ElectionSafety(KafkaLogs, log.ElectionSafety):
    """There is one controller in each quorum epoch, and one broker in each leader epoch."""

    def check_log(self, node: int, name: str, old: log.LogState | None, now: log.LogState) -> str:
        # Nobody elects the first controller, so a power loss at the very start can erase its epoch.
        is_prearranged = (name, now.term) == (METADATA, FIRST_EPOCH)
        return "" if is_prearranged else super().check_log(node, name, old, now)


class LogMatching(KafkaLogs, log.LogMatching):
    """A follower truncates its log where the epochs show that it diverges from the leader's."""

    def term_of(self, entry: Any) -> Any:
        return entry.epoch


class LeaderCompleteness(CommittedLogs, log.LeaderCompleteness):
    """An in-sync replica or an eligible leader replica has every committed record."""


class StateMachineSafety(CommittedLogs, log.StateMachineSafety):
    """All replicas agree on the records below their high watermarks."""


class CommittedOnAllInSync(KafkaLogs):
    """A leader raises its high watermark only over records that every in-sync replica has."""

    name = "committed-on-all-in-sync"

    def applies(self) -> bool:
        return keeps_committed_records(self.scenario)

    def covers(self, name: str) -> bool:
        return name != METADATA

    def check_log(self, node: int, name: str, old: log.LogState | None, now: log.LogState) -> str:
        if not (now.leads and now.committed > (old.committed if old else 0)):
            return ""
        batch = now.at(now.committed)
        for member in sorted(self.replicas[node].broker.partitions[name].isr):
            # A process that is down keeps its log, which was last seen in `self.logs`.
            theirs = self.logs[member].get(name)
            if theirs is None or theirs.end < now.committed or theirs.at(now.committed) != batch:
                return (
                    f"node {node} commits {self.describe(batch)} to {name}, but node {member} is "
                    "an in-sync replica and lacks that batch"
                )
        return ""


class QuorumVotes(storage.VoteInvariant):
    """A node's quorum epoch and vote, which it reads from its disk when its start-up ends."""

    term_word = "quorum epoch"

    @staticmethod
    def watch(replica: Kafka) -> Any:
        quorum = replica.quorum
        led = quorum.epoch if quorum.state == LEADER else None
        return (quorum.epoch, quorum.voted, led) if replica.running else None

    def vote_in(self, record: Any) -> tuple[Any, int] | None:
        return (record[1], record[2]) if record[0] == "quorum" else None


class KeepsPromises(QuorumVotes, storage.KeepsPromises):
    """A controller votes at most once in an epoch, and its epoch only increases."""


class ElectedByMajority(QuorumVotes, storage.ElectedByNamedVotes):
    """A controller becomes active only with the votes of a majority of the controllers."""

    first_term = FIRST_EPOCH

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.voters = self.settings.voters(scenario.nodes)


class LeaderInSync(KafkaLogs, log.CommitInvariant):
    """The leader of a topic partition is in its ISR, and each new leader gets a new epoch."""

    name = "leader-in-sync"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.partitions: dict[str, Partition] = {}  # The newest committed state of each.
        self.checked = 0

    def covers(self, name: str) -> bool:
        return name == METADATA

    def check_log(self, node: int, name: str, old: log.LogState | None, now: log.LogState) -> str:
        for index in self.newly_committed(node, name, old, now):
            new = now.at(index).record
            if index <= self.checked or not isinstance(new, Partition):
                continue
            last = self.partitions.get(new.name, new)
            self.partitions[new.name], self.checked = new, index
            if new.leader not in (NOBODY, *new.isr):
                return f"node {new.leader} leads {new.name} without being an in-sync replica"
            if new.leader != last.leader and new.leader_epoch <= last.leader_epoch:
                return f"the leader of {new.name} changes within leader epoch {new.leader_epoch}"
        return ""


INVARIANTS = (
    ElectionSafety,
    LogMatching,
    LeaderCompleteness,
    StateMachineSafety,
    CommittedOnAllInSync,
    LeaderInSync,
    KeepsPromises,
    ElectedByMajority,
)
