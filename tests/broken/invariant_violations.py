"""For each invariant of each built-in policy, a broken policy and a scenario that violate it.

Most rows use the broken policies and schedules of `table.py`. The classes here break the remaining
invariants, often with damage that no client sees.
"""

from typing import Any, NamedTuple

from msgspec.structs import replace

from broken.table import BUGS
from capray.policies.abd.replica import Abd
from capray.policies.cassandra.replica import Cassandra
from capray.policies.cloudnativepg.replica import CloudNativePg
from capray.policies.common.sql_messages import Update
from capray.policies.crdt.replica import Crdt
from capray.policies.dynamo.replica import Dynamo
from capray.policies.etcd.raft import Raft
from capray.policies.etcd.replica import Etcd
from capray.policies.kafka.kraft import metadata
from capray.policies.kafka.replica import Kafka
from capray.policies.mongodb.replica import MongoDB
from capray.policies.mysql.replica import MySql
from capray.policies.omnipaxos.messages import Promised
from capray.policies.omnipaxos.replica import OmniPaxos
from capray.policies.patroni.replica import Patroni
from capray.policies.postgres.replica import Postgres
from capray.policies.postgres.wal import Wal
from capray.policies.rdbms.replica import Rdbms
from capray.policies.redis.replica import Redis
from capray.policies.write_all.replica import WriteAll
from capray.policies.write_all.two_phase_messages import Refusal
from capray.policies.zookeeper.replica import ZooKeeper
from capray.policies.zookeeper.zab_leader import Leader


class NeverSyncs:
    """A mixin that writes records without syncing them."""

    def persist(self, record, sync=True):
        super().persist(record, False)


class SendsWritesTwice:
    """A mixin whose SQL driver repeats each write."""

    def send_named(self, dst, name, message):
        for _ in range(2 if isinstance(message, Update) else 1):
            super().send_named(dst, name, message)


class OverwritesWalRecords:
    """A mixin whose standby also writes each new WAL record over the previous one."""

    def on_message(self, src, message):
        super().on_message(src, message)
        if isinstance(message, Wal):
            entries = (self.instance if isinstance(self, Patroni) else self.server).log.entries
            entries[-2:] = entries[-1:] * len(entries[-2:])


class EtcdOverwritesItsLastEntry(Etcd):
    """A leader replaces its last uncommitted entry by the next one."""

    class RAFT(Raft):
        def lead_append(self, entry):
            self.log.truncate(max(self.commit, self.log.last - 1))
            super().lead_append(entry)


class OmniPaxosForgetsPromises(OmniPaxos):
    def on_restart(self, journal):
        super().on_restart([record for record in journal if not isinstance(record, Promised)])


class OmniPaxosProposesTwice(OmniPaxos):
    def on_request(self, request):
        super().on_request(request)
        super().on_request(request)


class ZooKeeperNeedsNoQuorum(ZooKeeper):
    def is_quorum(self, voters):
        return True


class ZooKeeperSkipsZxids(ZooKeeper):
    class LEADER(Leader):
        def _propose(self, *arguments):
            self.newest += 1
            super()._propose(*arguments)


class ZooKeeperLosesAValue(ZooKeeper):
    """Node 0 does not keep what it has applied."""

    def committed(self, txn):
        super().committed(txn)
        if self.node == 0:
            self.db.tree.pop(txn.key, None)


class KafkaWithoutTopics(Kafka):
    """Topics are created on first use, so that a broken subclass takes part in their creation."""

    def on_start(self):
        self.workload_keys = 0
        super().on_start()


class KafkaEveryBrokerLeads(KafkaWithoutTopics):
    """Each broker takes itself for the leader of every topic partition."""

    def committed(self, offset, record):
        is_partition = isinstance(record, metadata.Partition)
        super().committed(offset, replace(record, leader=self.node) if is_partition else record)


class KafkaLeaderOutsideTheIsr(KafkaWithoutTopics):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        append = self.quorum.append

        def without_the_leader(record):
            is_partition = isinstance(record, metadata.Partition)
            return replace(record, isr=record.isr[1:]) if is_partition else record

        self.quorum.append = lambda records, then: append([*map(without_the_leader, records)], then)


class KafkaNeverSyncs(NeverSyncs, Kafka):
    pass


class KafkaForgetsItsVote(Kafka):
    def on_restart(self, journal):
        super().on_restart([record for record in journal if record[0] != "quorum"])


class MongoEveryMemberLeads(MongoDB):
    def on_start(self):
        super().on_start()
        if self.primary != self.node:
            self.become_primary()
            self.become_writable()


class MongoTrustsItsClock(MongoDB):
    """The primary takes an entry's cluster time from its clock alone."""

    def log(self, *arguments):
        self.cluster_time, self.oplog.last = 0, (self.oplog.last[0], 0)
        return super().log(*arguments)


class MongoForgetsItsVote(MongoDB):
    def on_restart(self, journal):
        super().on_restart([record for record in journal if record[0] != "vote"])


class MongoRecoversNoDocuments(MongoDB):
    def on_restart(self, journal):
        super().on_restart(journal)
        self.oplog.versions.clear()


class MySqlEveryServerWrites(MySql):
    """Each server takes itself for the source, and so uses the same GTIDs as the others."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.server.source = self.node


class MySqlLogsTwice(MySql):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        server = self.server
        server.submit = lambda event: (server.append(event), server.log.append(event))


class MySqlEveryMemberIsPrimary(MySql):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        install = self.server.channel.install
        self.server.channel.install = lambda view: install(replace(view, primary=self.node))


class MySqlSendsTwice(SendsWritesTwice, MySql):
    pass


class RdbmsSendsTwice(SendsWritesTwice, Rdbms):
    pass


class PostgresSendsTwice(SendsWritesTwice, Postgres):
    pass


class PatroniSendsTwice(SendsWritesTwice, Patroni):
    pass


class PostgresNeverSyncs(NeverSyncs, Postgres):
    pass


class PatroniNeverSyncs(NeverSyncs, Patroni):
    pass


class PostgresOverwritesRecords(OverwritesWalRecords, Postgres):
    pass


class PatroniOverwritesRecords(OverwritesWalRecords, Patroni):
    pass


class CloudNativePgSendsTwice(SendsWritesTwice, CloudNativePg):
    pass


class CloudNativePgNeverSyncs(NeverSyncs, CloudNativePg):
    pass


class CloudNativePgOverwritesRecords(OverwritesWalRecords, CloudNativePg):
    pass


class PostgresReplaysAtOnce(Postgres):
    """A standby replays WAL as soon as it arrives."""

    def on_message(self, src, message):
        super().on_message(src, message)
        if isinstance(message, Wal):
            self.server.replay.applied = self.server.log.lsn


class IgnoresPriorities:
    """A mixin whose replicas use the default priorities instead of those in the settings."""

    def __init__(self, node, nodes, settings, stream):
        name = "replica_priorities" if isinstance(self, Redis) else "priorities"
        default = getattr(type(settings)(), name)
        super().__init__(node, nodes, replace(settings, **{name: default}), stream)


class MongoIgnoresPriorities(IgnoresPriorities, MongoDB):
    pass


class PostgresIgnoresPriorities(IgnoresPriorities, Postgres):
    pass


class RedisIgnoresPriorities(IgnoresPriorities, Redis):
    pass


class CassandraNeverSyncs(NeverSyncs, Cassandra):
    pass


class DynamoNeverCounts(Dynamo):
    """A coordinator gives every write the first counter and no context."""

    def _coordinate(self, key, value, context, finish):
        self.issued = 0
        super()._coordinate(key, value, (), finish)

    def apply(self, key, version):
        self.persist(("put", key, version))
        super().apply(key, version)


class CrdtForgetsItsBoots(Crdt):
    def on_restart(self, journal):
        super().on_restart([record for record in journal if record[0] != "boot"])


class AbdUnsignedTags(Abd):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.signature = (0,)


class AbdLastArrivalWins(Abd):
    def hold(self, message):
        self.data.pop(message.key, None)
        super().hold(message)


class WriteAllIgnoresItsRefusal(WriteAll):
    def _vote_yes(self, row, message):
        self.persist(Refusal(message.tid))
        super()._vote_yes(row, message)


class Violation(NamedTuple):
    """A scenario whose broken policy violates each of `invariants` under `seed`."""

    scenario: dict[str, Any]
    seed: int
    invariants: list[str]


def listed(mutant: str, invariants: str) -> Violation:
    """Use a broken policy of `table.py` with its schedule and its first seed."""
    bug = next(bug for bug in BUGS if bug.mutant == mutant)
    return Violation(bug.scenario(broken=True), bug.seeds[0], invariants.split())


def new(policy: type, invariants: str, *faults: dict[str, Any], **fields: Any) -> Violation:
    """Use a class of this module with a short trial on three nodes that all write one key."""
    usual = {"nodes": 3, "duration": "8s", "quiet": "0s", "workload": {"rate": 5, "keys": 1}}
    name = f"{__name__}:{policy.__name__}"
    return Violation(
        {**usual, "policy": name, "faults": [*faults], **fields}, 0, invariants.split()
    )


def crash(*nodes: int | str, at: str = "1s", down: str = "100ms") -> dict[str, Any]:
    return {"kind": "crash-process", "nodes": [*nodes], "at": at, "for": down}


DURABLE = "durable-when-acknowledged"
BUSY = {"workload": {"rate": 100, "keys": 1}, "disk": "disk"}
CLOCK_BACK = {"kind": "skew", "nodes": [0], "at": "1s", "for": "2s", "offset": "-900ms"}
STANDBY = {"standby": 1}
FAILOVER = {
    **STANDBY,
    "promotion": "automatic",
    "failover_timeout": "1s",
    "monitor_interval": "500ms",
}
QUICK_MONGO = {"election_timeout": "500ms", "heartbeat_interval": "200ms"}
QUICK_KAFKA = {"start": "100ms", "start_jitter": "0s"}
VIOLATIONS = (
    listed("abd:QuorumsApart", DURABLE),
    new(AbdUnsignedTags, "tags-are-unique", **BUSY),
    new(AbdLastArrivalWins, "tags-only-increase", **BUSY),
    listed("cassandra:DeletesInPlace", "last-write-wins"),
    listed("cassandra_paxos:QuorumOfOne", "commits-only-chosen"),
    listed("cassandra_paxos:PromisesBroken", "keeps-promises"),
    new(CassandraNeverSyncs, DURABLE, settings={"commitlog_sync": "batch"}),
    listed("crdt:OneSiblingStays", "state-only-grows"),
    listed("crdt:AcknowledgesBeforeItsDisk", "reads-only-durable acknowledged-deltas-arrived"),
    new(CrdtForgetsItsBoots, "boot-numbers-increase", crash(0)),
    listed("dynamo:CountsItselfTwice", DURABLE),
    listed("dynamo:SumsItsCounters", "keeps-concurrent-versions"),
    listed("dynamo:HintsForgottenWhenSent", "hints-kept-until-delivered"),
    new(DynamoNeverCounts, "clocks-are-unique"),
    listed("etcd:VoteForgotten", "keeps-promises election-safety log-matching leader-completeness"),
    listed("etcd:UnsafeNoFsync", f"elected-by-majority {DURABLE} serves-no-older-store"),
    listed("etcd:TruncationForgotten", "state-machine-safety same-state"),
    new(EtcdOverwritesItsLastEntry, "leader-append-only", **BUSY),
    listed(
        "kafka:CommitsAlone", "committed-on-all-in-sync leader-completeness state-machine-safety"
    ),
    new(KafkaEveryBrokerLeads, "election-safety log-matching"),
    new(KafkaLeaderOutsideTheIsr, "leader-in-sync"),
    new(KafkaNeverSyncs, "elected-by-majority", crash(0, 1, 2), settings=QUICK_KAFKA),
    new(KafkaForgetsItsVote, "keeps-promises", crash(0, 1, 2), settings=QUICK_KAFKA),
    listed("mongodb:ConfirmsAlone", f"{DURABLE} leader-completeness state-machine-safety"),
    listed("mongodb:CountsWhatIsNotJournalled", "elected-by-majority"),
    new(MongoEveryMemberLeads, "election-safety log-matching"),
    new(MongoTrustsItsClock, "cluster-time-increases", CLOCK_BACK),
    new(
        MongoForgetsItsVote,
        "keeps-promises",
        crash(0, down="3s"),
        crash(1, at="3s"),
        settings=QUICK_MONGO,
    ),
    new(MongoRecoversNoDocuments, "same-state", crash(1)),
    new(MongoIgnoresPriorities, "priority-zero-never-leads", settings={"priorities": [0, 1]}),
    listed("mysql:NeverSyncs", DURABLE),
    listed("mysql:CommitsWithoutMajority", "state-machine-safety same-state"),
    new(MySqlEveryServerWrites, "gtid-is-unique", settings={"routing": "local"}),
    new(MySqlLogsTwice, "gtids-in-order"),
    new(MySqlEveryMemberIsPrimary, "views-agree", settings={"replication": "group"}),
    new(MySqlSendsTwice, "query-sent-once"),
    listed(
        "omnipaxos:AnswersUnsynced",
        f"elected-by-majority {DURABLE} leader-completeness state-machine-safety",
    ),
    new(OmniPaxosForgetsPromises, "keeps-promises", crash(0, at="2s")),
    new(OmniPaxosProposesTwice, "decided-once"),
    listed("patroni:WaitsForNobody", "synchronous-standby-has-commits"),
    listed("patroni:PromotesAnyStandby", "promotes-only-synchronous"),
    new(CloudNativePgNeverSyncs, f"{DURABLE} streams-only-flushed"),
    new(CloudNativePgOverwritesRecords, "log-matching"),
    new(CloudNativePgSendsTwice, "query-sent-once"),
    new(PatroniNeverSyncs, f"{DURABLE} streams-only-flushed"),
    new(PatroniOverwritesRecords, "log-matching"),
    new(PatroniSendsTwice, "query-sent-once"),
    listed("postgres:StandbyAnswersBeforeItsDisk", DURABLE),
    new(PostgresNeverSyncs, "streams-only-flushed", settings=STANDBY),
    new(PostgresOverwritesRecords, "log-matching", settings=STANDBY),
    new(PostgresReplaysAtOnce, "replays-only-flushed", settings=STANDBY),
    new(PostgresSendsTwice, "query-sent-once"),
    new(
        PostgresIgnoresPriorities,
        "priority-zero-never-leads",
        crash(0, down="6s"),
        settings={**FAILOVER, "priorities": [1, 0, 0]},
    ),
    listed("rdbms:AnswersBeforeTheLog", f"{DURABLE} rows-follow-the-log"),
    new(RdbmsSendsTwice, "query-sent-once"),
    listed("redis:AppendsWithoutFsync", DURABLE),
    listed("redis:BranchKept", "same-state"),
    listed("redis:VotesTwice", "keeps-promises election-safety one-primary-a-config-epoch"),
    new(
        RedisIgnoresPriorities,
        "priority-zero-never-leads",
        crash(0, down="6s"),
        settings={"down_after": "1s", "replica_priorities": [1, 0, 0]},
    ),
    listed("write_all:LostVoteIsYes", "commit-needs-all-votes same-decision"),
    listed("write_all:OkWhenDecided", DURABLE),
    new(WriteAllIgnoresItsRefusal, "refusal-is-final"),
    listed(
        "zookeeper:HalfIsEnough", f"{DURABLE} leader-completeness elected-by-majority total-order"
    ),
    listed("zookeeper:EpochsForgotten", "keeps-promises"),
    new(ZooKeeperNeedsNoQuorum, "election-safety", {"shape": "0|1,2", "at": "0s"}),
    new(ZooKeeperSkipsZxids, "primary-order"),
    new(ZooKeeperLosesAValue, "same-state"),
)
